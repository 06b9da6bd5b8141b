"""Records in an answer's metadata how it has ended, for pages and for later prompts."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing

from ..chats import Message, Turn
from ..chats._formats.marks import CUT, VAGUE
from ..chats._json import member, merge
from ._chunks import Chunk
from ._errors import has_other_cause, is_refusal
from ._reasoning import is_shown_reasoning

_OUTPUT = ("text-delta", "reasoning-delta", "tool-input-start", "tool-input-available", "file")
"""Chunks which show that the provider has accepted the prompt."""

_REFUSED = "The model refused this question."
"""It names no cause, because providers also respond 400 to a wrong setting or a lack of credit."""

_REASONS = {
    "stop": "stop end_turn stop_sequence",
    "tool-calls": "tool_calls tool_use",
    "length": "length max_tokens max_output_tokens model_context_window_exceeded model_length",
    "content-filter": "content_filter refusal safety recitation prohibited_content blocklist spii "
    "sensitive",
    "error": "error network_error insufficient_system_resource abort malformed_function_call "
    "unexpected_tool_call schema_enforcement_failed",
}
"""For each finish reason of the AI SDK, its names at providers. Any other name, such as `eos`, ends
a complete answer. sdk/cases/finish-reasons.json has the cases for both packages.
"""

_INCOMPLETE = (*CUT, "error")


async def mark_ending(answer: AsyncGenerator[Chunk, None]) -> AsyncGenerator[Chunk, None]:
    """Passes on the chunks of an answer, and records its ending in the message's metadata.

    `isPartial` is true from the chunk `start` until the model has completed the answer.
    `finishReason` is that of the chunk `finish`, such as `length`, or `error` after a failure. It
    is `refused` if the generator raises a refusal, or if a content filter has allowed no output. A
    stop sets none. `isUnexplained` is set if the answer has ended without output, and neither a
    status nor the finish reason says why.

    An exception is raised again. The user never sees its text, which may quote a secret.
    """
    has_output = False
    try:
        async with aclosing(answer):
            async for chunk in answer:
                is_output = chunk["type"] in _OUTPUT and not is_shown_reasoning(chunk)
                has_output = has_output or is_output
                if chunk["type"] == "start":
                    yield _with_metadata(chunk, {"isPartial": True})
                elif chunk["type"] == "finish":
                    reason = chunk.get("finishReason", "other")
                    yield _with_metadata(chunk, _marks_of_finish(reason, has_output))
                elif chunk["type"] == "error":
                    yield _metadata_chunk(_marks_of_finish("error", has_output))
                    yield chunk
                else:
                    yield chunk
    except Exception as error:
        yield _metadata_chunk(_marks_of_error(error, has_output))
        if is_refusal(error):
            yield {"type": "error", "errorText": _REFUSED}
        raise


def continued_answer(turn: Turn) -> Message | None:
    """The answer that a turn extends. `None` for an empty answer, which `turn.messages` omits."""
    is_continued = turn.kind == "continue" and turn.messages[-1]["role"] == "assistant"
    return turn.messages[-1] if is_continued else None


def unified_reason(provider_reason: object) -> str:
    """The AI SDK's name for a provider's finish reason."""
    name = str(provider_reason).lower()
    return next((reason for reason, names in _REASONS.items() if name in names.split()), "other")


def finish_chunk(provider_reason: object, continued: Message | None) -> Chunk:
    """The last chunk of a converter. If the token limit, a content filter or a failure has ended
    the answer, the chunk marks it as partial, even without `mark_ending`.
    """
    reason = unified_reason(provider_reason)
    chunk = {"type": "finish", "finishReason": reason}
    earlier = member(continued, "metadata")
    was_marked = member(earlier, "isPartial") and member(earlier, "finishReason") in _INCOMPLETE
    return _with_metadata(chunk, _marks(reason)) if reason in _INCOMPLETE or was_marked else chunk


def _marks(reason: str) -> Chunk:
    return {"isPartial": reason in (*_INCOMPLETE, "refused"), "finishReason": reason}


def _marks_of_finish(reason: str, has_output: bool) -> Chunk:
    if has_output:
        return _marks(reason)
    if reason == "content-filter":
        return _marks("refused")
    return {**_marks(reason), "isUnexplained": True} if reason in VAGUE else _marks(reason)


def _marks_of_error(error: Exception, has_output: bool) -> Chunk:
    if is_refusal(error):
        return _marks("refused")
    return _marks("error") if has_other_cause(error) else _marks_of_finish("error", has_output)


def _metadata_chunk(marks: Chunk) -> Chunk:
    return {"type": "message-metadata", "messageMetadata": marks}


def _with_metadata(chunk: Chunk, metadata: Chunk) -> Chunk:
    return {**chunk, "messageMetadata": merge(chunk.get("messageMetadata"), metadata)}
