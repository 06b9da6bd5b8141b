"""Random chats with providers that enforce their rules and count their tokens.

STREAMKEEPER_SEED selects the chats, and STREAMKEEPER_LONG adds more of them.
"""

import asyncio
import random
import threading
from collections import Counter

import pytest
from fastapi import FastAPI, Request
from langchain_core.messages import ToolMessage
from langchain_openai import ChatOpenAI
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import END, START, MessagesState, StateGraph
from langgraph.types import Send, interrupt
from openai import AsyncOpenAI

from apps.strict_provider import IMAGES, READABLE, StrictProvider, data_url
from chat_kit import ChatClient
from kit import LONG, SEED, until
from site_kit import Site
from streamkeeper import Answers
from streamkeeper.chats import Chats
from streamkeeper.convert import langgraph_answer, openai_answer, to_prompt

SEEDS = range(SEED * 1000, SEED * 1000 + (60 if LONG else 2))
RELIABLE = {"failure": 0, "stall": 0}


def file(media_type, data, named=None):
    return {"type": "file", "mediaType": named or media_type, "url": data_url(media_type, data)}


FILES = [
    *(file(media_type, data) for media_type, data in IMAGES.items()),
    *(file("image/jpeg", data) for data in IMAGES.values()),
    file("image/jpg", IMAGES["image/jpeg"]),
    file("application/octet-stream", IMAGES["image/png"], named="IMAGE/PNG"),
    file("image/png", b""),
    file("application/pdf", b"%PDF"),
    {"type": "file", "mediaType": "image/svg+xml", "url": "data:image/svg+xml,<svg/>"},
    {"type": "data-mood", "data": "curious"},
]


class ChatBackend:
    """An application and its provider. `answer` selects the converter."""

    def __init__(self, stream_url):
        self.provider = StrictProvider()
        self.chats = Chats(Answers(stream_url, auth=""), on_error=lambda *_: None)
        self.app = FastAPI()
        self.app.mount("/provider", self.provider.app)
        self.is_waiting = threading.Event()
        """Set while a tool or the provider waits for a stop."""

        @self.app.api_route("/chats/{id}", methods=["GET", "POST"])
        async def route(request: Request, id: str):
            return await self.chats.handle(request, ["convert", id], self.observed)

    def connect(self, url):
        self.url = url
        self.client = AsyncOpenAI(base_url=f"{url}/provider", api_key="none", max_retries=0)

    def begin(self, seed, model, answer, **odds):
        self.provider.reset(seed, **odds)
        self.model = model
        self.answer = answer
        self.usage = {}
        """By run, the last usage in its metadata."""
        self.running = set()
        return ChatClient(f"{self.url}/chats")

    async def observed(self, turn):
        answer = self.answer(turn)
        self.running.add(turn.run)
        try:
            async for chunk in answer:
                if usage := chunk.get("messageMetadata", {}).get("usage"):
                    self.usage[turn.run] = usage
                yield chunk
                if chunk.get("delta") == "Stalled":
                    self.is_waiting.set()
        finally:
            await answer.aclose()
            self.is_waiting.clear()
            self.running.remove(turn.run)

    async def slow(self):
        self.is_waiting.set()
        await asyncio.Event().wait()

    def call_model(self, messages):
        return self.client.chat.completions.create(
            model=self.model, messages=messages, stream=True, stream_options={"include_usage": True}
        )

    async def through_generator(self, messages):
        async with await self.call_model(messages) as stream:
            async for event in stream:
                yield event

    async def returning_generator(self, messages):
        return self.through_generator(messages)

    def openai(self, call_model=None, **options):
        tools = {"find": lambda: "found", "mail": lambda: "sent", "slow": self.slow}
        options.update(tools=tools, needs_approval=["mail"])
        return lambda turn: openai_answer(turn, call_model or self.call_model, **options)

    def langgraph(self, name):
        """Calls the model in a node with a retry, and also hidden in a tool and in a subgraph."""
        model = ChatOpenAI(
            model=name,
            api_key="none",
            client=self.client,
            async_client=self.client.chat.completions,
            root_async_client=self.client,
            stream_usage=True,
        ).with_retry(stop_after_attempt=2, wait_exponential_jitter=False)

        async def agent(state):
            reply = await model.ainvoke("Hello")
            return {"messages": [reply]}

        async def hidden(state):
            async for chunk in model.astream("Hello", {"tags": ["nostream"]}):
                if chunk.text == "Stalled":
                    self.is_waiting.set()

        inner = StateGraph(MessagesState).add_node(hidden).add_edge(START, "hidden").compile()

        async def tool(call):
            if call["name"] == "mail":
                interrupt({"toolCallId": call["id"]})
            elif call["name"] == "slow":
                await inner.ainvoke({"messages": []})
                await self.slow()
            return {"messages": [ToolMessage("done", tool_call_id=call["id"])]}

        def route(state):
            # A stop of parallel model calls would race with their usage.
            del state["messages"][-1].tool_calls[1:]
            return [Send("tool", call) for call in state["messages"][-1].tool_calls] or END

        builder = StateGraph(MessagesState).add_node(agent).add_node(tool).add_edge(START, "agent")
        builder.add_conditional_edges("agent", route).add_edge("tool", "agent")
        graph = builder.compile(InMemorySaver())
        return lambda turn: langgraph_answer(turn, graph)

    def converse(self, chat, seed, files=()):
        """Does what a user may do, with a stop or a deletion whenever an answer hangs."""
        chance = random.Random(seed)
        name = ["convert", chat.id]
        for _ in range(8):
            request = next_request(chat.last, chance, files)
            if request["kind"] == "remove":
                self.chats.sync_remove(name, request["id"])
                continue
            run = chat.post(**request)["run"]
            until(lambda run=run: self.is_waiting.is_set() or chat.last.get("end") == run, "end")
            if self.is_waiting.is_set():
                chance.choice([self.chats.sync_stop] * 3 + [self.chats.sync_delete])(name)
            until(lambda: not self.running and "run" not in chat.last, "end of the answer")


def next_request(last, chance, files):
    messages = last["messages"]
    parts = messages[-1]["parts"] if messages else []
    seen = {"seen": last.get("end")}
    answers = [
        {"toolCallId": part["toolCallId"], **answer}
        for part in parts
        for state, answer in [
            ("approval-requested", {"approved": chance.random() < 0.7}),
            ("input-available", {"errorText": "No such tool."}),
        ]
        if part.get("state") == state
    ]
    if answers and chance.random() < 0.8:
        return {"kind": "continue", "id": messages[-1]["id"], "answers": answers, **seen}
    questions = [it["id"] for it in messages if it["role"] == "user"]
    if questions and chance.random() < 0.2:
        return {"kind": "remove", "id": chance.choice([*questions, messages[-1]["id"]])}
    if questions and chance.random() < 0.15:
        return {"kind": "regenerate", "id": questions[-1], **seen}
    attached = chance.sample(files, min(len(files), chance.randint(0, 3)))
    text = {"type": "text", "text": chance.choice(["Hello", "Hello", ""])}
    message = {"id": f"q{chance.getrandbits(64)}", "role": "user", "parts": [text, *attached]}
    return {"kind": "ask", "message": message, **seen}


@pytest.fixture(scope="module")
def backend(server):
    backend = ChatBackend(server.url)
    with Site(server.url, lambda _: backend.app) as site:
        backend.connect(site.url)
        yield backend


@pytest.mark.parametrize("model", READABLE)
def test_a_provider_accepts_each_prompt_of_a_random_chat(backend, model):
    options = {} if model == "openai" else {"media_types": READABLE[model]}
    for seed in SEEDS:
        backend.converse(backend.begin(seed, model, backend.openai(**options)), seed, FILES)
        assert backend.provider.prompts
        assert backend.provider.refusals == [], f"seed {seed}"


@pytest.mark.parametrize("model", READABLE)
def test_with_to_prompt_the_roles_of_a_random_chat_also_alternate(backend, model):
    answer = backend.openai(media_types=READABLE[model], prompt=to_prompt)
    for seed in SEEDS:
        chat = backend.begin(seed, model, answer, failure=0.3)
        backend.provider.alternates = True
        backend.converse(chat, seed, FILES)
        assert backend.provider.prompts
        assert backend.provider.refusals == [], f"seed {seed}"


def test_without_to_prompt_a_refusal_stores_nothing_and_questions_are_not_joined(backend):
    chat = backend.begin(0, "openai", backend.openai(), calls=0, **RELIABLE)
    assert len(chat.ask("Look", file("image/png", b"damaged"))["messages"]) == 1
    chat.ask("Hello")
    assert [it["role"] for it in backend.provider.prompts[-1]] == ["user", "user"]


@pytest.mark.parametrize("way", ["call_model", "through_generator", "returning_generator", "graph"])
def test_the_usage_of_all_runs_equals_the_count_of_the_provider(backend, way):
    for seed in SEEDS[:: 2 if "generator" in way else 1]:
        model = ["openai", "gemini"][seed % 2]
        answer = (
            backend.langgraph(model) if way == "graph" else backend.openai(getattr(backend, way))
        )
        backend.converse(backend.begin(seed, model, answer), seed)
        assert backend.provider.usage["totalTokens"]
        billed = sum(map(Counter, backend.usage.values()), Counter())
        assert billed == backend.provider.usage, f"seed {seed}"


def test_the_stored_answer_contains_the_usage(backend):
    end = backend.begin(0, "openai", backend.openai(), calls=0, **RELIABLE).ask("Hello")
    assert end["messages"][-1]["metadata"] == {"usage": backend.provider.usage}


def test_an_answer_has_no_usage_if_the_provider_reports_none(backend):
    def call_model(messages):
        return backend.client.chat.completions.create(
            model="openai", messages=messages, stream=True
        )

    end = backend.begin(0, "openai", backend.openai(call_model), calls=0, **RELIABLE).ask("Hello")
    assert (end["how"], end["messages"][-1].get("metadata")) == ("done", None)


@pytest.mark.parametrize("way", ["call_model", "through_generator"])
@pytest.mark.parametrize("model", READABLE)
def test_a_refused_file_fails_only_its_own_question(backend, model, way):
    chat = backend.begin(0, model, backend.openai(getattr(backend, way)), calls=0, **RELIABLE)
    assert chat.ask("Look", file("image/png", b"damaged"))["how"] == "failed"
    assert len(backend.provider.prompts) == 1
    assert chat.ask("Are you there?")["how"] == "done"
    assert "which you cannot read" in backend.provider.prompts[-1][0]["content"]


def test_a_chat_continues_with_a_provider_that_refuses_the_members_of_another(backend):
    chat = backend.begin(0, "deepseek", backend.openai(), calls=0, **RELIABLE)
    answer = chat.ask("Hello")["messages"][-1]
    assert [part["type"] for part in answer["parts"]] == ["step-start", "text"]
    backend.model = "openai"
    assert chat.ask("And you?")["how"] == "done"
    assert backend.provider.refusals[0].startswith("unknown member")


def test_the_readable_images_reach_the_provider(backend):
    chat = backend.begin(0, "openai", backend.openai(), calls=0, **RELIABLE)
    assert chat.ask("Look", *(file(*each) for each in IMAGES.items()))["how"] == "done"
    blocks = backend.provider.prompts[-1][0]["content"]
    assert [it["type"] for it in blocks] == ["text", *["image_url"] * 4, *["text"] * 4]
