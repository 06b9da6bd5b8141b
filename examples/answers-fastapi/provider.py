"""A real model: MODEL at OpenAI, or at the compatible server of OPENAI_BASE_URL."""

import os
from collections.abc import AsyncGenerator
from typing import Any

from openai import AsyncOpenAI

from streamkeeper.chats import Turn
from streamkeeper.convert import openai_answer

client = AsyncOpenAI(api_key=os.environ.get("OPENAI_API_KEY") or "none")


async def call_model(messages: list[Any]) -> Any:
    return await client.chat.completions.create(
        model=os.environ["MODEL"], messages=messages, stream=True
    )


def answer(messages: list[dict[str, Any]]) -> AsyncGenerator[dict[str, Any], None]:
    return openai_answer(Turn("ask", messages, {}), call_model)
