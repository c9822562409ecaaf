"""The steps of one attempt: their records, and the calls that add to them."""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NoReturn

from . import _json, _tracing
from . import _values as check
from ._branches import enclosing_steps
from ._capacity import FULL
from ._compensation import Failure
from ._driver import Driver
from ._errors import NEEDS_DURABLE_FUNCTIONS, ClusterError, NotDone, lacks_feature
from ._info import error_info, job_state, step_type
from ._latch import StopLatch
from ._ledger import Ledger, StepKey
from ._linger import FAILURE_SECONDS
from ._opener import Opener, is_temporary
from ._ops import Op
from ._outcomes import ChildFailed, StepFailed, StepMismatch, StepNotKept, UnfinishedBranch, job_error, undecodable_step
from ._poller import Poller
from ._proto import jobs_pb2 as pb
from ._proto import workers_pb2
from ._signals import Signals
from ._takeovers import TIMEOUT_SUFFIX, Takeovers
from ._unawaited import StepErrors
from ._unfinished import UnfinishedSteps

if TYPE_CHECKING:
    from ._context import Context

# Each response lists the steps that were stored after its request was sent, so their total size is quadratic in this.
_STORING_MAX = 16
_NESTED_CHECK_SECONDS = 0.02


@dataclass
class _Use:
    """A call that has reserved the name of a step."""

    enclosing_steps: list[str]
    is_finished: bool = False


def _is_work(name: str, type: pb.StepType) -> bool:
    """Returns whether a branch that awaits this step is in the middle of its work, instead of waiting for a message."""
    if type == pb.STEP_TYPE_TIMER:
        return not name.endswith(TIMEOUT_SUFFIX)
    return type in (pb.STEP_TYPE_FUNCTION, pb.STEP_TYPE_CHILD)


class Steps:
    """Created by an attempt's first step call, so that jobs without steps do not pay for it."""

    def __init__(self, context: Context) -> None:
        self._context = context
        job = context._job
        self.ledger = Ledger(job)
        self.records = self.ledger.records
        self.driver = Driver(context, self.ledger, Poller(context).start)
        self.signals = Signals(self.driver)
        self.takeovers = Takeovers()
        self.unfinished = UnfinishedSteps()
        self.latch = StopLatch(lambda: context._stop_reason)
        self.errors = StepErrors()
        self._opener = Opener()
        #: Whether the handler is repeating code that it ran before its last suspension.
        self.is_replaying = any(record.awaited for record in job.timeline)
        #: The latest progress of the replay. Reporting it earlier would move the job's progress backwards.
        self.replayed_progress: pb.Progress | None = None
        #: Set by `continue_with`. Nothing that the handler does afterwards can change it.
        self.continuation: workers_pb2.Continued | None = None
        #: A step that another branch awaited at that call, because of which the job fails instead.
        self.abandoned_step: str | None = None
        # Whether the handler has received the outcome of each wait for an event that it has called.
        self._events: dict[str, bool] = {}
        self._used: dict[str, _Use] = {}
        self._storing_permits: dict[asyncio.AbstractEventLoop, asyncio.Semaphore] = {}
        self._blocking_permits: threading.Semaphore | None = None
        #: For each event name and key, the wait that lost a race since the handler last read such an event.
        self.lost_event_waits: dict[tuple[str, str], str] = {}
        #: The jobs that step functions have passed to `on_success`, with the steps that enclose each call.
        self.follow_ups: list[tuple[pb.JobSpec, list[str]]] = []
        self._read: set[StepKey] = set()
        # The waits that this run has opened or replayed.
        self._opened: set[StepKey] = set()
        self._last_opened_earlier = max((record.opened_position for record in job.timeline), default=0)
        # Completed steps whose spans an earlier attempt has emitted.
        self._traced = {key for key, record in self.records.items() if record.position and not record.awaited}
        # Failures that the handler has not compensated.
        self._uncompensated: dict[StepFailed, Failure] = {}
        # The steps whose failures it has compensated. Reading such a step again raises a new exception object.
        self._compensated: set[str] = set()

    @contextlib.contextmanager
    def using(self, key: StepKey, type: pb.StepType) -> Iterator[bool]:
        """Covers a call that names a step, and yields whether the step is new."""
        name, number = key
        self.driver.note_call()
        # `setdefault` is atomic, so two threads cannot both use the name.
        use = _Use(enclosing_steps(self._context))
        if not number and self._used.setdefault(name, use) is not use:
            raise StepNotKept(f"this attempt has already used the step name {name!r}; give each step its own name")
        try:
            record = self.records.get(key)
            if record and record.type != type:
                types = f"the type {step_type(record.type)}, but the handler now uses the type {step_type(type)}"
                raise StepMismatch(f"step {name!r} was stored with {types}; give the new step another name")
            if self.ledger.mark_called(key):
                problem = "completed before an outcome that the handler has already received in this run"
                self._context._warn("ReplayOrderChanged", f"step {name!r} {problem}")
            if self._uncompensated and key not in self._opened:
                self._note_compensation(record.opened_position if record and not self._is_early_signal(key) else None)
            if record is None:
                self._end_replay()
            if type == pb.STEP_TYPE_EVENT:
                self._events[name] = False
            with self.unfinished.awaiting(name if _is_work(name, type) and not use.enclosing_steps else None):
                yield record is None
        except BaseException as error:
            self.latch.interrupt(key)
            self._note_unraised(key)
            if type == pb.STEP_TYPE_FUNCTION and isinstance(error, Exception):
                self.errors.add(name, error, self.driver.has_returned)
            # The handler may catch the error and try the step again.
            if not number:
                del self._used[name]
            raise
        finally:
            use.is_finished = True
        self.latch.complete(key)
        self.errors.discard(name)

    def discard_try(self, name: str) -> Op[None]:
        """Frees the names of a failed try's nested steps, and drops the follow-up jobs that the next try adds again."""
        while True:
            nested = {inner: use for inner, use in self._used.copy().items() if name in use.enclosing_steps}
            if all(use.is_finished for use in nested.values()):
                break
            yield _NESTED_CHECK_SECONDS
        for inner in nested:
            self._used.pop(inner, None)
        for spec, enclosing in list(self.follow_ups):
            if name in enclosing and not any(map(self.ledger.has_outcome, enclosing)):
                self.follow_ups.remove((spec, enclosing))
                self._context._children.remove(spec)
                self._context._children_bytes -= spec.ByteSize()

    def acquire_storing_permit(self) -> threading.Semaphore:
        """Blocking calls have their own permits, because they could block an event loop whose tasks hold all others."""
        with self.driver.lock:
            permits = self._blocking_permits = self._blocking_permits or threading.Semaphore(_STORING_MAX)
        permits.acquire()
        return permits

    async def aacquire_storing_permit(self) -> asyncio.Semaphore:
        permits = self._storing_permits.setdefault(asyncio.get_running_loop(), asyncio.Semaphore(_STORING_MAX))
        await permits.acquire()
        return permits

    def _end_replay(self) -> None:
        if self.is_replaying:
            self.is_replaying = False
            if self.replayed_progress:
                self._context._report_progress(self.replayed_progress)

    def is_ordered(self) -> Op[bool]:
        """Returns whether later runs can expect the current call. A checkpoint may make them skip it."""
        return (yield from self.driver.is_queued()) and self._context._checkpoint_guard is None

    def finish(self) -> Op[None]:
        """After the handler has returned, waits for its unawaited steps. Raises if the attempt must not succeed."""
        self._end_replay()
        yield from self.driver.exit(has_failed=False)
        self.latch.raise_if_set()
        self.raise_if_branch_is_abandoned()
        self.errors.raise_unobserved()

    def raise_if_branch_is_abandoned(self) -> None:
        if (name := self.abandoned_step) is not None:
            problem = f"the job cannot continue while another branch awaits step {name!r}"
            raise UnfinishedBranch(f"{problem}; join the branches first")

    def unread_events(self) -> list[str]:
        """Includes the waits whose requests were cancelled, because the cluster may have opened them."""
        with self.driver.lock:
            stored = {record.name for record in self.records.values() if record.type == pb.STEP_TYPE_EVENT}
            return sorted(name for name in stored.union(self._events) if not self._events.get(name))

    def add_read_signals(self, outcome: workers_pb2.Succeeded | workers_pb2.Continued) -> None:
        with self.driver.lock:
            if any(number for _, number in self.records):
                outcome.read_signals.SetInParent()
                for name, number in sorted(self.signals.received):
                    if self.records[name, number].state == pb.STEP_STATE_SUCCEEDED:
                        outcome.read_signals.signals.add(name=name, signal_number=number)

    def _note_compensation(self, position: int | None) -> None:
        for exception, failure in list(self._uncompensated.items()):
            if failure.is_compensated_by(position):
                self._compensated.update(failure.names)
                self._uncompensated.pop(exception, None)

    def failed_steps(self, exceptions: Sequence[StepFailed]) -> list[str]:
        """Returns the steps that a redrive runs again if these exceptions end the job."""
        failures = filter(None, map(self._uncompensated.get, exceptions))
        remaining = (failure for failure in failures if self._compensated.isdisjoint(failure.names))
        return list(dict.fromkeys(name for failure in remaining for name in failure.names + failure.unraised))

    def has_child_to_replay(self) -> bool:
        return any(record.child_id and record.name not in self._used for record in self._context._job.timeline)

    def lost_follow_up_error(self) -> StepNotKept | None:
        """Returns an error if a stored step or a checkpoint would keep the next run from adding a follow-up job."""
        for name in (name for _, enclosing in self.follow_ups for name in enclosing):
            if self.ledger.has_outcome(name):
                return StepNotKept(
                    f"step {name!r} called on_success, but the follow-up job would be lost because the job suspends "
                    "and the step does not run again; call on_success outside the step, or use start"
                )
        guard = self._context._checkpoint_guard
        return guard.suspension_error() if guard else None

    def result(self, name: str, type: Any) -> Any:
        try:
            return _json.decode(f"step {name!r}", self._context._codec.decrypt_result(self.ledger.results[name]), type)
        except ValueError as error:
            raise undecodable_step(str(error)) from None

    def open(self, key: StepKey, type: pb.StepType, build: Callable[[], workers_pb2.NewStep]) -> Op[None]:
        """Opens a wait unless the job has it already."""
        self._check_can_wait(key[0])
        with self.using(key, type) as is_new:
            if is_new or self._is_early_signal(key):
                self._context.raise_if_stopped()
                step = build()
                # A checkpoint must not skip a wait for a signal, and the flag tells that wait from one of release 0.4.
                step.ordered = type == pb.STEP_TYPE_SIGNAL or (yield from self.is_ordered())
                yield from self._open(key, step)
            self._opened.add(key)

    def has_opened(self, key: StepKey) -> bool:
        return key in self._opened

    def await_backoff(self, timer: workers_pb2.NewStep) -> Op[None]:
        """Opens and awaits the timer between two tries of a function."""
        key = (timer.name, 0)
        if key not in self.records:
            self._context.raise_if_stopped()
            yield from self._open(key, timer)
        self.driver.backoffs.add(key)
        try:
            yield from self.wait([key], 1)
        finally:
            self.driver.backoffs.discard(key)
        self.read([key])

    def _is_early_signal(self, key: StepKey) -> bool:
        """Returns whether a signal has arrived but has no wait yet. `redrive --from-step` needs the wait's position."""
        return key[1] > 0 and key not in self._opened and not self.records[key].HasField("opened_at")

    def why_cannot_wait(self) -> str | None:
        if self._context._is_grouped:
            return "a group handler cannot suspend its jobs"
        if enclosing_steps(self._context):
            return "a step's function cannot wait; move it into the handler"
        return None

    def _check_can_wait(self, name: str) -> None:
        if reason := self.why_cannot_wait():
            raise StepNotKept(f"step {name!r} is a wait, but {reason}")

    def open_request(self, steps: list[workers_pb2.NewStep]) -> workers_pb2.OpenStepsRequest:
        context, position = self._context, self.ledger.position
        return workers_pb2.OpenStepsRequest(
            job_id=context.id, fence=context.fence, steps=steps, after_position=position, with_functions=True
        )

    def _open(self, key: StepKey, step: workers_pb2.NewStep) -> Op[None]:
        children = (step.child.job,) if step.HasField("child") else ()
        try:
            with self.driver.in_flight(), self.driver.requesting(), _tracing.send(children):
                yield from self._opener.open(step, self._send)
        except ClusterError as error:
            # Raising `Snooze` would let `except Exception` take a path that later replays do not take.
            yield from self.driver.wait([key], 1, self._snooze_or_raise(key[0], error))

    def _send(self, steps: list[workers_pb2.NewStep]) -> Op[None]:
        connection = self._context._connection
        deadline = time.monotonic() + connection.config.timeout
        # Waiting for capacity would hold a slot that the jobs which fill the quota may need.
        response, _ = yield from connection.call_until(
            deadline, self.open_request(steps), workers_pb2.OpenStepsResponse, self._context.tenant, final=FULL
        )
        self.driver.merge(response.steps)

    def _snooze_or_raise(self, name: str, error: ClusterError) -> workers_pb2.Snoozed:
        if lacks_feature(error):
            raise NotDone(NEEDS_DURABLE_FUNCTIONS, error.code, error.reason) from None
        if error.reason == "STEP_MISMATCH":
            raise StepMismatch(error.message) from None
        problem = f"step {name!r} cannot be opened: {error}"
        if is_temporary(error):
            cause = job_error(error.reason, self._context._codec.encrypt_text(problem))
            return workers_pb2.Snoozed(delay=check.optional_duration("retry_after", error.retry_after), error=cause)
        if error.code == "INVALID_ARGUMENT" or error.reason in ("DEADLOCK", "QUOTA_EXCEEDED"):
            raise StepNotKept(problem) from None
        raise error

    def wait(self, keys: Sequence[StepKey], count: int) -> Op[None]:
        """Returns when the handler may read `count` of these distinct steps, or raises `Suspended`."""
        self.driver.note_call()
        try:
            if len(pending := self.ledger.pending(keys)) > len(keys) - count:
                self._check_can_wait(pending[0][0])
                self._end_replay()
            work = (key[0] for key in (*pending, *keys) if _is_work(key[0], self.records[key].type))
            with self.signals.using(keys), self.unfinished.awaiting(next(work, None)):
                yield from self.driver.wait(keys, count)
        except BaseException:
            for key in keys:
                self.latch.interrupt(key)
                self._note_unraised(key)
            raise

    def _note_unraised(self, key: StepKey) -> None:
        """Lets a redrive repeat a failed step together with the earlier failure that has cancelled its task."""
        has_failed = key in self.records and self.records[key].state == pb.STEP_STATE_FAILED
        if has_failed and key not in self._read and not self.driver.has_exited:
            for failure in list(self._uncompensated.values()):
                failure.unraised.append(key[0])

    def first_completed(self, keys: Iterable[StepKey]) -> StepKey:
        """Returns the step that completed first in the log, on which every replay agrees."""
        with self.driver.lock:
            return min((self.records[key].position, key) for key in keys if self.records[key].position)[1]

    def release_losers(self, keys: Iterable[StepKey]) -> None:
        """Passes the unread signals and events of these waits on to the next waits for them."""
        with self.driver.lock:
            lost = [key for key in keys if key not in self._read]
            self.signals.release(lost)
            for record in (self.records[key] for key in lost):
                if record.type == pb.STEP_TYPE_EVENT:
                    self.lost_event_waits[record.event, record.event_key] = record.name

    def read(self, keys: Sequence[StepKey]) -> None:
        """Records that the handler receives the outcomes of these completed waits, and raises the first failure."""
        records = [self.records[key] for key in keys]
        events = [record.name for record in records if record.type == pb.STEP_TYPE_EVENT]
        if events and self.continuation is not None:
            # The next arguments cannot include this event, so it stays unread.
            self.driver.raise_if_ending()
        for key, record in zip(keys, records, strict=True):
            if record.awaited:
                self._end_replay()
            if key not in self._read and key not in self._traced:
                _tracing.wait(record)
            self._read.add(key)
            if record.state != pb.STEP_STATE_TIMED_OUT:
                self.lost_event_waits.pop((record.event, record.event_key), None)
        failed = [record for record in records if record.state == pb.STEP_STATE_FAILED]
        self.signals.consume(keys, is_received=not failed)
        if failed:
            self.raise_failure(failed)
        self._events.update(dict.fromkeys(events, True))

    def raise_failure(self, failed: list[pb.StepRecord]) -> NoReturn:
        context, record = self._context, failed[0]
        self._read.add((record.name, 0))
        error = error_info(record, context._connection.codec(context.tenant, record.child_kind or context.kind))
        error_type, message = (error.type, error.message) if error else ("", "")
        # The state is unset if a redrive no longer found the child, which may have succeeded.
        failure = (
            ChildFailed(record.name, error_type, message, record.child_id, job_state(record.child_state))
            if record.child_state not in (pb.JOB_STATE_UNSPECIFIED, pb.JOB_STATE_SUCCEEDED)
            else StepFailed(record.name, error_type, message)
        )
        self._uncompensated[failure] = Failure(context, failure, failed)
        if record.type == pb.STEP_TYPE_FUNCTION:
            self.errors.add(record.name, failure, self.driver.has_returned)
        # An earlier run that opened a wait after this failure has already given it time to reach the handler.
        if not 0 < record.position < self._last_opened_earlier:
            self.driver.linger.raise_to(FAILURE_SECONDS)
        raise failure
