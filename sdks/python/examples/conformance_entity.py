"""The handler of an `entity` job of the conformance suite, which applies signals until it is idle."""

import functools
from collections.abc import Callable

import muster

_GENERATION_SIGNALS = 50
_IDLE_SECONDS = 0.3


def apply_signals(key: str, emit: Callable[..., None]) -> None:
    job = muster.current()
    trace = functools.partial(emit, job=job.id, generation=job.generation, fence=str(job.fence))

    def apply(value: str) -> list[str]:
        trace("applied", value=value)
        return [value, str(job.fence)]

    outcomes: list[list[str]] = []
    while len(outcomes) < _GENERATION_SIGNALS and (signal := job.receive("add", timeout=_IDLE_SECONDS)):
        outcomes.append(job.step(f"apply-{len(outcomes)}", functools.partial(apply, signal.json())))
    trace("stored", value=outcomes)
    if len(outcomes) == _GENERATION_SIGNALS:
        job.continue_with(key)
