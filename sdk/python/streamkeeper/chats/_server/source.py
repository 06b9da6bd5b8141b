"""Turns the result of the application's function into the blocks of a run."""

from __future__ import annotations

import codecs
import inspect
import re
from collections.abc import AsyncIterable, Callable
from typing import Any

from ..._answers.errors import AnswerError
from ..._answers.events import Splitter
from ..._answers.framing import is_cut, kind_of
from ..._answers.recorder import Recorder
from ..._answers.values import as_bytes, encode
from .._extensions import events_are_text
from .._json import parse
from .._types import ChatFormat
from .runs import metadata_in

_FRAMING = re.compile(r":|(event|id|retry)(:|$)|$")
"""Lines of server-sent events that contain no output."""


class Output:
    """Passes blocks to a recorder, and notes their metadata, even if they are never stored."""

    def __init__(self, recorder: Recorder) -> None:
        self.recorder = recorder
        self.metadata: object = None

    async def write(self, blocks: bytes) -> None:
        """Takes whole blocks of one line each."""
        if b'"messageMetadata"' in blocks:
            lines = blocks.decode(errors="replace").split("\n\n")
            self.metadata = metadata_in((line[len("data: ") :] for line in lines), self.metadata)
        await self.recorder.write(blocks)


async def resolved(result: Any) -> Any:
    """The result of a function that may be `async`."""
    return await result if inspect.isawaitable(result) else result


async def record(output: Output, result: Any, format: ChatFormat) -> None:
    """Writes all events of an iterable or a streaming response, and closes it."""
    if not hasattr(result, "status_code"):
        await _copy(output, result, _block)
        return
    if not 200 <= (status := result.status_code) < 300:
        raise AnswerError("refused", f"the answer is a response with status {status}", status)
    body = getattr(result, "body_iterator", result)
    if kind_of(result.headers.get("content-type", "")) != "events":
        decoder = codecs.getincrementaldecoder("utf-8")("replace")
        await _copy(output, body, lambda piece: _block(decoder.decode(as_bytes(piece))))
        return
    framing = _Framing(events_are_text(format))
    is_unframed = any(it.__module__.startswith("sse_starlette") for it in type(result).__mro__)
    await _copy(output, body, framing.convert_item if is_unframed else framing.convert_text)
    await output.write(framing.finish())


class _Framing:
    """Converts the server-sent events of one response."""

    def __init__(self, is_text: bool) -> None:
        self._splitter = Splitter()
        self._is_json = None if is_text else True
        """In a chat of text the first event decides, so a later token such as `42` remains text."""

    def convert_text(self, text: str | bytes) -> bytes:
        """Converts a piece of the body."""
        return b"".join(map(self._convert_block, self._splitter.feed(as_bytes(text))))

    def convert_item(self, item: object) -> bytes:
        """Converts an item of sse-starlette, which frames all but bytes only when it sends them."""
        if isinstance(item, (bytes, bytearray, memoryview)):
            return self.convert_text(bytes(item))
        if isinstance(item, dict):
            if not item.keys() <= {"data", "event", "id", "retry", "comment", "sep"}:
                return _block(item)
            item = item.get("data")
        elif hasattr(item, "data") and hasattr(item, "retry"):
            item = item.data
        if isinstance(item, dict):
            return _block(item)
        return b"" if item is None else self._event(str(item))

    def finish(self) -> bytes:
        """Converts a last event that lacks its blank line."""
        if is_cut(bytes(self._splitter.rest)):
            message = "the answer ends inside an event. End each event with a blank line"
            raise AnswerError("not_event_stream", message)
        return b"".join(map(self._convert_block, self._splitter.finish()))

    def _convert_block(self, block: bytes) -> bytes:
        if self._is_json and block.startswith(b"data: ") and block.count(b"\n") == 2:
            return block
        data = []
        stray = []
        for line in block.decode(errors="replace").split("\n"):
            if line == "data" or line.startswith("data:"):
                data.append(line[6:] if line.startswith("data: ") else line[5:])
            elif not _FRAMING.match(line):
                stray.append(line)
        event = self._event("\n".join(data))
        if not stray:
            return event
        # No format knows this event, so the text is kept in the log and reported.
        return event + _block({"type": "line-without-data", "text": "\n".join(stray)})

    def _event(self, data: str) -> bytes:
        if data in ("", "[DONE]"):
            return b""
        if self._is_json is None:
            self._is_json = data[0] in '"{' and _parsed(data) is not data
        return _block(_parsed(data) if self._is_json else data)


def _parsed(data: str) -> object:
    """The JSON value, or else the text itself."""
    try:
        return parse(data)
    except (ValueError, RecursionError):
        return data


async def _copy(output: Output, source: object, convert: Callable[[Any], bytes]) -> None:
    if not isinstance(source, AsyncIterable):
        message = (
            "an answer is an async iterable of events or a streaming response, "
            f"not {type(source).__name__}"
        )
        raise AnswerError("not_event_stream", message)
    pieces = aiter(source)
    try:
        async for piece in pieces:
            await output.write(convert(piece))
            # The source may have caught its cancellation.
            if output.recorder.is_aborted:
                break
    finally:
        if hasattr(pieces, "aclose"):
            await pieces.aclose()


def _block(event: object) -> bytes:
    return b"data: %b\n\n" % encode(event)
