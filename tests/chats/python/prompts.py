"""Reads histories with their budgets as JSON, and prints their prompts in both forms."""

import json
import sys

from streamkeeper.convert import to_openai, to_prompt


def convert(messages, budget):
    prompt = to_prompt(messages, budget=budget, measure=lambda message: len(message["parts"]))
    return {"prompt": prompt, "completion": to_openai(prompt)}


json.dump([convert(**case) for case in json.load(sys.stdin)], sys.stdout)
