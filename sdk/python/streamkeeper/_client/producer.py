"""The core of all writers: appends to one incarnation of a stream, in order and exactly once."""

from __future__ import annotations

import asyncio
import base64
import json
from abc import ABC, abstractmethod
from collections import deque
from typing import NamedTuple

from .batcher import Batcher, Result
from .incarnation import Route
from .tasks import Change, spawn

APPEND_BYTES = 1 << 19
"""Half of the largest body that nginx accepts by default."""

_quote = json.JSONEncoder().encode


class Queue:
    """The messages that wait for an append. One thread may push while another one takes."""

    def __init__(self) -> None:
        self.messages: deque[bytes] = deque()
        self.pushed = 0
        """The position after the last message, in the unit of `size`. Any thread may read it."""
        self.taken = 0

    @property
    def size(self) -> int:
        """Bytes, with one more for each message. So empty messages fill the queue, too."""
        return self.pushed - self.taken

    def push(self, message: bytes) -> None:
        # A flush would wait for ever for a message that is counted but not queued. CPython runs
        # neither a signal handler nor a profiler between the two, because there is no call.
        self.pushed += len(message) + 1
        self.messages += (message,)

    def take(self, limit: int) -> list[bytes]:
        """Removes as many messages as fit, and at least one if there is any."""
        waiting = self.messages
        batch = [waiting.popleft()] if waiting else []
        size = size_of(batch)
        while waiting and (larger := size + len(waiting[0]) + 1) <= limit:
            size = larger
            batch.append(waiting.popleft())
        self.taken += size
        return batch

    def put_back(self, batch: list[bytes]) -> None:
        """Undoes the last `take`."""
        self.messages.extendleft(reversed(batch))
        self.taken -= size_of(batch)


def size_of(messages: list[bytes]) -> int:
    """The room that messages take in a queue."""
    return sum(map(len, messages)) + len(messages)


class Append(NamedTuple):
    body: bytes = b""
    closes: bool = False
    note: str | None = None
    stream_seq: str | None = None


class Producer(ABC):
    """One append is in flight, and what waits goes into the next. It needs no task while its
    batches succeed. A subclass decides when an append leaves, what it contains, and what follows a
    failure.
    """

    def __init__(self, id: str, incarnation_id: str | None, content_type: str) -> None:
        self._id = id
        self._incarnation_id = incarnation_id
        self._content_type = content_type
        self._loop = asyncio.get_running_loop()
        self._queue = Queue()
        self._epoch = 0
        self._sequence = 0
        """The number of the append in flight, or else of the next one."""
        self._is_sending = False
        self._append = Append()
        self._progress = Change()
        self._single: asyncio.Task[None] | None = None
        self._batcher: Batcher | None = None
        self._entry = ""

    @property
    @abstractmethod
    def _is_active(self) -> bool:
        """Whether it may still send."""

    @abstractmethod
    def _take(self) -> Append:
        """Makes the next append from the queue."""

    @abstractmethod
    async def _post(self, delay: float) -> None:
        """Sends the append as a single request, until the server answers."""

    @abstractmethod
    def settle(self, result: Result) -> None:
        """Takes the result of the append's entry in a batch."""

    @abstractmethod
    def fail(self, error: Exception) -> None:
        """Gives up on the data that is not stored."""

    def entry(self) -> str | None:
        if not self._is_active:
            return None
        body, closes, note, stream_seq = self._append = self._take()
        if not self._fits(len(body)):
            self._send_alone()
            return None
        try:
            members = f',"text":{_quote(body.decode())}' if body else ""
        except UnicodeDecodeError:
            members = f',"base64":"{base64.b64encode(body).decode()}"'
        if closes:
            members += ',"close":true'
        if note:
            members += f',"note":{_quote(note)}'
        if stream_seq:
            members += f',"seq":{_quote(stream_seq)}'
        return f'{self._entry},"epoch":{self._epoch},"seq":{self._sequence}}}{members}}}'

    def _share(self, batcher: Batcher | None, route: Route | None) -> None:
        """Chooses the batcher for the next appends."""
        self._batcher = batcher
        fixed = {
            "stream": route and route.name,
            "incarnation": self._incarnation_id,
            "contentType": self._content_type,
            "producer": {"id": self._id},
        }
        self._entry = _quote(fixed)[:-2]

    def _submit(self, is_urgent: bool) -> None:
        self._is_sending = True
        if self._batcher and self._batcher.is_usable and self._fits(self._queue.size):
            self._batcher.submit(self, is_urgent)
        else:
            self._loop.call_soon(self._take_alone)

    def _fits(self, size: int) -> bool:
        return self._batcher is not None and size <= self._batcher.max_entry_bytes

    def _take_alone(self) -> None:
        if self._is_active:
            self._append = self._take()
            self._send_alone()

    def _send_alone(self, delay: float = 0) -> None:
        self._single = spawn(self._post(delay), self.fail)

    def _headers(self) -> dict[str, str]:
        """The headers of the append as a single request."""
        append = self._append
        headers = {
            "producer-id": self._id,
            "producer-epoch": str(self._epoch),
            "producer-seq": str(self._sequence),
            "producer-note": append.note,
            "stream-incarnation": self._incarnation_id,
            "stream-seq": append.stream_seq,
            "stream-closed": "true" if append.closes else None,
            "content-type": self._content_type if append.body else None,
        }
        return {name: value for name, value in headers.items() if value}

    def _advance(self) -> None:
        """Notes that the append is stored."""
        self._sequence += 1
        self._append = Append()
        self._is_sending = False
        self._single = None
        self._progress.notify()
