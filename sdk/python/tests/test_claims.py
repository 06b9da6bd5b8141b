"""The decision who owns a name: the shared scenarios, and the npm package as the reference."""

import json
import re
import subprocess

import pytest

from kit import ROOT, require_npm_package
from streamkeeper._answers.decide import FINAL, Seen, State, decide_claim, enter, learn, marks_early

SCENARIOS = json.loads((ROOT / "sdk/cases/claims.json").read_bytes())
BLANK = {"writer": None, "key": None, "ending": None, "is_closed": False, "has_event": False}


def snake_case(name):
    return re.sub("([A-Z])", r"_\1", name).lower()


def fact(value):
    if not isinstance(value, dict):
        return value
    return Seen(**{**BLANK, **{snake_case(name): member for name, member in value.items()}})


def state_of(members):
    return State(**{snake_case(name): fact(value) for name, value in members.items()})


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario["name"])
def test_scenario(scenario):
    state = State("me", **scenario["question"])
    for name, *result in scenario["steps"]:
        if name == "enter":
            state = enter(state, *result)
            continue
        action = decide_claim(state)
        assert action == snake_case(name)
        if action not in FINAL:
            state = learn(state, action, fact(*result) if result else None)


def test_every_step_of_every_interleaving_equals_that_of_the_npm_package():
    require_npm_package()
    output = subprocess.check_output(["node", ROOT / "sdk/js/test/interleavings.mjs"])
    steps = list(map(json.loads, output.splitlines()))
    assert len(steps) > 100
    for step in steps:
        state = state_of(step["state"])
        if "enter" in step:
            assert enter(state, step["enter"]) == state_of(step["next"])
            continue
        action = decide_claim(state)
        assert action == snake_case(step["action"]), state
        if "next" in step:
            assert marks_early(state) == step["marksEarly"]
            assert learn(state, action, fact(step.get("result"))) == state_of(step["next"])
