"""Turns a history into a prompt, and connects chats to the OpenAI SDK, LangGraph and Pydantic AI.

    messages = to_openai(to_prompt(history))

    await chats.handle(request, name, lambda turn: openai_answer(turn, model, prompt=to_prompt))
    await chats.handle(request, name, lambda turn: langgraph_answer(turn, graph, prompt=to_prompt))
    await chats.handle(request, name, lambda turn: pydantic_answer(turn, agent))

The chat's log is the only history: each answer builds its prompt from `turn.messages`. None of
these libraries is a dependency of this package.
"""

from ._ending import mark_ending
from ._errors import is_refusal
from ._langgraph import delete_checkpoints, langgraph_answer
from ._openai import openai_answer
from ._prompt import to_openai
from ._pydantic import pydantic_answer
from ._turns import to_prompt

__all__ = [
    "delete_checkpoints",
    "is_refusal",
    "langgraph_answer",
    "mark_ending",
    "openai_answer",
    "pydantic_answer",
    "to_openai",
    "to_prompt",
]
