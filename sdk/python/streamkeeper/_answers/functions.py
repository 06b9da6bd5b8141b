"""The methods of `Answers` as functions, for the server of `STREAM_URL` and the key of
`STREAM_AUTH`.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from typing import Any

from .._client.exit import EXIT_SECONDS
from .answers import Answers, Status
from .events import CONTENT_TYPE
from .hook import OnEnd
from .names import Name
from .responses import AsgiRequest, WsgiRequest
from .running import shutdown
from .sync.loop import call
from .sync.writer import SyncWriter
from .sync.wsgi import Source
from .writer import Run, Writer


async def keep(
    request: AsgiRequest,
    name: Name,
    *,
    key: str | None = None,
    join: bool = False,
    on_end: OnEnd | None = None,
    exact: bool | None = None,
) -> Run:
    """Records the response of this request, which then continues when its client leaves.
    `Answers.keep` describes all parameters.
    """
    return await Answers().keep(request, name, key=key, join=join, on_end=on_end, exact=exact)


async def resume(request: AsgiRequest, name: Name, *, skip_finished: bool = False) -> Any:
    """Returns a response of the request's framework with the answer, live until its end. See
    `Answers.resume`.
    """
    return await Answers().resume(request, name, skip_finished=skip_finished)


async def resume_body(name: Name, last_event_id: str | None = None) -> AsyncIterator[bytes] | None:
    """Returns the body that `resume` would send, or `None` in place of 204: for other frameworks
    and for tests.
    """
    return await Answers().resume_body(name, last_event_id)


async def stop(name: Name, *, answer: str | None = None) -> bool:
    """Ends an answer for its model and all readers, in any process. Returns whether one was
    running.
    """
    return await Answers().stop(name, answer=answer)


async def load(name: Name) -> list[Any]:
    """Returns the messages that were saved last under this name, or an empty list."""
    return await Answers().load(name)


async def status(name: Name) -> Status | None:
    """Returns `running`, `done` or the code of the last event; `None` if there is no answer."""
    return await Answers().status(name)


async def delete(name: Name) -> None:
    """Stops and deletes the answer of this name, and deletes its history."""
    await Answers().delete(name)


def writer(
    name: Name,
    *,
    content_type: str = CONTENT_TYPE,
    on_end: OnEnd | None = None,
    exact: bool | None = None,
) -> Writer:
    """Writes an answer outside a request: `async with streamkeeper.writer(name) as answer`."""
    return Answers().writer(name, content_type=content_type, on_end=on_end, exact=exact)


def sync_writer(
    name: Name,
    *,
    content_type: str = CONTENT_TYPE,
    on_end: OnEnd | None = None,
    exact: bool | None = None,
) -> SyncWriter:
    """Writes an answer without an event loop: `with streamkeeper.sync_writer(name) as answer`."""
    return Answers().sync_writer(name, content_type=content_type, on_end=on_end, exact=exact)


def sync_keep(
    request: WsgiRequest,
    name: Name,
    source: Source,
    *,
    content_type: str = CONTENT_TYPE,
    key: str | None = None,
    join: bool = False,
    on_end: OnEnd | None = None,
    exact: bool | None = None,
) -> Any:
    """`keep` for Flask, and Django under WSGI. Returns the response. See `Answers.sync_keep`."""
    return Answers().sync_keep(
        request,
        name,
        source,
        content_type=content_type,
        key=key,
        join=join,
        on_end=on_end,
        exact=exact,
    )


def sync_resume(request: WsgiRequest, name: Name, *, skip_finished: bool = False) -> Any:
    """`resume` for Flask, and Django under WSGI."""
    return Answers().sync_resume(request, name, skip_finished=skip_finished)


def sync_resume_body(name: Name, last_event_id: str | None = None) -> Iterator[bytes] | None:
    """`resume_body` without an event loop."""
    return Answers().sync_resume_body(name, last_event_id)


def sync_stop(name: Name, *, answer: str | None = None) -> bool:
    """`stop` without an event loop."""
    return Answers().sync_stop(name, answer=answer)


def sync_load(name: Name) -> list[Any]:
    """`load` without an event loop."""
    return Answers().sync_load(name)


def sync_status(name: Name) -> Status | None:
    """`status` without an event loop."""
    return Answers().sync_status(name)


def sync_delete(name: Name) -> None:
    """`delete` without an event loop."""
    Answers().sync_delete(name)


def sync_shutdown(timeout: float = EXIT_SECONDS) -> int:
    """`shutdown` without an event loop."""
    return call(shutdown(timeout))
