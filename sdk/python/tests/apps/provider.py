"""A local provider of Chat Completions. It refuses the prompts that OpenAI or llama.cpp refuse.

The last message selects the reply: `mail`, `two mails`, `broken`, `nan`, `halves`, `nameless`,
`loop`, `cut`, `slow`, `length`, `content_filter`, `filtered`, a key of `QUIRKS`, or any other text.
A prompt with the word `oversized` is refused, and the question `busy` receives 503. A prompt with
a key of `ERROR_EVENTS` receives that error inside its stream.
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

ERROR_EVENTS = {"event-400": {"code": 400}, "event-429": {"code": 429}, "event-bare": {}}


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


def problem_of(messages):
    """The rules of tests/chats/kit/strict.mjs."""
    if unanswered_calls(messages):
        return "a call has no result"
    turns = [it for it in messages if it["role"] != "tool" and not it.get("tool_calls")]
    if not all(str(it["content"] or "").strip() for it in turns):
        return "a message has no content"
    roles = [it["role"] for it in turns[turns[0]["role"] == "system" :]]
    if roles != (["user", "assistant"] * len(roles))[: len(roles)]:
        return "roles must alternate"
    return None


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
        # The guides never close their clients, so no connection may remain in a pool.
        headers = {"connection": "close", "retry-after-ms": "1"}
        if problem := "a secret" if "oversized" in str(messages) else problem_of(messages):
            return JSONResponse({"error": {"message": problem}}, 400, headers)
        if messages[-1]["content"] == "busy":
            return JSONResponse({"error": {"message": "a secret"}}, 503, headers)
        return StreamingResponse(self.reply(messages), 200, headers, "text/event-stream")

    async def reply(self, messages):
        last = "loop" if messages[0]["content"] == "loop" else str(messages[-1]["content"])
        mails = ['{"to":"ann"}', '{"to":"bob"}']
        calls = {"mail": mails[:1], "loop": mails[:1], "two mails": mails, "broken": ["to: ann"]}
        calls.update(dict.fromkeys(QUIRKS, mails), nan=['{"to":NaN}'])
        calls.update(halves=['{"to":"ann \\ud83d"}'], nameless=mails[:1])
        quirks = {**QUIRKS, "nameless": {"function": {"arguments": ""}}}
        self.open_responses += 1
        try:
            for word, members in ERROR_EVENTS.items():
                if word in str(messages):
                    yield f"data: {json.dumps({'error': {'message': 'a secret', **members}})}\n\n"
                    return
            if last == "filtered":
                yield event({"role": "assistant"}, "content_filter")
                return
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
                reason = last if last in ("length", "content_filter") else "stop"
                yield event({}, "tool_calls" if last in calls else reason)
                yield "data: [DONE]\n\n"
        finally:
            self.open_responses -= 1
