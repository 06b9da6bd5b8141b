"""The applications of the guides for the OpenAI SDK and LangGraph, with a local provider."""

import asyncio
import math
import runpy
import shutil
import subprocess
import threading
from types import SimpleNamespace

import pytest
from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.messages import AIMessage
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import Command, Overwrite, interrupt
from openai import AsyncOpenAI
from pydantic import BaseModel

from apps.provider import Provider
from chat_kit import ChatClient, write_guide
from kit import HERE, LONG, ROOT, fetch, until
from site_kit import Site
from streamkeeper import AnswerError
from streamkeeper.chats import AiSdk, Turn
from streamkeeper.convert import langgraph_answer, openai_answer, to_openai

PAGE = ROOT / "examples/chat-aisdk"
IMAGE = {"type": "file", "mediaType": "image/png", "url": "data:image/png;base64,AAAA"}
DECLINED = "The user has declined this call."


@pytest.fixture(scope="module")
def provider(server):
    provider = Provider()
    with Site(server.url, lambda _: provider.app) as site:
        provider.url = site.url
        yield provider


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("convert")
    (folder / "dist").mkdir()
    return folder


@pytest.fixture(scope="module", params=["openai", "langgraph"])
def guide(request, server, provider, folder):
    write_guide(f"chats-{request.param}.md", folder)
    variables = {"STREAM_URL": server.url, "STREAM_AUTH": "", "OPENAI_BASE_URL": provider.url}
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        for name, value in {**variables, "OPENAI_API_KEY": "none", "no_proxy": "*"}.items():
            patch.setenv(name, value)
        module = runpy.run_path(folder / f"with_{request.param}.py")
        with Site(server.url, lambda _: module["app"]) as site:
            yield SimpleNamespace(url=site.url, chats=module["chats"], graph=module.get("graph"))


@pytest.fixture
def chat(guide):
    """Each test ends without a waiting approval, so it must leave no checkpoint."""
    yield ChatClient(f"{guide.url}/api/chats")
    if guide.graph:
        until(lambda: not list(guide.graph.checkpointer.list(None)), "deletion of the checkpoints")


def contents(prompt):
    return [message["content"] for message in prompt]


def results(prompt):
    return [message["content"] for message in prompt if message["role"] == "tool"]


def calls(end):
    return [part for part in end["messages"][1]["parts"] if "toolCallId" in part]


def test_text_and_images_reach_the_model(chat, provider):
    assert chat.ask("first", IMAGE)["how"] == "done"
    chat.ask("second")
    image = {"type": "image_url", "image_url": {"url": IMAGE["url"]}}
    first = [{"type": "text", "text": "first"}, image]
    assert contents(provider.prompts[-1]) == [first, "Reply to 1.", "second"]


def test_only_the_approved_call_of_two_runs(chat, provider):
    end = chat.decide(chat.ask("two mails"), True, False)
    assert end["how"] == "done"
    assert [(call["state"], call["input"]) for call in calls(end)] == [
        ("output-available", {"to": "ann"}),
        ("output-denied", {"to": "bob"}),
    ]
    assert results(provider.prompts[-1]) == ["Sent to ann", DECLINED]
    chat.ask("next")
    expected = ["two mails", "Reply to 1.", "Sent to ann", DECLINED, "Reply to 4.", "next"]
    assert contents(provider.prompts[-1]) == expected


@pytest.mark.parametrize("is_stopped", [False, True])
def test_an_unanswered_approval_becomes_a_denial(chat, provider, is_stopped):
    end = chat.ask("mail")
    if is_stopped:
        chat.post(kind="stop", id=end["reply"])
    assert chat.ask("next")["how"] == "done"
    assert results(provider.prompts[-1])[0].startswith(DECLINED)


def test_a_stop_closes_the_model_and_keeps_its_text(chat, guide, provider):
    name = ["users", "guest", chat.id]
    run = chat.begin("slow")
    until(lambda: "to 1." in str(guide.chats.sync_load(name)), "text")
    assert guide.chats.sync_stop(name)
    assert chat.ended(run)["how"] == "stopped"
    until(lambda: not provider.open_responses, "end of the provider's response")
    chat.ask("next")
    assert contents(provider.prompts[-1]) == ["slow", "Reply to 1.", "next"]


def test_the_model_sees_no_edited_regenerated_or_removed_message(chat, guide, provider):
    first = chat.ask("first", id="q1")
    end = chat.ask("typo", id="q2")
    end = chat.ask("edited", id="q2", kind="edit", seen=end["end"])
    assert contents(provider.prompts[-1]) == ["first", "Reply to 1.", "edited"]
    chat.ended(chat.post(kind="regenerate", id="q2", seen=end["end"])["run"])
    assert contents(provider.prompts[-1]) == ["first", "Reply to 1.", "edited"]
    assert guide.chats.sync_remove(["users", "guest", chat.id], first["reply"])
    chat.ask("next")
    assert contents(provider.prompts[-1]) == ["first\n\nedited", "Reply to 3.", "next"]


def test_a_deleted_chat_leaves_nothing_for_the_model(chat, guide, provider):
    chat.ask("mail")
    if guide.graph:
        assert list(guide.graph.checkpointer.list(None))
        assert fetch(chat.url, "DELETE")[0] == 204
        assert not list(guide.graph.checkpointer.list(None))
    else:
        guide.chats.sync_delete(["users", "guest", chat.id])
    chat.ask("again")
    assert contents(provider.prompts[-1]) == ["again"]


def test_arguments_that_are_no_json_fail_only_their_call(chat, provider):
    assert chat.ask("broken")["how"] == "done"
    assert chat.ask("next")["how"] == "done"
    assert results(provider.prompts[-1]) == ["The arguments are not a JSON object."]


def test_an_argument_that_only_python_reads_as_json_fails_only_its_call(chat, provider):
    end = chat.ask("nan")
    assert (end["how"], [call["state"] for call in calls(end)]) == ("done", ["output-error"])
    assert "NaN" not in str(provider.prompts[-1])


@pytest.mark.parametrize("quirk", ["one id", "no id"])
def test_calls_without_ids_of_their_own_are_approved_separately(chat, provider, quirk):
    assert chat.decide(chat.ask(quirk), False, True)["how"] == "done"
    assert results(provider.prompts[-1]) == [DECLINED, "Sent to bob"]


def test_halves_of_characters_are_joined_or_replaced(chat, provider):
    end = chat.decide(chat.ask("halves"), True)
    assert (end["how"], calls(end)[0]["input"]) == ("done", {"to": "ann \ufffd"})
    expected = ["halves", "Reply to 1.\U0001f600\ufffd", "Sent to ann \ufffd"]
    assert contents(provider.prompts[-1]) == expected
    chat.ask("next")
    assert contents(provider.prompts[-1])[:3] == expected


def test_the_reason_of_a_denial_reaches_the_model_at_once_and_later(chat, provider):
    assert chat.decide(chat.ask("mail"), False, reason="Write to Bob.")["how"] == "done"
    assert results(provider.prompts[-1]) == [f"{DECLINED} Write to Bob."]
    chat.ask("next")
    assert results(provider.prompts[-1]) == [f"{DECLINED} Write to Bob."]


@pytest.mark.parametrize("guide", ["openai", "langgraph"] if LONG else ["langgraph"], indirect=True)
def test_the_page_of_the_example_approves_a_call(guide, chat, folder):
    if not shutil.which("chromium") or not (ROOT / "tests/chats/node_modules").exists():
        pytest.skip("install Chromium, and run `npm ci` in tests/chats and examples/chat-aisdk")
    if not (folder / "dist/index.html").exists():
        build = ["npm", "run", "--silent", "build", "--", f"--outdir={folder / 'dist'}"]
        subprocess.run(build, cwd=PAGE, check=True)
    subprocess.run(["node", HERE / "node/approve.mjs", guide.url], check=True)


def question(text):
    return Turn("ask", [{"id": "q", "role": "user", "parts": [{"type": "text", "text": text}]}], {})


async def fold(answer):
    """The parts of an answer, and its error."""
    draft = AiSdk().draft("a", None)
    async for chunk in answer:
        assert draft.push(chunk), chunk
    return draft.messages()[0]["parts"], draft.error


def with_openai(provider, text, **options):
    async def main():
        async with AsyncOpenAI(base_url=provider.url, api_key="none") as client:

            def call_model(messages):
                return client.chat.completions.create(model="m", messages=messages, stream=True)

            return await fold(openai_answer(question(text), call_model, **options))

    return asyncio.run(main())


def test_a_failing_tool_hides_its_exception_and_the_steps_are_limited(provider, caplog):
    async def fail(to):
        raise RuntimeError("a secret")

    parts, error = with_openai(provider, "loop", tools={"sendEmail": fail}, max_steps=2)
    assert [part["errorText"] for part in parts if "toolCallId" in part] == ["The tool failed."] * 2
    assert error == "The answer has reached its limit of 2 steps."
    assert "a secret" in caplog.text


class Receipt(BaseModel):
    to: str


@pytest.mark.parametrize(
    ("result", "seen"),
    [(Receipt(to="ann"), '{"to": "ann"}'), ("half \ud83d", "half \ufffd"), ([math.nan], "[null]")],
)
def test_the_model_sees_the_result_of_a_tool_as_it_is_stored(provider, result, seen):
    async def send(to):
        return result

    with_openai(provider, "mail", tools={"sendEmail": send})
    assert results(provider.prompts[-1]) == [seen]


def test_a_tool_that_is_not_async_runs_in_a_thread(provider):
    tools = {"sendEmail": lambda to: threading.current_thread() is threading.main_thread()}
    with_openai(provider, "mail", tools=tools)
    assert results(provider.prompts[-1]) == ["false"]


@pytest.mark.parametrize("quirk", ["one index", "no index"])
def test_both_calls_run_if_the_provider_does_not_number_them(provider, quirk):
    with_openai(provider, quirk, tools={"sendEmail": lambda to: to})
    assert results(provider.prompts[-1]) == ["ann", "bob"]


def test_a_call_without_a_name_fails_only_itself(provider):
    with_openai(provider, "nameless")
    assert provider.prompts[-1][1]["tool_calls"][0]["function"]["name"] == "unknown"
    assert results(provider.prompts[-1]) == ["The call names no tool."]


@pytest.mark.parametrize("converter", ["openai", "langgraph"])
def test_a_converter_marks_a_cut_without_to_prompt_until_the_answer_is_completed(converter):
    def answer_of(turn, reason):
        if converter == "langgraph":
            reply = AIMessage("More", response_metadata={"stop_reason": reason})
            graph = StateGraph(MessagesState).add_node("node", lambda _: {"messages": [reply]})
            return langgraph_answer(turn, graph.add_edge(START, "node").compile())

        async def call_model(_):
            delta = SimpleNamespace(content="More", tool_calls=None)
            yield SimpleNamespace(choices=[SimpleNamespace(delta=delta, finish_reason=reason)])

        return openai_answer(turn, call_model)

    async def run(turn, reason, base=None):
        draft = AiSdk().draft("a", base)
        async for chunk in answer_of(turn, reason):
            draft.push(chunk)
        return draft.messages()[0]

    asked = question("q")
    assert "metadata" not in asyncio.run(run(asked, "stop"))
    cut = asyncio.run(run(asked, "max_tokens"))
    assert cut["metadata"] == {"isPartial": True, "finishReason": "length"}
    completed = asyncio.run(run(Turn("continue", [*asked.messages, cut], {}), "end_turn", cut))
    assert completed["metadata"] == {"isPartial": False, "finishReason": "stop"}


def test_a_truncated_completion_fails_the_answer(provider):
    with pytest.raises(AnswerError, match="finish_reason"):
        with_openai(provider, "cut")


def with_node(node, checkpointer=None):
    graph = StateGraph(MessagesState).add_node("node", node).add_edge(START, "node")
    return asyncio.run(fold(langgraph_answer(question("q"), graph.compile(checkpointer))))


def test_a_node_may_return_the_history_and_an_image():
    image = {"type": "image", "base64": "AAAA", "mime_type": "image/png"}
    reply = AIMessage([{"type": "text", "text": "Here."}, image])
    parts, _ = with_node(lambda state: {"messages": [*state["messages"], reply]})
    assert parts[1:] == [{"type": "text", "text": "Here.", "state": "done"}, IMAGE]


def test_a_node_may_overwrite_the_messages():
    parts, _ = with_node(
        lambda state: {"messages": Overwrite([*state["messages"], AIMessage("A")])}
    )
    assert parts[1:] == [{"type": "text", "text": "A", "state": "done"}]


@pytest.mark.parametrize("wrap", [dict, lambda update: Command(update=update)])
def test_messages_that_a_node_makes_itself_are_repaired(wrap):
    reply = AIMessage("", tool_calls=[{"id": "c", "name": "mean", "args": {"of": [math.inf]}}])
    result = {"role": "tool", "tool_call_id": "c", "content": "half \ud83d"}
    parts, _ = with_node(lambda _: wrap({"messages": [reply, result]}), InMemorySaver())
    assert (parts[1]["input"], parts[1]["output"]) == ({"of": [None]}, "half \ufffd")


def test_the_callbacks_of_the_graph_and_of_the_config_still_run():
    class Recorder(BaseCallbackHandler):
        def __init__(self):
            self.names = []

        def on_chain_start(self, *_, name, **__):
            self.names.append(name)

    bound = Recorder()
    given = Recorder()
    builder = StateGraph(MessagesState).add_node("node", lambda _: {"messages": [AIMessage("A")]})
    graph = builder.add_edge(START, "node").compile().with_config(callbacks=[bound])
    asyncio.run(fold(langgraph_answer(question("q"), graph, config={"callbacks": [given]})))
    assert bound.names == given.names == ["LangGraph", "node"]


def test_an_approval_inside_a_subgraph_fails_and_leaves_no_checkpoint():
    reply = AIMessage("", tool_calls=[{"id": "c", "name": "sendEmail", "args": {}}])
    inner = StateGraph(MessagesState).add_node("model", lambda _: {"messages": [reply]})
    inner.add_node("tool", lambda _: interrupt({"toolCallId": "c"}))
    inner.add_edge(START, "model").add_edge("model", "tool")
    checkpointer = InMemorySaver()
    with pytest.raises(AnswerError, match="subgraph"):
        with_node(inner.compile(), checkpointer)
    assert not list(checkpointer.list(None))


def test_an_interrupt_that_is_no_approval_fails_and_leaves_no_checkpoint():
    checkpointer = InMemorySaver()
    with pytest.raises(AnswerError, match="toolCallId"):
        with_node(lambda _: interrupt("What is your name?"), checkpointer)
    assert not list(checkpointer.list(None))


def test_a_file_that_the_model_cannot_read_becomes_a_note():
    pdf = {"type": "file", "mediaType": "application/pdf", "url": "data:,a", "filename": "a.pdf"}
    archive = {**pdf, "mediaType": "application/zip", "filename": "a.zip"}
    (message,) = to_openai([{"role": "user", "parts": [pdf, archive]}])
    assert message["content"][0]["file"] == {"filename": "a.pdf", "file_data": "data:,a"}
    assert "a.zip (application/zip)" in message["content"][1]["text"]
