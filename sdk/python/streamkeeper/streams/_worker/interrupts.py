"""What Ctrl-C and SIGTERM do to a worker with a plain handler.

They stop it, and become an exception in the main thread's handler when that is aborted. The
worker's own code is not interrupted. A handler's bare `except` catches these exceptions, so the
worker raises them again at its end.
"""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import contextmanager

from .run import Run
from .signals import POKE, listening, poke, watching
from .step import Step

_POKE_SECONDS = 0.1


class Interrupts:
    def __init__(self, run: Run) -> None:
        self._run = run
        self._error: BaseException | None = None
        """The exception of the first signal."""
        self._step: Step | None = None
        """The step whose handler runs in the caller's thread."""
        self._has_interrupted = False
        self._awaits_poke = False

    @contextmanager
    def listening(self) -> Iterator[None]:
        with (
            listening(self._on_signal, signal.SIGINT, signal.SIGTERM, POKE),
            watching(self._run.loop, self._wake_main_thread),
        ):
            yield

    def allow(self, step: Step) -> None:
        self._step = step
        step.on_abort(self._on_abort)

    def forbid(self) -> None:
        self._step = None

    def force(self) -> None:
        """Interrupts a stuck handler, also without a signal. It runs in the background loop."""
        self._error = self._error or SystemExit(1)
        self._has_interrupted = False
        self._wake_main_thread()

    def _on_signal(self, number: signal.Signals) -> None:
        if number == POKE:
            self._awaits_poke = False
            if self._error and not self._has_interrupted:
                self._interrupt_if_aborted(self._error)
            return
        is_impatient = number == signal.SIGINT and self._error is not None
        error = KeyboardInterrupt() if number == signal.SIGINT else SystemExit(0)
        self._error = self._error or error
        self._run.stop(error, at_once=is_impatient)
        if is_impatient:
            self._has_interrupted = True
            raise error
        self._interrupt_if_aborted(error)

    def _interrupt_if_aborted(self, error: BaseException) -> None:
        if self._step and self._run.is_aborted(self._step):
            self._has_interrupted = True
            raise error

    def _on_abort(self) -> None:
        if self._error:
            self._run.loop.call_soon_threadsafe(self._wake_main_thread)

    def _wake_main_thread(self) -> None:
        """Runs in the background loop."""
        self._awaits_poke = True
        self._keep_poking()

    def _keep_poking(self) -> None:
        """A poke can miss the system call, as any signal can."""
        if self._awaits_poke and poke():
            self._run.loop.call_later(_POKE_SECONDS, self._keep_poking)
