"""The fenced writers of one step. Most handlers open none, so they are set up at first use."""

from __future__ import annotations

import threading

import httpx

from ..._client.connections import origin_of
from .._errors import StreamError
from .._writer.fenced import FencedWriters
from .._writer.writer import Writer
from .names import output_url
from .run import Run
from .step import Step
from .subscription import base_of
from .values import OutputOptions, Settings


class Outputs:
    """The part of a step that its batch offers to the handler. It works in any thread."""

    def __init__(self, step: Step, run: Run, settings: Settings) -> None:
        self._step = step
        self._run = run
        self._settings = settings

    @property
    def lost(self) -> threading.Event:
        return self._step.lost

    def open(self, output: str | httpx.URL, options: OutputOptions) -> Writer:
        step = self._step
        if not self._settings.single:
            raise TypeError(
                "`open_writer` needs `single`: a larger batch can change between attempts"
            )
        base = base_of(self._settings.credentials.initial.url)
        url = output_url(output, base, step.grant.stream)
        writers = step.writers or step.adopt(
            FencedWriters(step.grant.producer, step.offset, self._run.loop, self._confirm)
        )
        return writers.open(url, **{**self._inherited(url), **options})

    def _inherited(self, url: str) -> OutputOptions:
        """The worker's credentials are only for its own server."""
        settings = self._settings
        own = settings.credentials.initial
        if origin_of(url) != origin_of(own.url):
            return {}
        access = own.access
        return {"headers": settings.headers, "tls": access.tls, "trust_env": access.trust_env}

    async def _confirm(self) -> None:
        if not await self._run.confirm(self._step):
            raise StreamError("closed", "the attempt of this writer has ended")
