"""Shared by the tests: application processes, and clients that read events as a browser does."""

import contextlib
import hashlib
import http.client
import json
import os
import re
import secrets
import shutil
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path
from urllib.parse import urlsplit

import pytest

import streamkeeper

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]

LONG = bool(os.environ.get("STREAMKEEPER_LONG"))
"""Whether the tests use the default timeouts and real pauses, and check times."""

SEED = int(os.environ.get("STREAMKEEPER_SEED", "1"))

FOREVER = 600_000
"""A pause of the model, in milliseconds, that no test waits for."""

STOPPED, REPLACED = "stopped", "replaced"
FAILED = "The answer failed."
INTERRUPTED = "The answer was interrupted: its writer is gone."


def require_npm_package():
    """Skips a test that runs the npm package, unless that is built."""
    if not shutil.which("node") or not (ROOT / "sdk/js/dist").exists():
        pytest.skip("run `npm ci` in sdk/js")


def until(condition, what, seconds=60):
    """Returns the first true result of a function."""
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, (
            f"no {what() if callable(what) else what} within {seconds} s"
        )
        time.sleep(0.02)
    return result


def new_tag():
    return f"t{secrets.token_hex(4)}-"


def words(tag, count):
    return "".join(f"{tag}{number} " for number in range(count))


class Application:
    """A module of `apps` in a uvicorn process. It can be killed and started again at the same
    address.
    """

    def __init__(self, module, stream_url, **environment):
        self.command = [sys.executable, HERE / "apps/serve.py", module]
        self.environment = {**os.environ, "STREAM_URL": stream_url, "STREAM_AUTH": "", "PORT": "0"}
        self.environment.update({name: str(value) for name, value in environment.items()})

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.kill()

    def start(self):
        self.process = subprocess.Popen(
            self.command,
            env=self.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self.lines = []
        self.listener = threading.Thread(
            target=lambda: [self.lines.append(line) for line in self.process.stdout]
        )
        self.listener.start()
        try:
            self.url, self.environment["PORT"] = self.says(
                r"listening on (http://\S+:(\d+))"
            ).groups()
        except BaseException:
            self.kill()
            raise

    @property
    def log(self):
        return "".join(self.lines)

    def says(self, pattern, seconds=120):
        def found():
            is_running = self.listener.is_alive()
            match = re.search(pattern, self.log)
            assert match or is_running, f"the application has ended:\n{self.log}"
            return match

        return until(found, lambda: f"{pattern!r} in:\n{self.log[-3000:]}\n", seconds)

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.listener.join()
        self.process.stdout.close()

    def peak_megabytes(self):
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(re.search(r"VmHWM:\s+(\d+)", status)[1]) / 1024


class Tab:
    """One request. A thread collects its events."""

    def __init__(self, url, body=None, headers=None, *, method=None, reads=True):
        parts = urlsplit(url)
        self.connection = http.client.HTTPConnection(parts.netloc, timeout=120)
        headers = {"Content-Type": "application/json", "Accept-Encoding": "gzip", **(headers or {})}
        content = None if body is None else json.dumps(body)
        try:
            self.connection.request(
                method or ("POST" if content else "GET"),
                url.split(parts.netloc)[1],
                content,
                headers,
            )
            self.socket = self.connection.sock
            self.response = self.connection.getresponse()
        except BaseException:
            self.connection.close()
            raise
        self.status = self.response.status
        self.raw = bytearray()
        self.parsed = 0
        self.data = []
        self.last_id = None
        self.is_cut = False
        self.thread = threading.Thread(target=self.read, daemon=True)
        if reads:
            self.thread.start()

    def read(self):
        try:
            while piece := self.response.read1():
                self.raw += piece
                self.parse()
        except (OSError, http.client.HTTPException):
            self.is_cut = True
        finally:
            self.response.close()
            self.connection.close()

    def parse(self):
        while (end := self.raw.find(b"\n\n", self.parsed)) >= 0:
            fields = dict(
                line.partition(": ")[::2]
                for line in self.raw[self.parsed : end].decode().split("\n")
            )
            self.parsed = end + 2
            self.last_id = fields.get("id", self.last_id)
            self.data.append(fields["data"])

    @property
    def events(self):
        return [json.loads(data) for data in list(self.data) if data != "[DONE]"]

    @property
    def text(self):
        return "".join(event.get("delta", "") for event in self.events)

    @property
    def ending(self):
        """The type or the reason of the last event."""
        last = self.events[-1]
        return last.get("reason") or last.get("errorText") or last.get("code") or last.get("type")

    def shows(self, text, seconds=60):
        until(
            lambda: self.text.startswith(text),
            lambda: f"{text[-200:]!r} in {self.raw[-2000:]!r}",
            seconds,
        )
        return self

    def end(self, seconds=120):
        """Waits for the end of the response, which must be a clean one."""
        self.thread.join(seconds)
        assert not self.thread.is_alive(), f"the response does not end: {self.raw[-2000:]!r}"
        assert not self.is_cut, f"the response was cut: {self.raw[-2000:]!r}"
        return self

    def leave(self):
        with contextlib.suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)
        if not self.thread.ident:
            self.thread.start()
        self.thread.join()


class Chat:
    """A chat of one user with the example. Each method takes the worker or proxy that serves the
    request.
    """

    def __init__(self, id=None, session="ann"):
        self.id = id or secrets.token_hex(8)
        self.headers = {"Cookie": f"session={session}"} if session else {}

    def ask(self, worker, question, before=(), **options):
        body = {"id": self.id, "messages": [*before, message("user", question)]}
        return Tab(f"{worker.url}/api/chat", body, self.headers, **options)

    def resume(self, worker, last_id=None):
        headers = {**self.headers, **({"Last-Event-ID": last_id} if last_id else {})}
        return Tab(f"{worker.url}/api/chat/{self.id}/stream", None, headers)

    def stop(self, worker):
        return (
            Tab(f"{worker.url}/api/chat/{self.id}/stop", None, self.headers, method="POST")
            .end()
            .status
        )

    def history(self, worker):
        messages = json.loads(Tab(f"{worker.url}/api/chat/{self.id}", None, self.headers).end().raw)
        return [message["parts"][0]["text"] for message in messages]


def user(session):
    """The id that the example gives to a session."""
    return hashlib.sha256(session.encode()).hexdigest()[:32]


def message(role, text):
    return {"id": text, "role": role, "parts": [{"type": "text", "text": text}]}


def install(folder, *what):
    """Installs a package into a folder, without a network."""
    pip = [
        "-m",
        "pip",
        "install",
        "--quiet",
        "--no-index",
        "--no-deps",
        "--no-build-isolation",
        "--no-compile",
    ]
    subprocess.run([sys.executable, *pip, "--target", folder, *what], check=True)


def create_key(file, *flags):
    """Adds an API key to a key file, and returns its secret."""
    command = [streamkeeper.binary_path(), "key", "create", "--keys", file, *flags]
    return re.search(
        r"sk_\S+", subprocess.run(command, check=True, capture_output=True, text=True).stdout
    )[0]


def fetch(url, method="GET", headers=None, content=None, seconds=60):
    """One whole response: its status, headers and body."""
    parts = urlsplit(url)
    with contextlib.closing(
        http.client.HTTPConnection(parts.netloc, timeout=seconds)
    ) as connection:
        connection.request(method, url.split(parts.netloc)[1], content, headers or {})
        response = connection.getresponse()
        return response.status, response.headers, response.read()
