"""`minimal.py` with the scripted model. `PAGE` names a folder with another page for it."""

import os
from pathlib import Path

import minimal as example
import script
from fastapi import Request
from fastapi.responses import FileResponse, StreamingResponse

app = example.app
example.answers = script.answers(format="ai-sdk")
example.model = lambda messages: script.words(messages[-1]["parts"][0]["text"])


@app.get("/test/flood/{chat}")
async def flood(request: Request, chat: str, megabytes: int):
    """An answer that is made faster than it can be stored, and that the handler does not
    remember.
    """
    await example.answers.keep(request, chat)

    async def events():
        for number in range(megabytes * 256):
            yield f"data: {number:04088}\n\n"
        print(f"finished {chat}", flush=True)

    return StreamingResponse(events(), media_type="text/event-stream")


@app.get("/test/ask/{chat}")
async def ask_without_history(request: Request, chat: str, question: str):
    await example.answers.keep(request, ["users", await example.current_user("ann"), chat])
    events = (example.event(type="text-delta", delta=word) async for word in script.words(question))
    return StreamingResponse(events, media_type="text/event-stream")


if page := os.environ.get("PAGE"):

    async def anyone():
        return "anyone"

    async def file(request):
        return FileResponse(
            Path(page, "page.js" if request.url.path == "/page.js" else "index.html")
        )

    app.dependency_overrides[example.current_user] = anyone
    app.add_route("/{file}", file)
    app.router.routes.insert(0, app.router.routes.pop())
