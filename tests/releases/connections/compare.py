"""Sends the same bytes to two servers, cut at any place and with pauses. Compares the responses,
the stored data and the time of closing. It needs Linux, for the addresses of 127.0.0.0/8.

    python3 tests/releases/connections/compare.py OLD_BINARY NEW_BINARY [EXCHANGES]

An exchange is one connection with its script. Exchanges run in rounds, each with fresh servers. The
rounds cross TLS and the PROXY protocol with a reload and with a shutdown, after which another
process takes over the listening socket. STREAMKEEPER_SEED selects the scripts.
"""

import difflib
import itertools
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from subprocess import DEVNULL

from client import CONNECTIONS, call, follow
from scripts import GET, script, stream_name

# Connections that each server has at once.
AT_ONCE = 60

# Exchanges in a round without a signal. In a round with one, all run at once.
ROUND = 500

# A starved process can miss a timeout. So an exchange that differs is repeated, among few others.
REPEATS = 2


class Server:
    """A server on a listening socket that outlives it, as under a service manager."""

    def __init__(self, binary, has_tls, has_proxy, signal_number, clients):
        self.has_tls = has_tls
        self.has_proxy = has_proxy
        self.signal_number = signal_number
        self.at_signal = threading.Barrier(clients, self.send_signal, timeout=120)
        self.successor = None
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=1024)
        self.port = self.listener.getsockname()[1]
        self.folder = tempfile.TemporaryDirectory()
        self.config = Path(self.folder.name, "config.toml")
        self.config.write_text("")
        # Clients that wait for the signal must not time out before it.
        keep_alive, header = ("15s", "15s") if signal_number else ("6s", "3s")
        self.command = [binary, "--config", self.config, "--data-dir", f"{self.folder.name}/data"]
        self.command += ["--keep-alive", keep_alive, "--header-timeout", header]
        self.command += ["--shutdown-grace", "3s", "--shutdown-timeout", "20s"]
        self.command += ["--sse-lifetime", "15s", "--sse-keep-alive", "0s"]
        self.command += ["--max-connections-per-address", str(CONNECTIONS)]
        self.command += ["--tls-self-signed"] * has_tls + ["--proxy-protocol"] * has_proxy
        self.start()

    def start(self):
        handover = 'exec 3<&0 0</dev/null; LISTEN_FDS=1 LISTEN_PID=$$ exec "$@"'
        command = ["sh", "-c", handover, "sh", *self.command]
        self.process = subprocess.Popen(
            command, stdin=self.listener, stdout=DEVNULL, stderr=DEVNULL
        )

    def await_signal(self):
        self.at_signal.wait()

    def send_signal(self):
        self.config.write_text("max-connections = 900\n")
        self.process.send_signal(self.signal_number)
        if self.signal_number == signal.SIGTERM:
            self.successor = threading.Thread(target=self.restart)
            self.successor.start()
        time.sleep(1)

    def restart(self):
        if self.process.wait(60) == 0:
            self.start()

    def stop(self):
        if self.successor:
            self.successor.join()
        self.process.kill()
        self.process.wait()
        self.listener.close()
        self.folder.cleanup()


def observe(binary, setting, seeds):
    server = Server(binary, *setting, len(seeds))

    def exchange(seed):
        return follow(server, script(seed, bool(server.signal_number)), seed, stream_name(seed))

    try:
        assert b" 404 " in call(server, GET.replace("@", "missing")), f"{binary} does not answer"
        with ThreadPoolExecutor(AT_ONCE) as pool:
            return list(pool.map(exchange, seeds))
    finally:
        server.stop()


def are_alike(old, new, steps):
    """Whether a client sees the same, apart from two things that hyper remembered in 0.1.6."""
    allowed = [old.responses]
    # After a request with `Upgrade`, it ended TLS without `close_notify`.
    if "Upgrade:" in str(steps):
        allowed.append(old.responses.replace(b"<lost>", b"<closed>", 1))
    # After a request of HTTP/1.0, it refused an unreadable head in that version.
    refusal = rb"HTTP/1\.0 (4\d\d [ \w]+\r\n)(?=content-length: 0)"
    allowed += [re.sub(refusal, rb"HTTP/1.1 \1connection: close\r\n", seen) for seen in allowed]
    is_as_prompt = abs(old.closed_after - new.closed_after) < 2
    return new.responses in allowed and new.stored == old.stored and is_as_prompt


def differences(binaries, setting, seeds):
    with ThreadPoolExecutor(2) as pool:
        old, new = pool.map(lambda binary: observe(binary, setting, seeds), binaries)
    found = {}
    for seed, *seen in zip(seeds, old, new, strict=True):
        if not are_alike(*seen, script(seed, bool(setting[2]))):
            found[seed] = seen
    return found


def describe(seed, setting, old, new):
    def lines(seen):
        return [repr(line[:120]) for line in (seen.responses + seen.stored).splitlines()]

    print(f"seed {seed} with (tls, proxy, signal) = {setting}")
    print(f"  closed after {old.closed_after:.1f} s and {new.closed_after:.1f} s")
    print(f"  last steps: {[str(step)[:70] for step in script(seed, bool(setting[2]))[-4:]]}")
    changes = difflib.unified_diff(lines(old), lines(new), "old", "new", n=1, lineterm="")
    for line in itertools.islice(changes, 2, 20):
        print(f"  {line}")


def main(old, new, exchanges="10000"):
    signals = [None, signal.SIGHUP, signal.SIGTERM]
    settings = itertools.product(signals, [False, True], [False, True])
    rounds = itertools.cycle([(tls, proxy, number) for number, proxy, tls in settings])
    first = int(os.environ.get("STREAMKEEPER_SEED", "1")) * 1_000_000
    done = repeated = different = 0
    while done < int(exchanges):
        setting = next(rounds)
        count = AT_ONCE if setting[2] else min(ROUND, int(exchanges) // 5)
        found = differences([old, new], setting, range(first + done, first + done + count))
        done += count
        repeated += len(found)
        for seed, seen in found.items():
            describe(seed, setting, *seen)
        for _ in range(REPEATS):
            found = found and differences([old, new], setting, list(found))
        different += len(found)
        print(f"{done} exchanges; differences that remain in this round: {list(found)}", flush=True)
    print(f"{done} exchanges, {repeated} repeated, {different} different")
    return different > 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
