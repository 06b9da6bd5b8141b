"""Reads the requests of Starlette and Django, and makes their responses."""

from __future__ import annotations

import asyncio
import functools
import importlib
from collections.abc import Awaitable, Callable
from typing import Any

from ..._answers.application import released
from ..._answers.asgi.inbox import Send
from ..._answers.errors import AnswerError
from ..._answers.options import Options
from ..._answers.reader import LIVE_HEADERS, Deliver, pull
from ..._answers.responses import packages_of, scope_of
from .._errors import ChatError, invalid
from .._json import Members, parse, serialize
from .history import HistoryGap

_SEND_LESS = "Send a shorter text, or fewer or smaller files."
FULL = "The chat's storage is full. Start a new chat, or delete old ones."


class Http:
    """One request to the route of a chat."""

    def __init__(self, request: Any) -> None:
        packages = packages_of(request)
        if not hasattr(request, "scope") or not packages & {"starlette", "django"}:
            message = (
                "handle takes an ASGI request of Starlette, FastAPI or Django, "
                f"not {type(request).__name__}"
            )
            raise AnswerError("invalid_option", message)
        self.method: str = request.method
        self.query: str = scope_of(request).get("query_string", b"").decode("latin-1")
        self._request = request
        self._is_django = "django" in packages
        self._responses = importlib.import_module(
            "django.http" if self._is_django else "starlette.responses"
        )

    async def read_json(self, max_body: int) -> object:
        """The body. Raises `ChatError`."""
        # A form of another site cannot send this type.
        if (
            self._request.headers.get("content-type", "").partition(";")[0].strip().lower()
            != "application/json"
        ):
            raise ChatError(
                "unsupported_media_type", "The request must have the type application/json."
            )
        body = await self._read(max_body)
        if len(body) > max_body:
            raise ChatError(
                "too_large",
                f"The message is too large. The limit is {max_body} bytes. {_SEND_LESS}",
            )
        try:
            # A repeated request must equal its stored form, which has no half characters.
            return parse(serialize(parse(body.decode("utf-8-sig"))).decode())
        except (ValueError, RecursionError):
            raise invalid("the body must be JSON in UTF-8") from None

    async def _read(self, max_body: int) -> bytearray:
        if self._is_django:
            unread = self._request.read(max_body + 1)
            # Django REST Framework may have consumed the body, for example in its CSRF check.
            parsed = None if unread else getattr(self._request, "data", None)
            return bytearray(serialize(parsed) if parsed else unread)
        body = bytearray()
        try:
            async for piece in self._request.stream():
                body += piece
                if len(body) > max_body:
                    break
        except importlib.import_module("starlette.requests").ClientDisconnect:
            raise invalid("the body is incomplete") from None
        return body

    def json(self, status: int, value: object) -> Any:
        """A response with a value, or with the details of a problem."""
        content_type = "application/json" if status < 400 else "application/problem+json"
        headers = {"content-type": content_type, "cache-control": "no-store"}
        if status == 405:
            headers["allow"] = "GET, POST"
        if self._is_django:
            return self._responses.HttpResponse(serialize(value), status=status, headers=headers)
        return self._responses.Response(serialize(value), status, headers)

    def events(self, run: Callable[[Deliver], Awaitable[None]]) -> Any:
        """A response of the server-sent events that a function delivers."""
        headers = {
            "content-type": "text/event-stream; charset=utf-8",
            "cache-control": "no-store, no-transform",
        }
        headers = {**LIVE_HEADERS, **headers}
        if self._is_django:
            return self._responses.StreamingHttpResponse(released(pull(run)), headers=headers)
        return _direct_response()(run, headers)

    def problem(self, error: ChatError | AnswerError, options: Options) -> Any:
        """The response for an error. Faults of the application are raised again."""
        if error.code == "invalid_option":
            raise error
        if isinstance(error, AnswerError) and error.code != "invalid_name":
            options.report(error)
        problem = problem_of(error)
        return self.json(problem["status"], problem)


@functools.cache
def _direct_response() -> Any:
    """A `StreamingResponse` that sends each piece at once. An iterator costs a switch of tasks for
    each token.
    """
    base: Any = importlib.import_module("starlette.responses").StreamingResponse

    class DirectResponse(base):  # type: ignore[misc]
        def __init__(
            self, run: Callable[[Deliver], Awaitable[None]], headers: dict[str, str]
        ) -> None:
            self._run, self._pieces = run, pull(run)
            super().__init__(self._pieces, headers=headers)

        async def stream_response(self, send: Send) -> None:
            if self.body_iterator is not self._pieces:
                # The application has wrapped the body.
                await super().stream_response(send)
                return
            sending = asyncio.Lock()

            async def deliver(data: bytes) -> None:
                async with sending:
                    await send({"type": "http.response.body", "body": data, "more_body": True})

            await send(
                {
                    "type": "http.response.start",
                    "status": self.status_code,
                    "headers": self.raw_headers,
                }
            )
            await self._run(deliver)
            await send({"type": "http.response.body", "body": b"", "more_body": False})

    return DirectResponse


def problem_of(error: ChatError | AnswerError) -> Members:
    """An error as a page sees it. The server's messages contain its URL, so they are left out."""
    refusal = error if isinstance(error, ChatError) else _refusal_of(error)
    reason = {"reason": refusal.reason} if refusal.reason else {}
    return {"status": refusal.status, "code": refusal.code, "detail": str(refusal), **reason}


def _refusal_of(error: AnswerError) -> ChatError:
    if isinstance(error, HistoryGap):
        return _storage_refused("A part of this chat's history is missing.", "gap")
    if error.code == "invalid_name":
        return ChatError("invalid_name", "A chat cannot have this id.")
    if error.status == 413:
        return ChatError("too_large", f"The message is too large to be stored. {_SEND_LESS}")
    if error.status == 507:
        return _storage_refused(FULL, "full")
    if error.code == "unavailable":
        return ChatError("unavailable", "The chat cannot be reached at the moment.")
    return _storage_refused(
        "The chat's storage has refused the request. The application's log contains the cause."
    )


def _storage_refused(message: str, reason: str | None = None) -> ChatError:
    refusal = ChatError("storage_refused", message)
    refusal.reason = reason
    return refusal
