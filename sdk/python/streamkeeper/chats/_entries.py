"""What turns derive from each earlier message. It is computed once, at its first use."""

from __future__ import annotations

from ._extensions import for_model
from ._json import serialize
from ._quotes import with_quotes
from ._types import ChatFormat, Message


class Entry:
    """A stored message and its forms. The states of a chat share it while they contain the message.

    A chat has one format, whose methods are pure, so a form never becomes outdated.
    """

    __slots__ = ("_message", "_prompt", "_repaired", "_size")

    def __init__(self, message: Message) -> None:
        self._message = message
        self._repaired: Message | None = None
        self._prompt: list[Message] | None = None
        self._size: int | None = None

    def repaired(self, format: ChatFormat) -> Message:
        """The message without open parts. It is the stored object if that has none."""
        if self._repaired is None:
            repaired = format.repair(self._message)
            self._repaired = self._message if repaired == self._message else repaired
        return self._repaired

    def prompt(self, format: ChatFormat) -> list[Message]:
        """The message as the model receives it. Empty if nothing remains of it."""
        if self._prompt is None:
            quoted = with_quotes([self._message])
            self._prompt = [kept for message in quoted for kept in for_model(format, message)]
        return self._prompt

    def size(self) -> int:
        """The bytes of the message in a record."""
        if self._size is None:
            self._size = len(serialize(self._message))
        return self._size
