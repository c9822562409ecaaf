"""Decides which steps start after a stop request, and whether the stop replaces the handler's result."""

from __future__ import annotations

from collections.abc import Callable, Hashable

from ._outcomes import Stopped


class StopLatch:
    """Records the steps that a stop has reached, so that a handler cannot succeed by catching their errors."""

    def __init__(self, reason: Callable[[], str | None]) -> None:
        self._reason = reason
        self._is_observed = False
        self._unfinished: set[Hashable] = set()

    @property
    def is_set(self) -> bool:
        """Whether the stop has rejected or interrupted a step that has not completed since."""
        return bool(self._unfinished)

    def observe(self) -> None:
        """Records that the handler knows about a cancellation, so that its later steps count as cleanup."""
        self._is_observed = True

    def reject(self, step: Hashable) -> Stopped | None:
        """Returns the error for a new step that must not start."""
        reason = self._reason()
        if reason is None or (reason == "cancelled" and self._is_observed):
            return None
        self.interrupt(step)
        return Stopped(reason)

    def interrupt(self, step: Hashable) -> None:
        """Records that a step raised an exception instead of its outcome. It has no effect before a stop."""
        if self._reason():
            self._is_observed = True
            self._unfinished.add(step)

    def complete(self, step: Hashable) -> None:
        self._unfinished.discard(step)

    def raise_if_set(self) -> None:
        if self.is_set:
            raise Stopped(self._reason())
