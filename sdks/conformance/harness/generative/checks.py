"""The invariants of durable functions. Each check yields a message for every violation."""

import collections
import itertools
import json
import math
from collections.abc import Callable, Iterator
from typing import Any

from muster._proto import jobs_pb2 as pb

from ..program import Event
from .cases import PERMITS, History, Observation, uses, walk
from .reference import Reference


def _values(events: list[Event], event: str) -> dict[str, Any]:
    return {item["name"]: item["value"] for item in events if item["event"] == event}


def _undisturbed(run: list[Event]) -> list[Event]:
    """Returns the events before a stop or an unrecorded error, after which the handler may take another path."""
    return list(itertools.takewhile(lambda item: item["event"] not in ("stopped", "raised"), run))


def _finishes(history: History) -> Iterator[str]:
    job = history.jobs[-1]
    if history.fault and not job.HasField("ended_at"):
        pending = [record.name for record in job.timeline if not record.position]
        yield f"the job is still {pb.JobState.Name(job.state)}, and its pending steps are {pending}"
    if len(history.runs) > 5 + 2 * len(list(walk(history.program))):
        yield f"the job needed {len(history.runs)} runs"


def _stops(history: History) -> Iterator[str]:
    job = history.jobs[0]
    for attempt in job.attempt_history:
        run = history.runs.get(attempt.fence, [])
        after = list(itertools.dropwhile(lambda item: item["event"] != "stopped", run))
        entered = list(_values(after, "entered"))
        raised = [name for name, error in _values(after, "raised").items() if error != "Suspended"]
        if history.fault == "shutdown":
            if entered:
                yield f"{entered} started after a shutdown"
            if raised and attempt.end in (pb.ATTEMPT_END_SUCCEEDED, pb.ATTEMPT_END_FAILED, pb.ATTEMPT_END_SNOOZED):
                yield f"a shutdown reached {raised}, but the run ended as {pb.AttemptEnd.Name(attempt.end)}"
        elif history.fault != "crash" and (entered or raised) and job.state != pb.JOB_STATE_CANCELLED:
            yield f"a cancellation reached {entered + raised}, but the job is {pb.JobState.Name(job.state)}"


def _inputs(history: History) -> Iterator[str]:
    inputs: dict[str, Any] = {}
    for run in history.runs.values():
        for name, value in _values(_undisturbed(run), "called").items():
            if inputs.setdefault(name, value) != value:
                yield f"{name} had the input {inputs[name]!r} in one run and {value!r} in another"


def _once(history: History) -> Iterator[str]:
    stored: set[str | None] = set()
    # A redrive repeats the failure that killed the job.
    fatal = Reference(history).outcome.failed_step
    for _, run in sorted(history.runs.items()):
        if repeated := stored.intersection(_values(run, "entered")) - {fatal}:
            yield f"the stored steps {repeated} ran again"
        stored.update(_values(run, "delivered"))
    starts = collections.Counter((child.jobs[0].parent, child.jobs[0].parent_step) for child in history.children)
    yield from (f"{name} started {count} children" for (_, name), count in starts.items() if count > 1)


def _result(history: History) -> Iterator[str]:
    job, reference = history.jobs[-1], Reference(history)
    if not job.HasField("ended_at") or (job.state == pb.JOB_STATE_CANCELLED and not history.fault):
        return
    succeeded = job.state == pb.JOB_STATE_SUCCEEDED
    missing = [name for name, outcome in reference.deliveries.items() if outcome.position == math.inf]
    if succeeded and missing:
        yield f"the job succeeded without {missing}"
    value = json.loads(job.result or "null") if succeeded else getattr(job.error, "class")
    if (succeeded, value) != (not reference.outcome.failed_step, reference.outcome.value):
        yield f"the job is {pb.JobState.Name(job.state)} with {value!r} instead of {reference.outcome.value!r}"
    for run in history.runs.values():
        for name, value in _values(_undisturbed(run), "delivered").items():
            if (expected := reference.deliveries.get(name)) and value != expected.value:
                yield f"{name} delivered {value!r} instead of {expected.value!r}"


def _order(history: History) -> Iterator[str]:
    if uses(history.program, "limit"):
        return
    reference = Reference(history)
    # A redrive gives the failure that killed the job a new position.
    deliveries = {name: item for name, item in reference.deliveries.items() if name != reference.outcome.failed_step}
    trace = sorted(deliveries, key=lambda name: deliveries[name].position)
    for run in history.runs.values():
        received = [name for name in _values(_undisturbed(run), "delivered") if name in deliveries]
        if received != trace[: len(received)]:
            yield f"a run received {received}, which is not a prefix of {trace}"


CHECKS: dict[str, Callable[[History], Iterator[str]]] = {
    "finishes": _finishes,
    "stops": _stops,
    "inputs": _inputs,
    "once": _once,
    "result": _result,
    "order": _order,
}


def violations(observation: Observation, excluded: frozenset[str]) -> dict[str, str]:
    """Returns the first message of each check that fails for the case's jobs or their descendants."""
    found: dict[str, str] = {}
    histories = list(observation.histories)
    while histories:
        history = histories.pop()
        histories += history.children
        for name, check in CHECKS.items():
            if name not in excluded and (message := next(check(history), None)):
                found.setdefault(name, message)
    if observation.free_permits != PERMITS:
        found["permits"] = f"{observation.free_permits} of {PERMITS} permits are free"
    return found
