"""The cases of sdk/cases/chats, which the npm package passes too."""

import json
from dataclasses import asdict
from types import SimpleNamespace

import pytest

from kit import ROOT
from streamkeeper.chats import AiSdk, ChatError, PlainText
from streamkeeper.chats._deltas import for_tab, with_overlap
from streamkeeper.chats._order import page_of, sorted_rows, start_of
from streamkeeper.chats._records import prompt_of, replay
from streamkeeper.chats._requests import parse_request
from streamkeeper.chats._rules import (
    checkpoint_of,
    decide_answers,
    decide_end,
    decide_partial_removal,
    decide_removal,
    decide_stop,
    decide_turn,
    title_of,
)


def fold(format, case):
    draft = format.draft(case.id, getattr(case, "base", None))
    assert all(map(draft.push, case.events))
    return draft.messages()


def tools(case):
    return getattr(case, "browserTools", ())


def partial_removal(_, case):
    record, count = decide_partial_removal(case.log, case.id)
    return {"record": record, "count": count}


FORMATS = {"ai-sdk": AiSdk(), "text": PlainText()}
RULES = {
    "turns": lambda format, case: decide_turn(
        format, replay(case.log), parse_request(format, case.request), case.fresh, tools(case)
    ),
    "ends": lambda format, case: decide_end(format, case.turn, case.events, case.how),
    "stops": lambda format, case: decide_stop(format, case.last, case.id),
    "removals": lambda _, case: decide_removal(replay(case.log), case.id),
    "partial-removals": partial_removal,
    "answers": lambda format, case: decide_answers(
        format, replay(case.log), parse_request(format, case.request), tools(case)
    ),
    "checkpoints": lambda _, case: checkpoint_of(replay(case.log), case.record),
    "gaps": lambda _, case: replay(case.log).gap,
    "deltas": lambda _, case: for_tab(
        with_overlap(case.record, case.known),
        takes_deltas=True,
        newest=getattr(case, "newest", None),
    ),
    "orders": lambda _, case: sorted_rows(case.rows, case.first, case.stride),
    "starts": lambda _, case: start_of(case.order, case.after),
    "pages": lambda _, case: asdict(page_of(case.rows, case.limit, case.after)),
    "prompts": lambda format, case: prompt_of(
        format, replay([{"from": 0, "messages": case.messages}]), {"kind": "continue"}
    ),
    "titles": lambda format, case: title_of(format, case.messages),
    "repairs": lambda format, case: format.repair(case.message),
    "folds": fold,
}
CASES = [
    pytest.param(rule, case, id=f"{file}: {case['name']}")
    for file, rule in RULES.items()
    for case in json.loads((ROOT / f"sdk/cases/chats/{file}.json").read_bytes())
]


@pytest.mark.parametrize(("rule", "case"), CASES)
def test_a_rule_gives_its_result_and_changes_no_input(rule, case):
    before = json.dumps(case)
    try:
        result = rule(FORMATS.get(case.get("format")), SimpleNamespace(**case))
    except ChatError as error:
        result = {"error": error.code}
    assert json.dumps(result, sort_keys=True) == json.dumps(case["expect"], sort_keys=True)
    assert json.dumps(case) == before
