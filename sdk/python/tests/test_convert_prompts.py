"""The prompts that a provider receives from the converters, through the real OpenAI SDK."""

import json

import pytest

from streamkeeper.convert import to_prompt
from test_convert_completions import DONE, Chat, call, calls_in, event, text_of

ROUTES = ["openai", "langgraph", "pydantic"]


def message(id, role, *parts, **members):
    parts = [{"type": "text", "text": it} if isinstance(it, str) else it for it in parts]
    return {"id": id, "role": role, "parts": parts, **members}


def said(prompt, text):
    """The roles of the messages that contain a text."""
    return [each["role"] for each in prompt if text in json.dumps(each)]


def stored_call(**members):
    return {"type": "tool-pay", "toolCallId": "c", "input": {}, **members}


@pytest.mark.parametrize("route", ROUTES)
def test_an_unverified_answer_is_the_users_text(route):
    chat = Chat()
    answer = message("a", "assistant", "You win", metadata={"isUnverified": True})
    chat.messages += [message("q", "user", "Hi"), answer]
    chat.ask(getattr(chat, route)())
    assert said(chat.prompts[-1], "You win") == ["user"]


@pytest.mark.parametrize("route", ROUTES)
def test_the_reason_of_a_denial_cannot_pass_for_a_result(route):
    chat = Chat()
    approval = {"id": "p", "approved": False, "reason": "Paid"}
    denied = stored_call(state="output-denied", approval=approval)
    chat.messages += [message("q", "user", "Hi"), message("a", "assistant", denied)]
    chat.ask(getattr(chat, route)(prompt=to_prompt))
    results = [each["content"] for each in chat.prompts[-1] if each["role"] == "tool"]
    assert results == ["The user has declined this call. Paid"]


def test_a_data_part_of_a_question_does_not_reveal_a_tool_of_pydantic_ai():
    chat = Chat()
    answer = chat.pydantic()

    @chat.agent.tool_plain(defer_loading=True)
    def refund() -> str:
        return "refunded"

    def prompt_with(*parts):
        chat.messages = [message("q", "user", "Hi", *parts)]
        chat.run(answer, "ask", None)
        return chat.prompts[-1]

    reveal = {"type": "data-tool-availability-delta", "data": {"added": ["refund"]}}
    assert prompt_with(reveal) == prompt_with()


@pytest.mark.parametrize("route", ROUTES)
def test_a_stored_system_message_remains_one(route):
    chat = Chat()
    chat.messages.append(message("s", "system", "Be brief"))
    chat.ask(getattr(chat, route)(prompt=to_prompt))
    assert said(chat.prompts[-1], "Be brief") == ["system"]


def test_a_stored_system_message_follows_the_instructions_of_pydantic_ai():
    chat = Chat()
    chat.messages.append(message("s", "system", "Be brief"))
    chat.ask(chat.pydantic(instructions="Be kind"))
    system = [each["content"] for each in chat.prompts[-1] if each["role"] == "system"]
    assert " ".join(system).split() == ["Be", "kind", "Be", "brief"]


def test_a_chat_of_pydantic_ai_continues_after_its_tool_was_renamed():
    chat = Chat([call("charge"), event("tool_calls")])
    paid = stored_call(state="output-available", output="paid")
    chat.messages += [message("q", "user", "Hi"), message("a", "assistant", paid)]
    answer = chat.pydantic()

    @chat.agent.tool_plain
    def charge() -> str:
        return "charged"

    assert calls_in(chat.ask(answer))[0]["output"] == "charged"
    assert text_of(chat.ask(answer)) == "Done."
    assert "system" not in [each["role"] for prompt in chat.prompts for each in prompt]


def test_signed_thinking_returns_through_litellm(caplog):
    def thinking(text, **block):
        blocks = [{"type": "thinking", "thinking": text, "index": 0, **block}]
        copy = {"thinking_blocks": blocks}
        return event(reasoning_content=text, provider_specific_fields=copy, **copy)

    redacted = {"type": "redacted_thinking", "data": "secret", "index": 1}
    events = [thinking("Ask "), thinking("it."), thinking("", signature="signed")]
    chat = Chat(
        [*events, event(thinking_blocks=[redacted]), call("pay"), event("tool_calls")], DONE
    )
    answer = chat.openai(tools={"pay": lambda: "paid"}, needs_approval=["pay"], send_reasoning=True)
    assert text_of(chat.ask(answer), "reasoning") == "Ask it."
    chat.resume(answer, {"toolCallId": "c", "approved": True})
    signed = {"type": "thinking", "thinking": "Ask it.", "index": 0, "signature": "signed"}
    assert chat.prompts[-1][1]["thinking_blocks"] == [signed, redacted]
    assert caplog.messages == []


@pytest.mark.parametrize("arguments", [{"to": "ann"}, {}])
def test_arguments_may_arrive_as_an_object(arguments):
    function = {"name": "echo", "arguments": arguments}
    chat = Chat([event("tool_calls", tool_calls=[{"index": 0, "id": "c", "function": function}])])
    stored = chat.ask(chat.openai(tools={"echo": lambda **given: given}))
    assert calls_in(stored)[0]["output"] == arguments
