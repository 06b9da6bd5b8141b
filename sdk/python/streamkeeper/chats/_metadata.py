"""The metadata of one run, such as its usage.

A message merges the metadata of all its runs, so it cannot show which run has used the tokens.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from ._json import member, merge

_CARRIERS = ("start", "finish", "message-metadata")


def metadata_of(events: Iterable[object], earlier: object = None) -> Any:
    """The merged `messageMetadata` of events. `earlier` is the result for the events before."""
    metadata = earlier
    for event in events:
        change = member(event, "messageMetadata")
        if change is not None and member(event, "type") in _CARRIERS:
            metadata = merge(metadata, change)
    return metadata
