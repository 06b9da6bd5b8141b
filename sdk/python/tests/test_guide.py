"""The code of `docs/ai/answers-python*.md`, in an empty folder with the installed package."""

import os
import re
import runpy
import shutil
import socket
import subprocess
import sys
import textwrap
from contextlib import contextmanager
from types import SimpleNamespace

import httpx
import pytest
from fastapi import Request
from fastapi.middleware.cors import CORSMiddleware
from fastapi.middleware.gzip import GZipMiddleware

import streamkeeper
from kit import ROOT, Chat, fetch, install, until
from site_kit import RawTab, Site, events, silent_after

PAGES = [
    *ROOT.glob("docs/ai/answers-python*.md"),
    ROOT / "docs/ai/answers-existing.md",
    ROOT / "docs/ai/answers-devices.md",
]
BLOCKS = re.findall(
    r"^```(\w+)\n(.*?)^```$",
    "".join(page.read_text() for page in PAGES),
    re.MULTILINE | re.DOTALL,
)


def block(start):
    return next(text for _, text in BLOCKS if text.startswith(start))


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("guide")
    # The other packages are those of the tests, so no network is needed.
    install(folder, ROOT / "sdk/python")
    for language, text in BLOCKS:
        if file := language == "python" and re.match(r"# (\w+\.py)\n", text):
            (folder / file[1]).write_text(text)
    return folder


def shell(folder, commands):
    environment = {
        **os.environ,
        "CLONE": str(ROOT),
        "STREAMKEEPER": str(streamkeeper.binary_path()),
    }
    commands = f'streamkeeper() {{ "$STREAMKEEPER" "$@"; }}\n{commands}'
    return subprocess.run(
        ["bash", "-c", commands], cwd=folder, env=environment, stdout=subprocess.PIPE, text=True
    ).stdout


@contextmanager
def uvicorn(folder, app, **environment):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        command = [sys.executable, "-m", "uvicorn", app, "--fd", str(listener.fileno())]
        environment = {**os.environ, "STREAM_AUTH": "", **environment}
        with subprocess.Popen(
            command, cwd=folder, env=environment, pass_fds=[listener.fileno()]
        ) as process:
            try:
                worker = SimpleNamespace(url=f"http://127.0.0.1:{listener.getsockname()[1]}")
                # Imports take long on a busy machine. Without this copy of the socket, a crash
                # fails at once.
                listener.close()
                assert fetch(f"{worker.url}/openapi.json", seconds=300)[0] == 200
                yield worker
            finally:
                process.kill()


def test_the_first_application_prints_what_the_guide_shows(folder, server):
    sessions = [
        (text, BLOCKS[number + 1][1])
        for number, (_, text) in enumerate(BLOCKS)
        if text.startswith("curl")
    ]
    assert len(sessions) == 2
    with uvicorn(folder, "main:app", STREAM_URL=server.url) as worker:
        for commands, output in sessions:
            # The client leaves after the first line instead of after a second, which a busy machine
            # may need to start.
            commands = re.sub(r"--max-time 1 (\S+) >", r"-N \1 | head -1 >", commands)
            assert shell(folder, commands.replace("localhost:8000", worker.url)) == output


def test_the_complete_chat_works_with_the_key_of_the_guide(folder):
    shell(folder, block('cp "$CLONE"/examples/answers-fastapi').splitlines()[0])
    create_key = block("export STREAM_AUTH").splitlines()[0].replace("chats/", "users/")
    key = shell(folder, create_key + '\necho "$STREAM_AUTH"').strip()
    with (
        streamkeeper.TestServer("--keys", folder / "keys.json") as server,
        uvicorn(folder, "app:app", STREAM_URL=server.url, STREAM_AUTH=key) as worker,
    ):
        chat = Chat()
        status, headers, page = fetch(f"{worker.url}/{chat.id}")
        assert (status, "session=" in headers["set-cookie"], b"<form" in page) == (
            200,
            True,
            True,
        )
        for question in ("first", "second"):
            chat.ask(worker, question).shows("A script").leave()
        chat.stop(worker)
        message = {"id": "1", "role": "user", "parts": [{"type": "text", "text": "Hello"}]}
        question = {"id": "twice", "messages": [message], "key": "k"}
        tabs = [
            RawTab(f"{worker.url}/api/chat", question, {"Cookie": "session=a"}).has(b"text-start")
            for _ in range(2)
        ]
        assert len({re.search(rb'"messageId": "(\w+)"', tab.raw)[1] for tab in tabs}) == 1
        for tab in tabs:
            tab.leave()
        assert chat.resume(worker).end().text.startswith("A script")
        *questions, answer = chat.history(worker)
        assert (questions[0], questions[-1], answer[:8]) == ("first", "second", "A script")


def test_the_test_of_the_guide_passes(folder):
    command = [sys.executable, "-m", "pytest", "-q", "--disable-plugin-autoload", "test_job.py"]
    subprocess.run(command, cwd=folder, check=True)
    assert (folder / "streamkeeper/py.typed").exists()


def test_the_hook_and_the_flask_application_of_the_guide_work(folder, server, monkeypatch, name):
    monkeypatch.setenv("STREAM_URL", server.url)
    saving, client = (
        runpy.run_path(folder / "saving.py"),
        runpy.run_path(folder / "wsgi.py")["app"].test_client(),
    )
    with saving["answers"].sync_writer(["chats", name, "saved"]) as answer:
        answer.send(1)
    assert saving["database"] == {("chats", name, "saved"): ("done", "data: 1\n\n")}
    client.post(f"/chats/{name}").close()
    assert b"data: kept" in client.get(f"/chats/{name}").data
    assert client.post(f"/chats/{name}/stop").json == {"stopped": False}


def test_the_recipes_for_a_library_with_its_own_route_and_protocol_work(
    folder, server, monkeypatch, name
):
    monkeypatch.setenv("STREAM_URL", server.url)
    answers = runpy.run_path(folder / "protocol.py")["answers"]
    site = Site(
        server.url, lambda app: runpy.run_path(folder / "middleware.py")["install"](app) or app
    )

    @site.app.post("/run_sse")
    async def run(request: Request):
        return events(silent_after(f"data: {(await request.json())['text']}\n\n"))

    with site:
        RawTab(f"{site.url}/run_sse", {"text": "hi"}, {"X-Session": name}).has(b"data: hi").leave()
        assert answers.sync_stop(["sessions", name])
        last = b'data: {"type": "error", "content": "The answer was stopped."}\n\n'
        assert b"".join(answers.sync_resume_body(["sessions", name])) == b"data: hi\n\n" + last


def test_the_middleware_recipe_works_with_the_cors_and_compression_of_a_library(
    folder, server, monkeypatch, name
):
    monkeypatch.setenv("STREAM_URL", server.url)

    def wrap(app):
        app.add_middleware(CORSMiddleware, allow_origins=["*"], allow_methods=["*"])
        app.add_middleware(GZipMiddleware, minimum_size=1)
        runpy.run_path(folder / "middleware.py")["install"](app)
        return app

    site = Site(server.url, wrap)
    site.app.post("/run_sse")(lambda: events(["1\n"], "application/x-ndjson"))
    with site, httpx.Client(base_url=site.url, timeout=60, trust_env=False) as client:
        preflight = {"Origin": "http://localhost", "Access-Control-Request-Method": "POST"}
        allowed = client.options("/run_sse", headers=preflight)
        answer = client.post("/run_sse", headers={"X-Session": name, "Accept-Encoding": "gzip"})
        assert (allowed.status_code, answer.text) == (200, "1\n")


def test_the_fallback_does_not_wait_for_a_server_that_hangs(folder):
    try_keep = runpy.run_path(folder / "fallback.py")["try_keep"]
    with (
        socket.create_server(("127.0.0.1", 0)) as hanging,
        Site(f"http://127.0.0.1:{hanging.getsockname()[1]}/v1/stream") as site,
    ):
        site.configure(start_timeout=600)

        @site.app.post("/ask")
        async def ask(request: Request):
            await try_keep(site.answers, request, site.name)
            return events(["data: 1\n\n"])

        assert RawTab(f"{site.url}/ask", {}).end().raw == b"data: 1\n\n"


def test_the_fallback_answers_while_the_server_is_down(folder):
    try_keep = runpy.run_path(folder / "fallback.py")["try_keep"]
    with Site("http://127.0.0.1:1/v1/stream") as site:
        site.configure(start_timeout=0)

        @site.app.post("/ask")
        async def ask(request: Request):
            await try_keep(site.answers, request, site.name)
            return events(["data: 1\n\n"])

        assert RawTab(f"{site.url}/ask", {}).end().raw == b"data: 1\n\n"


def test_the_fallback_continues_the_history_of_the_example_and_saves_each_turn(folder):
    example = ROOT / "examples/answers-fastapi"
    code, count = re.subn(
        r"    run = await answers\.keep\(.*\n",
        textwrap.indent(block("# In your route, in place of `keep`"), "    "),
        (example / "app.py").read_text(),
    )
    assert count == 1
    code = code.replace("question: Question,", "question: Question, tasks: BackgroundTasks,")
    code = code.replace("Answers(", "Answers(start_timeout=0, ")
    imports = "from fastapi import BackgroundTasks\nfrom fallback import UnkeptRun, try_keep\n"
    (folder / "outage.py").write_text(imports + code)
    shutil.copy(example / "history.py", folder)
    down = "http://127.0.0.1:1/v1/stream"
    with uvicorn(folder, "outage:app", STREAM_URL=down, PACE="0") as worker:
        chat = Chat()
        chat.ask(worker, "one").end()
        until(lambda: len(chat.history(worker)) == 2, "the first answer")
        chat.ask(worker, "two").end()
        until(lambda: len(chat.history(worker)) == 4, "the second answer")
        first, answer, second, next_answer = chat.history(worker)
    assert (first, second, next_answer) == ("one", "two", answer)
    assert answer.endswith("for every tab. ")


def test_excerpts_are_from_the_example():
    excerpts = [
        text for language, text in BLOCKS if language == "python" and not text.startswith("# ")
    ]
    assert excerpts
    sources = [file.read_text() for file in (ROOT / "examples/answers-fastapi").glob("*.py")]
    for text in excerpts:
        assert any(text in source for source in sources), text
