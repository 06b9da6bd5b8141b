"""Keeps logging handlers out of the background loop.

A handler has a lock. If it appends to a writer, it holds that lock while it waits for the
background loop, which must therefore never need it.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Iterator
from contextlib import contextmanager

from .tasks import logger
from .threads import Serial

_TRACES = ("httpcore.connection", "httpcore.http11", "httpcore.proxy", "httpcore.socks")
"""These loggers trace each request. Written to a stream, their records would never end."""


class _ThreadState(threading.local):
    records: Serial | None = None
    """Takes the records of this thread, if it must not call handlers."""
    is_delivering = False


_thread = _ThreadState()


@contextmanager
def logging_elsewhere() -> Iterator[None]:
    """Passes the records of this thread to another one."""
    logger.addFilter(_divert)
    logging.getLogger("asyncio").addFilter(_divert)
    for name in _TRACES:
        logging.getLogger(name).addFilter(_divert)
    _thread.records = Serial()
    try:
        yield
    finally:
        _thread.records = None


def is_delivering() -> bool:
    """Whether the caller is a handler that has received a record of the background loop."""
    return _thread.is_delivering


def _divert(record: logging.LogRecord) -> bool:
    if not _thread.records or _thread.is_delivering:
        return True
    if record.name not in _TRACES:
        _thread.records.submit(lambda: _deliver(record))
    return False


def _deliver(record: logging.LogRecord) -> None:
    _thread.is_delivering = True
    try:
        logging.getLogger(record.name).handle(record)
    finally:
        _thread.is_delivering = False
