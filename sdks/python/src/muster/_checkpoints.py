"""Detects checkpoints that would make a later run skip a call that every run must repeat."""

from __future__ import annotations

from ._outcomes import StepNotKept


class CheckpointGuard:
    """Tracks the calls after `resume`, which a run that starts from a later checkpoint may skip."""

    def __init__(self) -> None:
        self.signal: str | None = None
        self.has_follow_up = False
        self._skips_follow_up = False

    def before_checkpoint(self) -> None:
        if self.signal is not None:
            raise StepNotKept(
                f"the signal {self.signal!r} is received between resume and checkpoint, so a later run could process "
                "it twice; receive it before resume, or use steps instead of a checkpoint"
            )
        self._skips_follow_up = self.has_follow_up

    def suspension_error(self) -> StepNotKept | None:
        if not self._skips_follow_up:
            return None
        return StepNotKept(
            "on_success was called between resume and checkpoint, so suspending the job could lose that follow-up "
            "job; call it outside the code that the checkpoint skips, or use start"
        )
