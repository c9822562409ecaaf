"""The decision of a run's driver. All SDKs test theirs against sdks/conformance/driver-decisions.json."""

from __future__ import annotations

from typing import Literal, NamedTuple, TypeAlias

Decision: TypeAlias = Literal["interrupt", "deliver", "wait", "report", "suspend", "suspend_provisionally"]


class RunState(NamedTuple):
    #: The run has been asked to stop, and the handler awaits a pending step.
    stop_finds_waits: bool
    #: The handler awaits an outcome that is known and has not been delivered.
    outcome_stored: bool
    #: An ordered step that this run has not called completed before the earliest such outcome.
    behind_gap: bool
    gap_expired: bool
    #: A step's function is running, or a call that stores or opens a step has not returned.
    in_flight: bool
    exited: bool
    #: A branch awaits a pending step.
    awaits_step: bool
    #: The handler is known to continue only when it receives an outcome.
    idle: bool
    #: There has been no step activity for the linger time.
    lingered: bool


def decide(run: RunState) -> Decision:
    if run.stop_finds_waits:
        return "interrupt"
    if run.outcome_stored and (not run.behind_gap or run.idle or run.gap_expired):
        return "deliver"
    if run.in_flight:
        return "wait"
    if run.exited:
        return "report"
    if run.outcome_stored or not run.awaits_step:
        return "wait"
    if run.idle:
        return "suspend"
    return "suspend_provisionally" if run.lingered else "wait"
