"""The checksum of a history, which the npm package's page compares with its own."""

import json

import pytest

from kit import ROOT
from streamkeeper._answers.fingerprint import fingerprint


@pytest.mark.parametrize("case", json.loads((ROOT / "sdk/cases/fingerprints.json").read_bytes()))
def test_the_checksum_of_a_history(case):
    assert fingerprint(case["messages"]) == case["fingerprint"]
