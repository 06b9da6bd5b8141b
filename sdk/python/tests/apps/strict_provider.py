"""Local providers of Chat Completions that enforce the rules of OpenAI, Gemini and DeepSeek.

The model's name selects the rules. Replies are random, and the provider counts their tokens.
"""

import asyncio
import base64
import json
import random
import re
import secrets

from fastapi import FastAPI
from fastapi.responses import JSONResponse, StreamingResponse

from apps.provider import event, problem_of, unanswered_calls

IMAGES = {
    "image/png": b"\x89PNG\r\n\x1a\n and pixels",
    "image/jpeg": b"\xff\xd8\xff\xe0 and pixels",
    "image/webp": b"RIFF\n\0\0\0WEBP and pixels",
    "image/gif": b"GIF89a and pixels",
    "image/heic": b"\0\0\0\x18ftypheic and pixels",
    "image/tiff": b"II*\0 and pixels",
    "image/bmp": b"BM and pixels",
    "image/svg+xml": b"<svg></svg>",
}
READABLE = {
    "openai": ["image/png", "image/jpeg", "image/webp", "image/gif", "application/pdf"],
    "gemini": ["image/png", "image/jpeg", "image/webp", "image/heic", "image/heif"],
    "deepseek": [],
}


def data_url(media_type, data):
    return f"data:{media_type};base64,{base64.b64encode(data).decode()}"


def check_block(block, readable):
    if block["type"] == "file":
        assert "application/pdf" in readable, "unknown type of content: file"
    elif block["type"] == "image_url":
        valid = [data_url(it, IMAGES[it]) for it in readable if it in IMAGES]
        assert block["image_url"]["url"] in valid, "unsupported or damaged image"


def check_openai(messages, _):
    for message in messages:
        for call in message.get("tool_calls", ()):
            assert re.fullmatch(r"[\w-]{1,64}", call["function"]["name"], re.ASCII), "invalid name"
            assert len(call["id"]) <= 40, "the id of a call is too long"


def check_gemini(messages, issued):
    turn = max((n for n, it in enumerate(messages) if it["role"] == "user"), default=0)
    for index, message in enumerate(messages):
        if message["role"] == "user":
            blocks = message["content"]
            texts = [blocks] if isinstance(blocks, str) else [it.get("text") for it in blocks]
            assert "" not in texts, "empty text"
        if calls := message.get("tool_calls"):
            assert index and messages[index - 1]["role"] in ("user", "tool"), "a call out of turn"
            signature = calls[0].get("extra_content", {}).get("google", {}).get("thought_signature")
            assert index < turn or signature in issued, "a call has no thought_signature"


def check_deepseek(messages, issued):
    has_calls = False
    for message in messages:
        has_calls = message["role"] != "user" and (has_calls or "tool_calls" in message)
        if has_calls and message["role"] == "assistant":
            assert message.get("reasoning_content") in issued, "reasoning_content is missing"


RULES = {"openai": check_openai, "gemini": check_gemini, "deepseek": check_deepseek}


class StrictProvider:
    def __init__(self):
        self.app = FastAPI()
        self.app.post("/chat/completions")(self.complete)
        self.reset(0)

    def reset(self, seed, **odds):
        self.chance = random.Random(seed)
        self.odds = {"calls": 0.5, "failure": 0.1, "stall": 0.1, **odds}
        self.tools = ["find", "mail", "slow", "functions.invented"]
        self.alternates = False
        """Whether the rules of llama.cpp's strict templates apply too."""
        self.prompts = []
        self.refusals = []
        self.issued = set()
        """The signatures and reasonings that the provider has sent."""
        self.usage = {"inputTokens": 0, "outputTokens": 0, "totalTokens": 0}

    def happens(self, name):
        return self.chance.random() < self.odds[name]

    async def complete(self, body: dict):
        messages = body["messages"]
        self.prompts.append(messages)
        headers = {"connection": "close"}
        try:
            self.check(body["model"], messages)
        except AssertionError as error:
            self.refusals.append(str(error))
            return JSONResponse({"error": {"message": str(error)}}, 400, headers)
        return StreamingResponse(self.reply(body), headers=headers, media_type="text/event-stream")

    def check(self, model, messages):
        assert not unanswered_calls(messages), "a call has no result"
        assert not (self.alternates and problem_of(messages)), problem_of(messages)
        for message in messages:
            # Like Mistral and Groq, the other providers refuse this member.
            assert model == "deepseek" or "reasoning_content" not in message, "unknown member"
            for block in message["content"] if isinstance(message["content"], list) else ():
                check_block(block, READABLE[model])
        RULES[model](messages, self.issued)

    async def reply(self, body):
        model = body["model"]
        secret = self.chance.choice([secrets.token_hex(4)] * 3 + [""] * (model == "deepseek"))
        self.issued.add(secret)
        yield event({"role": "assistant"})
        if model == "deepseek":
            for piece in (secret[:3], secret[3:]):
                yield event({"content": None, "reasoning_content": piece})
        count = self.chance.randint(1, 2) if self.happens("calls") else 0
        is_stalling = self.happens("stall")
        if not count or is_stalling or self.chance.random() < 0.5:
            yield event({"content": "Stalled" if is_stalling else "Reply"})
        if is_stalling:
            await asyncio.Event().wait()
        if self.happens("failure"):
            yield 'data: {"error":{"message":"overloaded"}}\n\n'
            return
        for index in range(count):
            yield event({"tool_calls": [self.call(model, index, secret)]})
        yield event({}, "tool_calls" if count else "stop")
        if body.get("stream_options", {}).get("include_usage"):
            for text in self.usage_events(model, len(body["messages"])):
                yield text
        yield "data: [DONE]\n\n"

    def call(self, model, index, signature):
        arguments = self.chance.choice(["{}"] * 5 + ["{broken"])
        function = {"name": self.chance.choice(self.tools), "arguments": arguments}
        call = {"index": index, "id": secrets.token_hex(4), "function": function}
        # Gemini signs only the first of several parallel calls.
        if model == "gemini" and index == 0:
            call["extra_content"] = {"google": {"thought_signature": signature}}
        return call

    def usage_events(self, model, length):
        input = 10 * length
        output = self.chance.randint(2, 99)
        # Gemini sends running totals, and counts its reasoning only in `total_tokens`.
        reasoning = 7 if model == "gemini" else 0
        counts = (input, output, input + output + reasoning)
        for name, count in zip(self.usage, counts, strict=True):
            self.usage[name] += count
        for so_far in [1, output] if model == "gemini" else [output]:
            total = input + so_far + reasoning
            usage = {"prompt_tokens": input, "completion_tokens": so_far, "total_tokens": total}
            yield f"data: {json.dumps({'id': 'c', 'choices': [], 'usage': usage})}\n\n"
