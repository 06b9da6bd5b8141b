"""Makes single messages acceptable to providers, and joins two of one role. No I/O.

A message has `parts`, or text as its `content`. The npm package's prompt/messages.ts has the same
rules.
"""

from __future__ import annotations

from ..chats import Message
from ..chats._formats.calls import is_call, last_step, parts_of
from ..chats._formats.repair import close_part, is_blank, is_content, parts_for_model, repair_parts
from ._chunks import Part

NO_QUESTION = "[The user has written nothing.]"
NO_ANSWER = "[The answer ended here.]"


def join_instructions(messages: list[Message]) -> list[Message]:
    """One system message with the text of all, because chat templates accept no second one."""
    written = [message for message in messages if any(map(_has_text, _parts_in(message)))]
    if len(written) <= 1:
        return written
    # The AI SDK joins the parts of a system message without a separator.
    text = _text_of([part for message in written for part in _parts_in(message)])
    return [_with_parts(written[0], [_text_part(text)])]


def usable_question(message: Message) -> Message:
    """A question without blank text, and with a note if it has no content."""
    parts = [part for part in _parts_in(message) if not is_blank(part)]
    note = [] if any(map(is_content, parts)) else [_text_part(NO_QUESTION)]
    return _with_parts(message, [*parts, *note])


def missing_question(answer: Message) -> Message:
    """The question for an answer that has none, such as a greeting."""
    empty: Message = {"content": ""} if _is_plain(answer) else {"parts": []}
    return usable_question({"id": f"before-{answer.get('id')}", "role": "user", **empty})


def join_questions(earlier: Message, later: Message) -> Message:
    """The later question, with the content of both."""
    return _with_parts(later, [*_parts_in(earlier), *_parts_in(later)])


def usable_answer(message: Message, *, is_continued: bool) -> Message | None:
    """An answer in which each call has a result. `None` if it has nothing for the model."""
    written = [part for part in _parts_in(message) if not is_blank(part)]
    closed = list(map(_close_unless_due, written)) if is_continued else repair_parts(written)
    parts = parts_for_model(closed)
    if not any(is_content(part) or is_call(part) for part in parts):
        return None
    return _with_parts(message, _join_steps(parts))


def join_answers(earlier: Message, later: Message) -> Message:
    """The later answer, with the content of both."""
    parts = [*_parts_in(earlier), {"type": "step-start"}, *_parts_in(later)]
    return _with_parts(later, _join_steps(parts))


def concluded(answer: Message) -> Message:
    """Appends a note to an answer that does not end with text. Mistral's chat template accepts a
    question only after a step with text, not after a tool result.
    """
    parts = _parts_in(answer)
    if any(map(_has_text, last_step(parts))) and not _ends_with_results(parts):
        return answer
    return _with_parts(answer, _join_steps([*parts, {"type": "step-start"}, _text_part(NO_ANSWER)]))


def _close_unless_due(part: Part) -> Part:
    """Leaves a call open if the continuation will give it its result."""
    is_running = part.get("state") == "input-available" and part.get("providerExecuted")
    return part if is_running or part.get("state") == "approval-responded" else close_part(part)


def _join_steps(parts: list[Part]) -> list[Part]:
    """Merges steps that no tool result separates. Each step becomes an assistant message, and
    strict providers refuse two of those in a row.
    """
    joined: list[Part] = []
    for part in parts:
        if part.get("type") != "step-start" or not joined or _ends_with_results(joined):
            joined.append(part)
        elif part.get("runningToolResults") or part.get("lateToolCallIds"):
            # The merged step takes over the history of background tools.
            first = len(joined) - len(last_step(joined))
            joined[max(first - 1, 0) : first] = [part]
    return joined


def _ends_with_results(parts: list[Part]) -> bool:
    """Whether results follow the last step: those of its calls, or of a background tool."""
    step = last_step(parts)
    start = parts[-len(step) - 1] if len(step) < len(parts) else {}
    return bool(start.get("lateToolCallIds")) or any(map(_is_own_call, step))


def _is_plain(message: Message) -> bool:
    return message.get("parts") is None and isinstance(message.get("content"), str)


def _parts_in(message: Message) -> list[Part]:
    return [_text_part(message["content"])] if _is_plain(message) else parts_of(message)


def _with_parts(message: Message, parts: list[Part]) -> Message:
    if _is_plain(message):
        return {**message, "content": _text_of(parts)}
    return {**message, "parts": parts}


def _text_part(text: str) -> Part:
    return {"type": "text", "text": text}


def _text_of(parts: list[Part]) -> str:
    return "\n\n".join(str(part.get("text")) for part in parts if _has_text(part))


def _has_text(part: Part) -> bool:
    return part.get("type") == "text" and is_content(part)


def _is_own_call(part: Part) -> bool:
    return is_call(part) and not part.get("providerExecuted")
