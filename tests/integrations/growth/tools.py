"""Runs the tools of a log on a data directory, and on one of ten times its size. Needs Linux.

    tools.py BINARY [STREAMS]    STREAMS is the size of the smaller directory (20000)

Each command is killed once and repeated. It must leave nothing behind, keep the bounds on files
and memory, and preserve all data. Processor times are printed, but decide nothing.
STREAMKEEPER_NATS_SERVER names a NATS server's binary; `.ci/env` sets it.
"""

import contextlib
import hashlib
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

BINARY = os.path.abspath(sys.argv[1])
MIB = 1 << 20
# An imported segment ends after 64 MiB, with an index and the entry of its last stream.
MAX_IMPORTED_BYTES = 65 * MIB
MAX_MERGED_BYTES = 1280 * MIB
CONNECTIONS = 250
# Each stream is written several times, so that several segments have an entry for it.
OCCASIONS = 3


def wait_until(condition):
    deadline = time.monotonic() + 1800
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.005)


def counter(process, file, key):
    return int(re.search(rf"{key}:\s*(\d+)", Path(f"/proc/{process.pid}/{file}").read_text())[1])


@contextlib.contextmanager
def serve(folder):
    """Runs a server, and kills it afterwards."""
    listeners = ["--listen=127.0.0.1:0", "--admin-listen=127.0.0.1:0"]
    command = [BINARY, "--data-dir", folder, "--log-level=error", *listeners]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            server.port = int(re.search(r"1:(\d+)", server.stdout.readline())[1])
            server.admin = re.search(r"http://[\d.:]+", server.stdout.readline())[0]
            server.url = f"http://127.0.0.1:{server.port}/v1/stream"
            yield server
        finally:
            server.kill()


def send(server, method, count, name_of, body):
    """Sends `count` requests, many at a time."""
    rest = f"Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {len(body)}"
    width = min(count, CONNECTIONS)
    sockets = [socket.create_connection(("127.0.0.1", server.port)) for _ in range(width)]
    for first in range(0, count, width):
        used = sockets[: count - first]
        for number, connection in enumerate(used, first):
            line = f"{method} /v1/stream/{name_of(number)} HTTP/1.1"
            connection.sendall(f"{line}\r\n{rest}\r\n\r\n{body}".encode())
        for connection in used:
            response = connection.recv(4096)
            assert response.startswith(b"HTTP/1.1 20"), response


def chat(number):
    return f"users/{number // 20}/chats/{number:032x}"


def messages(count, size):
    return json.dumps([{"text": f"{number:0{size - 13}}"} for number in range(count)])


def fill(streams, messages_per_append=2):
    """Writes small streams, and one with 25 times as many small messages as there are streams."""
    with serve("data") as server:
        for method in ["PUT"] + ["POST"] * (OCCASIONS - 1):
            send(server, method, streams, chat, messages(messages_per_append, 200))
        send(server, "PUT", 1, lambda _: "large", "")
        send(server, "POST", streams // 40, lambda _: "large", messages(1000, 50))


def compact():
    """Empties the journal, whose length would blur the memory per stream."""
    with serve("data"):
        wait_until(lambda: len(list(Path("data/journal").glob("*.journal"))) == 1)


def start(line):
    return subprocess.Popen([BINARY, *line.split()], stdout=subprocess.DEVNULL)


def measure(line):
    """Runs a command, and returns its peak resident memory in bytes."""
    process = start(line)
    _, process.returncode, usage = os.wait4(process.pid, 0)
    assert process.returncode == 0, line
    seconds = usage.ru_utime + usage.ru_stime
    print(f"{usage.ru_maxrss >> 10:5} MiB {seconds:6.1f} s  {line}", flush=True)
    return usage.ru_maxrss << 10


def kill_and_repeat(line, result=None):
    """Kills a command after it has read or written some data, and measures a second run."""
    with start(line) as process:
        wait_until(lambda: sum(counter(process, "io", key) for key in ["rchar", "wchar"]) > 2 * MIB)
        process.kill()
    assert process.returncode == -signal.SIGKILL, f"{line} ended before the kill"
    # The server refuses a second download until it has noticed the end of the first.
    wait_until(lambda: not Path("data/backup.tmp").exists())
    if result and Path(result).exists():
        # A backup has its name before it is verified, so it must be complete.
        measure(f"log check {result}")
        shutil.rmtree(result)
    return measure(line)


def digest(folder, *flags):
    """Hashes streams and messages, without the record of a restore."""
    command = [BINARY, "log", "export", folder, *flags]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as export:
        result = hashlib.sha256()
        for line in export.stdout:
            if line.startswith(b'{"stream":'):
                stream = json.loads(line)
                stream.pop("restore_points", None)
                result.update(json.dumps(stream).encode())
            elif line.startswith(b'{"position":'):
                result.update(line)
    assert export.returncode == 0, folder
    return result.digest()


def assert_nothing_is_left():
    patterns = ["tmp/*", "**/*.partial", "**/*importing", "*/restoring", "*/backup.tmp", "**/*#*"]
    left = [path for pattern in patterns for path in Path().glob(pattern)]
    assert not left, left


def assert_bounded_files(folder, limit):
    largest = max(file.stat().st_size for file in Path(folder, "filed").iterdir())
    assert largest <= limit, f"{folder} has a file of {largest} bytes"


def back_up_a_cluster():
    """Moves the large stream into a cluster, and backs that up."""
    measure("log export data --prefix large* -o large.jsonl")
    options = ["-js", "-sd=nats", "-a=127.0.0.1", "-p=-1", "-l=nats.log", "--ports_file_dir=."]
    with subprocess.Popen([os.environ["STREAMKEEPER_NATS_SERVER"], *options]) as nats:
        try:
            wait_until(lambda: any(file.stat().st_size for file in Path().glob("*.ports")))
            url = json.loads(next(Path().glob("*.ports")).read_text())["nats"][0]
            measure(f"log import large.jsonl {url} --shards 2 --nats-replicas 1")
            kill_and_repeat(f"backup {url} of-cluster", "of-cluster")
        finally:
            nats.kill()
    assert_nothing_is_left()
    assert_bounded_files("of-cluster", MAX_IMPORTED_BYTES)
    assert digest("of-cluster", "--prefix=large*") == digest("data", "--prefix=large*")


def exercise(streams):
    """Returns the peak memory of the server's start, and that of each tool."""
    fill(streams)
    compact()
    bucket = Path("bucket").absolute().as_uri()
    peaks = {
        "backup": kill_and_repeat("backup data backup", "backup"),
        "restore": kill_and_repeat("restore backup restored"),
        "check": kill_and_repeat("log check data"),
        "export": kill_and_repeat("log export data -o all.jsonl"),
        "import": kill_and_repeat("log import all.jsonl imported"),
    }
    with serve("data") as server:
        of_server = counter(server, "status", "VmHWM") << 10
        peaks["download"] = kill_and_repeat(f"backup {server.admin} downloaded")
        # These hold some parts of files, however many streams there are.
        assert kill_and_repeat(f"backup {server.admin} {bucket}") < 200 * MIB
        assert kill_and_repeat(f"read {server.url}/large") < 100 * MIB
        assert kill_and_repeat(f"log export {server.url} --prefix large* -o url.jsonl") < 100 * MIB
    assert kill_and_repeat(f"restore {bucket} fetched") < max(200 * MIB, 2 * of_server)
    assert_nothing_is_left()

    expected = digest("data")
    for folder in ["restored", "imported", "downloaded", "fetched"]:
        assert digest(folder) == expected, f"{folder} has other data"
        assert_bounded_files(folder, MAX_MERGED_BYTES)
    assert_bounded_files("imported", MAX_IMPORTED_BYTES)
    back_up_a_cluster()
    with serve("imported") as server:
        measure(f"erase {server.url}/{chat(0)} --all")
        measure(f"delete --prefix {server.url}/users/1/ --yes")
    measure("log check imported")
    return of_server, peaks


def in_new_folder(streams):
    print(f"{streams} streams", flush=True)
    with tempfile.TemporaryDirectory() as home, contextlib.chdir(home):
        os.environ["TMPDIR"] = f"{home}/tmp"
        os.mkdir("tmp")
        return exercise(streams)


def main():
    streams = int(sys.argv[2]) if len(sys.argv) > 2 else 20_000
    small_server, small = in_new_folder(streams)
    large_server, large = in_new_folder(10 * streams)
    of_server = (large_server - small_server) // (9 * streams)
    of_tools = {tool: (large[tool] - small[tool]) // (9 * streams) for tool in small}
    print(f"bytes for each further stream: {of_server} at the server's start, {of_tools}")
    assert max(of_tools.values()) <= 2 * of_server


if __name__ == "__main__":
    main()
