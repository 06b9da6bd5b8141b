"""`work` as a guest of a program: signals, forks, threads and gevent."""

import signal

import pytest

from work_kit import Jobs


@pytest.fixture
def jobs(server, name):
    return Jobs(server, name)


def end_of(process):
    """The remaining output, and the status."""
    output, _ = process.communicate(timeout=60)
    return output, process.returncode


PLAIN = """
import sys, time
from streamkeeper.streams import work

def handle(stream, batch):
    print("begin")
    try:
        {wait}
    except BaseException as error:
        print(type(error).__name__)

work(URL, handle, grace={grace})
print("returned")
"""

ASYNC = """
import asyncio, sys
from streamkeeper.streams import work

async def handle(stream, batch):
    print("begin")
    try:
        await {wait}
    except BaseException as error:
        print(type(error).__name__)

asyncio.run(work(URL, handle, grace={grace}))
print("returned")
"""


@pytest.mark.parametrize("grace", [0, 0.2])
@pytest.mark.parametrize(
    "code, wait, abort",
    [(PLAIN, "time.sleep(600)", "SystemExit"), (ASYNC, "asyncio.sleep(600)", "CancelledError")],
    ids=["sync", "async"],
)
def test_a_handler_that_swallows_sigterm_is_not_acknowledged(jobs, code, wait, abort, grace):
    with jobs.program(code.format(wait=wait, grace=grace)) as process:
        assert process.stdout.readline() == "begin\n"
        process.terminate()
        # The signal may come before the handler's `try`.
        assert end_of(process) in [(f"{abort}\n", 0), ("", 0)]
    assert jobs.pending() == jobs.names


@pytest.mark.parametrize(
    "code, wait",
    [(PLAIN, "sys.stdin.read()"), (ASYNC, "asyncio.to_thread(sys.stdin.read)")],
    ids=["sync", "async"],
)
def test_a_handler_finishes_within_the_grace_after_sigterm(jobs, code, wait):
    with jobs.program(code.format(wait=wait, grace=600)) as process:
        assert process.stdout.readline() == "begin\n"
        process.terminate()
        assert end_of(process) == ("", 0)
    assert jobs.pending() == jobs.names[1:]


@pytest.mark.parametrize(
    "setup, wait, status",
    [
        ("", "None", 0),
        ("", "time.sleep(600)", 0),
        ("signal.signal(signal.SIGTERM, lambda *_: sys.exit(3))", "time.sleep(600)", 3),
    ],
    ids=["idle", "busy", "own handler"],
)
def test_a_worker_notices_a_signal_that_has_not_woken_the_main_thread(jobs, setup, wait, status):
    """Another thread receives it here. It may also arrive just before a system call begins."""
    code = f"""
        import signal, sys, threading, time
        from streamkeeper.streams import work

        def handle(stream, batch):
            if stream == B:
                threading.Timer(0.2, signal.raise_signal, [signal.SIGTERM]).start()
                {wait}

        {setup}
        try:
            work(URL, handle)
        finally:
            print(signal.set_wakeup_fd(-1), signal.getsignal(signal.SIGURG) == signal.SIG_DFL)
    """
    with jobs.program(code) as process:
        assert end_of(process) == ("-1 True\n", status)


def test_a_second_ctrl_c_ends_the_grace(jobs):
    code = """
        import signal
        from streamkeeper.streams import work

        def handle(stream, batch):
            for _ in range(2):
                signal.raise_signal(signal.SIGINT)
                print("continues")

        signal.signal(signal.SIGINT, signal.default_int_handler)
        try:
            work(URL, handle, grace=600)
        except KeyboardInterrupt:
            print("interrupted")
    """
    with jobs.program(code) as process:
        assert end_of(process) == ("continues\ninterrupted\n", 0)
    assert jobs.pending() == jobs.names


def test_sigterm_ends_the_program_after_its_last_async_worker(jobs):
    code = """
        import asyncio, signal
        from streamkeeper.streams import work

        both = asyncio.Barrier(2)

        async def handle(stream, batch):
            await both.wait()
            if stream == B:
                signal.raise_signal(signal.SIGTERM)
                await asyncio.sleep(0.5)

        async def main():
            workers = [asyncio.create_task(work(URL, handle, grace=600)) for _ in range(2)]
            try:
                await asyncio.Event().wait()
            finally:
                print("cleanup")

        asyncio.run(main())
    """
    with jobs.program(code) as process:
        assert end_of(process) == ("cleanup\n", 0)
    assert jobs.pending() == []


def test_the_exit_of_a_programs_own_signal_handler_returns_the_holds(jobs):
    code = """
        import signal, sys, threading
        from streamkeeper.streams import work

        both = threading.Barrier(2, action=lambda: print("begin"))

        def handle(stream, batch):
            both.wait()
            batch.lost.wait()

        signal.signal(signal.SIGTERM, lambda *_: sys.exit(3))
        work(URL, handle, concurrency=2)
    """
    with jobs.program(code) as process:
        assert process.stdout.readline() == "begin\n"
        process.terminate()
        assert end_of(process) == ("", 3)
    assert jobs.pending() == jobs.names


@pytest.mark.parametrize("concurrency", [1, 2])
def test_a_program_ends_if_stuck_handlers_fill_all_slots(jobs, concurrency):
    code = f"""
        import signal, threading, time
        from streamkeeper.streams import work

        def handle(stream, batch):
            all_running.wait()
            while True:
                try:
                    time.sleep(600)
                except Exception:
                    pass

        stop = threading.Event()
        all_running = threading.Barrier({concurrency}, action=stop.set)
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, print)
        work(URL, handle, concurrency={concurrency}, lease=1, stop=stop)
    """
    with jobs.program(code) as process:
        output, status = end_of(process)
    assert (status, output.count("still runs 1 s after its abort")) == (1, concurrency), output
    assert "RuntimeError: the worker cannot continue" in output


@pytest.mark.parametrize("keyword, run", [("", ""), ("async ", "asyncio.run")])
def test_sigterm_kills_the_child_of_a_handler(jobs, keyword, run):
    code = f"""
        import asyncio, multiprocessing, threading, time, warnings
        from streamkeeper.streams import work

        warnings.filterwarnings("ignore", ".*fork", DeprecationWarning)
        stop = threading.Event()

        {keyword}def handle(stream, batch):
            child = multiprocessing.get_context("fork").Process(target=time.sleep, args=[30])
            child.start()
            child.terminate()
            child.join()
            print(child.exitcode)
            stop.set()

        {run}(work(URL, handle, stop=stop))
    """
    with jobs.program(code) as process:
        assert end_of(process) == (f"{-signal.SIGTERM}\n", 0)


def test_a_worker_starts_after_the_main_thread_has_ended(jobs):
    code = """
        import threading
        from streamkeeper.streams import work

        stop = threading.Event()
        both = threading.Barrier(2, action=stop.set)

        def run():
            threading.main_thread().join()
            url = URL.replace("127.0.0.1", "localhost")
            work(url, lambda *_: both.wait(), concurrency=2, stop=stop, grace=600)

        threading.Thread(target=run).start()
    """
    with jobs.program(code) as process:
        assert end_of(process) == ("", 0)
    assert jobs.pending() == []


def test_greenlets_handle_batches_at_once_and_learn_of_the_abort(jobs):
    code = """
        from gevent import monkey

        monkey.patch_all()
        import threading
        from streamkeeper.streams import work

        stop = threading.Event()
        both = threading.Barrier(2, action=stop.set)

        def handle(stream, batch):
            batch.open_writer(f"{stream}.out", replay=True).append(1)
            both.wait()
            if stream == B:
                print(batch.lost.wait(50))

        work(URL, handle, single=True, concurrency=3, stop=stop, grace=2)
    """
    with jobs.program(code) as process:
        assert end_of(process) == ("True\n", 0)
    assert jobs.pending() == jobs.names[1:]
