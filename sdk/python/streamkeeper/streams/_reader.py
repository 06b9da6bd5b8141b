"""What a session needs from the reader of one stream, or of many."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple, Protocol, TypeVar

import httpx

from .._client.events import Event
from .._client.failure import Failure
from ._errors import Detour

Item = TypeVar("Item", covariant=True)


class Plan(NamedTuple):
    """The next request."""

    query: httpx.QueryParams
    first_byte_seconds: float
    is_live: bool = False
    has_events: bool = False
    accept: str | None = None


class Verdict(NamedTuple):
    """The end of a request, as its reader interprets it."""

    failure: Failure | Detour | None
    may_retry: bool = False
    """Whether to retry even a refusal of the server."""


class Reader(Protocol[Item]):
    offset: str
    is_finished: bool

    def prepare(self, query: httpx.QueryParams, idle_seconds: float) -> Plan:
        """Completes the query of the user's URL."""

    def begin_events(self, headers: Mapping[str, str]) -> None:
        """Takes the head of server-sent events. May raise a `Detour`."""

    def take_page(self, headers: Mapping[str, str], body: bytes) -> Item | None:
        """Returns the news in a whole response."""

    def take_event(self, event: Event) -> Item | None:
        """Returns the news that this event completes."""

    def end(
        self, failure: Failure | Detour | None, has_response: bool, is_inside_event: bool
    ) -> Verdict:
        """Learns how a request has ended."""
