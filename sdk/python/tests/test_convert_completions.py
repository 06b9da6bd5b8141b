"""Generated responses in the forms that providers send, read by the real OpenAI SDK.

The reference is the completion that the SDK accumulates from the plain form of each response.
STREAMKEEPER_SEED selects the responses, and STREAMKEEPER_LONG adds more of them.
"""

import asyncio
import functools
import json
import random
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal

import httpx2
import pytest
from langchain_openai import ChatOpenAI
from langgraph.graph import START, MessagesState, StateGraph
from openai import AsyncOpenAI, BadRequestError
from openai.lib.streaming.chat import ChatCompletionStreamState
from openai.types.chat import ChatCompletionChunk
from pydantic_ai import Agent, DeferredToolRequests
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from kit import LONG, ROOT, SEED
from streamkeeper import AnswerError
from streamkeeper._answers.values import as_json
from streamkeeper.chats import AiSdk, Turn
from streamkeeper.chats._records import prompt_of, replay
from streamkeeper.convert import (
    langgraph_answer,
    openai_answer,
    pydantic_answer,
    to_openai,
    to_prompt,
)

SEEDS = range(SEED * 10_000, SEED * 10_000 + (1000 if LONG else 30))
FORMAT = AiSdk()
REASONS = json.loads((ROOT / "sdk/cases/finish-reasons.json").read_text())
USAGE = {"prompt_tokens": 5, "completion_tokens": 1, "total_tokens": 6}

# `ChatOpenAI` causes this warning for content that is a list.
pytestmark = pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")


def event(reason=None, usage=None, **delta):
    choices = [{"index": 0, "delta": {"role": "assistant", **delta}, "finish_reason": reason}]
    head = {"id": "c", "object": "chat.completion.chunk", "created": 1, "model": "m"}
    return {**head, "choices": choices, "usage": usage}


def call(name, id="c", index=0, **arguments):
    function = {"name": name, "arguments": json.dumps(arguments)}
    return event(tool_calls=[{"index": index, "id": id, "type": "function", "function": function}])


DONE = [event(content="Done."), event("stop")]


class Chat:
    """Folds answers as a chat does. The provider sends `replies`, and then always `DONE`."""

    def __init__(self, *replies):
        self.replies = list(replies)
        self.prompts = []
        self.messages = []
        self.browser_tools = []
        http_client = httpx2.AsyncClient(transport=httpx2.MockTransport(self.respond))
        self.client = AsyncOpenAI(
            base_url="http://127.0.0.1", api_key="none", http_client=http_client
        )

    def respond(self, request):
        self.prompts.append(json.loads(request.content)["messages"])
        events = self.replies.pop(0) if self.replies else DONE
        if events == 400:
            return httpx2.Response(400, json={"error": {"message": "refused"}})
        text = "".join(f"data: {json.dumps(each)}\n\n" for each in events)
        return httpx2.Response(200, text=text, headers={"content-type": "text/event-stream"})

    def openai(self, **options):
        def call_model(messages):
            return self.client.chat.completions.create(model="m", messages=messages, stream=True)

        return functools.partial(openai_answer, call_model=call_model, **options)

    def langgraph(self, **options):
        clients = {"async_client": self.client.chat.completions, "root_async_client": self.client}
        model = ChatOpenAI(model="m", api_key="none", client=self.client, **clients)

        async def node(state):
            return {"messages": [await model.ainvoke(state["messages"])]}

        graph = StateGraph(MessagesState).add_node(node).add_edge(START, "node").compile()
        return functools.partial(langgraph_answer, graph=graph, **options)

    def pydantic(self, **options):
        model = OpenAIChatModel("m", provider=OpenAIProvider(openai_client=self.client))
        self.agent = Agent(model, output_type=[str, DeferredToolRequests])
        return functools.partial(pydantic_answer, agent=self.agent, **options)

    def ask(self, answer, text="Hi"):
        parts = [{"type": "text", "text": text}]
        self.messages.append({"id": f"q{len(self.messages)}", "role": "user", "parts": parts})
        return self.run(answer, "ask", None)

    def resume(self, answer, *answers):
        self.messages[-1] = FORMAT.answer(self.messages[-1], list(answers))
        return self.run(answer, "continue", self.messages[-1])

    def run(self, answer, kind, base):
        async def read():
            async for chunk in answer(Turn(kind, history, {}, browser_tools=self.browser_tools)):
                assert draft.push(as_json(chunk)), chunk

        chat = replay([{"from": 0, "messages": self.messages}])
        history = prompt_of(FORMAT, chat, {"kind": "continue"})
        place = len(self.messages) - bool(base)
        draft = FORMAT.draft(f"a{place}", base)
        try:
            asyncio.run(read())
        finally:
            self.messages[place:] = draft.messages()
        return self.messages[-1]


def text_of(message, kind="text"):
    return "".join(part["text"] for part in message["parts"] if part["type"] == kind)


def calls_in(message):
    return [part for part in message["parts"] if "toolCallId" in part]


TEXT_FORMS = [
    lambda text: text,
    lambda text: [{"type": "text", "text": text}],
    lambda text: [{"type": "text", "text": text[:1]}, {"type": "text", "text": text[1:]}],
]
REASONING_FORMS = {
    "deepseek": lambda text: {"reasoning_content": text},
    "vllm": lambda text: {"reasoning": text},
    "mistral": lambda text: {
        "content": [{"type": "thinking", "thinking": [{"type": "text", "text": text}]}]
    },
    "openrouter": lambda text: {
        "reasoning": text,
        "reasoning_details": [{"type": "reasoning.text", "text": text, "index": 0}],
    },
}


def random_step(chance, provider, *, has_calls):
    """The events of one response, and the SDK's message for the same response with plain text."""

    def words(least):
        return [f"é{chance.randrange(99)} " for _ in range(chance.randint(least, 3))]

    thoughts = words(0)
    texts = words(0 if has_calls else 1)
    before = [event(**REASONING_FORMS[provider](text)) for text in thoughts]
    after = [call("find", f"find:{n}", n, n=n) for n in range(has_calls * chance.randint(1, 2))]
    if provider == "openrouter":
        signed = {"type": "reasoning.text", "signature": "signed", "index": 0}
        encrypted = {"type": "reasoning.encrypted", "data": "secret", "index": 1}
        after.insert(chance.randint(0, len(after)), event(reasoning_details=[signed, encrypted]))
    state = ChatCompletionStreamState()
    plain = [*before * (provider != "mistral"), *(event(content=it) for it in texts), *after]
    for each in plain:
        state.handle_chunk(ChatCompletionChunk.construct(**json.loads(json.dumps(each))))
    end = chance.choice([event("stop"), event("eos"), event(content="", usage=USAGE)])
    events = [*before, *(event(content=chance.choice(TEXT_FORMS)(it)) for it in texts), *after, end]
    return events, state.current_completion_snapshot.choices[0].message, "".join(thoughts)


def outline(message):
    calls = [
        (it["id"], it["function"]["name"], it["function"]["arguments"])
        for it in message.get("tool_calls") or ()
    ]
    names = ("content", "reasoning_content", "reasoning_details")
    return [calls, *(message.get(name) or None for name in names)]


@pytest.mark.parametrize("send_reasoning", [False, True])
def test_the_next_prompt_contains_the_completions_that_the_sdk_accumulates(send_reasoning, caplog):
    for seed in SEEDS:
        chance = random.Random(seed)
        provider = chance.choice(list(REASONING_FORMS))
        kinds = [True] * chance.randint(0, 2) + [False]
        steps = [random_step(chance, provider, has_calls=it) for it in kinds]
        replies, expected, thoughts = zip(*steps, strict=True)
        chat = Chat(*replies)
        tools = {"find": lambda n: n}
        answer = chat.openai(tools=tools, prompt=to_prompt, send_reasoning=send_reasoning)
        stored = chat.ask(answer)
        assert stored["metadata"]["isPartial"] is False, seed
        assert text_of(stored, "reasoning") == "".join(thoughts) * send_reasoning, seed
        assert "streaming" not in [part.get("state") for part in stored["parts"]], seed
        chat.ask(answer)
        written = [outline(it) for it in chat.prompts[-1] if it["role"] == "assistant"]
        assert written == [outline(it.to_dict(warnings=False)) for it in expected], seed
    assert not caplog.text


def test_blocks_of_reasoning_details_with_one_index_remain_separate():
    blocks = [
        {"type": "reasoning.text", "text": "One", "signature": "1", "index": 0},
        {"type": "reasoning.text", "text": "Two", "signature": "2", "index": 0},
        {"type": "reasoning.encrypted", "data": "3", "index": 0},
        {"type": "reasoning.encrypted", "data": "4", "index": 0},
    ]
    chat = Chat([*(event(reasoning_details=[block]) for block in blocks), *DONE])
    assert text_of(chat.ask(chat.openai(send_reasoning=True)), "reasoning") == "OneTwo"
    assert to_openai(chat.messages)[-1]["reasoning_details"] == blocks


@pytest.mark.parametrize("form", ["deepseek", "openrouter"])
def test_the_members_of_a_provider_return_only_to_that_provider(form):
    chat = Chat([event(**REASONING_FORMS[form]("Hm")), *DONE])
    for provider in ("one", "other", None, "one"):
        chat.ask(chat.openai(provider=provider))
    assert ["Hm" in str(prompt) for prompt in chat.prompts] == [False, False, False, True]


def test_without_a_name_a_provider_that_refuses_the_details_of_another_still_answers():
    chat = Chat([event(**REASONING_FORMS["openrouter"]("Hm")), *DONE], 400)
    chat.ask(chat.openai())
    assert text_of(chat.ask(chat.openai())) == "Done."
    assert ["Hm" in str(prompt) for prompt in chat.prompts] == [False, True, False]


@pytest.mark.parametrize(
    ("route", "delta", "kind"),
    [
        ("openai", {"content": [{"type": "hologram", "data": "private"}]}, "hologram"),
        ("openai", {"images": [{"url": "private"}]}, "images"),
        ("langgraph", {"content": [{"type": "hologram", "data": "private"}]}, "hologram"),
    ],
)
def test_unknown_content_causes_one_warning_without_that_content(route, delta, kind, caplog):
    chat = Chat([event(**delta), event(channel="final", **delta), *DONE])
    assert text_of(chat.ask(getattr(chat, route)())) == "Done."
    assert caplog.messages == [f"the answer omits content of an unknown kind: {kind}"]


@pytest.mark.parametrize("route", ["openai", "langgraph", "pydantic"])
def test_each_route_marks_the_shared_finish_reasons(route):
    chat = Chat()
    answer = getattr(chat, route)(prompt=to_prompt)
    for number, case in enumerate(REASONS):
        chat.messages.clear()
        # OpenRouter repeats the reason beside the usage.
        end = [event(case["reason"]), event(case["reason"], USAGE)][: 1 + number % 2]
        chat.replies.append([event(content="Half a sen"), *end])
        stored = chat.ask(answer)
        marks = {name: stored["metadata"][name] for name in case["marks"]}
        assert (text_of(stored), marks) == ("Half a sen", case["marks"]), case["reason"]


@pytest.mark.parametrize("route", ["langgraph", "pydantic"])
@pytest.mark.parametrize(
    ("end", "is_partial"),
    [([], True), ([event(usage=USAGE)], False), ([event("stop")], False), ([event("eos")], False)],
)
def test_a_response_that_a_framework_accepts_needs_a_reason_or_usage(route, end, is_partial):
    chat = Chat([event(content="Half a sen"), *end])
    stored = chat.ask(getattr(chat, route)(prompt=to_prompt))
    assert (text_of(stored), stored["metadata"]["isPartial"]) == ("Half a sen", is_partial)


def test_a_failed_response_with_only_calls_fails_the_answer():
    chat = Chat([call("pay"), event("network_error")])
    with pytest.raises(AnswerError, match="network_error"):
        chat.ask(chat.openai(tools={"pay": pytest.fail}))


def test_a_failed_response_runs_no_call_and_is_partial_until_it_is_continued():
    chat = Chat([event(content="I pay"), call("pay"), event("network_error")])
    answer = chat.openai(tools={"pay": pytest.fail})
    stored = chat.ask(answer)
    assert (calls_in(stored), stored["metadata"]["isPartial"]) == ([], True)
    assert chat.resume(answer)["metadata"] == {"isPartial": False, "finishReason": "stop"}


@pytest.mark.parametrize(
    "events",
    [
        [event(content="Fo")],
        [event(content="Fo", usage=USAGE)],
        [event(usage=USAGE), event(content="Fo")],
        [event(content="Fo"), event(usage={})],
        [event(content="", usage={**USAGE, "completion_tokens": 0})],
    ],
)
def test_a_response_that_breaks_off_fails_even_after_a_running_total(events):
    chat = Chat(events)
    with pytest.raises(AnswerError, match="finish_reason"):
        chat.ask(chat.openai())


@pytest.mark.parametrize("route", ["openai", "pydantic"])
def test_each_approved_call_runs_once_although_ids_repeat(route):
    def record(n: int):
        runs.append(n)
        return f"result {n}"

    for seed in SEEDS[::3]:
        chance = random.Random(seed)
        chat = Chat()
        runs = []
        wanted = []
        answer = chat.openai(tools={"ask": record, "run": record}, needs_approval=["ask"])
        if route == "pydantic":
            answer = chat.pydantic()
            chat.agent.tool_plain(name="ask", requires_approval=True)(record)
            chat.agent.tool_plain(name="run")(record)
        numbers = iter(range(99))
        for _ in range(2):
            for _ in range(chance.randint(2, 3)):
                names = chance.choices(["ask", "ask", "run"], k=chance.randint(1, 2))
                step = [call(it, f"call:{n}", n, n=next(numbers)) for n, it in enumerate(names)]
                chat.replies.append([*step, event("tool_calls")])
            stored = chat.ask(answer)
            while asking := [it for it in calls_in(stored) if it["state"] == "approval-requested"]:
                answers = [
                    {"toolCallId": it["toolCallId"], "approved": it["input"]["n"] % 3 > 0}
                    for it in asking
                ]
                stored = chat.resume(answer, *answers)
            for each in calls_in(stored):
                n = each["input"]["n"]
                is_allowed = each["type"] == "tool-run" or n % 3 > 0
                wanted += [n] * is_allowed
                assert each.get("output") == (f"result {n}" if is_allowed else None), seed
        assert (sorted(runs), chat.replies) == (wanted, []), seed
        seen = [it["content"] for it in chat.prompts[-1] if it["role"] == "tool"]
        assert [it for it in seen if "result" in it] == [f"result {n}" for n in wanted], seed


@pytest.mark.parametrize("route", ["openai", "pydantic"])
def test_a_chat_with_a_background_tool_of_the_ai_sdk_continues(route):
    folds = json.loads((ROOT / "sdk/cases/chats/folds.json").read_text())
    chat = Chat()
    chat.messages += next(case for case in folds if "since" in case)["expect"]
    chat.ask(getattr(chat, route)(prompt=to_prompt))
    roles = [message["role"] for message in chat.prompts[-1]]
    assert roles == ["user", "assistant", "tool", "assistant", "user"]


@pytest.mark.parametrize("route", ["openai", "langgraph"])
@pytest.mark.parametrize(
    "end", [DONE, [event("length")], [event("content_filter")], [event("error")]]
)
def test_shown_reasoning_changes_no_later_prompt_and_no_budget(route, end):
    def prompts(send_reasoning):
        chat = Chat([event(**REASONING_FORMS["mistral"]("Hm. " * 500)), *end])
        prompt = functools.partial(to_prompt, budget=1000, measure=lambda it: len(str(it["parts"])))
        answer = getattr(chat, route)(prompt=prompt, send_reasoning=send_reasoning)
        stored = chat.ask(answer)
        assert text_of(stored, "reasoning") == "Hm. " * 500 * send_reasoning
        if stored["role"] == "user" and end[0] == event("content_filter"):
            # A chat stores this mark in an empty answer.
            refused = {"isPartial": True, "finishReason": "refused"}
            chat.messages.append({"id": "a", "role": "assistant", "parts": [], "metadata": refused})
        chat.ask(answer, "Next")
        return chat.prompts

    assert prompts(True) == prompts(False)


def test_a_refusal_after_reasoning_is_retried_without_showing_it_twice():
    thinking = event(reasoning_content="Hm")
    chat = Chat(
        [thinking, *DONE], [thinking, {"error": {"code": 400}}], [thinking, *DONE], 400, 400
    )
    answer = chat.openai(send_reasoning=True)
    assert [text_of(chat.ask(answer), "reasoning") for _ in range(2)] == ["Hm", "Hm"]
    with pytest.raises(BadRequestError):
        chat.ask(answer)


@dataclass
class Invoice:
    total: Decimal
    due: date


def test_the_dates_decimals_and_dataclasses_of_a_tool_become_json():
    result = [Invoice(Decimal("0.10"), date(2027, 1, 4)), datetime(2027, 1, 4, tzinfo=UTC)]
    chat = Chat([call("find"), event("tool_calls")])
    stored = chat.ask(chat.openai(tools={"find": lambda: result}))
    expected = [{"total": "0.10", "due": "2027-01-04"}, "2027-01-04T00:00:00+00:00"]
    assert calls_in(stored)[0]["output"] == json.loads(chat.prompts[-1][-1]["content"]) == expected


@pytest.mark.parametrize("place", ["route", "option"])
def test_only_a_listed_browser_tool_waits(place, caplog):
    chat = Chat([call("invented"), event("tool_calls")], [call("locate"), event("tool_calls")])
    chat.browser_tools = ["locate"] if place == "route" else []
    stored = chat.ask(chat.openai(browser_tools=["locate"]) if place == "option" else chat.openai())
    assert [it["state"] for it in calls_in(stored)] == ["output-error", "input-available"]
    assert "`browser_tools`" in chat.prompts[-1][-1]["content"]
    assert "'invented'" in caplog.text and "`browser_tools`" in caplog.text
    with pytest.raises(AnswerError, match="browser_tools"):
        chat.ask(chat.openai(browser_tools="locate"))


@pytest.mark.parametrize("converter", ["openai", "langgraph", "pydantic"])
def test_a_continuation_of_broken_text_calls_the_model_and_repeats_no_tool(converter):
    chat = Chat()
    answer = getattr(chat, converter)(prompt=to_prompt)
    paid = {"type": "tool-pay", "toolCallId": "c", "state": "output-available", "input": {}}
    paid.update(output="paid", approval={"id": "c", "approved": True})
    parts = [{"type": "step-start"}, paid, {"type": "step-start"}, {"type": "text", "text": "Half"}]
    chat.messages = [
        {"id": "q", "role": "user", "parts": [{"type": "text", "text": "Pay"}]},
        {"id": "a1", "role": "assistant", "metadata": {"isPartial": True}, "parts": parts},
    ]
    message = chat.resume(answer)
    (prompt,) = chat.prompts
    assert [it["content"] for it in prompt[2:4]] == ["paid", "Half"]
    assert (text_of(message), calls_in(message)) == ("HalfDone.", [paid])
    assert message["metadata"]["isPartial"] is False
