"""The public types."""

from collections.abc import AsyncIterable, Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any, Literal, NotRequired, Protocol, TypedDict

Message = dict[str, Any]
"""A JSON object with `id` and `role`. The format defines its other members."""

Ending = Literal["done", "stopped", "failed", "interrupted", "lost"]
"""The reason for the end of a run."""


@dataclass(frozen=True)
class Turn:
    """A request for an answer."""

    kind: Literal["ask", "edit", "regenerate", "continue"]
    messages: list[Message]
    """A copy of the stored history. It ends with the question, or with the message to continue."""
    body: dict[str, Any]
    """The `body` that the page has sent. It is neither checked nor stored."""
    name: list[str] = field(default_factory=list)
    """The name of the chat."""
    run: str = ""
    """The id of this call of the model."""
    reply: str = ""
    """The id of the answer's message. Its continuations share it."""
    browser_tools: list[str] = field(default_factory=list)
    """The names of the tools that the route lets the browser run."""


@dataclass(frozen=True)
class ErrorContext:
    """The chat of an error, and its run if there is one."""

    name: list[str]
    run: str | None = None
    reply: str | None = None


@dataclass(frozen=True)
class ChatEnd:
    """The end of a run."""

    name: list[str]
    """The name of the chat."""
    run: str
    """The id of this call of the model."""
    reply: str
    """The id of the answer's message. Its continuations share it."""
    ending: Ending
    message: Message | None
    """The stored answer, with its earlier continuations. `None` if the run has added none."""
    metadata: Any = None
    """The merged `messageMetadata` of this run's events, such as its usage.

    Bill from this: the metadata of `message` also contains that of earlier runs.
    """


@dataclass(frozen=True)
class Erasure:
    """The result of `Chats.erase`."""

    chats: int
    """The number of chats that this call has deleted."""
    not_erased: list[str]
    """Empty if no file of the server contains the owner's text.

    `deleted_earlier`: the server cannot erase what was deleted or trimmed before this call.
    `kept_for_forks`: a fork still reads some of it.
    `unrecognized`: the history of a listed chat is among the `doubtful` streams.
    """
    doubtful: list[str] = field(default_factory=list)
    """The names of streams that were left.

    They have the name and the content type of a chat's stream, or the type and a TTL like an answer
    of `keep`, but not the content.
    """


class StreamedResponse(Protocol):
    """A streaming response of Starlette or Django, with server-sent events or text."""

    status_code: int


Events = AsyncIterable[object] | StreamedResponse

Answer = Callable[[Turn], Events | Awaitable[Events]]
"""Calls the model, at most once for each turn. A stop, a deletion or a shutdown cancels it.

It returns the answer's events, or a streaming response of Starlette or Django.
"""


class Job(TypedDict):
    """A run that waits for `Chats.write`. It can be sent as JSON."""

    name: list[str]
    run: str
    body: dict[str, Any]
    browserTools: NotRequired[list[str]]
    """The `browser_tools` of the route, if it lists any."""


@dataclass(frozen=True)
class ChatRow:
    """A chat in a list. `at` is the time of its last question, in milliseconds since 1970."""

    id: str
    title: str
    at: int


@dataclass(frozen=True)
class ChatPage:
    """A part of a list. `next` is the `after` of the following page, if there is one."""

    chats: list[ChatRow]
    next: str | None


class Draft(Protocol):
    """An answer that is built from its events."""

    @property
    def error(self) -> str | None:
        """The text of the first event that has reported a failure."""

    def push(self, event: Any) -> bool:
        """Adds an event, which may be any JSON value. Returns whether it is known and fits."""

    def messages(self) -> list[Message]:
        """The answer so far; empty if it has no content."""


class ChatFormat(Protocol):
    """The form of messages and events. Its methods are pure, and refuse input with `ChatError`."""

    def question(self, message: Message) -> Message:
        """The stored form of a browser's message. Only its `id` and `role` are checked already."""

    def draft(self, id: str, base: Message | None) -> Draft:
        """Begins an answer, or continues `base`."""

    def answer(self, message: Message, answers: list[Any]) -> Message:
        """Applies a browser's approvals and tool results."""

    def repair(self, message: Message) -> Message:
        """Closes all open parts, so that a model accepts the message."""

    def is_waiting(self, message: Message) -> bool:
        """Whether a browser may continue this answer by itself."""

    def text(self, message: Message) -> str:
        """The text of a question, for the title."""
