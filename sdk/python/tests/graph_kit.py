"""Random LangGraph graphs with scripted models, and the results that LangGraph gives for them."""

import asyncio
import itertools
import operator
import random
from typing import Annotated, TypedDict

from langchain_core.language_models import BaseChatModel
from langchain_core.language_models.chat_models import generate_from_stream
from langchain_core.messages import (
    AIMessage,
    AIMessageChunk,
    AnyMessage,
    RemoveMessage,
    ToolMessage,
    convert_to_messages,
)
from langchain_core.outputs import ChatGenerationChunk
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import START, StateGraph, add_messages
from langgraph.types import Command, Overwrite, RetryPolicy, interrupt

DECLINED = "The user has declined this call."
SECRET = "staff code"
"""Only drafts with the tag `nostream` contain it, and a guard replaces each of them."""

STATES = {
    "add_messages": TypedDict("State", {"messages": Annotated[list, add_messages]}),
    "objects": TypedDict("State", {"messages": Annotated[list[AnyMessage], operator.add]}),
    "plain": TypedDict("State", {"messages": Annotated[list, operator.add]}),
}


class Model(BaseChatModel):
    """Streams its reasoning and `text`. The first `failures` calls break off after other text."""

    text: str
    failures: int = 0

    @property
    def _llm_type(self):
        return "scripted"

    def _pieces(self):
        self.failures -= 1
        if self.failures >= 0:
            yield from (self.text[:3], "broken")
            raise ConnectionError("overloaded")
        yield from (self.text[at : at + 3] for at in range(0, len(self.text), 3))

    def _generate(self, *_, **__):
        return generate_from_stream(self._stream())

    def _stream(self, *_, **__):
        for piece in ("I will say: ", self.text):
            message = AIMessageChunk("", additional_kwargs={"reasoning_content": piece})
            yield ChatGenerationChunk(message=message)
        yield from (ChatGenerationChunk(message=AIMessageChunk(it)) for it in self._pieces())

    async def _astream(self, *_, **__):
        for chunk in self._stream():
            await asyncio.sleep(0)
            yield chunk


def is_approved(call_id):
    return sum(call_id.encode()) % 3 > 0


class Generator:
    """Builds a sequence of stages. Equal seeds give equal graphs with new models."""

    def __init__(self, seed):
        self.chance = random.Random(seed)
        self.state = self.chance.choice(list(STATES))
        self.numbers = itertools.count()
        self.kinds = []

    def graph(self, depth=0):
        builder = StateGraph(STATES[self.state])
        kinds = [self.say, self.say, self.cite, self.internal, self.twice, self.note, self.guard]
        kinds += [self.parallel, self.tools]
        if depth == 0:
            kinds += [self.subgraph, self.approvals, self.edit, self.edit, self.hidden]
        previous = [START]
        for _ in range(self.chance.randint(1, 2 if depth else 5)):
            kind = self.chance.choice(kinds)
            self.kinds.append(kind.__name__)
            for nodes in kind():
                names = [self.new("node") for _ in nodes]
                for name, node in zip(names, nodes, strict=True):
                    retry = RetryPolicy(initial_interval=0, jitter=False, retry_on=ConnectionError)
                    builder.add_node(name, node, retry_policy=retry)
                    builder.add_edge(previous if len(previous) > 1 else previous[0], name)
                previous = names
        return builder.compile(None if depth else InMemorySaver())

    def new(self, word):
        return f"{word}{next(self.numbers)}"

    def model(self):
        text = f"{self.new('Reply ')} is here."
        failing = Model(text=text, failures=1)
        return self.chance.choice(
            [
                Model(text=text),
                Model(text=text, disable_streaming=True),
                Model(text=text, tags=["nostream"]),
                failing,  # The node's policy repeats it.
                failing.with_retry(wait_exponential_jitter=False),
                Model(text="Lost text", failures=9).with_fallbacks([Model(text=text)]),
            ]
        )

    # Each stage is a list of supersteps, and each superstep is a list of nodes.

    def say(self):
        model = self.model()

        async def node(state):
            return {"messages": [await model.ainvoke("q")]}

        in_thread = self.chance.random() < 0.2
        return [[(lambda _: {"messages": [model.invoke("q")]}) if in_thread else node]]

    def cite(self):
        model = self.model()
        form = self.chance.choice(["{} Source: atlas", "Note: {}", "{:.9}"])
        id = self.new("cited")

        async def node(state):
            return {"messages": [AIMessage(form.format((await model.ainvoke("q")).text), id=id)]}

        return [[node]]

    def internal(self):
        model = self.model()

        async def node(state):
            await model.ainvoke("q")

        return [[node]]

    def twice(self):
        models = [Model(text=self.new("One of two ")) for _ in range(2)]

        async def node(state):
            return {"messages": await asyncio.gather(*(it.ainvoke("q") for it in models))}

        return [[node]]

    def note(self):
        text = self.new("Note ")
        forms = [("assistant", text), {"role": "assistant", "content": text}, ("user", text)]
        message = self.chance.choice([*forms, AIMessage("", id=text)])
        return [[lambda _: Command(update={"messages": [message]})]]

    def parallel(self):
        return [[self.say()[0][0] for _ in range(2)]]

    def subgraph(self):
        return [[self.graph(depth=1)]]

    def guard(self, draft=None):
        draft = draft or Model(text=self.new("A draft "))
        id = self.new("draft")

        async def write(state):
            return {"messages": [AIMessage((await draft.ainvoke("q")).text, id=id)]}

        def check(state):
            refusal = AIMessage(f"I cannot share {id}.", id=id)
            return self.replacing(state["messages"], id, refusal)

        return [[write], [check]]

    def hidden(self):
        return self.guard(Model(text=f"The {SECRET} is 4711.", tags=["nostream"]))

    def replacing(self, messages, id, new):
        if self.state == "add_messages":
            return {"messages": [new or RemoveMessage(id)]}
        changed = (new if getattr(it, "id", None) == id else it for it in messages)
        return {"messages": Overwrite([it for it in changed if it])}

    def edit(self):
        """Rewrites or removes any earlier message of the answer."""
        place = self.chance.randrange(100)
        is_removal = self.chance.random() < 0.4
        text = self.new("Edited ")

        def node(state):
            messages = state["messages"]
            own = [it for it in after_question(messages) if it.id and it.type != "human"]
            if not own:
                return None
            old = own[place % len(own)]
            if old.content == DECLINED:
                return None
            if is_removal and old.type == "ai" and not old.tool_calls:
                return self.replacing(messages, old.id, None)
            return self.replacing(messages, old.id, old.model_copy(update={"content": text}))

        return [[node]]

    def tools(self, needs_approval=False):
        # Some providers number the calls of each response from 0.
        ids = [self.chance.choice([f"call_{n}", self.new("call")]) for n in range(2)]
        calls = [{"id": id, "name": "find", "args": {"n": next(self.numbers)}} for id in ids]
        model = Model(text=self.chance.choice([self.new("I search "), " "]))
        id = self.new("caller")

        async def request(state):
            text = (await model.ainvoke("q")).text.strip()
            return {"messages": [AIMessage(text, tool_calls=calls, id=id)]}

        asking = [needs_approval, needs_approval and self.chance.random() < 0.5]
        return [[request], list(map(self.tool, ids, asking))]

    def approvals(self):
        return self.tools(needs_approval=True)

    def tool(self, call_id, asks):
        model = self.chance.choice([None, Model(text="Text inside a tool")])
        result = self.new("Result ")

        async def node(state):
            is_allowed = not asks or interrupt({"toolCallId": call_id})
            if model:
                await model.ainvoke("q")
            content = result if is_allowed else DECLINED
            return {"messages": [ToolMessage(content, tool_call_id=call_id, id=result)]}

        return node


def after_question(messages):
    messages = convert_to_messages(messages)
    return messages[[it.content for it in messages].index("question") + 1 :]


async def expected_outlines(seed, history):
    """The answer that LangGraph itself returns at each interrupt and at the end."""
    generator = Generator(seed)
    graph = generator.graph()
    config = {"configurable": {"thread_id": "reference"}}
    prompt = [{**it, "id": f"old{n}"} for n, it in enumerate(history)]
    prompt.append({"role": "user", "content": "question", "id": "old"})
    # A chat passes its history in the form that the state declares.
    input = {"messages": convert_to_messages(prompt) if generator.state == "objects" else prompt}
    outlines = []
    while True:
        result = await graph.ainvoke(input, config)
        outlines.append(outline_of_messages(after_question(result["messages"])))
        if not (interrupts := result.get("__interrupt__")):
            return outlines
        input = Command(resume={it.id: is_approved(it.value["toolCallId"]) for it in interrupts})


def outline_of_messages(messages):
    """For each step, its text and the id, arguments and result of each call."""
    steps = []
    for index, message in enumerate(messages):
        # With `operator.add`, a subgraph repeats the messages that it has received.
        if message.id and (message.id.startswith("old") or message in messages[:index]):
            continue
        if message.type == "tool":
            calls = [call for _, calls in steps for call in calls]
            [call for call in calls if call[0] == message.tool_call_id][-1][2] = message.content
        elif message.type == "ai" and (message.text or message.tool_calls):
            steps.append(
                (message.text, [[it["id"], it["args"], None] for it in message.tool_calls])
            )
    return steps


def outline_of_parts(parts):
    steps = []
    for part in parts:
        if part["type"] == "step-start":
            steps.append(("", []))
        elif part["type"] == "text":
            assert part["state"] == "done"
            steps[-1] = (steps[-1][0] + part["text"], steps[-1][1])
        elif part["type"] == "reasoning":
            assert (part["state"], steps[-1]) == ("done", ("", []))
        else:
            is_denied = part["state"] == "output-denied" and not part["approval"]["approved"]
            result = DECLINED if is_denied else part.get("output")
            steps[-1][1].append([part["toolCallId"], part["input"], result])
    return steps
