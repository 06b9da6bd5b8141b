"""The public functions for chats."""

from __future__ import annotations

import builtins
import math
import re
from collections.abc import Callable, Collection
from dataclasses import replace
from typing import Any

from .._answers.answers import Answers
from .._answers.application import outlive_request
from .._answers.errors import AnswerError
from .._answers.names import Name
from .._answers.options import require, require_seconds
from .._answers.responses import AsgiRequest
from .._answers.sync.loop import call
from .._answers.untrusted import checked_tools
from ._errors import ChatError, invalid
from ._extensions import with_stored_files
from ._formats.ai_sdk import AiSdk
from ._json import as_stored, copy_of, member
from ._requests import Request, parse_messages, parse_position, parse_request, parse_title
from ._server import manage, rows, turns
from ._server.address import Address, Settings, rows_of
from ._server.cache import Cache
from ._server.erase import erase_owner
from ._server.feed import Feed
from ._server.handlers import Handlers, Refusal
from ._server.history import read_history
from ._server.http import Http
from ._server.runs import now
from ._server.tracking import tracked
from ._server.write import write_job
from ._types import (
    Answer,
    ChatEnd,
    ChatFormat,
    ChatPage,
    Ending,
    Erasure,
    ErrorContext,
    Job,
    Message,
    Turn,
)

_FORMAT_METHODS = ("question", "draft", "answer", "repair", "is_waiting", "text")
_MAX_PAGE = 1000


class Chats:
    """Chats on one server. It holds no connection, and works in any event loop.

    Create it once for each process, because it caches histories. The parts of a name before the
    last one are its owner. All operations raise `AnswerError`.

    The options `format`, `ttl`, `exact`, `keep_alive`, `run_ahead` and `on_end` of `answers` are
    ignored.

    Args:
        answers: The server, the key and the timeouts. Default: `Answers()`, which reads
            `STREAM_URL`.
        format: The form of messages and events. Default: `AiSdk()`.
        max_body: The bytes of a POST.
        queue_timeout: The seconds for a queued job to begin. Then its run ends as interrupted.
        follow_for: The seconds after which a GET ends. The tab connects again, and the application
            checks its access.
        cache_bytes: The bytes of histories in memory. 0 disables the cache.
        run_ttl: The idle seconds after which the server deletes a run that no worker has cleaned
            up. If the run's end is not stored by then, its text is lost.
        on_error: Receives each error that no caller does, with its chat and run. Default:
            `on_error` of `answers`, which receives only the error.
        on_end: Runs after the end of a run is stored, in the worker that has stored it, and for a
            run whose chat is deleted. It is missed if that worker dies first, and may be repeated.
            It may be `async`; otherwise it runs in a thread.
    """

    def __init__(
        self,
        answers: Answers | None = None,
        *,
        format: ChatFormat | None = None,
        max_body: int = 4 << 20,
        queue_timeout: float = 300,
        follow_for: float = 60,
        cache_bytes: int = 32 << 20,
        run_ttl: float = 30 * 86_400,
        on_error: Callable[[Exception, ErrorContext], object] | None = None,
        on_end: Callable[[ChatEnd], object] | None = None,
    ) -> None:
        require(
            answers is None or isinstance(answers, Answers),
            "answers must be an Answers, such as Answers(url)",
        )
        self._format: ChatFormat = AiSdk() if format is None else format
        require(
            not isinstance(format, type)
            and all(hasattr(self._format, name) for name in _FORMAT_METHODS),
            "format must be AiSdk(), PlainText(), "
            f"or an object with the methods {', '.join(_FORMAT_METHODS)}",
        )
        require(
            type(max_body) is int and max_body > 0,
            "max_body must be a whole number of bytes above 0",
        )
        require(
            type(cache_bytes) is int and cache_bytes >= 0,
            "cache_bytes must be a whole number of bytes",
        )
        require(on_error is None or callable(on_error), "on_error must be a function")
        require(on_end is None or callable(on_end), "on_end must be a function")
        times = {"queue_timeout": queue_timeout, "follow_for": follow_for, "run_ttl": run_ttl}
        for name, seconds in times.items():
            require_seconds(name, seconds)
            require(seconds > 0, f"{name} must be above 0")
        self._options = replace(
            (answers or Answers())._options, format="plain", exact=False, on_end=None
        )
        self._settings = Settings(
            self._options, self._format, Cache(cache_bytes), math.ceil(run_ttl), on_error, on_end
        )
        self._max_body = max_body
        self._queue_timeout = queue_timeout
        self._follow_for = follow_for

    async def handle(
        self,
        request: AsgiRequest,
        name: Name,
        answer: Answer | None = None,
        *,
        enqueue: Callable[[Job], object] | None = None,
        admit: Callable[[Turn], object] | None = None,
        browser_tools: Collection[str] = (),
    ) -> Any:
        """Serves GET and POST of a chat. Bad input and failures of the server become responses.

        The functions run in the event loop, and may be `async`.

        Args:
            request: A request of Starlette or FastAPI, or of Django under ASGI.
            name: The name of the chat, such as `["users", user, id]`.
            answer: Calls the model. It runs in a task that outlives the request.
            enqueue: Gets a job for `write`, instead of a call of `answer`.
            admit: Runs before a valid turn is stored. It refuses the turn by a response or an
                exception. It may return `{"message": ...}` to replace the question.
            browser_tools: The names of the tools that run in the browser. A page's result or error
                for any other tool is refused with `invalid_request`. Approvals need no entry.
        """
        http = Http(request)
        handlers = Handlers(answer, enqueue, admit, checked_tools(browser_tools))
        chat = None
        try:
            chat = self._address(name)
            return await self._respond(http, chat, handlers)
        except Refusal as refusal:
            return refusal.args[0]
        except (ChatError, AnswerError) as error:
            return http.problem(error, chat.options if chat else self._options)

    async def _respond(self, http: Http, chat: Address, handlers: Handlers) -> Any:
        if http.method == "GET":
            return http.events(await Feed(chat, parse_position(http.query)).open(self._follow_for))
        if http.method != "POST":
            raise ChatError("method_not_allowed", "The route of a chat takes GET and POST.")
        asked = await _parse_body(chat, await http.read_json(self._max_body))
        # Django cancels a view whose client has left. A stored turn must still receive its writer.
        if asked.kind == "stop":
            stopping = tracked(turns.stop(chat, asked.id))
            return http.json(200, {"stopped": await outlive_request(stopping)})
        if asked.kind == "answer":
            admit = handlers.admission(chat, asked)
            storing = tracked(turns.store_answers(chat, asked, handlers.browser_tools, admit))
            return http.json(200, {"stored": await outlive_request(storing)})
        taking = tracked(handlers.take_turn(chat, asked, self._queue_timeout))
        return http.json(202, await outlive_request(taking))

    async def write(self, job: Job, answer: Answer) -> Ending | None:
        """Writes a queued run, and returns its ending. A cancellation ends it as interrupted.

        Returns `None` without calling `answer` if the run is taken or has ended.
        """
        run = member(job, "run")
        is_job = isinstance(run, str) and re.fullmatch(r"[\w-]+", run)
        require(is_job and callable(answer), "write takes the job that enqueue got, and a function")
        return await tracked(
            write_job(self._address(member(job, "name")), job, answer), is_job=True
        )

    async def load(self, name: Name) -> builtins.list[Message]:
        """The messages, with the answer that is being written."""
        # The cache shares the stored messages, and the caller may change the result.
        messages = await manage.load(self._address(name))
        return builtins.list(copy_of(messages))

    async def list(self, owner: Name, *, limit: int = 50, after: str | None = None) -> ChatPage:
        """The chats of an owner, such as `["users", user]`, newest first. `after` is `next` of the
        page before.
        """
        require(
            type(limit) is int and 1 <= limit <= _MAX_PAGE,
            f"limit must be a whole number from 1 to {_MAX_PAGE}",
        )
        require(after is None or isinstance(after, str), "after must be next of the page before")
        return await rows.read_page(rows_of(self._options, owner), limit, after)

    async def stop(self, name: Name) -> bool:
        """Stops the newest answer. Returns whether it is stopped."""
        return await turns.stop(self._address(name))

    async def delete(self, name: Name) -> None:
        """Deletes a chat, cancels its model and empties its tabs."""
        await manage.delete(self._address(name))

    async def remove(self, name: Name, id: str) -> bool:
        """Removes one message, and erases it from the disk. Returns whether the chat had it.

        Raises the `ChatError` `busy` during a run.

        It rewrites the history in one request, which also erases the old versions of edited and
        regenerated messages. If the chat exceeds the server's `--max-body`, the rewrite starts at
        the removed message, so old versions of others may remain. If even that does not fit, the
        call fails with status 413.
        """
        require(isinstance(id, str), "remove takes the name of a chat and the id of a message")
        return await manage.remove(self._address(name), id)

    async def touch(self, name: Name, at: int | None = None) -> bool:
        """Enters a chat that `keep` has saved into the list, with this time. Returns whether it has
        messages.
        """
        return await manage.touch(self._address(name), _checked_time(at))

    async def rename(self, name: Name, title: str | None) -> bool:
        """Sets a title that later turns do not change. Returns whether the chat exists.

        `None` returns to the start of the first question. Raises `ChatError` for an invalid title.
        """
        return await manage.rename(
            self._address(name), None if title is None else parse_title(title)
        )

    async def add(
        self,
        name: Name,
        messages: builtins.list[Message],
        *,
        title: str | None = None,
        at: int | None = None,
    ) -> int:
        """Adds messages without calling the model, and lists the chat with the time `at`.

        A `title` is set as by `rename`. Messages whose id the chat contains or has contained are
        skipped. If all are, a listed chat keeps its time and title. Returns the number of added
        messages. Raises `ChatError` for an invalid message, and `busy` during a run.

        Ids are text, and must differ. A browser can edit or regenerate a question only if its id
        has 1 to 128 visible ASCII characters. A message without an id is added or skipped together
        with the one before it, and at least one message needs an id.

        Messages need a role and the form of the chat's format. An answer may have no parts. If one
        message is malformed, the error names its index, and nothing is added. This can affect
        messages that `keep` has saved, because it does not check them. With your own format, only
        roles and ids are checked, and `question` is not called.

        All members are stored, so check messages that come from a user. Open tool calls are closed,
        both in these messages and in the one before them. A call without messages creates no chat.
        """
        try:
            copy = as_stored(messages)
        except (TypeError, ValueError) as error:
            raise invalid(f"the messages must be JSON values ({error})") from None
        checked = parse_messages(self._format, copy)
        # A chat without a question is listed, and so exported, with an empty title.
        title = None if title in (None, "") else parse_title(title)
        return await manage.add(self._address(name), checked, title, _checked_time(at))

    async def erase(self, owner: Name) -> Erasure:
        """Deletes all chats and answers of `keep` at an owner's name and below it, at any depth,
        and erases them from the disk.

        Needs the grant `list`. If the key's grants cover only the folder below the name, a chat or
        an answer with exactly that name remains.
        """
        return await erase_owner(self._settings, owner)

    def sync_write(self, job: Job, answer: Answer) -> Ending | None:
        """`write` for a worker without an event loop, such as Celery.

        All jobs of the process run in one event loop, so `answer` may share an async client.
        """
        return call(self.write(job, answer))

    def sync_load(self, name: Name) -> builtins.list[Message]:
        """`load` without an event loop."""
        return call(self.load(name))

    def sync_list(self, owner: Name, *, limit: int = 50, after: str | None = None) -> ChatPage:
        """`list` without an event loop."""
        return call(self.list(owner, limit=limit, after=after))

    def sync_stop(self, name: Name) -> bool:
        """`stop` without an event loop."""
        return call(self.stop(name))

    def sync_delete(self, name: Name) -> None:
        """`delete` without an event loop."""
        call(self.delete(name))

    def sync_remove(self, name: Name, id: str) -> bool:
        """`remove` without an event loop."""
        return call(self.remove(name, id))

    def sync_touch(self, name: Name, at: int | None = None) -> bool:
        """`touch` without an event loop."""
        return call(self.touch(name, at))

    def sync_rename(self, name: Name, title: str | None) -> bool:
        """`rename` without an event loop."""
        return call(self.rename(name, title))

    def sync_add(
        self,
        name: Name,
        messages: builtins.list[Message],
        *,
        title: str | None = None,
        at: int | None = None,
    ) -> int:
        """`add` without an event loop."""
        return call(self.add(name, messages, title=title, at=at))

    def sync_erase(self, owner: Name) -> Erasure:
        """`erase` without an event loop."""
        return call(self.erase(owner))

    def _address(self, name: Name) -> Address:
        return Address(self._settings, name)


async def _parse_body(chat: Address, body: object) -> Request:
    """An edit may keep a link that `admit` or `add` has stored, but that no browser could send."""
    try:
        return parse_request(chat.format, body)
    except ChatError:
        if member(body, "kind") != "edit":
            raise
    history = await read_history(chat)
    stored = history.state.messages if history else []
    return parse_request(with_stored_files(chat.format, stored), body)


def _checked_time(at: int | None) -> int:
    is_valid = at is None or (type(at) is int and 0 <= at < 2**53)
    require(is_valid, "at must be a whole number of milliseconds since 1970")
    return now() if at is None else at
