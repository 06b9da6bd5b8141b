"""Writers that belong to one attempt of a worker at one input message.

The worker confirms its hold between the two steps of each claim. A successor is granted after that,
so it asks later, and receives the higher epoch. What such a writer drops is no loss, because its
input is not acknowledged.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from ..._client.failure import Failure
from ..._client.loop import background, run_in
from ..._client.tasks import spawn
from .claim import Claim, Fence, Settings
from .link import Link
from .writer import AsyncWriter, Writer, prepare

_ENDED = "the attempt of this writer has ended"


class FencedWriters:
    """The writers of one attempt. Create it in the worker's event loop, in which `confirm` runs.

    Args:
        name: The producer's id, which all attempts at the input stream share.
        input: Names the input message, in at most 48 visible ASCII characters.
        confirm: Asks the server whether the hold is still valid, and raises an error if it is not.
    """

    def __init__(
        self, name: str, input: str, confirm: Callable[[], Coroutine[Any, Any, object]]
    ) -> None:
        loop = asyncio.get_running_loop()
        self._name = name
        self._fence = Fence(input, lambda: run_in(loop, confirm()))
        self._writers: list[_FencedWriter] = []
        self._is_abandoned = False

    def open(self, url: Any, **options: Any) -> Writer:
        """As `open_writer`, in any thread. The end of a `with` block detaches by default."""
        link, settings = prepare(url, name=self._name, **{"close": False, **options})
        writer = _FencedWriter(link, settings._replace(fence=self._fence))
        # In this order, either `abandon` sees the writer, or the test sees the flag.
        self._writers.append(writer)
        if self._is_abandoned:
            writer.abandon()
        return writer._open_unless_async()

    async def detach(self) -> None:
        """Flushes and ends all writers. Raises the error of one that has failed at any time."""
        for writer in self._writers:
            await writer.detach_if_open()

    def abandon(self) -> None:
        """Drops the queues, and fails all calls with `closed`. It works in any thread."""
        self._is_abandoned = True
        for writer in self._writers:
            writer.abandon()


class _FencedWriter(Writer):
    def __init__(self, link: Link, settings: Settings) -> None:
        super().__init__(link, settings)
        self._is_abandoned = False
        self._claiming: asyncio.Task[Claim] | None = None

    def abandon(self) -> None:
        self._is_abandoned = True
        if self._opened:
            self._opened.end(closes=False)
        background().call_soon_threadsafe(self._stop)

    async def detach_if_open(self) -> None:
        if self._opened:
            await AsyncWriter(self, self._opened).detach()

    def _stop(self) -> None:
        if self._claiming:
            self._claiming.cancel()
        if self._opened:
            self._opened.abandon(Failure("closed", _ENDED))

    async def _claim(self) -> Claim:
        if not self._is_abandoned:
            claiming = self._claiming = spawn(super()._claim(), None)
            try:
                await asyncio.wait([claiming])
            finally:
                claiming.cancel()
        if self._is_abandoned:
            raise Failure("closed", _ENDED)
        return claiming.result()
