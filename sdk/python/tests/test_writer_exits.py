"""The ways in which a program with a writer can end. It stores its queue, or its status differs."""

import signal
import time

import pytest

from gateway import Gateway
from kit import LONG
from writer_kit import is_append, run_python, stored

PROGRAM = """
import atexit, logging, logging.handlers, multiprocessing, os, signal, sys, threading, time
from streamkeeper.streams import StreamError, open_writer
from streamkeeper.streams._writer import unconfirmed

url, patience, count = sys.argv[1:]
if patience != "default":
    unconfirmed.EXIT_SECONDS = unconfirmed.SIGTERM_SECONDS = 0.3
    unconfirmed._RESERVE_SECONDS = 0.1

def write(*_):
    for number in range(int(count)):
        writer.append(number)

def begin():
    global writer
    writer = open_writer(url, headers=lambda: {})

def begin_and_write():
    begin()
    write()
"""

MAIN = """
if __name__ == "__main__":
"""

KILLED = -signal.SIGTERM

START_METHODS = ["fork", "spawn", "forkserver"] if LONG else ["fork", "spawn"]

# The program, and its status with a healthy server and with any other.
ENDINGS = {
    "return": ("begin(); write()", 0, 1),
    "exception": ("begin(); write(); raise KeyError", 1, 1),
    "exit call": ("with open_writer(url) as writer: write(); sys.exit(0)", 0, 1),
    "exit handler": ("atexit.register(write); begin()", 0, 1),
    "pool": (
        "with multiprocessing.get_context('fork').Pool(1, begin) as pool: pool.apply(write)",
        0,
        0,
    ),
    "fork": (
        """begin()
    if os.fork(): sys.exit(os.waitstatus_to_exitcode(os.wait()[1]))
    write()""",
        0,
        1,
    ),
    "signal": (
        """signal.signal(signal.SIGTERM, lambda *_: sys.exit()); begin(); write()
    signal.raise_signal(signal.SIGTERM)""",
        0,
        1,
    ),
}


def healthy(request):
    time.sleep(0.1 if is_append(request) else 0)


def absent(request):
    return "reset" if is_append(request) or "stream-closed" in request.headers else None


def refusing(request):
    return {"status": 403, "code": "forbidden"} if is_append(request) else None


@pytest.fixture
def end(server, name, tmp_path):
    """Runs a main program. Returns its result, and the stored messages."""

    def run_to_end(main, fault, definitions=""):
        program = tmp_path / "program.py"
        program.write_text(f"{PROGRAM}{definitions}{MAIN}    {main}\n")
        patience = "short" if fault is absent and not LONG else "default"
        # A second append could raise the refusal of the first.
        count = 1 if fault is refusing else 3
        with Gateway(server.url, fault) as gateway:
            url = f"{gateway.url}/{name}"
            result = run_python("-Wignore", program, url, patience, count, cwd=tmp_path)
        return result, stored(f"{server.url}/{name}")[0]

    return run_to_end


@pytest.mark.parametrize("fault", [healthy, absent, refusing])
@pytest.mark.parametrize("ending", ENDINGS)
def test_a_program_stores_its_queue_or_reports_the_loss(end, ending, fault):
    main, status, status_after_loss = ENDINGS[ending]
    result, messages = end(main, fault)
    is_reported = "Messages that are not confirmed: " in result.stderr
    expected = (status, [0, 1, 2], False) if fault is healthy else (status_after_loss, [], True)
    assert (result.returncode, messages, is_reported) == expected, result.stderr


def test_a_signal_without_a_handler_kills_the_main_process_at_once(end):
    result, messages = end("begin(); write(); signal.raise_signal(signal.SIGTERM)", absent)
    assert (result.returncode, messages) == (KILLED, [])
    assert "not confirmed" not in result.stderr


def test_ctrl_c_ends_a_program_by_its_signal_despite_a_loss(end):
    main = """signal.signal(signal.SIGINT, signal.default_int_handler)
    begin(); write(); signal.raise_signal(signal.SIGINT)"""
    result, _ = end(main, absent)
    assert result.returncode == -signal.SIGINT
    assert "not confirmed: 3" in result.stderr


def test_all_waits_of_exit_handlers_share_one_limit(end):
    main = """begin(); write(); atexit.register(writer.close); atexit.register(fail_in_block)
    for _ in range(500): atexit.register(writer.flush)"""
    definitions = """
def fail_in_block():
    with writer: raise KeyError
"""
    result, _ = end(main, absent, definitions)
    assert result.returncode == 1
    assert "not confirmed: 3" in result.stderr


def test_the_limit_of_the_exit_spares_a_thread_that_outlives_the_main_thread(end):
    definitions = """
def work():
    threading.main_thread().join(); write(); writer.flush(); print("stored")
"""
    main = "unconfirmed.EXIT_SECONDS = 0; begin(); threading.Thread(target=work).start()"
    assert end(main, healthy, definitions)[0].stdout == "stored\n"


def test_a_close_that_is_not_confirmed_is_logged(end):
    main = """begin()
    try: writer.close(timeout=0)
    except TimeoutError: pass"""
    result, _ = end(main, absent)
    assert (result.returncode, result.stderr.count("The stream may still be open")) == (0, 1)


def test_a_loss_skips_no_exit_handler_and_no_open_file(end, tmp_path):
    main = """atexit.register(print, "earlier"); begin(); atexit.register(print, "later")
    file = open("file", "w"); file.write("text"); write()"""
    result, _ = end(main, absent)
    assert (result.returncode, result.stdout) == (1, "later\nearlier\n")
    assert (tmp_path / "file").read_text() == "text"


def test_an_error_that_the_program_handles_after_its_report_changes_no_status(end):
    main = """begin(); writer.append(1); is_logged = threading.Event()
    logging.getLogger("streamkeeper").addFilter(lambda _: is_logged.set()); is_logged.wait()
    try: writer.flush()
    except StreamError as error: print(error.code)"""
    result, _ = end(main, refusing)
    assert (result.returncode, result.stdout) == (0, "forbidden\n")


def test_an_exit_handler_may_last_long_while_its_calls_succeed(end):
    definitions = """
def write_slowly():
    unconfirmed.EXIT_SECONDS = 3
    for number in range(30):
        writer.append(number)
        writer.flush()
"""
    result, messages = end("begin(); atexit.register(write_slowly)", healthy, definitions)
    assert (result.returncode, messages) == (0, list(range(30))), result.stderr


def test_an_exit_handler_that_the_limit_has_cut_off_is_a_failure(end):
    definitions = """
def write_late():
    unconfirmed.EXIT_SECONDS, unconfirmed._RESERVE_SECONDS = 20.01, 20
    write()
    writer.flush()
"""
    result, messages = end("begin(); atexit.register(write_late)", healthy, definitions)
    assert (result.returncode, messages) == (1, [0, 1, 2]), result.stderr


def test_an_error_that_ends_an_exit_handler_is_not_handled(end):
    result, _ = end("begin(); atexit.register(writer.close); writer.append(1)", refusing)
    assert result.returncode == 1


@pytest.mark.parametrize("fault", [healthy, refusing])
def test_a_buffered_log_is_stored_at_exit_and_its_own_report_hides_no_loss(end, fault):
    definitions = """
class ToStream(logging.Handler):
    def emit(self, record):
        try:
            writer.append(record.getMessage())
        except StreamError:
            pass
"""
    main = """begin(); buffer = logging.handlers.MemoryHandler(10, target=ToStream())
    logging.basicConfig(handlers=[buffer]); logging.warning("last")"""
    result, messages = end(main, fault, definitions)
    assert (result.returncode, messages) == ((0, ["last"]) if fault is healthy else (1, []))


def test_a_writer_that_an_exit_handler_opens_stores_its_queue(end):
    result, messages = end("atexit.register(begin_and_write)", healthy)
    assert (result.returncode, messages) == (0, [0, 1, 2]), result.stderr


@pytest.mark.parametrize("call, status", [("detach()", 0), ("close()", 0), ("append(3)", 1)])
def test_a_call_in_del_does_not_hang_the_exit(end, call, status):
    definitions = f"""
class Owner:
    def __del__(self):
        print("destroyed")
        self.writer.{call}
"""
    main = "owner = Owner(); writer = owner.writer = open_writer(url); write()"
    result, messages = end(main, healthy, definitions)
    assert (result.returncode, result.stdout, messages) == (status, "destroyed\n", [0, 1, 2])
    assert "WouldBlock" not in result.stderr


@pytest.mark.parametrize("method", START_METHODS)
@pytest.mark.parametrize("fault", [healthy, refusing] if LONG else [refusing])
def test_the_status_of_a_child_process_reports_what_its_last_thread_loses(end, method, fault):
    definitions = """
def child():
    begin()
    threading.Thread(target=lambda: (threading.main_thread().join(), writer.append(1))).start()
"""
    main = f"""process = multiprocessing.get_context({method!r}).Process(target=child)
    process.start(); process.join(); print(process.exitcode)"""
    result, messages = end(main, fault, definitions)
    assert (result.stdout, messages) == (("0\n", [1]) if fault is healthy else ("1\n", []))


@pytest.mark.parametrize("method", START_METHODS)
def test_a_pool_stores_what_it_appends_to_the_writer_of_a_module(end, method):
    main = f"with multiprocessing.get_context({method!r}).Pool(1) as pool: pool.apply(write)"
    result, messages = end(main, healthy, "begin()")
    assert (result.returncode, messages) == (0, [0, 1, 2]), result.stderr


TERMINATED = """context = multiprocessing.get_context("fork"); is_busy = context.Event()
    process = context.Process(target=child); process.start(); is_busy.wait(); time.sleep(0.3)
    process.terminate(); process.join(25); print(process.exitcode); process.kill()"""


def test_a_child_keeps_its_own_handler_of_sigterm(end):
    definitions = """
def child():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))
    begin(); is_busy.set(); time.sleep(100)
"""
    assert end(TERMINATED, healthy, definitions)[0].stdout == "7\n"


# With `PyDLL`, the call keeps the global interpreter lock.
NATIVE = """
import ctypes
def block_in(library):
    lock = ctypes.create_string_buffer(256)
    native = library(None)
    native.pthread_mutex_init(lock, None); native.pthread_mutex_lock(lock); is_busy.set()
    native.pthread_mutex_lock(lock)
"""


@pytest.mark.parametrize("library", ["CDLL", "PyDLL"] if LONG else ["CDLL"])
def test_a_child_in_native_code_dies_at_sigterm(end, library):
    definitions = f"""{NATIVE}
def child():
    begin(); write(); block_in(ctypes.{library})
"""
    expected = KILLED if library == "CDLL" else -signal.SIGALRM
    assert end(TERMINATED, absent, definitions)[0].stdout == f"{expected}\n"


def test_a_child_with_nothing_to_store_has_the_default_action_of_sigterm(end):
    definitions = f"""{NATIVE}
def child():
    signal.signal(signal.SIGALRM, print)
    begin(); write(); writer.flush(); block_in(ctypes.PyDLL)
"""
    assert end(TERMINATED, healthy, definitions)[0].stdout == f"{KILLED}\n"


def test_a_child_keeps_a_handler_that_it_installs_while_messages_wait(end):
    definitions = """
def child():
    begin(); write(); signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))
    writer.flush(); is_busy.set(); time.sleep(100)
"""
    assert end(TERMINATED, healthy, definitions)[0].stdout == "7\n"


def test_a_pool_stores_its_queue_after_a_temporary_handler_of_sigterm(end):
    definitions = """
def task():
    begin(); writer.append(0); writer.flush()
    signal.signal(signal.SIGTERM, signal.signal(signal.SIGTERM, print))
    writer.append(1); time.sleep(0.03); writer.append(2)
"""
    main = "with multiprocessing.get_context('fork').Pool(1) as pool: pool.apply(task)"
    assert end(main, healthy, definitions)[1] == [0, 1, 2]


@pytest.mark.parametrize("call", ["writer.append(2)", "writer.close()", "begin(); write()"])
def test_a_terminated_child_stores_only_what_it_had_queued(end, server, name, call):
    def slow(request):
        time.sleep(1 if b"slowly" in request.body else 0)

    definitions = f"""
def child():
    begin(); writer.append(1); writer.flush(); open_writer(url + "-other").append("slowly")
    signal.raise_signal(signal.SIGTERM); time.sleep(0.3)
    {call}; print("returned", flush=True)
"""
    main = """process = multiprocessing.get_context("fork").Process(target=child)
    process.start(); process.join(); print(process.exitcode)"""
    assert end(main, slow, definitions)[0].stdout == f"{KILLED}\n"
    assert stored(f"{server.url}/{name}") == ([1], False)


def test_the_end_of_a_grandchild_does_not_end_the_child(end):
    definitions = """
def child():
    begin(); write()
    grandchild = multiprocessing.get_context("fork").Process(target=time.sleep, args=(100,))
    grandchild.start(); grandchild.terminate(); grandchild.join(); print(grandchild.exitcode)
    writer.flush()
"""
    main = """process = multiprocessing.get_context("fork").Process(target=child)
    process.start(); process.join(); print(process.exitcode)"""
    result, messages = end(main, healthy, definitions)
    assert (result.stdout, messages) == (f"{KILLED}\n0\n", [0, 1, 2])
