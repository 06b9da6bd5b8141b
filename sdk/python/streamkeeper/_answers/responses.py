"""Requests and responses of web frameworks. A framework is imported only for its own requests."""

from __future__ import annotations

import importlib
from collections.abc import Callable, Mapping
from typing import Any, Protocol
from urllib.parse import parse_qs

from .application import released, sync_released
from .asgi.inbox import Scope, Send
from .errors import AnswerError
from .position import HEADER
from .reader import EMPTY_HEADERS, Reader
from .resume import Place


class AsgiRequest(Protocol):
    """A request of Starlette or FastAPI, or of Django under ASGI."""

    @property
    def scope(self) -> Any:
        """The ASGI scope."""


class WsgiRequest(Protocol):
    """A request of Flask, or of Django under WSGI."""

    @property
    def environ(self) -> Any:
        """The WSGI environment."""


def scope_of(request: AsgiRequest) -> Scope:
    """The scope of a request whose response will be an answer."""
    if not hasattr(request, "scope"):
        message = (
            f"{type(request).__name__} is not an ASGI request. Under WSGI, "
            "use sync_keep and sync_resume"
        )
        raise AnswerError("invalid_option", message)
    # Django's compression is inside of every ASGI middleware, and does not spare event streams.
    getattr(request, "META", {}).pop("HTTP_ACCEPT_ENCODING", None)
    scope: Scope = request.scope
    return scope


def send_of(request: AsgiRequest) -> Send | None:
    """The function through which a handler of Starlette responds. Django has none."""
    return getattr(request, "_send", None) if "starlette" in packages_of(request) else None


def position(scope: Scope) -> Place:
    """The headers and parameters that show what the client already has."""
    headers = dict(scope.get("headers", ()))
    return _position(
        lambda name: headers.get(name.encode(), b"").decode("latin-1"),
        scope.get("query_string", b"").decode("latin-1"),
    )


def wsgi_position(request: WsgiRequest) -> Place:
    """The same for a WSGI request whose response will be an answer."""
    if not hasattr(request, "environ") or not packages_of(request) & {"werkzeug", "django"}:
        message = (
            f"{type(request).__name__} is not a WSGI request of Flask or Django. "
            "Under ASGI, use keep and resume"
        )
        raise AnswerError("invalid_option", message)
    request.environ.pop("HTTP_ACCEPT_ENCODING", None)
    return _position(
        lambda name: request.environ.get(f"HTTP_{name.upper().replace('-', '_')}", ""),
        request.environ.get("QUERY_STRING", ""),
    )


def respond(request: object, reader: Reader | None, body_of: Callable[[Reader], Any]) -> Any:
    """A response in the framework of the request; 204 without a reader."""
    if not reader:
        return respond_empty(request, {})
    return _response(request, body_of(reader), reader.status, reader.headers)


def respond_empty(request: object, headers: Mapping[str, str]) -> Any:
    """A response with status 204 in the framework of the request."""
    return _response(request, None, 204, {**EMPTY_HEADERS, **headers})


def _response(request: object, body: Any, status: int, headers: Mapping[str, str]) -> Any:
    packages = packages_of(request)
    if "starlette" in packages:
        module = importlib.import_module("starlette.responses")
        return (
            module.StreamingResponse(body, status, headers)
            if body
            else module.Response(None, status, headers)
        )
    if "django" in packages:
        module = importlib.import_module("django.http")
        if body:
            body = released(body) if hasattr(body, "__aiter__") else sync_released(body)
            return module.StreamingHttpResponse(body, status=status, headers=headers)
        return module.HttpResponse(status=status, headers=headers)
    if "werkzeug" in packages and hasattr(request, "environ"):
        return importlib.import_module("werkzeug.wrappers").Response(body, status, headers)
    message = (
        "resume knows the requests of Starlette, FastAPI and Django, "
        f"not {type(request).__name__}. Use resume_body"
    )
    raise AnswerError("invalid_option", message)


def _position(header: Callable[[str], str], query: str) -> Place:
    starting_after = parse_qs(query).get("starting_after", [None])[0]
    return Place(header("last-event-id") or None, starting_after, header(HEADER) or None)


def packages_of(request: object) -> set[str]:
    """The packages that define the class of a request, and its bases."""
    packages = {kind.__module__.partition(".")[0] for kind in type(request).__mro__}
    # Django REST Framework wraps Django's request, and forwards its attributes.
    return packages | {"django"} if "rest_framework" in packages else packages
