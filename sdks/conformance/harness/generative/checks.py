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

#: A run waits at least this long for a branch that is busy outside a step, and may then deliver in another order.
_GAP_SECONDS = 2


def _values(events: list[Event], event: str) -> dict[str, Any]:
    return {item["name"]: item["value"] for item in events if item["event"] == event}


def _undisturbed(run: list[Event]) -> list[Event]:
    """Returns the events before a stop or an unrecorded error, after which the handler may take another path."""
    return list(itertools.takewhile(lambda item: item["event"] not in ("stopped", "raised"), run))


def _after_stop(run: list[Event]) -> list[Event]:
    return list(itertools.dropwhile(lambda item: item["event"] != "stopped", run))


def _finishes(history: History) -> Iterator[str]:
    job = history.jobs[-1]
    if history.fault and not job.HasField("ended_at"):
        pending = [record.name for record in job.timeline if not record.position]
        yield f"the job is still {pb.JobState.Name(job.state)}, and its pending steps are {pending}"
    if len(history.runs) > 5 + 2 * len(list(walk(history.program))):
        yield f"the job needed {len(history.runs)} runs"


def _opened_after_stop(history: History, attempt: pb.Attempt) -> list[str]:
    """Returns the waits that the attempt opened, although the job first called them after the stop."""
    events = (event for _, run in sorted(history.runs.items()) for event in run)
    before = list(itertools.takewhile(lambda item: item["event"] != "stopped", events))
    late = _values(_after_stop(history.runs.get(attempt.fence, [])), "called").keys() - _values(before, "called").keys()
    waits = (record for record in history.jobs[0].timeline if record.name in late and record.HasField("opened_at"))
    return [wait.name for wait in waits if wait.opened_at.ToNanoseconds() <= attempt.ended_at.ToNanoseconds()]


def _stops(history: History) -> Iterator[str]:
    job = history.jobs[0]
    for attempt in job.attempt_history:
        after = _after_stop(history.runs.get(attempt.fence, []))
        entered = list(_values(after, "entered"))
        raised = [name for name, error in _values(after, "raised").items() if error != "Suspended"]
        if history.fault == "shutdown":
            if entered:
                yield f"{entered} started after a shutdown"
            if opened := _opened_after_stop(history, attempt):
                yield f"{opened} were opened after a shutdown"
            if raised and attempt.end in (pb.ATTEMPT_END_SUCCEEDED, pb.ATTEMPT_END_FAILED, pb.ATTEMPT_END_SNOOZED):
                yield f"a shutdown reached {raised}, but the run ended as {pb.AttemptEnd.Name(attempt.end)}"
        elif history.fault != "crash" and (entered or raised) and job.state != pb.JOB_STATE_CANCELLED:
            yield f"a cancellation reached {entered + raised}, but the job is {pb.JobState.Name(job.state)}"


def _cleanup(history: History) -> Iterator[str]:
    # A concurrent branch can call its step before the handler has seen the cancellation.
    if history.fault != "cancel" or uses(history.program, "all", "settled", "completed", "first", "spawn"):
        return
    steps = {node["name"] for node in walk(history.program) if node["op"] == "step"}
    for after in map(_after_stop, history.runs.values()):
        later = list(_values(after, "raised"))[1:]
        if rejected := steps.intersection(later) - _values(after, "entered").keys():
            yield f"{rejected} did not start, although the handler had seen the cancellation"


def _suspensions(history: History) -> Iterator[str]:
    reliable = {node["name"] for node in walk(history.program) if node["op"] == "step" and "fail" not in node}
    suspended = {attempt.fence for job in history.jobs for attempt in job.attempt_history if attempt.suspended}
    started: set[str] = set()
    for fence, run in sorted(history.runs.items()):
        entered = reliable.intersection(_values(run, "entered"))
        if repeated := started & entered:
            yield f"{repeated} started before a suspension, and again after it"
        if fence in suspended:
            started |= entered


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
    starts = collections.Counter((job.parent, job.parent_step) for child in history.children for job in child.jobs)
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
    reference = Reference(history)
    # A redrive gives the failure that killed the job a new position.
    unordered = {reference.outcome.failed_step}
    # In Rust, a spawned task can run on another thread.
    unordered |= {step.get("name") for node in walk(history.program) if node["op"] == "spawn" for step in node["body"]}
    deliveries = {name: item for name, item in reference.deliveries.items() if name not in unordered}
    trace = sorted(deliveries, key=lambda name: deliveries[name].position)
    for run in history.runs.values():
        received = [name for name in _values(_undisturbed(run), "delivered") if name in deliveries]
        if received != trace[: len(received)]:
            yield f"a run received {received}, which is not a prefix of {trace}"


def _tries(history: History) -> Iterator[str]:
    job = history.jobs[-1]
    for step in (node for node in walk(history.program, skip=("child",)) if "attempts" in node):
        tries = [record for record in job.timeline if record.retried and record.name.startswith(step["name"] + "~")]
        has_failed = any(record.name == step["name"] and record.HasField("error") for record in job.timeline)
        # Every job that inherits an unfinished step has all of its tries again.
        retries = step["attempts"] - 1
        if not (retries if has_failed else 0) <= len(tries) <= retries * len(history.jobs):
            yield f"{step['name']} has {step['attempts']} attempts, but was retried {len(tries)} times"


def _hooks(history: History) -> Iterator[str]:
    has_hook = bool(history.fault or history.program.get("hook"))
    for job in (job for job in history.jobs if job.HasField("ended_at")):
        hooks = [hook for hook in history.hooks if hook.parent == job.id]
        if len(hooks) != int(has_hook and job.state != pb.JOB_STATE_SUCCEEDED):
            yield f"the job is {pb.JobState.Name(job.state)}, and enqueued {len(hooks)} hooks"
        steps = sorted(record.name for record in job.timeline if not record.signal_number)
        for seen in (json.loads(hook.result or "{}") for hook in hooks):
            if (seen.get("id"), sorted(seen.get("steps", ()))) != (job.id, steps):
                yield f"the hook of job {job.id} with the steps {steps} received {seen}"


def _signals(history: History) -> Iterator[str]:
    job = history.jobs[-1]
    records = [record for record in job.timeline if record.signal_number and record.position]
    names = [record.name for record in records]
    if wrong := [name for name in history.signals if names.count(name) != 1]:
        yield f"the acknowledged signals {wrong} are not stored once in {names}"
    unread = {record.name for record in records if record.unread}
    if job.unread_signals != len(unread):
        yield f"the job counts {job.unread_signals} unread signals, but lists {unread}"
    if job.state == pb.JOB_STATE_SUCCEEDED and history.runs:
        received = _values(history.runs[max(history.runs)], "delivered")
        # The value of a race is the name of its winner, which the program does not read.
        if lost := [name for name in names if name not in {*unread, *received} and name not in received.values()]:
            yield f"the signals {lost} were neither received nor listed as unread"
        if both := unread.intersection(received):
            yield f"the signals {both} were received, but are listed as unread"


CHECKS: dict[str, Callable[[History], Iterator[str]]] = {
    "finishes": _finishes,
    "stops": _stops,
    "cleanup": _cleanup,
    "suspensions": _suspensions,
    "inputs": _inputs,
    "once": _once,
    "result": _result,
    "order": _order,
    "tries": _tries,
    "hooks": _hooks,
    "signals": _signals,
}


def _may_change_order(history: History) -> bool:
    if uses(history.program, "limit", "added", "reordered"):
        return True
    # The redrive repeats the step that a cancellation interrupted, which then follows the steps that cleaned up.
    if any(_values(_after_stop(run), "entered") for run in history.runs.values()):
        return True
    # On a slow machine, a short sleep can outlast the wait for its branch.
    replayed = (event for _, run in sorted(history.runs.items())[1:] for event in _undisturbed(run))
    is_late = any(event["event"] == "delivered" and event["seconds"] >= _GAP_SECONDS for event in replayed)
    return is_late and uses(history.program, "sleep")


def _with_descendants(histories: list[History]) -> Iterator[History]:
    for history in histories:
        yield history
        yield from _with_descendants(history.children)


def _exemptions(history: History) -> set[str]:
    exempt = {"order"} if _may_change_order(history) else set()
    if any(
        uses(each.program, "completed", "first") and _may_change_order(each) for each in _with_descendants([history])
    ):
        exempt |= {"inputs", "result", "suspensions"}
    return exempt


def violations(observation: Observation, excluded: frozenset[str]) -> dict[str, str]:
    """Returns the first message of each check that fails for the case's jobs or their descendants."""
    found: dict[str, str] = {}
    for history in _with_descendants(observation.histories):
        skipped = excluded | _exemptions(history)
        for name, check in CHECKS.items():
            if name not in skipped and (message := next(check(history), None)):
                found.setdefault(name, message)
    if observation.free_permits != PERMITS:
        found["permits"] = f"{observation.free_permits} of {PERMITS} permits are free"
    return found
