"""Runs the server, three workers and the page, and restarts what you kill: python3 run.py"""

import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
import venv
from contextlib import suppress
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlsplit

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
BASE = os.environ.get("STREAM_URL", "http://localhost:4437/v1/stream")
SERVER = urlsplit(BASE)
OBSERVER = f"127.0.0.1:{os.environ.get('OBSERVER_PORT', '4438')}"

commands: dict[str, list[str]] = {}
processes: dict[str, subprocess.Popen[bytes]] = {}


class Page(SimpleHTTPRequestHandler):
    """Serves this folder, and the server's address as `base.json`."""

    def do_GET(self) -> None:
        if self.path != "/base.json":
            return super().do_GET()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(BASE).encode())

    def log_message(self, *_: object) -> None:
        pass


def python_with_package() -> str:
    """This Python if it has our package, or else that of `.venv`, which it creates."""
    own = str(HERE / ".venv/bin/python")
    for python in filter(os.path.exists, [sys.executable, own]):
        check = [python, "-c", "import streamkeeper.streams"]
        if subprocess.run(check, capture_output=True).returncode == 0:
            return python
    print("installing the Python package in .venv", flush=True)
    venv.create(HERE / ".venv", with_pip=True, symlinks=True)
    subprocess.run([own, "-m", "pip", "install", "-qe", ROOT / "sdk/python"], check=True)
    return own


def start(name: str, command: list[str]) -> None:
    commands[name] = command
    processes[name] = subprocess.Popen(command, cwd=ROOT)
    print(f"{name} has the pid {processes[name].pid}", flush=True)


def is_server_listening() -> bool:
    port = SERVER.port or socket.getservbyname(SERVER.scheme)
    with suppress(OSError), socket.create_connection((SERVER.hostname, port), timeout=5):
        return True
    return False


def start_server() -> None:
    binary = os.environ.get("STREAMKEEPER_BIN")
    program = [binary] if binary else ["cargo", "run", "--"]
    observer = ["--admin-listen", OBSERVER, "--admin-actions"]
    start("server", [*program, "--listen", f"127.0.0.1:{SERVER.port}", *observer])
    while not is_server_listening():
        if processes["server"].poll() is not None:
            sys.exit("the server has not started")
        time.sleep(0.1)
    print(f"the observer is at http://{OBSERVER}/observer/", flush=True)


def run() -> None:
    address = ("127.0.0.1", int(os.environ.get("PORT", "8000")))
    page = ThreadingHTTPServer(address, partial(Page, directory=HERE))
    threading.Thread(target=page.serve_forever, daemon=True).start()
    python = python_with_package()
    if not is_server_listening():
        start_server()
    for number in (1, 2, 3):
        start(f"worker {number}", [python, str(HERE / "worker.py")])
    print(f"the page is listening on http://127.0.0.1:{page.server_port}", flush=True)
    while True:
        time.sleep(1)
        for name, process in processes.items():
            if process.poll() is not None:
                start(name, commands[name])


signal.signal(signal.SIGTERM, signal.default_int_handler)
try:
    with suppress(KeyboardInterrupt):
        run()
finally:
    # The server ends last, so that the workers can return their questions.
    for process in reversed(processes.values()):
        process.terminate()
        process.wait()
