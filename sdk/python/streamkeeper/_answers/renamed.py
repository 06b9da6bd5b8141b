"""Tells a program that uses a removed name what to write instead."""

from __future__ import annotations

_RENAMED = {"follow": "resume_body", "sync_follow": "sync_resume_body"}


def refuse_renamed(name: str, kind: type[Exception]) -> None:
    """Raises an error of this kind if the name has a successor."""
    if name in _RENAMED:
        raise kind(
            f"`{name}` was renamed: for the body of an answer, use `{_RENAMED[name]}`. "
            "To read any stream, use `streamkeeper.streams.follow`"
        )
