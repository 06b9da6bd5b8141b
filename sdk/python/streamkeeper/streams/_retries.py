"""Decides whether a reader sends another request, and when."""

from __future__ import annotations

import random

from ._errors import Detour, StreamError
from ._reader import Verdict

_SHORT_SECONDS = 0.25
"""A live read that ends sooner, and without data, has not waited, as during a shutdown."""

_FIRST_PAUSE_SECONDS = 0.1
_LONGEST_PAUSE_SECONDS = 4.0


class Retries:
    def __init__(self) -> None:
        self._pause = _FIRST_PAUSE_SECONDS
        self._was_unauthorized = False

    def after(
        self, verdict: Verdict, *, is_live: bool, has_advanced: bool, seconds: float
    ) -> tuple[float, StreamError | None]:
        """Returns the pause before the next request, and the error to report. Raises a final
        error.
        """
        error = verdict.failure if isinstance(verdict.failure, StreamError) else None
        is_unauthorized = error is not None and error.code == "unauthorized"
        may_renew = is_unauthorized and not self._was_unauthorized
        self._was_unauthorized = is_unauthorized
        if may_renew:
            return self._back_off(), None
        if isinstance(verdict.failure, Detour):
            return 0, None
        if error and error.code != "unavailable" and not verdict.may_retry:
            raise error
        has_waited = is_live and seconds >= _SHORT_SECONDS and not (error and error.status)
        if has_advanced or has_waited:
            self._pause = _FIRST_PAUSE_SECONDS
        if error or (is_live and not has_advanced and not has_waited):
            return self._back_off(), error
        return 0, None

    def _back_off(self) -> float:
        """The pause is random, so that readers do not return all at once."""
        pause = self._pause * random.uniform(0.5, 1)
        self._pause = min(2 * self._pause, _LONGEST_PAUSE_SECONDS)
        return pause
