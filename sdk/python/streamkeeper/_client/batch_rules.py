"""The decisions of a batcher: when entries leave, and what follows a failed batch. No I/O.
JavaScript has the same rules; sdk/cases/paces.json and batches.json have their cases.
"""

from __future__ import annotations

from typing import Literal

from .failure import Failure

_RECENT_SECONDS = 0.04
"""The time for which a shared batch shows that others will join the next one."""
_TOKEN_PACE_SECONDS = 0.004
"""Longest wait of a token in a live batch, from a `load` of `_BUSY` on."""
_BUSY = 40
LOAD_SECONDS = 0.02
"""The period in which `load` is counted."""
_CROWDED_SECONDS = 0.25
"""Longest time between two requests of a credential, however many credentials there are."""
_ENOUGH = 128
"""Entries that wait for no more. The request is a small part of their cost."""


def has_enough(waiting: int, answers: int) -> bool:
    """A model server makes its tokens in step, so often all answers wait."""
    return waiting >= _ENOUGH or 0 < answers <= waiting


def pause_of(
    *,
    waiting: int,
    is_urgent: bool,
    answers: int,
    idle: float,
    was_shared: bool,
    load: int | None,
    round_time: float,
    pace: float,
    linger: float,
) -> float:
    """The seconds for which entries wait for others. They leave now unless that is above 0.

    Args:
        waiting: The entries that wait.
        is_urgent: Whether a caller waits for one of them.
        answers: The writers whose tokens reach their clients only after they are stored.
        idle: The seconds since the last batch.
        was_shared: Whether that had several entries.
        load: The entries of the last `LOAD_SECONDS`, if a live batch is open.
        round_time: The seconds in which the process can send a request for each of its credentials.
        pace: The least seconds between two batches that are not hurried.
        linger: The least wait of an entry that others will join.
    """
    if is_urgent:
        return 0
    # With a credential for each user nothing is shared, so their number limits the requests.
    if load is None and round_time > pace:
        return min(round_time, _CROWDED_SECONDS) - idle
    if has_enough(waiting, answers):
        return 0
    # Each line needs a sync, so only tokens are worth more lines than there would be requests.
    if answers and load is not None:
        return _TOKEN_PACE_SECONDS - idle if load >= _BUSY else 0
    return max(pace - idle, linger if was_shared and idle < _RECENT_SECONDS else 0)


def verdict_of(failure: Failure | None) -> Literal["too_large", "outage", "no_route"]:
    """What the response to a batch means if it has no result for each entry. A gateway may lack
    only the batch route, so a foreign response is no outage here.
    """
    if not failure or failure.is_foreign:
        return "no_route"
    if failure.status == 413:
        return "too_large"
    return "outage" if failure.code == "unavailable" else "no_route"
