"""Reads a model's reasoning, and marks the parts that only show it. No I/O.

A provider receives its reasoning from the provider metadata of text and calls. The parts of
`send_reasoning` are only for pages, so they must not influence a prompt or its budget.
"""

from __future__ import annotations

from ..chats import Message
from ..chats._formats.calls import parts_of
from ..chats._json import member
from ._chunks import Chunk, Part

SHOWN_ID = "shown-reasoning"
"""The id of each reasoning part that a converter sends."""

REASONING_BLOCKS = ("reasoning_details", "thinking_blocks")
"""The members in which OpenRouter and LiteLLM send signed reasoning, and want it back."""

_TEXT_OF_BLOCK = {"reasoning.text": "text", "reasoning.summary": "summary", "thinking": "thinking"}


def reasoning_chunk(phase: str, **members: object) -> Chunk:
    """The `start`, a `delta` or the `end` of a reasoning part."""
    return {"type": f"reasoning-{phase}", "id": SHOWN_ID, **members}


def is_shown_reasoning(chunk_or_part: Part) -> bool:
    """Whether a converter has sent this only for pages."""
    return chunk_or_part.get("id") == SHOWN_ID


def without_shown_reasoning(messages: list[Message]) -> list[Message]:
    """The history as it would be without `send_reasoning`."""
    return [
        {**message, "parts": [part for part in message["parts"] if not is_shown_reasoning(part)]}
        if any(map(is_shown_reasoning, parts_of(message)))
        else message
        for message in messages
    ]


def reasoning_in(block: object) -> str | None:
    """The text of a block of reasoning, which may be empty. `None` for any other block.

    Mistral and Anthropic send the type `thinking`. Databricks and LangChain send `reasoning`, and
    OpenRouter sends types such as `reasoning.text`.
    """
    if str(member(block, "type")).partition(".")[0] not in ("thinking", "reasoning"):
        return None
    texts = (_text_of(member(block, name)) for name in ("thinking", "reasoning", "summary", "text"))
    return next(filter(None, texts), "")


def add_fragment(blocks: list[Part], fragment: Part) -> None:
    """Adds a fragment to the blocks of one of the `REASONING_BLOCKS`.

    A signature covers a whole block, so the fragments of a text are joined. Some models give all
    blocks the index 0, so another type or a signature also ends a block.
    """
    name = _TEXT_OF_BLOCK.get(member(fragment, "type"))
    last = blocks[-1] if blocks else {}
    is_same_block = all(last.get(key) == fragment.get(key) for key in ("type", "index"))
    if not name or not is_same_block or (last.get("signature") and fragment.get(name)):
        blocks.append(dict(fragment))
        return
    # The block is replaced and not changed, because an earlier chunk may contain it.
    given = {key: value for key, value in fragment.items() if value}
    blocks[-1] = {**last, **given, name: member(last, name, "") + member(fragment, name, "")}


def _text_of(value: object) -> str:
    if isinstance(value, list):
        return "".join(_text_of(member(each, "text")) for each in value)
    return value if isinstance(value, str) else ""
