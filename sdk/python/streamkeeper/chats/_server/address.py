"""The streams of a chat. No I/O."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from ..._answers.names import Name, chat_list_of, history_of, locate, run_stream_of
from ..._answers.options import Options
from ..._answers.store.stream import Stream
from .._records import Record
from .._types import ChatEnd, ChatFormat, ErrorContext
from .cache import Cache


@dataclass(frozen=True)
class Settings:
    """The checked arguments of `Chats`."""

    options: Options
    format: ChatFormat
    cache: Cache
    run_ttl: int
    on_error: Callable[[Exception, ErrorContext], object] | None
    on_end: Callable[[ChatEnd], object] | None


class Address:
    """The streams of one chat, with the settings. Raises `invalid_name`."""

    def __init__(self, settings: Settings, name: Name, turn: Record | None = None) -> None:
        url = locate(settings.options, name)
        self.settings = settings
        self.format = settings.format
        self.cache = settings.cache
        self.name = [str(part) for part in parts_of(name)]
        self.id = self.name[-1]
        self.options = settings.options
        if on_error := settings.on_error:
            ids = (turn["run"], turn["reply"]) if turn else ()
            context = ErrorContext(self.name, *ids)
            self.options = replace(self.options, on_error=lambda error: on_error(error, context))
        self.kept = Stream(self.options, url)
        """The last answer of `keep`."""
        self.log = history_of(self.kept)
        self.rows = rows_of(self.options, self.name[:-1])

    def run(self, id: str) -> Stream:
        """The stream of a run."""
        return run_stream_of(self.kept, id)

    def during(self, turn: Record) -> Address:
        """The same chat, whose errors name a run."""
        return Address(self.settings, self.name, turn) if self.settings.on_error else self

    def retrying(self) -> Address:
        """The same chat, whose requests wait for the server as long as a writer does."""
        options = replace(self.settings.options, start_timeout=self.options.retry_timeout)
        return Address(replace(self.settings, options=options), self.name)


def rows_of(options: Options, owner: Name) -> Stream:
    """The stream that lists the chats of an owner."""
    base = locate(options, owner) if parts_of(owner) else options.url
    return chat_list_of(Stream(options, base))


def parts_of(name: Name) -> Sequence[object]:
    """The parts of a name in any of its forms."""
    if isinstance(name, str):
        return name.split("/")
    if isinstance(name, Sequence):
        return name
    return [name]
