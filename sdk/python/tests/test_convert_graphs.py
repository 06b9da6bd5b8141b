"""The stored answer equals the final messages of its graph. LangGraph's result is the reference.

STREAMKEEPER_SEED selects the graphs, and STREAMKEEPER_LONG adds more of them.
"""

import asyncio
import json
import operator
import subprocess
from typing import Annotated, TypedDict

import pytest
from fastapi import FastAPI, Request
from langchain_core.messages import AIMessage, AnyMessage, HumanMessage, RemoveMessage, ToolMessage
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.func import entrypoint, task
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import Overwrite, interrupt

from graph_kit import SECRET, Generator, Model, expected_outlines, is_approved, outline_of_parts
from kit import HERE, LONG, ROOT, SEED, new_tag
from site_kit import Site
from streamkeeper import AnswerError, Answers
from streamkeeper.chats import AiSdk, Chats, Turn
from streamkeeper.convert import langgraph_answer

HISTORY = [{"role": "user", "content": "Hello"}, {"role": "assistant", "content": "Old answer"}]
FORMAT = AiSdk()


def seeds(count):
    return range(SEED * 100_000, SEED * 100_000 + count)


class Conversation:
    """Folds the runs of one answer, as a chat does."""

    def __init__(self, graph, **options):
        self.graph = graph
        self.options = options
        self.answer = None
        self.chunks = []
        self.has_result = asyncio.Event()
        self.history = [
            {
                "id": it["content"],
                "role": it["role"],
                "parts": [{"type": "text", "text": it["content"]}],
            }
            for it in [*HISTORY, {"role": "user", "content": "question"}]
        ]

    async def run(self):
        """Asks the question, or answers the open approvals. Returns the outline of the answer."""
        base = self.answer and FORMAT.answer(self.answer, self.decisions())
        turn = (
            Turn("continue", [*self.history, base], {}) if base else Turn("ask", self.history, {})
        )
        draft = FORMAT.draft("a", base)
        try:
            async for chunk in langgraph_answer(turn, self.graph, **self.options):
                self.chunks.append(chunk)
                if chunk["type"] == "tool-output-available":
                    self.has_result.set()
                assert draft.push(json.loads(json.dumps(chunk))), chunk
        finally:
            self.answer = next(iter(draft.messages()), base)
        return outline_of_parts(self.answer["parts"] if self.answer else [])

    def has(self, *types):
        return any(chunk["type"] in types for chunk in self.chunks)

    def decisions(self):
        calls = [it for it in self.answer["parts"] if it.get("state") == "approval-requested"]
        return [
            {"toolCallId": it["toolCallId"], "approved": is_approved(it["toolCallId"])}
            for it in calls
        ]


@pytest.mark.parametrize("send_reasoning", [False, True])
def test_each_run_of_a_random_graph_stores_the_messages_that_langgraph_returns(send_reasoning):
    async def check(seed):
        generator = Generator(seed)
        chat = Conversation(generator.graph(), send_reasoning=send_reasoning)
        about = f"seed {seed}: {generator.state}, {generator.kinds}"
        for expected in await expected_outlines(seed, HISTORY):
            assert await chat.run() == expected, about
        assert SECRET not in json.dumps(chat.chunks), about
        assert send_reasoning or not chat.has("reasoning-start"), about
        assert not list(chat.graph.checkpointer.list(None)), about

    for seed in seeds(3000 if LONG else 50):
        asyncio.run(check(seed))


def test_the_asking_tab_and_another_tab_end_with_the_messages_that_langgraph_returns(server):
    if not (ROOT / "tests/chats/node_modules").exists():
        pytest.skip("run `npm ci` in tests/chats")
    chosen = seeds(200 if LONG else 8)
    graphs = {seed: Generator(seed).graph() for seed in chosen}
    chats = Chats(Answers(server.url, auth=""))
    owner = new_tag()
    app = FastAPI()

    @app.api_route("/{seed}", methods=["GET", "POST"])
    async def route(request: Request, seed: int):
        def answer(turn):
            return langgraph_answer(turn, graphs[seed], send_reasoning=seed % 2 == 0)

        return await chats.handle(request, [owner, str(seed)], answer)

    expected = {seed: asyncio.run(expected_outlines(seed, [])) for seed in chosen}
    with Site(server.url, lambda _: app) as site:
        runs = json.dumps({f"{site.url}/{seed}": len(expected[seed]) for seed in chosen})
        output = subprocess.check_output(["node", HERE / "node/tabs.mjs", runs], timeout=500)
    for seed, tabs in zip(chosen, json.loads(output), strict=True):
        assert [outline_of_parts(parts) for parts in tabs] == [expected[seed][-1]] * 2, seed


def sequence(*nodes, state=MessagesState, **options):
    builder = StateGraph(state).add_sequence([(f"n{n}", node) for n, node in enumerate(nodes)])
    return Conversation(builder.add_edge(START, "n0").compile(InMemorySaver()), **options)


def saying(text, **options):
    async def node(state):
        return {"messages": [await Model(text=text, **options).ainvoke("q")]}

    return node


def failing(state):
    raise RuntimeError("the node has failed")


def test_text_that_the_graph_keeps_streams_once():
    chat = sequence(saying("First."), saying("Second."))
    asyncio.run(chat.run())
    assert [it["delta"] for it in chat.chunks if "delta" in it] == ["Fir", "st.", "Sec", "ond", "."]
    assert not chat.has("reset-step", "remove-steps")


def test_reasoning_streams_once_and_ends_before_its_text():
    chat = sequence(saying("One"), saying("Two"), send_reasoning=True)
    asyncio.run(chat.run())
    kinds = ("reasoning-delta", "reasoning-end", "text-delta", "reset-step", "remove-steps")
    sent = [it.get("delta", "|") for it in chat.chunks if it["type"] in kinds]
    assert sent == ["I will say: ", "One", "|", "One", "I will say: ", "Two", "|", "Two"]


def test_the_reasoning_of_a_hidden_draft_stays_hidden_after_a_guard_and_an_approval():
    def guard(state):
        calls = [{"id": "c", "name": "mail", "args": {}}]
        changes = {"content": "Checked", "tool_calls": calls}
        return {"messages": [state["messages"][-1].model_copy(update=changes)]}

    def tool(_):
        return {"messages": [ToolMessage(str(interrupt({"toolCallId": "c"})), tool_call_id="c")]}

    def rewrite(state):
        return {"messages": [state["messages"][-2].model_copy(update={"content": "New"})]}

    chat = sequence(saying(SECRET, tags=["nostream"]), guard, tool, rewrite, send_reasoning=True)
    assert [asyncio.run(chat.run())[0][0] for _ in range(2)] == ["Checked", "New"]
    assert SECRET not in json.dumps(chat.chunks)


def test_a_task_of_the_functional_api_streams_and_a_subgraph_does_not():
    reply = task(saying("Reply."))

    @entrypoint()
    async def functional(state):
        return await reply(state)

    for chat, deltas in [
        (Conversation(functional), ["Rep", "ly."]),
        (sequence(sequence(saying("Reply.")).graph), ["Reply."]),
    ]:
        asyncio.run(chat.run())
        assert [it["delta"] for it in chat.chunks if "delta" in it] == deltas


def test_an_approval_beside_a_finished_call_sends_nothing_twice():
    calls = [{"id": id, "name": "mail", "args": {}} for id in ("quick", "asking")]

    async def quick(state):
        return {"messages": [ToolMessage("done", tool_call_id="quick")]}

    async def asking(state):
        await chat.has_result.wait()
        interrupt({"toolCallId": "asking"})
        return {"messages": [ToolMessage("done", tool_call_id="asking")]}

    builder = StateGraph(MessagesState).add_node(quick).add_node(asking)
    builder.add_node("model", lambda _: {"messages": [AIMessage("", tool_calls=calls)]})
    builder.add_edge(START, "model").add_edge("model", "quick").add_edge("model", "asking")
    chat = Conversation(builder.compile(InMemorySaver()))
    asyncio.run(chat.run())
    assert asyncio.run(chat.run()) == [("", [["quick", {}, "done"], ["asking", {}, "done"]])]
    assert not chat.has("reset-step", "remove-steps")


def test_a_refusal_that_replaces_the_question_is_the_answer():
    chat = sequence(lambda state: {"messages": [AIMessage("No.", id=state["messages"][-1].id)]})
    assert asyncio.run(chat.run()) == [("No.", [])]


def test_a_failed_guard_leaves_the_streamed_text_but_no_hidden_draft():
    chat = sequence(saying("Wait."), saying(SECRET, tags=["nostream"]), failing)
    with pytest.raises(RuntimeError, match="the node has failed"):
        asyncio.run(chat.run())
    assert outline_of_parts(chat.answer["parts"]) == [("Wait.", [])]


def test_a_failed_retry_leaves_the_text_of_one_attempt():
    model = Model(text="Pay 250", failures=2).with_retry(
        stop_after_attempt=2, wait_exponential_jitter=False
    )
    chat = sequence(lambda _: {"messages": [model.invoke("q")]})
    with pytest.raises(ConnectionError):
        asyncio.run(chat.run())
    assert [it["text"] for it in chat.answer["parts"] if "text" in it] == ["Paybroken"]


@pytest.mark.parametrize(
    "history",
    [
        lambda old: [AIMessage("A summary"), old[-1]],
        lambda old: [type(it)(it.content) for it in old],
        lambda old: [HumanMessage("A summary")],
    ],
)
def test_a_rewritten_history_is_no_part_of_the_answer(history):
    chat = sequence(lambda state: {"messages": Overwrite(history(state["messages"]))}, saying("A"))
    assert asyncio.run(chat.run()) == [("A", [])]


def test_a_message_that_a_node_changes_in_place_is_stored_with_the_change():
    def change(state):
        state["messages"][-1].content = "Changed"

    assert asyncio.run(sequence(saying("Draft"), change).run()) == [("Changed", [])]


@pytest.mark.parametrize(("declared", "form"), [(list, dict), (list[AnyMessage], HumanMessage)])
def test_a_plain_list_receives_the_form_of_messages_that_it_declares(declared, form):
    received = []

    class State(TypedDict):
        messages: Annotated[declared, operator.add]

    asyncio.run(sequence(lambda state: received.extend(state["messages"]), state=State).run())
    assert type(received[-1]) is form


def test_a_state_without_messages_keeps_its_streamed_text_or_fails():
    class State(TypedDict):
        answer: str

    chat = sequence(lambda _: {"answer": Model(text="Streamed").invoke("q").text}, state=State)
    assert asyncio.run(chat.run()) == [("Streamed", [])]
    with pytest.raises(AnswerError, match="no `messages`"):
        asyncio.run(sequence(lambda _: {"answer": "Silent"}, state=State).run())


class StateWithAnswer(MessagesState):
    answer: object


@pytest.mark.parametrize("form", [lambda it: it, lambda it: [f"{it.text} {SECRET}"]])
def test_a_graph_that_answers_outside_its_messages_keeps_that_streamed_text(form):
    def classify(_):
        Model(text="Internal").invoke("q")

    def answer(_):
        return {"answer": form(Model(text="Streamed").invoke("q"))}

    chat = sequence(classify, answer, lambda _: None, state=StateWithAnswer)
    assert asyncio.run(chat.run()) == [("Streamed", [])]


def test_a_removed_message_does_not_return_from_another_member_of_the_state():
    def withdraw(state):
        draft = state["messages"][-1]
        return {"messages": [RemoveMessage(draft.id)], "answer": draft}

    chat = sequence(saying("Draft"), withdraw, state=StateWithAnswer)
    assert asyncio.run(chat.run()) == []


def test_the_interrupt_of_the_middleware_for_approvals_fails_with_its_name():
    request = {"action_requests": [{"name": "mail", "args": {}}], "review_configs": []}
    with pytest.raises(AnswerError, match="HumanInTheLoopMiddleware"):
        asyncio.run(sequence(lambda _: interrupt(request)).run())


def test_a_graph_that_removes_its_whole_answer_after_an_approval_fails():
    call = AIMessage("", tool_calls=[{"id": "c", "name": "mail", "args": {}}])
    chat = sequence(
        lambda _: {"messages": [call]},
        lambda _: {
            "messages": [ToolMessage(str(interrupt({"toolCallId": "c"})), tool_call_id="c")]
        },
        lambda state: {"messages": [RemoveMessage(it.id) for it in state["messages"][-2:]]},
    )
    asyncio.run(chat.run())
    with pytest.raises(AnswerError, match="removed the whole answer"):
        asyncio.run(chat.run())
