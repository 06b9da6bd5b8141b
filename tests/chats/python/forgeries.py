"""Prints the outcome of each request on standard input, as ../kit/forgeries.mjs does."""

import json
import sys
from dataclasses import replace

from streamkeeper import AnswerError, merge_question
from streamkeeper.chats import AiSdk, ChatError, PlainText
from streamkeeper.chats._records import prompt_of, replay
from streamkeeper.chats._requests import parse_request
from streamkeeper.chats._rules import decide_answers, decide_turn
from streamkeeper.convert import to_prompt


def in_chat(format, stored, body, browser_tools):
    fresh = {"run": "new", "reply": "reply", "at": 1, "wait": 1}
    chat = replay([{"from": 0, "messages": stored, "end": "r", "how": "done", "reply": "a"}])
    request = parse_request(format, body)
    if request.kind == "answer":
        chat = replay([decide_answers(format, chat, request, browser_tools)], chat)
        request = replace(request, kind="continue", answers=[])
    turn = decide_turn(format, chat, request, fresh, browser_tools)["append"]
    chat = replay([turn], chat)
    return {"messages": chat.messages, "prompt": prompt_of(format, chat, turn)}


def outcome_of(request):
    stored, body = request["stored"], request["body"]
    browser_tools = request.get("browserTools", ())
    try:
        if "format" in request:
            format = PlainText() if request["format"] == "text" else AiSdk()
            return in_chat(format, stored, body, browser_tools)
        messages = merge_question(stored, body, browser_tools=browser_tools)
    except (AnswerError, ChatError) as error:
        return {"error": error.code}
    if messages is None:
        return {"error": "outdated"}
    return {"messages": messages, "prompt": to_prompt(messages)}


for line in sys.stdin:
    print(json.dumps(outcome_of(json.loads(line))))
