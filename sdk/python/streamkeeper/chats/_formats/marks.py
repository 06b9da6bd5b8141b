"""The metadata by which an answer says why it is incomplete.

`mark_ending` writes it, and the npm package's chats/FORMAT.md describes it.
"""

from __future__ import annotations

from .._json import member

CUT = ("length", "content-filter")
"""The finish reasons of an answer that the provider has ended early without an error."""

VAGUE = ("error", "other")
"""The finish reasons that name no cause."""


def is_partial(metadata: object) -> bool:
    """Whether the model has not completed the answer."""
    return member(metadata, "isPartial") is True


def is_refused(metadata: object) -> bool:
    """Whether the provider has refused the answer's prompt."""
    return is_partial(metadata) and member(metadata, "finishReason") == "refused"


def is_cut(metadata: object) -> bool:
    """Whether the token limit or a content filter has ended the answer."""
    return is_partial(metadata) and member(metadata, "finishReason") in CUT


def is_unexplained(metadata: object) -> bool:
    """Whether a run has ended without output, for an unknown cause.

    The mark outlasts a continuation, but the finish reason does not.
    """
    return member(metadata, "isUnexplained") is True and member(metadata, "finishReason") in VAGUE
