"""The agent and its tool. A script answers unless MODEL is set."""

import asyncio
import json
import os
from collections.abc import AsyncIterator
from itertools import pairwise

from pydantic_ai import (
    Agent,
    DeferredToolRequests,
    ModelMessage,
    TextPart,
    ToolReturnPart,
    UserPromptPart,
)
from pydantic_ai.models import Model
from pydantic_ai.models.function import (
    AgentInfo,
    DeltaThinkingCalls,
    DeltaThinkingPart,
    DeltaToolCall,
    DeltaToolCalls,
    FunctionModel,
)

PACE_SECONDS = int(os.environ.get("PACE", "100")) / 1000
ANSWER = (
    "A script writes this, word by word, because no model is set. "
    "Each word is stored before you see it: "
    "reload the page, open a second tab, or close this one and come back. "
    "The answer continues where it is, and nothing is shown twice. "
    "Leaving does not stop it. The button does, for every tab."
)
SENT = (
    "The email is on its way. "
    "It was sent once, even if you approved it on two devices at the same moment."
)
REASONING = (
    "The user wants to see me think. My reasoning is stored like the answer, so a reload keeps it."
)
REPLIES = {
    "fail": "This answer fails on purpose, but its text stays.",
    "think": "I have thought about it.",
    "mail": "I have prepared the email. You can approve it on any device.",
}


async def script(
    messages: list[ModelMessage], info: AgentInfo
) -> AsyncIterator[str | DeltaToolCalls | DeltaThinkingCalls]:
    # The script is as strict as a real model.
    kinds = [type(part) for message in messages for part in message.parts]
    if (UserPromptPart, UserPromptPart) in pairwise(kinds):
        raise ValueError("Roles must alternate.")
    last = messages[-1].parts[-1]
    question = str(last.content).lower() if isinstance(last, UserPromptPart) else ""
    topic = next((topic for topic in REPLIES if topic in question), "")
    text = REPLIES.get(topic, ANSWER)
    if isinstance(last, ToolReturnPart):
        text = SENT if last.outcome == "success" else "I will leave it at that."
    if question.startswith("[continue"):
        # "Try again" continues an answer that has broken off.
        written = "".join(part.content for part in messages[-2].parts if isinstance(part, TextPart))
        text = (SENT.startswith(written) and SENT[len(written) :]) or "That is all."
    if topic == "think":
        for word in REASONING.split():
            await asyncio.sleep(PACE_SECONDS)
            yield {0: DeltaThinkingPart(content=f"{word} ")}
    for word in text.split():
        await asyncio.sleep(PACE_SECONDS)
        yield f"{word} "
    if topic == "fail":
        raise RuntimeError("A scripted failure.")
    if topic == "mail":
        yield {
            0: DeltaToolCall(
                "sendEmail", json.dumps({"to": "team@example.com", "subject": "Launch notes"})
            )
        }


def select_model(name: str | None, base_url: str | None) -> Model | str:
    if not name:
        return FunctionModel(stream_function=script)
    # Pydantic AI's names begin with their provider, as in "anthropic:claude-sonnet-4-5".
    if not base_url or name.startswith(("openai:", "openai-chat:", "openai-responses:")):
        return name
    # This provider reads OPENAI_BASE_URL and OPENAI_API_KEY.
    return f"openai-chat:{name}"


agent = Agent(
    select_model(os.environ.get("MODEL"), os.environ.get("OPENAI_BASE_URL")),
    output_type=[str, DeferredToolRequests],
)


@agent.tool_plain(name="sendEmail", requires_approval=True)
async def send_email(to: str, subject: str) -> str:
    """Sends an email."""
    return f"Sent to {to}"  # It only pretends.
