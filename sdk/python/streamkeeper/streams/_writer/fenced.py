"""Writers that belong to one attempt of a worker at one input message.

The worker confirms its hold between the two steps of each claim. A successor is granted after that,
so it asks later, and receives the higher epoch. What such a writer drops is no loss, because its
input is not acknowledged.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any
from urllib.parse import unquote

from ..._client.loop import WouldBlock, run_in, running_loop
from ..._client.retry import ENDLESS
from .claim import Fence, Settings
from .function import prepare
from .link import Link
from .sender import Sender
from .writer import AsyncWriter, Writer

_ENDED = "the attempt of this writer has ended"

_POLICY = ENDLESS._replace(final_problems=("quarantined", "restarting"))
"""Such a stream is down on its own. Retries would keep the handler from other streams."""

_TWO_WAYS = (
    "Either read `count` before the first `append`, and continue after that many messages, as in "
    '`if output.count: output.append({"restart": True})`. Or, if each attempt appends the same '
    "messages, pass `replay=True` to `open_writer`"
)
_NEITHER = f"another attempt would store this output twice. {_TWO_WAYS}"
_BOTH = f"`replay` skips the stored messages, so the handler must not use `count` too. {_TWO_WAYS}"


class FencedWriters:
    """The writers of one attempt.

    Args:
        name: The producer's id, which all attempts at the input stream share.
        input: Names the input message, in at most 48 visible ASCII characters.
        loop: The worker's event loop, in which `confirm` runs.
        confirm: Asks the server whether the hold is still valid, and raises an error if it is not.
    """

    def __init__(
        self,
        name: str,
        input: str,
        loop: asyncio.AbstractEventLoop,
        confirm: Callable[[], Coroutine[Any, Any, object]],
    ) -> None:
        self._loop = loop
        self._name = name
        self._fence = Fence(input, lambda: run_in(loop, confirm()))
        self._writers: dict[str, _FencedWriter] = {}
        """By stream. A second writer of the same producer would supersede the first."""
        self._is_abandoned = False

    def open(self, url: str, **options: Any) -> Writer:
        """As `open_writer`, in any thread. The end of a `with` block only flushes."""
        link, settings = prepare(url, name=self._name, close=False, **options)
        link.policy = _POLICY
        created = _FencedWriter(link, settings._replace(fence=self._fence), self._loop)
        # In this order, either `abandon` sees the writer, or the test sees the flag.
        writer = self._writers.setdefault(unquote(link.target.url.partition("?")[0]), created)
        if self._is_abandoned:
            writer.abandon()
        return writer._open_unless_async()

    @property
    def mistake(self) -> TypeError | None:
        """A wrong use of a writer, which every attempt would repeat."""
        return next((it.mistake for it in list(self._writers.values()) if it.mistake), None)

    async def detach(self) -> None:
        """Flushes and ends all writers. Raises the error of one that has failed at any time."""
        for writer in list(self._writers.values()):
            await writer.detach_if_open()

    def abandon(self) -> None:
        """Drops the queues, and fails all calls with `closed`. It works in any thread."""
        self._is_abandoned = True
        for writer in list(self._writers.values()):
            writer.abandon()


class _FencedWriter(Writer):
    def __init__(self, link: Link, settings: Settings, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(link, settings)
        self._worker_loop = loop
        self._async_form: AsyncWriter | None = None
        self._has_read_count = False
        self.mistake: TypeError | None = None

    @property
    def count(self) -> int | None:
        self._has_read_count = True
        return super().count

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        if error is None and not self._abort_reason:
            self.flush()

    async def __aexit__(self, _: object, error: BaseException | None, __: object) -> None:
        if error is None and not self._abort_reason:
            await (await self).flush()

    def _add(self, sender: Sender, data: bytes, timeout: float | None) -> int:
        if self._has_read_count == bool(self._settings.replay) and not sender.has_failed:
            self.mistake = TypeError(_BOTH if self._has_read_count else _NEITHER)
            raise self.mistake
        return sender.add(data)

    async def _open_async(self) -> AsyncWriter:
        opened = await super()._open_async()
        self._async_form = self._async_form or opened
        return self._async_form

    def abandon(self) -> None:
        self._abort(_ENDED)

    async def detach_if_open(self) -> None:
        if self._opened:
            await AsyncWriter(self, self._opened).detach()

    def _sender(self, deadline: float | None = None) -> Sender:
        if not self._opened and running_loop() is self._worker_loop:
            raise WouldBlock("in an `async def` handler, await the result of `open_writer`")
        return super()._sender(deadline)
