"""What Ctrl-C and SIGTERM do to a worker with a plain handler.

They stop it, and become an exception in the main thread's handler when that is aborted. The
worker's own code is not interrupted. A handler's bare `except` catches these exceptions, so the
worker raises them again at its end.
"""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from .run import Run
from .signals import listening, signal_again
from .step import Step


class Interrupts:
    def __init__(self, run: Run) -> None:
        self._run = run
        self._number: signal.Signals | None = None
        """The first signal."""
        self._step: Step | None = None
        """The step whose handler runs in the caller's thread."""
        self._has_interrupted = False
        self._expects_own_signal = False

    @contextmanager
    def listening(self) -> Iterator[None]:
        with listening(self._on_signal, signal.SIGINT, signal.SIGTERM):
            yield

    def allow(self, step: Step) -> None:
        self._step = step
        step.on_abort(partial(self._on_abort, step))

    def forbid(self) -> None:
        self._step = None

    def _on_signal(self, number: signal.Signals) -> None:
        is_own = self._expects_own_signal
        self._expects_own_signal = False
        is_impatient = number == signal.SIGINT and self._number is not None and not is_own
        self._number = self._number or number
        error = KeyboardInterrupt() if number == signal.SIGINT else SystemExit(0)
        had_interrupted = self._has_interrupted
        # The loop must not send its signal for an abort that this call is about to deliver.
        self._has_interrupted = True
        self._run.stop(error, at_once=is_impatient)
        if is_impatient or (self._step and self._run.is_aborted(self._step)):
            raise error
        self._has_interrupted = had_interrupted

    def _on_abort(self, step: Step) -> None:
        """Runs in the background loop, at the end of the grace."""
        if self._number and self._step is step and not self._has_interrupted:
            self._expects_own_signal = True
            signal_again(self._number)
