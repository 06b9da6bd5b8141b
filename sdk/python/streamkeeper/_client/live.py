"""A live batch: one lasting request. Each line of its body is a batch, and each line of its
response has the results of one, in any order.

It takes lines only for a short time. That one rule ends it when it is idle, and when its token has
been replaced.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from .connections import pool
from .credentials import Access
from .duplex import Duplex
from .exchange import NETWORK_ERRORS
from .responses import Reply
from .tasks import spawn

Result = Mapping[str, Any]

_AGE_SECONDS = 5.0

ASK_FOR_PORT = {"stream-batch": "live"}
"""Asks the server for the port from which the request has arrived."""

_HEADERS = {
    "stream-append": "live",
    "content-type": "application/x-ndjson",
    "accept-encoding": "identity",
    # The way may have changed since the ordinary request that has shown it.
    **ASK_FOR_PORT,
}


class _Line(NamedTuple):
    entries: int
    deadline: float
    answered: Callable[[list[Result] | None], None]


def results_in(value: object, count: int) -> list[Result] | None:
    """The value, if it has the form of the results of so many entries."""
    if type(value) is list and len(value) == count and all(type(each) is dict for each in value):
        return value
    return None


class LiveBatch:
    """It is open once the server has accepted it. `on_failure` is called if it ends for another
    reason than its age.
    """

    def __init__(
        self, access: Access, url: str, limit: float, on_failure: Callable[[], None]
    ) -> None:
        self._access = access
        self._url = url
        self._limit = limit
        self._on_failure = on_failure
        self._loop = asyncio.get_running_loop()
        self._connection = Duplex(self._open, self._read_lines)
        self._opened_at = time.time()
        """By the wall clock, because the monotonic one may stop in a frozen function."""
        self.takes_lines = False
        """As `is_open`, without a look at the clock."""
        self._has_aged = False
        self._last_id = 0
        self._unanswered: dict[int, _Line] = {}
        """By id, the oldest first."""
        self._silence: asyncio.Handle | None = None
        self._incomplete_line = b""
        self.task = spawn(self._run())
        """Ends with the request. `asyncio.run` cancels it."""
        self.task.add_done_callback(self._close)

    @property
    def is_old(self) -> bool:
        return abs(time.time() - self._opened_at) >= _AGE_SECONDS

    @property
    def is_open(self) -> bool:
        return self.takes_lines and not self.is_old

    def send(
        self, entries: str, count: int, answered: Callable[[list[Result] | None], None]
    ) -> None:
        """Sends a line while it `is_open`. `answered` receives `None` if the server will never run
        it, and results without a status if its fate is unknown.
        """
        self._last_id += 1
        deadline = self._loop.time() + self._limit
        self._unanswered[self._last_id] = _Line(count, deadline, answered)
        if not self._silence:
            self._check_silence_at(deadline)
        self._connection.write(f'{{"id":{self._last_id},"entries":[{entries}]}}\n'.encode())

    async def _run(self) -> None:
        headers = {name.lower(): value for name, value in self._access.headers.items()} | _HEADERS
        aging = self._loop.call_later(_AGE_SECONDS, self._age)
        try:
            # Lines have their own deadlines. This later one is for a response that never ends.
            with suppress(*NETWORK_ERRORS, ValueError, RecursionError):
                async with asyncio.timeout(2 * _AGE_SECONDS + self._limit):
                    await self._connection.run(self._access, self._url, headers)
        finally:
            aging.cancel()
        self.takes_lines = False
        if self._unanswered or not self._has_aged:
            self._on_failure()

    def _open(self, head: Reply) -> None:
        is_accepted = head.status == 200 and head.headers.get("stream-append") == "live"
        if not (is_accepted and head.is_direct):
            raise ValueError("the server has not accepted the live batch, or a proxy lies between")
        self.takes_lines = True

    def _age(self) -> None:
        self._has_aged = True
        if self.takes_lines:
            self._retire()
        elif not self._unanswered:
            self._on_failure()
            self.task.cancel()

    def _read_lines(self, piece: bytes) -> None:
        """Raises a `ValueError` for a line that is not the server's."""
        *lines, self._incomplete_line = (self._incomplete_line + piece).split(b"\n")
        for line in lines:
            self._receive(json.loads(line.decode()))

    def _receive(self, answer: object) -> None:
        match answer:
            case {"id": int(id), "results": results}:
                if line := self._unanswered.get(id):
                    if not (results := results_in(results, line.entries)):
                        raise ValueError("the results do not match the entries")
                    del self._unanswered[id]
                    line.answered(results)
            case {"end": _, "running": list(running)}:
                self._retire()
                self._on_failure()
                for id in [id for id in self._unanswered if id not in running]:
                    self._unanswered.pop(id).answered(None)
            case _:
                raise ValueError("the line is no answer")

    def _retire(self) -> None:
        """Ends the body. The server ends the response after its last answer."""
        if self.takes_lines:
            self.takes_lines = False
            self._connection.write(b"")

    def _check_silence_at(self, deadline: float) -> None:
        """One timer serves all lines. A loop that was blocked first reads what has arrived."""
        self._silence = self._loop.call_at(deadline, self._loop.call_soon, self._check_silence)

    def _check_silence(self) -> None:
        self._silence = None
        if not (oldest := next(iter(self._unanswered.values()), None)):
            return
        if self._loop.time() < oldest.deadline:
            self._check_silence_at(oldest.deadline)
            return
        # Whatever has silenced this connection has probably silenced the idle ones, too.
        pool(self._access, self._url).clear()
        self.takes_lines = False
        self._connection.close()

    def _close(self, _: object) -> None:
        self.takes_lines = False
        self._connection.close()
        if self._silence:
            self._silence.cancel()
        while self._unanswered:
            line = self._unanswered.pop(next(iter(self._unanswered)))
            line.answered([{}] * line.entries)
