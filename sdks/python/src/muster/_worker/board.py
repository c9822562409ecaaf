"""Memory that a handler process shares with the supervisor.

The supervisor can read it while the process is blocked and after it has died, and writing to it needs no message.
"""

from __future__ import annotations

from multiprocessing.sharedctypes import RawArray

#: How often a responsive event loop beats, and how often the supervisor checks it.
BEAT_SECONDS = 0.2

_BEATS, _WITHDRAWN, _HAS_FREE_SLOT, _IS_DRAINING, _STARTS = range(5)
# More than the number of jobs that a worker can hold.
_RING = 1 << 14


class Board:
    """Both sides number the jobs that a process receives in order, starting at 1."""

    def __init__(self) -> None:
        self._cells = RawArray("Q", _STARTS + _RING)

    @property
    def beats(self) -> int:
        return int(self._cells[_BEATS])

    def beat(self) -> None:
        self._cells[_BEATS] += 1

    @property
    def has_free_slot(self) -> bool:
        return bool(self._cells[_HAS_FREE_SLOT])

    @property
    def is_draining(self) -> bool:
        return bool(self._cells[_IS_DRAINING])

    def describe_worker(self, has_free_slot: bool, is_draining: bool) -> None:
        """Publishes the state that decides whether a waiting run keeps its slot."""
        self._cells[_HAS_FREE_SLOT], self._cells[_IS_DRAINING] = has_free_slot, is_draining

    def claim(self, number: int) -> bool:
        """Marks a job as started, and returns whether it may run.

        The mark precedes the check, so a job that is unmarked some time after `withdraw` can no longer run.
        """
        cells = self._cells
        cells[_STARTS + number % _RING] = number
        return bool(number > cells[_WITHDRAWN])

    def has_started(self, number: int) -> bool:
        # A greater number belongs to a much later job, which has reused the cell of a long-running one.
        return bool(self._cells[_STARTS + number % _RING] >= number)

    def withdraw(self, number: int) -> None:
        """Prevents all jobs up to this number from starting."""
        self._cells[_WITHDRAWN] = number
