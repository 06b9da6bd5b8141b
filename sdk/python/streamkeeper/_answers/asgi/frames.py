"""Helps the lookups that read the local variables of other packages, which may rename them."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Iterator
from types import FrameType

from ..._client.tasks import logger


def calling_frames() -> Iterator[tuple[str, FrameType]]:
    """The frames of the current stack, each after the name of its module."""
    frame = inspect.currentframe()
    while frame := frame and frame.f_back:
        yield str(frame.f_globals.get("__name__")), frame


@functools.cache
def warn_once(missing: str, consequence: str) -> None:
    """Reports a lookup that has found nothing where it should."""
    logger.warning(
        "cannot find %s, so %s. Upgrade the package streamkeeper, or report this with the versions "
        "of your web server and framework",
        missing,
        consequence,
    )
