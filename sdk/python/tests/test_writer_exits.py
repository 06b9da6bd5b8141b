"""The ways in which a program with a writer can end. It stores its messages, or reports a loss."""

import gzip
import signal
import time

import pytest

from gateway import Gateway
from kit import LONG
from writer_kit import is_append, run_python, stored

PROGRAM = """
import atexit, logging, logging.handlers, multiprocessing, os, signal, sys, threading
from streamkeeper.streams import StreamError, open_writer
from streamkeeper.streams._writer import block, unconfirmed

url, patience = sys.argv[1:]
fork = multiprocessing.get_context("fork")
signal.signal(signal.SIGINT, signal.default_int_handler)
if patience == "short":
    unconfirmed.EXIT_SECONDS = block.EXIT_SECONDS = 0.2
    unconfirmed._RESERVE_SECONDS = 0.1

def begin():
    global writer
    writer = open_writer(url, headers=lambda: {})
    return writer

def write(**limit):
    for number in range(3):
        writer.append(number, **limit)

def fail():
    raise KeyError

def when_waiting(action):
    def watch():
        while not writer._opened._waiters:
            threading.Event().wait(0.01)
        action()
    threading.Thread(target=watch, daemon=True).start()

class ToStream(logging.Handler):
    def emit(self, record):
        try:
            writer.append(record.args[0], timeout=0)
        except StreamError:
            print("refused", record.getMessage(), file=sys.stderr)

async def terminate():
    signal.raise_signal(signal.SIGTERM)

async def app(scope, receive, send):
    await receive()
    writer = await begin()
    await send({"type": "lifespan.startup.complete"})
    await receive()
    for number in range(3):
        await writer.append(number)
    await send({"type": "lifespan.shutdown.complete"})
"""

IN_A_POOL = """
with multiprocessing.get_context({!r}).Pool(1, begin) as pool: pool.apply(write)"""

# The program, and its status.
ENDINGS = {
    "os._exit": ("begin(); write(); os._exit(0)", 0),
    "signal": ("begin(); write(); signal.raise_signal(signal.SIGTERM)", -signal.SIGTERM),
    "uvicorn": (
        """
import uvicorn
config = uvicorn.Config(app, uds="socket", log_level="error", callback_notify=terminate)
uvicorn.Server(config).run()""",
        -signal.SIGTERM,
    ),
    **{
        f"pool with {method}": (IN_A_POOL.format(method), 0)
        for method in (["fork", "spawn", "forkserver"] if LONG else ["fork"])
    },
    "fork in a block": (
        """
with begin():
    if not os.fork(): write(); os._exit(0)
    os.wait()""",
        0,
    ),
    "child that leaves its parent's block": (
        """
with begin():
    if not os.fork(): sys.exit()
    os.wait()
    if os.fork(): os.wait(); write()""",
        0,
    ),
    "exception in a block": ("with begin(): write(); fail()", 1),
    "writer of an exit handler": (
        "open_writer(url); atexit.register(lambda: (begin(), write()))",
        0,
    ),
    "late thread": (
        """
begin(); unconfirmed.EXIT_SECONDS = 0
threading.Thread(target=lambda: (threading.main_thread().join(), write())).start()""",
        0,
    ),
}

# The program, its status with a healthy server and during an outage, and the logged loss.
LIMITED_ENDINGS = {
    "exit call": ("with begin(): write(); sys.exit()", 0, 1, 3),
    "exit with a status": ("with begin(): write(); sys.exit(3)", 3, 3, 3),
    "Ctrl-C": (
        "with begin(): write(); signal.raise_signal(signal.SIGINT)",
        -signal.SIGINT,
        -signal.SIGINT,
        3,
    ),
    "queue without a block": ("begin(); write(timeout=0)", 0, 0, 3),
    "earlier exit handler": ("atexit.register(write); begin()", 0, 0, 1),
    "buffered log": (
        """
begin(); log = logging.getLogger("own")
log.addHandler(logging.handlers.MemoryHandler(10, target=ToStream()))
for number in range(3): log.warning("%d", number)""",
        0,
        0,
        1,
    ),
}


def healthy(request):
    time.sleep(0.05 if is_append(request) else 0)


def absent(request):
    return "reset" if is_append(request) or "stream-closed" in request.headers else None


def refusing(request):
    return {"status": 403, "code": "forbidden"} if is_append(request) else None


@pytest.fixture
def end(server, name, tmp_path):
    """Runs a main program. Returns its result, and the stored messages."""

    def run_to_end(main, fault):
        program = tmp_path / "program.py"
        indented = main.replace("\n", "\n    ")
        program.write_text(f'{PROGRAM}\nif __name__ == "__main__":\n    {indented}\n')
        patience = "short" if fault is absent and not LONG else "default"
        with Gateway(server.url, fault) as gateway:
            url = f"{gateway.url}/{name}"
            result = run_python("-Wignore", program, url, patience, cwd=tmp_path)
        return result, stored(f"{server.url}/{name}")[0]

    return run_to_end


@pytest.mark.parametrize("ending", ENDINGS)
def test_nothing_is_left_to_store_when_a_program_ends(end, ending):
    main, status = ENDINGS[ending]
    result, messages = end(main, healthy)
    assert (result.returncode, messages) == (status, [0, 1, 2]), result.stderr
    assert result.stderr == "" or result.stderr.endswith("KeyError\n")


@pytest.mark.parametrize("fault", [healthy, absent])
@pytest.mark.parametrize("ending", LIMITED_ENDINGS)
def test_a_limited_wait_stores_the_queue_or_logs_the_loss_once(end, ending, fault):
    main, status, status_after_loss, lost = LIMITED_ENDINGS[ending]
    result, messages = end(main, fault)
    reports = [line[-1] for line in result.stderr.splitlines() if "not confirmed: " in line]
    expected = (status, [0, 1, 2], []) if fault is healthy else (status_after_loss, [], [f"{lost}"])
    assert (result.returncode, messages, reports) == expected, result.stderr


def test_an_exit_with_0_does_not_hide_a_refusal(end):
    result, _ = end("with begin(): writer.append(1); sys.exit(0)", refusing)
    assert result.returncode == 1
    assert "StreamError: Cannot write" in result.stderr


def test_an_exit_call_of_a_signal_handler_limits_the_wait_of_a_block(end):
    main = """
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
with begin(): write(); when_waiting(lambda: signal.raise_signal(signal.SIGTERM))"""
    result, _ = end(main, absent)
    assert result.returncode == 1
    assert "not confirmed: 3" in result.stderr


@pytest.mark.parametrize("main", ["with begin(): {}; raise KeyboardInterrupt", "begin(); {}"])
def test_a_further_ctrl_c_ends_a_limited_wait(end, main):
    patient = "unconfirmed.EXIT_SECONDS = block.EXIT_SECONDS = 600\n"
    steps = "write(timeout=0); when_waiting(lambda: signal.raise_signal(signal.SIGINT))"
    result, _ = end(patient + main.format(steps), absent)
    assert "not confirmed: 3" in result.stderr


def test_all_waits_of_exit_handlers_share_one_limit(end):
    main = """
unconfirmed.EXIT_SECONDS = 0.5
atexit.register(lambda: print(unconfirmed._waited >= 0.5))
for _ in range(3): atexit.register(open_writer(url).append, 1)"""
    result, _ = end(main, absent)
    assert (result.stdout, result.stderr.count("not confirmed: 1")) == ("True\n", 3)


def test_a_close_that_is_not_confirmed_is_logged(end):
    main = """
try: begin().close(timeout=0)
except TimeoutError: pass"""
    result, _ = end(main, absent)
    assert (result.returncode, result.stderr.count("The stream may still be open")) == (0, 1)


def test_an_aborted_writer_neither_delays_the_end_nor_reports(end):
    main = """
unconfirmed.EXIT_SECONDS = block.EXIT_SECONDS = 600
with begin(): write(); writer.abort(); sys.exit()"""
    result, _ = end(main, absent)
    assert result.returncode == 0
    assert "not confirmed" not in result.stderr


def test_a_call_in_del_does_not_hang_the_exit(end):
    main = """
class Owner:
    def __del__(self):
        self.writer.detach(); print("detached")
owner = Owner(); owner.writer = writer = open_writer(url); write(timeout=0)"""
    result, messages = end(main, healthy)
    assert (result.returncode, result.stdout, messages) == (0, "detached\n", [0, 1, 2])


def test_a_child_leaves_the_open_files_of_its_parent_alone(end, tmp_path):
    main = """
import gzip
def task():
    with begin(): write()
with open("plain", "w") as plain, gzip.open("packed", "wt") as packed:
    for file in (plain, packed): file.write("once")
    child = fork.Process(target=task); child.start(); child.join()"""
    result, messages = end(main, healthy)
    assert (result.returncode, messages) == (0, [0, 1, 2]), result.stderr
    assert (tmp_path / "plain").read_text() == "once"
    assert gzip.decompress((tmp_path / "packed").read_bytes()) == b"once"


def test_append_does_not_hang_while_a_test_has_frozen_the_clocks(end):
    main = """
import time
time.monotonic = time.time = lambda: 1e9
begin(); write()
for _ in range(40): writer.append(3)
with writer: write()"""
    result, messages = end(main, lambda _: None)
    assert (result.returncode, len(messages)) == (0, 46), result.stderr
