"""A real server for the tests of an application."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sysconfig
import tempfile
import time
from pathlib import Path

from ._test_relay import Relay

_START_SECONDS = 60

# Standard input ends when this process does, however it ends. Each line is the id of the running
# server, or empty.
_GUARD = (
    'while read -r line; do server=$line; done; [ -z "$server" ] || kill -9 "$server"; rm -rf "$1"'
)


def binary_path() -> Path:
    """Returns the path of the `streamkeeper` binary: `STREAMKEEPER_BIN`, the one of this Python
    environment, one on `PATH`, or the one that pip has installed with this module elsewhere.
    """
    folders = [sysconfig.get_path("scripts"), os.environ.get("PATH", ""), str(_wheel_scripts())]
    path = os.pathsep.join(folders)
    found = os.environ.get("STREAMKEEPER_BIN") or shutil.which("streamkeeper", path=path)
    if not found:
        raise FileNotFoundError(
            "the streamkeeper binary is not installed: install the wheel of streamkeeper-server "
            "for this platform, or set STREAMKEEPER_BIN. Only macOS and Linux with glibc have "
            "such a wheel; elsewhere, as on Alpine, build the binary with cargo"
        )
    return Path(found)


def _wheel_scripts() -> Path:
    """The folder in which pip puts the binary after `--target`, `--prefix` or `--user`."""
    packages = Path(__file__).absolute().parent.parent
    # With a prefix, the packages are in PREFIX/lib/pythonX.Y/site-packages.
    prefix = packages.parent.parent.parent
    is_target = (packages / "bin").is_dir() or not packages.name.endswith("-packages")
    return (packages if is_target else prefix) / "bin"


class TestServer:
    """Runs the binary on a free port of 127.0.0.1, with temporary data.

    Use it as `with TestServer() as server`. The server and its data do not outlive this process.

    Args:
        flags: More flags of the binary, such as `"--keys", "keys.json"`.
        faults: Puts a relay before the server, which `drop_response` needs.
    """

    __test__ = False  # keeps pytest from collecting it

    url: str
    """The base of the streams, for `Answers` or `STREAM_URL`. It stays the same after `kill` and
    `start`.
    """

    def __init__(self, *flags: str | os.PathLike[str], faults: bool = False) -> None:
        self._flags = flags
        self._has_faults = faults
        self._relay: Relay | None = None
        self._port = 0
        self._process: subprocess.Popen[bytes] | None = None
        self._guard: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> TestServer:
        try:
            self.start()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def start(self) -> None:
        """Starts the server, and waits until it listens. After `kill`, it has the same address and
        data.
        """
        if self._process:
            raise RuntimeError("the server is running already")
        binary = binary_path()
        if not self._guard:
            self._folder = Path(tempfile.mkdtemp(prefix="streamkeeper-"))
            command = ["/bin/sh", "-c", _GUARD, "sh", str(self._folder)]
            self._guard = subprocess.Popen(
                command, stdin=subprocess.PIPE, bufsize=0, start_new_session=True
            )
        # Settings of another server on this machine do not apply.
        environment = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith("STREAMKEEPER_")
        }
        log = self._folder / "log"
        with log.open("wb") as output:
            self._process = process = subprocess.Popen(
                [
                    binary,
                    "--listen",
                    f"127.0.0.1:{self._port}",
                    "--data-dir",
                    self._folder / "data",
                    *self._flags,
                ],
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )
        self._register(str(process.pid))
        deadline = time.monotonic() + _START_SECONDS
        while not (
            found := re.search(
                r"listening on (https?)://\S+:(\d+)\D", log.read_text(errors="replace")
            )
        ):
            if process.poll() is not None or time.monotonic() > deadline:
                self.kill()
                raise RuntimeError(
                    f"the server did not start:\n{log.read_text(errors='replace')[-2000:]}"
                )
            time.sleep(0.01)
        self._port = int(found[2])
        if self._has_faults and not self._relay:
            self._relay = Relay(self._port)
        port = self._relay.port if self._relay else self._port
        self.url = f"{found[1]}://127.0.0.1:{port}/v1/stream"

    def drop_response(self, method: str = "POST", count: int = 1) -> None:
        """Loses the responses to the next requests with this method, by closing their connections.
        The server carries them out first, so an append is stored but not acknowledged.
        """
        if not self._relay or self.url.startswith("https:"):
            raise RuntimeError("this needs a started `TestServer(faults=True)` without TLS")
        self._relay.drop_responses(method, count)

    def kill(self) -> None:
        """Ends the server as `kill -9` does, and keeps its data."""
        if self._process:
            self._process.kill()
            self._process.wait()
            self._process = None
            self._register("")

    def stop(self) -> None:
        """Ends the server, and removes its data."""
        self.kill()
        if self._relay:
            self._relay.close()
            self._relay = None
        if self._guard:
            # A forked child may hold the guard's input open, so its end is not waited for.
            self._guard.kill()
            self._guard.communicate()
            self._guard = None
            shutil.rmtree(self._folder, ignore_errors=True)

    def _register(self, process_id: str) -> None:
        if self._guard and self._guard.stdin:
            self._guard.stdin.write(f"{process_id}\n".encode())
