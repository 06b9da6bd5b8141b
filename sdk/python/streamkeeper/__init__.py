"""Streamed AI answers that survive reloads, restarts and other workers, stored in Streamkeeper.

    app.add_middleware(streamkeeper.ResumableMiddleware)

    await streamkeeper.keep(request, name)           # in the handler that streams the answer
    return await streamkeeper.resume(request, name)  # serves it again, in any worker
    await streamkeeper.stop(name)                    # ends it, in any worker

The functions use the server of `STREAM_URL` and the key of `STREAM_AUTH`. `Answers` has them as methods, with options.
"""

from __future__ import annotations

from typing import Any, AsyncIterator

from ._answers import Answers
from ._asgi import ResumableMiddleware
from ._errors import AnswerError, ErrorCode
from ._events import Format
from ._options import Name
from ._responses import AsgiRequest
from ._sign import sign
from ._test_server import TestServer, binary_path
from ._version import __version__ as __version__
from ._writer import Run, SyncWriter, Writer

__all__ = [
    "AnswerError",
    "Answers",
    "AsgiRequest",
    "ErrorCode",
    "Format",
    "Name",
    "ResumableMiddleware",
    "Run",
    "SyncWriter",
    "TestServer",
    "Writer",
    "binary_path",
    "follow",
    "keep",
    "load",
    "resume",
    "sign",
    "stop",
    "sync_writer",
    "writer",
]


async def keep(request: AsgiRequest, name: Name) -> Run:
    """Records the response of this request, which then continues when its client leaves. See `Answers.keep`."""
    return await Answers().keep(request, name)


async def resume(request: AsgiRequest, name: Name) -> Any:
    """Returns a response with the answer, live until its end; 204 if there is none. See `Answers.resume`."""
    return await Answers().resume(request, name)


async def follow(name: Name, last_event_id: str | None = None) -> AsyncIterator[bytes] | None:
    """Returns the body that `resume` would send, or `None` in place of 204."""
    return await Answers().follow(name, last_event_id)


async def stop(name: Name) -> bool:
    """Ends an answer for its model and all readers, in any process. Returns whether one was running."""
    return await Answers().stop(name)


async def load(name: Name) -> list[Any]:
    """Returns the messages that were saved last under this name, or an empty list."""
    return await Answers().load(name)


def writer(name: Name) -> Writer:
    """Writes an answer outside a request: `async with streamkeeper.writer(name) as answer`."""
    return Answers().writer(name)


def sync_writer(name: Name) -> SyncWriter:
    """Writes an answer without an event loop: `with streamkeeper.sync_writer(name) as answer`."""
    return Answers().sync_writer(name)
