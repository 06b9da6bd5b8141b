"""Refused, failed and cut answers in each guide to chats, with a local provider."""

import asyncio
import runpy
import shutil
from types import SimpleNamespace

import httpx
import pytest
from fastapi import FastAPI, Request
from langchain_core.messages import AIMessage
from langgraph.graph import START, MessagesState, StateGraph
from openai import APIError
from openai.types.chat.chat_completion_chunk import Choice

from apps.provider import Provider
from chat_kit import ChatClient, write_guide
from kit import ROOT
from site_kit import Site
from streamkeeper.chats import Chats, Turn
from streamkeeper.convert import langgraph_answer, openai_answer, to_prompt

GUIDES = {
    "openai": "with_openai.py",
    "langgraph": "with_langgraph.py",
    "python": "main.py",
    "django": "provider.py",
}


@pytest.fixture(scope="module")
def provider(server):
    provider = Provider()
    with Site(server.url, lambda _: provider.app) as site:
        provider.url = site.url
        yield provider


def app_around(answer):
    """Django's guide shows only the function that calls the provider."""
    app = FastAPI()
    chats = Chats()

    @app.api_route("/api/chats/{id}", methods=["GET", "POST"])
    async def route(request: Request, id: str):
        return await chats.handle(request, ["endings", id], answer)

    return app


@pytest.fixture(scope="module", params=GUIDES)
def url(request, server, provider, tmp_path_factory):
    folder = tmp_path_factory.mktemp("endings")
    (folder / "dist").mkdir()
    write_guide(f"chats-{request.param}.md", folder)
    shutil.copy(ROOT / "examples/chat-fastapi/model.py", folder)
    variables = {"STREAM_URL": server.url, "STREAM_AUTH": "", "no_proxy": "*"}
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        patch.syspath_prepend(folder)
        patch.delenv("OPENAI_API_KEY", raising=False)
        for name, value in {**variables, "OPENAI_BASE_URL": provider.url, "MODEL": "m:1b"}.items():
            patch.setenv(name, value)
        module = runpy.run_path(str(folder / GUIDES[request.param]))
        with Site(server.url, lambda _: module.get("app") or app_around(module["answer"])) as site:
            yield f"{site.url}/api/chats"


def marks(end):
    metadata = end["messages"][-1]["metadata"]
    return metadata["isPartial"], metadata["finishReason"]


@pytest.mark.parametrize("reason", ["stop", "length", "content_filter"])
def test_the_stored_answer_says_whether_it_was_cut(url, reason):
    end = ChatClient(url).ask(reason)
    assert (end["how"], marks(end)) == ("done", (reason != "stop", reason.replace("_", "-")))


@pytest.mark.parametrize("text", ["oversized", "filtered", "event-400"])
def test_a_refused_question_is_sent_again_only_by_a_regeneration(url, provider, text):
    chat = ChatClient(url)
    end = chat.ask(text, id="q")
    assert (marks(end), "secret" in str(end)) == ((True, "refused"), False)
    provider.prompts.clear()
    chat.ended(chat.post(kind="regenerate", id="q", seen=end["end"])["run"])
    assert text in str(provider.prompts)
    assert chat.ask("next")["how"] == "done"
    assert [message["content"] for message in provider.prompts[-1]] == ["next"]


def test_a_question_that_has_failed_still_reaches_the_model(url, provider):
    chat = ChatClient(url)
    end = chat.ask("busy")
    assert (end["how"], "secret" in str(end)) == ("failed", False)
    assert chat.ask("again")["how"] == "done"
    (message,) = provider.prompts[-1]
    assert "busy" in str(message["content"])


@pytest.mark.parametrize(("text", "last"), [("event-bare", "done"), ("event-429", "failed")])
def test_two_failures_drop_a_question_only_if_their_cause_is_unknown(url, provider, text, last):
    chat = ChatClient(url)
    assert [chat.ask(it)["how"] for it in (text, "second", "third")] == ["failed", "failed", last]
    assert "second" in str(provider.prompts[-1])


def test_an_unexplained_failure_stores_no_answer(url):
    end = ChatClient(url).ask("event-bare")
    assert end["how"] == "failed"
    assert "assistant" not in [message["role"] for message in end["messages"]]


def test_a_long_chat_loses_its_oldest_turns(url, provider):
    chat = ChatClient(url)
    for letter in "abc":
        chat.ask(letter * 5000)
    assert [it["content"][0] for it in provider.prompts[-1] if it["role"] == "user"] == ["b", "c"]


@pytest.mark.parametrize(("block", "reason"), [("PROHIBITED_CONTENT", "refused"), (0, "other")])
def test_a_prompt_that_gemini_blocks_is_refused_in_a_graph(block, reason):
    def agent(state):
        metadata = {"prompt_feedback": {"block_reason": block}}
        return {"messages": [AIMessage("", response_metadata=metadata)]}

    async def read():
        return [chunk async for chunk in langgraph_answer(turn, graph, prompt=to_prompt)]

    graph = StateGraph(MessagesState).add_node(agent).add_edge(START, "agent").compile()
    turn = Turn("ask", [{"id": "q", "role": "user", "parts": [{"type": "text", "text": "Hi"}]}], {})
    assert asyncio.run(read())[-1]["messageMetadata"]["finishReason"] == reason


@pytest.mark.parametrize(("texts", "calls"), [([], 2), (["Half"], 1)])
def test_a_refusal_inside_a_stream_is_retried_without_files_only_before_any_text(texts, calls):
    async def call_model(messages):
        prompts.append(messages)
        for text in texts:
            yield SimpleNamespace(choices=[Choice(index=0, delta={"content": text})])
        raise APIError("No.", httpx.Request("POST", "http://127.0.0.1"), body={"code": 400})

    async def read():
        return [chunk async for chunk in openai_answer(Turn("ask", history, {}), call_model)]

    prompts = []
    photo = {"type": "file", "mediaType": "image/png", "url": "http://127.0.0.1/photo.png"}
    history = [{"id": id, "role": "user", "parts": [photo]} for id in "12"]
    with pytest.raises(APIError):
        asyncio.run(read())
    assert len(prompts) == calls
