"""Requests and responses of web frameworks. A framework is imported only for its own requests."""

from __future__ import annotations

import importlib
from typing import Any, AsyncIterator, Protocol
from urllib.parse import parse_qs

from ._asgi import Scope
from ._errors import AnswerError


class AsgiRequest(Protocol):
    """A request of Starlette or FastAPI, or of Django under ASGI."""

    @property
    def scope(self) -> Any:
        """The ASGI scope."""


def scope_of(request: AsgiRequest) -> Scope:
    """The scope of a request whose response will be an answer."""
    if not hasattr(request, "scope"):
        message = f"{type(request).__name__} is not an ASGI request. Under WSGI, use sync_writer and a signed URL"
        raise AnswerError("invalid_option", message)
    # Django's compression is inside of every ASGI middleware, and does not spare event streams.
    getattr(request, "META", {}).pop("HTTP_ACCEPT_ENCODING", None)
    scope: Scope = request.scope
    return scope


def position(scope: Scope) -> tuple[str | None, str | None]:
    """The header `Last-Event-ID` and the parameter `starting_after`."""
    last_event_id = dict(scope["headers"]).get(b"last-event-id", b"").decode("latin-1")
    query = parse_qs(scope.get("query_string", b"").decode("latin-1"))
    return last_event_id or None, query.get("starting_after", [None])[0]


def respond(request: AsgiRequest, body: AsyncIterator[bytes] | None, headers: dict[str, str]) -> Any:
    """A response in the framework of the request; 204 without a body."""
    packages = {kind.__module__.partition(".")[0] for kind in type(request).__mro__}
    if "starlette" in packages:
        module = importlib.import_module("starlette.responses")
        return module.StreamingResponse(body, headers=headers) if body else module.Response(None, 204, headers)
    if "django" in packages:
        module = importlib.import_module("django.http")
        if body:
            return module.StreamingHttpResponse(body, headers=headers)
        return module.HttpResponse(status=204, headers=headers)
    message = f"resume knows the requests of Starlette, FastAPI and Django, not {type(request).__name__}. Use follow"
    raise AnswerError("invalid_option", message)
