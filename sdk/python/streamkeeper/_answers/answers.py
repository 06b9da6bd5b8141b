"""The operations on answers, with their settings."""

from __future__ import annotations

import inspect
import ssl
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Literal

from . import database, history
from .application import finish_hook
from .asgi.exchange import exchange_of
from .database import HistoryStore
from .environment import choose_server
from .errors import AnswerError
from .events import CONTENT_TYPE, Ending, Format, Reason
from .framing import kind_of
from .hook import OnEnd
from .keep import Question
from .marker import find_marker, stop_marked, until_unmarked
from .names import Name, locate, locate_answer, refuse_derived
from .options import Options, log, require
from .reader import Reader
from .responses import (
    AsgiRequest,
    WsgiRequest,
    position,
    respond,
    respond_empty,
    scope_of,
    send_of,
    wsgi_position,
)
from .resume import Place, check_headers, open_reader
from .store.stream import Stream
from .stored import Stored
from .sync.loop import call
from .sync.writer import SyncWriter
from .sync.wsgi import Keeper, Source, iterate, response_body
from .writer import Run, Writer

Status = Literal["running", Reason]
"""The state of an answer: `running`, or the reason for its end."""


def _checked(content_type: str) -> str:
    if (
        not isinstance(content_type, str)
        or not content_type.isprintable()
        or not kind_of(content_type)
    ):
        raise AnswerError(
            "invalid_option",
            "content_type must be text/event-stream, NDJSON or text/plain in UTF-8",
        )
    return content_type


def _trimmed(value: str) -> str:
    return value.strip() if isinstance(value, str) else value


def _with_own_resources(on_error: Callable[[Exception], object]) -> Callable[[Exception], object]:
    def report(error: Exception) -> object:
        result = on_error(error)
        return finish_hook(result) if inspect.isawaitable(result) else result

    return report


class Answers:
    """Resumable answers on one server. It holds no resources, and works in any event loop or
    thread.

    All times are in seconds. All operations raise `AnswerError`. The options behave as in the npm
    package, whose reference of `AnswersOptions` describes the rare cases. Requests use httpcore,
    so tools that instrument httpx do not see them.

    Args:
        url: The base of the streams. Default: `STREAM_URL`, or `http://localhost:4437/v1/stream`.
        auth: An API key or a token. Default: `STREAM_AUTH`, unless `STREAM_URL` is set and differs
            from `url` in its scheme, host or port.
        headers: More headers for each request.
        format: The format of the last event of an incomplete answer. Default: detected.
        ttl: The time after the last read or write at which an answer expires.
        heartbeat: The silence after which the writer appends a comment.
        dead_after: The silence after which a reader ends the answer as interrupted.
        start_timeout: How long the first requests of an operation wait for an unreachable server.
        retry_timeout: How long a running answer waits for an unreachable server.
        on_error: Receives errors that occur after a response has begun. Default: the logger
            `streamkeeper`.
        on_end: Runs at the end of each answer, before readers see it. A function that is not
            `async` runs in a thread, and calls `sync_text` and `sync_save`.
        end_timeout: How long the end waits for `on_end`, and a stop for a generator's cleanup.
        exact: Whether clients get the application's bytes, without ids or comments.
        keep_alive: Whether clients get heartbeats. Default: unless the answer is exact.
        flush_interval: The minimum time between two appends of an answer, capped at `heartbeat`.
            Set it if each user has a credential, because appends are then not batched. Batching
            delays a token by up to 12 ms.
        run_ahead: Whether the client that sent the question receives events at once, while they are
            stored every 100 ms. After a stop or a crash, that client may have seen text that is not
            stored. It does not apply to the writers, or to chats.
        last_event: Takes the code and the message of an ending. Returns the text that readers
            receive in place of the package's last event, or `None`.
        history: Keeps histories in your own database. `update`, `save`, `load` and `delete` then
            use it. Default: the stream `NAME/history`.
        trust_env: Whether `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` apply.
        tls: The settings for `https`, such as a client certificate. For a private certificate
            authority, the variable `SSL_CERT_FILE` is enough.
    """

    def __init__(
        self,
        url: str | None = None,
        *,
        auth: str | None = None,
        headers: Mapping[str, str] | None = None,
        format: Format | None = None,
        ttl: int = 86400,
        heartbeat: float = 5,
        dead_after: float = 20,
        start_timeout: float = 5,
        retry_timeout: float = 60,
        on_error: Callable[[Exception], object] = log,
        on_end: OnEnd | None = None,
        end_timeout: float = 10,
        exact: bool = False,
        keep_alive: bool | None = None,
        flush_interval: float = 0,
        run_ahead: bool = False,
        last_event: Callable[[Ending, str], str | None] | None = None,
        history: HistoryStore | None = None,
        trust_env: bool = False,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        server = choose_server(url, auth)
        fields = {name.lower(): _trimmed(value) for name, value in (headers or {}).items()}
        if key := server.key:
            fields.setdefault(
                "authorization", key if key.startswith("Bearer ") else f"Bearer {key}"
            )
        self._options = Options(
            url=server.url,
            headers=fields,
            why_no_key=None if "authorization" in fields else server.why_no_key,
            format=format,
            ttl=int(ttl) if isinstance(ttl, float) and ttl % 1 == 0 else ttl,
            heartbeat=heartbeat,
            dead_after=dead_after,
            start_timeout=start_timeout,
            retry_timeout=retry_timeout,
            on_error=_with_own_resources(on_error) if callable(on_error) else on_error,
            on_end=on_end,
            end_timeout=end_timeout,
            exact=exact,
            keep_alive=keep_alive,
            flush_interval=flush_interval,
            run_ahead=run_ahead,
            last_event=last_event,
            history=history,
            trust_env=trust_env,
            tls=tls,
            is_resumable=False,
        )

    async def keep(
        self,
        request: AsgiRequest,
        name: Name,
        *,
        key: str | None = None,
        join: bool = False,
        on_end: OnEnd | None = None,
        exact: bool | None = None,
    ) -> Run:
        """Records the response of this request, which then continues when its client leaves.

        Call it after the access check. When the response begins, it stops and replaces an earlier
        answer of this name. It must be server-sent events, NDJSON or plain text; an error is passed
        on and not kept. Needs `ResumableMiddleware`, and reads the rest of the request's body into
        memory.

        A repeated question joins its answer: the handler is cancelled here, and the client gets
        what `resume` sends. A request with `Last-Event-ID` joins by itself, unless you set the ids
        of your events. In Django, and if a middleware calls `keep`, a joined response passes only
        the middleware around `ResumableMiddleware`, so put CORS there.

        A stop cancels an asynchronous generator at once, and allows `end_timeout` for its cleanup.
        A generator that blocks, or is a plain `def`, is closed at its next token. A handler that
        has not begun its response half a second after a stop is cancelled, and its background
        tasks do not run.

        If NDJSON or plain text does not finish, its body raises `IncompleteAnswer`. The web server
        logs that and breaks the connection. An `@app.middleware("http")` can turn that into a
        normal end, which only `resumableFetch` notices.

        Args:
            request: The request of the current handler.
            name: A path such as `chats/7`, or a list such as `["users", user, chat]`. Use a list if
                any part comes from a user.
            key: Identifies the question. The request joins an answer with this key, unless that has
                failed or was interrupted.
            join: Whether the request joins any answer that is running.
            on_end: Runs once when this answer ends, and receives an `End`. Save the answer there.
                Default: the option of `Answers`.
            exact: Whether clients receive only your bytes, without added ids and comments. Default:
                the option of `Answers`. For NDJSON and plain text, set it there, so that `resume`
                knows it.
        """
        scope = scope_of(request)
        place = position(scope)
        stream = self._stream(name, on_end, exact, place)
        question = Question(stream, name, key, join, place.last_event_id)
        return Run(await exchange_of(scope).keep(question, send_of(request)))

    async def resume(self, request: AsgiRequest, name: Name, *, skip_finished: bool = False) -> Any:
        """Returns a response of the request's framework with the answer, live until its end.

        It begins at the start, or after the event of `Last-Event-ID` or `?starting_after=`. The
        status is 204 if there is no answer, if the client has all of it, or with `skip_finished` if
        it is `done`.
        """
        place = position(scope_of(request))
        if place.is_check:
            return respond_empty(request, await check_headers(self._stream(name)))
        reader = await open_reader(self._stream(name, place=place), place, skip_finished)
        return respond(request, reader, Reader.body)

    async def resume_body(
        self, name: Name, last_event_id: str | None = None
    ) -> AsyncIterator[bytes] | None:
        """Returns the body that `resume` would send, or `None` in place of 204: for other
        frameworks and for tests.
        """
        reader = await open_reader(self._stream(name), Place(last_event_id))
        return reader.body() if reader else None

    async def stop(self, name: Name, *, answer: str | None = None) -> bool:
        """Ends an answer for its model and all readers, in any process. Returns whether one was
        running.

        Args:
            answer: Stops only this answer, so that a late stop cannot end a newer one. It is
                `answer` of `resumableFetch`, or an event id that the package has added.
        """
        require(answer is None or isinstance(answer, str), "answer must be a string")
        stream = self._stream(name)
        # A waiting question is newer than any answer that a client can name.
        was_waiting, stored = (
            (False, await Stored.open(stream)) if answer else await stop_marked(stream)
        )
        if not stored or (answer and answer.partition(":")[0] != stored.incarnation.id):
            return was_waiting
        return await stored.end("stopped") or was_waiting

    async def load(self, name: Name) -> list[Any]:
        """Returns the messages that were saved last under this name, or an empty list."""
        # This also validates the name, so that no invalid name reaches the application's database.
        stream = Stream(self._options, self.url(name))
        if self._options.history is not None:
            return await database.load(self._options.history, name)
        return await history.load(stream)

    async def status(self, name: Name) -> Status | None:
        """Returns `running`, `done` or the code of the last event; `None` if there is no answer.

        The answer of a killed worker remains `running` until a reader has waited `dead_after`.
        """
        stream = self._stream(name)
        # A read would keep the marker of a dead process from expiring.
        if await find_marker(stream):
            return "running"
        answer = await Stored.open(stream)
        return await answer.reason() or "running" if answer else None

    async def delete(self, name: Name) -> None:
        """Stops and deletes the answer of this name, and deletes its history."""
        stream = self._stream(name)
        await refuse_derived(stream)
        await self.stop(name)
        await until_unmarked(stream)
        if answer := await Stored.open(stream):
            await answer.incarnation.delete()
        await history.delete(stream)
        if self._options.history is not None:
            await database.clear(self._options.history, name)

    def writer(
        self,
        name: Name,
        *,
        content_type: str = CONTENT_TYPE,
        on_end: OnEnd | None = None,
        exact: bool | None = None,
    ) -> Writer:
        """Writes an answer outside a request: `async with answers.writer(name) as answer`."""
        return Writer(Question(self._stream(name, on_end, exact), name), _checked(content_type))

    def sync_writer(
        self,
        name: Name,
        *,
        content_type: str = CONTENT_TYPE,
        on_end: OnEnd | None = None,
        exact: bool | None = None,
    ) -> SyncWriter:
        """Writes an answer without an event loop: `with answers.sync_writer(name) as answer`.

        It works in threads, after a fork and under gevent.
        """
        return SyncWriter(Question(self._stream(name, on_end, exact), name), _checked(content_type))

    def sync_keep(
        self,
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
        """`keep` for Flask, and Django under WSGI. Returns the response.

        `source` has the pieces of the body, and is read in a thread. It may be a function that
        takes a `SyncRun` and returns them. That is not called if the question joins an answer, and
        its exception leaves the previous one. `content_type` selects NDJSON or plain text. The
        other parameters are those of `keep`.
        """
        place = wsgi_position(request)
        stream = self._stream(name, on_end, exact, place)
        keeper = Keeper(Question(stream, name, key, join, place.last_event_id))
        return respond(request, keeper.start(source, _checked(content_type)), keeper.body)

    def sync_resume(self, request: WsgiRequest, name: Name, *, skip_finished: bool = False) -> Any:
        """`resume` for Flask, and Django under WSGI."""
        place = wsgi_position(request)
        if place.is_check:
            return respond_empty(request, call(check_headers(self._stream(name))))
        reader = call(open_reader(self._stream(name, place=place), place, skip_finished))
        return respond(request, reader, response_body)

    def sync_resume_body(
        self, name: Name, last_event_id: str | None = None
    ) -> Iterator[bytes] | None:
        """`resume_body` without an event loop."""
        reader = call(open_reader(self._stream(name), Place(last_event_id)))
        return iterate(reader) if reader else None

    def sync_stop(self, name: Name, *, answer: str | None = None) -> bool:
        """`stop` without an event loop."""
        return call(self.stop(name, answer=answer))

    def sync_load(self, name: Name) -> list[Any]:
        """`load` without an event loop."""
        return call(self.load(name))

    def sync_status(self, name: Name) -> Status | None:
        """`status` without an event loop."""
        return call(self.status(name))

    def sync_delete(self, name: Name) -> None:
        """`delete` without an event loop."""
        call(self.delete(name))

    def url(self, name: Name) -> str:
        """Returns the URL of an answer's stream, for example for `sign`."""
        return locate(self._options, name)

    def _stream(
        self,
        name: Name,
        on_end: OnEnd | None = None,
        exact: bool | None = None,
        place: Place | None = None,
    ) -> Stream:
        options = self._options
        if place and place.answer:
            options = replace(options, is_resumable=True)
        if on_end is not None:
            options = replace(options, on_end=on_end)
        if exact is not None:
            options = replace(options, exact=exact)
        return locate_answer(options, name)
