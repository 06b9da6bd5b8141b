"""A local provider of Chat Completions. Like OpenAI, it refuses a call that has no result.

The last message selects the reply: `mail`, `two mails`, `broken`, `nan`, `halves`, `nameless`,
`loop`, `cut`, `slow`, a key of `QUIRKS`, or any other text.
"""

import asyncio
import json
import secrets

from fastapi import FastAPI
from fastapi.responses import JSONResponse, StreamingResponse

QUIRKS = {
    "one index": {"index": 0},
    "no index": {"index": None},
    "one id": {"id": "call_0"},
    "no id": {"id": None},
}
"""Replies with two calls, which all have this member."""


def unanswered_calls(messages):
    waiting = set()
    for message in messages:
        if message["role"] == "tool":
            waiting.remove(message["tool_call_id"])
        elif waiting:
            break
        else:
            waiting = {call["id"] for call in message.get("tool_calls", ())}
    return waiting


def event(delta, reason=None):
    choices = [{"index": 0, "delta": delta, "finish_reason": reason}]
    chunk = {"id": "c", "object": "chat.completion.chunk", "created": 0, "model": "mock"}
    return f"data: {json.dumps({**chunk, 'choices': choices})}\n\n"


def call_events(index, arguments, quirk):
    function = {"name": "sendEmail", "arguments": ""}
    call = {"index": index, "id": secrets.token_hex(4), "type": "function", "function": function}
    call.update(quirk)
    yield event({"tool_calls": [call]})
    for half in (arguments[:5], arguments[5:]):
        yield event({"tool_calls": [{"index": call["index"], "function": {"arguments": half}}]})


class Provider:
    def __init__(self):
        self.prompts = []
        self.open_responses = 0
        self.app = FastAPI()
        self.app.post("/chat/completions")(self.complete)

    async def complete(self, body: dict):
        messages = body["messages"]
        self.prompts.append(messages)
        if unanswered_calls(messages):
            return JSONResponse({"error": {"message": "a call has no result"}}, 400)
        # The guides never close their clients, so no connection may remain in a pool.
        headers = {"content-type": "text/event-stream", "connection": "close"}
        return StreamingResponse(self.reply(messages), headers=headers)

    async def reply(self, messages):
        last = "loop" if messages[0]["content"] == "loop" else str(messages[-1]["content"])
        mails = ['{"to":"ann"}', '{"to":"bob"}']
        calls = {"mail": mails[:1], "loop": mails[:1], "two mails": mails, "broken": ["to: ann"]}
        calls.update(dict.fromkeys(QUIRKS, mails), nan=['{"to":NaN}'])
        calls.update(halves=['{"to":"ann \\ud83d"}'], nameless=mails[:1])
        quirks = {**QUIRKS, "nameless": {"function": {"arguments": ""}}}
        self.open_responses += 1
        try:
            yield event({"role": "assistant", "content": "Reply "})
            yield event({"content": f"to {len(messages)}."})
            if last == "halves":
                for half in ("\ud83d", "\ude00", "\ud83d"):
                    yield event({"content": half})
            if last == "slow":
                await asyncio.Event().wait()
            for index, arguments in enumerate(calls.get(last, ())):
                for text in call_events(index, arguments, quirks.get(last, {})):
                    yield text
            if last != "cut":
                yield event({}, "tool_calls" if last in calls else "stop")
                yield "data: [DONE]\n\n"
        finally:
            self.open_responses -= 1
