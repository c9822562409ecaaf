"""The steps of one attempt: their records, and the calls that add to them."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import time
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, NoReturn

from . import _json, _roundtrip, _tracing
from . import _values as check
from ._capacity import FULL, call_with_capacity
from ._compensation import Failure
from ._errors import NEEDS_DURABLE_FUNCTIONS, ClusterError, InvalidArgument, NotDone, lacks_feature
from ._info import error_info, job_state, step_type
from ._latch import StopLatch
from ._opener import Opener, is_temporary
from ._ops import Op, arun
from ._outcomes import (
    ChildFailed,
    Retry,
    StepFailed,
    StepMismatch,
    StepNotKept,
    StepUnreadable,
    exception_error,
    is_postponement,
    job_error,
    undecodable_step,
    unwrap,
)
from ._proto import jobs_pb2 as pb
from ._proto import workers_pb2
from ._receivers import Receiver
from ._suspension import StepKey, Suspension, current_task
from ._unawaited import StepErrors

if TYPE_CHECKING:
    from ._context import Context

# Release 0.3 ignores the error of a step and would store a success. It rejects this result, which 0.4 ignores.
_REJECTED_RESULT_BYTES = (64 << 10) + 1

#: The attempt and name of each step whose function is running in this thread or task, outermost first.
_FUNCTIONS: contextvars.ContextVar[tuple[tuple[Steps, str], ...]] = contextvars.ContextVar("muster_steps", default=())


class Steps:
    """Created by an attempt's first step call, so that jobs without steps do not pay for it."""

    def __init__(self, context: Context) -> None:
        self._context = context
        job = context._job
        self.suspension = Suspension(context)
        self.latch = StopLatch(lambda: context._stop_reason)
        self._errors = StepErrors()
        self._opener = Opener()
        #: The stored results of function steps.
        self.results = {step.name: step.result for step in job.steps}
        #: Waits, signals and failed functions.
        self.records = {(record.name, record.signal_number): record for record in job.timeline}
        #: Whether the handler is repeating code that it ran before its last suspension.
        self.is_replaying = any(record.awaited for record in job.timeline)
        self._position = max((record.position for record in job.timeline), default=0)
        self._used: dict[str, object] = {}
        self._last_signals: dict[str, int] = {}
        self._last_receivers: dict[str, Receiver] = {}
        #: Signals that the next wait for their name takes again, because their wait lost a race or was not opened.
        self.unread_signals: set[StepKey] = set()
        #: For each event name and key, the wait that lost a race since the handler last read such an event.
        self.lost_event_waits: dict[tuple[str, str], str] = {}
        # The signal waits that a task was awaiting when it was cancelled.
        self._cancelled_signals: set[StepKey] = set()
        #: The steps whose functions have called `on_success`.
        self.with_follow_ups: list[str] = []
        self._read: set[StepKey] = set()
        # The waits that this run has opened or replayed.
        self._opened: set[StepKey] = set()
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
        self.suspension.note_call()
        # `setdefault` is atomic, so two threads cannot both use the name.
        use = object()
        if not number and self._used.setdefault(name, use) is not use:
            raise StepNotKept(f"this attempt has already used the step name {name!r}; give each step its own name")
        try:
            record = self.records.get(key)
            stored = record.type if record else pb.STEP_TYPE_FUNCTION if not number and name in self.results else None
            if stored not in (None, type):
                types = f"the type {step_type(stored or 0)}, but the handler now uses the type {step_type(type)}"
                raise StepMismatch(f"step {name!r} was stored with {types}; give the new step another name")
            if self._uncompensated and key not in self._opened:
                self._note_compensation(key, stored is None or self._is_early_signal(key))
            self.is_replaying &= stored is not None
            yield stored is None
        except BaseException as error:
            self.latch.interrupt(key)
            if type == pb.STEP_TYPE_FUNCTION and isinstance(error, Exception):
                self._errors.add(name, error, self.suspension.has_returned)
            # The handler may catch the error and try the step again.
            if not number:
                del self._used[name]
            raise
        self.latch.complete(key)
        self._errors.discard(name)

    def finish(self) -> Op[None]:
        """After the handler has returned, waits for its unawaited steps. Raises if the attempt must not succeed."""
        yield from self.suspension.finish()
        self.latch.raise_if_set()
        self._errors.raise_unobserved()

    def _note_compensation(self, key: StepKey, is_new: bool) -> None:
        position = None if is_new else self._recorded_position(key)
        for exception, failure in list(self._uncompensated.items()):
            if failure.is_compensated_by(position):
                self._compensated.update(failure.names)
                self._uncompensated.pop(exception, None)

    def _recorded_position(self, key: StepKey) -> int:
        if record := self.records.get(key):
            return record.opened_position
        return next((step.position for step in self._context._job.steps if step.name == key[0]), 0)

    def failed_steps(self, exceptions: Sequence[StepFailed]) -> list[str]:
        """Returns the steps that a redrive runs again if these exceptions end the job."""
        failures = filter(None, map(self._uncompensated.get, exceptions))
        remaining = (failure for failure in failures if self._compensated.isdisjoint(failure.names))
        return list(dict.fromkeys(name for failure in remaining for name in failure.names))

    @contextlib.contextmanager
    def running_function(self, name: str) -> Iterator[None]:
        """Covers a step's function and the call that stores its outcome."""
        with self.suspension.in_flight():
            token = _FUNCTIONS.set((*_FUNCTIONS.get(), (self, name)))
            try:
                yield
            except Exception:
                self.suspension.note_failure()
                raise
            finally:
                _FUNCTIONS.reset(token)

    def has_child_to_replay(self) -> bool:
        return any(record.child_id and record.name not in self._used for record in self._context._job.timeline)

    def enclosing_steps(self) -> list[str]:
        """Returns the names of the steps whose functions the caller is in."""
        return [name for steps, name in _FUNCTIONS.get() if steps is self]

    def lost_follow_up_error(self) -> StepNotKept | None:
        """Returns an error if a stored step or a checkpoint would keep the next run from adding a follow-up job."""
        for name in self.with_follow_ups:
            if name in self.results or (name, 0) in self.records:
                return StepNotKept(
                    f"step {name!r} called on_success, but the follow-up job would be lost because the job suspends "
                    "and the step does not run again; call on_success outside the step, or use start"
                )
        guard = self._context._checkpoint_guard
        return guard.suspension_error() if guard else None

    def is_recordable(self, error: Exception) -> bool:
        return not self._context.stop_reason and not isinstance(unwrap(error), Retry) and not is_postponement(error)

    def keep_result(self, name: str, result: object, type: Any) -> Op[None]:
        context = self._context
        result = _roundtrip.keep_unset(result, type) if type is not Any else result
        try:
            data = context._codec.encrypt_result(context.id, _roundtrip.encode(f"step {name!r}", result, type))
        except InvalidArgument as error:
            raise StepUnreadable(str(error)) from None
        yield from self._keep(name, data, None)
        self.results[name] = data

    async def akeep_result(self, name: str, result: object, type: Any) -> None:
        """Stores the result even if a stop cancels the task meanwhile, because the function has had its effect."""
        try:
            await arun(self.keep_result(name, result, type))
        except asyncio.CancelledError:
            if self._context._stop_reason in ("cancelled", "shutdown"):
                with contextlib.suppress(Exception):
                    await arun(self.keep_result(name, result, type))
            raise

    def keep_error(self, name: str, exception: Exception) -> Op[None]:
        error = exception_error(exception, self._context._codec)
        yield from self._keep(name, bytes(_REJECTED_RESULT_BYTES), error)
        self.records[name, 0] = pb.StepRecord(
            name=name, type=pb.STEP_TYPE_FUNCTION, state=pb.STEP_STATE_FAILED, error=error
        )

    def _keep(self, name: str, result: bytes, failure: pb.JobError | None) -> Op[None]:
        context = self._context
        request = workers_pb2.KeepStepRequest(
            job_id=context.id, fence=context.fence, step={"name": name, "result": result}, error=failure
        )
        try:
            with self.suspension.storing():
                yield from call_with_capacity(context, request, workers_pb2.KeepStepResponse)
        except NotDone as error:
            if failure and (lacks_feature(error) or str(len(result)) in error.message):
                raise NotDone(NEEDS_DURABLE_FUNCTIONS, error.code, error.reason) from None
            if error.reason == "STEP_MISMATCH":
                raise StepMismatch(error.message) from None
            # A rejected feature level is temporary: an operator can raise it before the next attempt.
            if error.code == "INVALID_ARGUMENT" and not lacks_feature(error):
                raise StepNotKept(f"step {name!r} cannot be stored: {error}") from None
            raise

    def result(self, name: str, type: Any) -> Any:
        try:
            return _json.decode(f"step {name!r}", self._context._codec.decrypt_result(self.results[name]), type)
        except ValueError as error:
            raise undecodable_step(str(error)) from None

    def open(self, key: StepKey, type: pb.StepType, build: Callable[[], workers_pb2.NewStep]) -> Op[None]:
        """Opens a wait unless the job has it already."""
        self._check_can_wait(key[0])
        with self.using(key, type) as is_new:
            if is_new or self._is_early_signal(key):
                self._context.raise_if_stopped()
                try:
                    with self.suspension.in_flight():
                        yield from self._open(build())
                except ClusterError as error:
                    # Raising `Snooze` would let `except Exception` take a path that later replays do not take.
                    yield from self.suspension.wait(lambda: [key], 0, self._snooze_or_raise(key[0], error))
            self._opened.add(key)

    def _is_early_signal(self, key: StepKey) -> bool:
        """Returns whether a signal has arrived but has no wait yet. `redrive --from-step` needs the wait's position."""
        return key[1] > 0 and key not in self._opened and not self.records[key].HasField("opened_at")

    def take_signal_number(self, name: str) -> int:
        if guard := self._context._checkpoint_guard:
            guard.signal = name
        receiver = Receiver(self._context._task)
        with self.suspension.lock:
            self.suspension.raise_if_decided()
            receiver.follow(self._last_receivers.get(name), name)
            self._last_receivers[name] = receiver
            if any(key[0] == name and key not in self._read for key in self._cancelled_signals.copy()):
                raise StepNotKept(
                    f"an earlier wait for the signal {name!r} was cancelled and could take the next signal; "
                    "keep the handle of job.listen, and use job.race instead of cancelling its task"
                )
            if key := min((key for key in self.unread_signals.copy() if key[0] == name), default=None):
                self.unread_signals.discard(key)
                return key[1]
            self._last_signals[name] = self._last_signals.get(name, 0) + 1
            return self._last_signals[name]

    def _check_can_wait(self, name: str) -> None:
        if self._context._is_grouped:
            raise StepNotKept(f"step {name!r} is a wait, but a group handler cannot suspend its jobs")
        if self.enclosing_steps():
            raise StepNotKept(f"step {name!r} is a wait, but a step's function cannot wait; move it into the handler")

    def _open(self, step: workers_pb2.NewStep) -> Op[None]:
        context = self._context
        connection = context._connection

        def send(steps: list[workers_pb2.NewStep]) -> Op[None]:
            request = workers_pb2.OpenStepsRequest(
                job_id=context.id, fence=context.fence, steps=steps, after_position=self._position
            )
            deadline = time.monotonic() + connection.config.timeout
            # Waiting for capacity would hold a slot that the jobs which fill the quota may need.
            response, _ = yield from connection.call_until(
                deadline, request, workers_pb2.OpenStepsResponse, context.tenant, final=FULL
            )
            self._merge(response.steps)

        with _tracing.send((step.child.job,) if step.HasField("child") else ()):
            yield from self._opener.open(step, send)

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

    def _merge(self, records: Sequence[pb.StepRecord]) -> None:
        # The lock keeps a race in another thread from seeing a later completion without an earlier one.
        with self.suspension.lock:
            for record in records:
                key = (record.name, record.signal_number)
                known = self.records.get(key)
                if known is None or known.state == pb.STEP_STATE_PENDING:
                    self.records[key] = record
                    if known and record.position:
                        self.suspension.wake()
                self._position = max(self._position, record.position)

    def wait(self, keys: Sequence[StepKey], count: int) -> Op[None]:
        """Returns when `count` of these distinct steps have completed, or raises `Suspended`."""

        def pending() -> list[StepKey]:
            return [key for key in keys if self.records[key].state == pb.STEP_STATE_PENDING]

        self.suspension.note_call()
        signals = [key for key in keys if key[1]]
        try:
            if len(pending()) > len(keys) - count:
                self._check_can_wait(pending()[0][0])
                self.is_replaying = False
                yield from self.suspension.wait(pending, len(keys) - count)
            if signals and self._may_be_cancelled_before(signals):
                yield from self.suspension.give_way()
        except BaseException as error:
            for key in keys:
                self.latch.interrupt(key)
            if isinstance(error, GeneratorExit):
                self._cancelled_signals.update(signals)
            raise

    def _may_be_cancelled_before(self, signals: Sequence[StepKey]) -> bool:
        """Returns whether another task could still cancel the caller because of an outcome that precedes a signal."""
        if current_task() in (None, self._context._task):
            return False
        last = max(self.records[key].position for key in signals)
        return any(0 < record.position < last and key not in self._read for key, record in self.records.copy().items())

    def decide_race(self, keys: Sequence[StepKey]) -> StepKey:
        """Returns the step that completed first in the log, on which every replay agrees."""
        with self.suspension.lock:
            first = min((self.records[key].position, key) for key in keys if self.records[key].position)[1]
            lost = [key for key in keys if key != first and key not in self._read]
            self.unread_signals.update(key for key in lost if key[1])
            for record in (self.records[key] for key in lost):
                if record.type == pb.STEP_TYPE_EVENT:
                    self.lost_event_waits[record.event, record.event_key] = record.name
            self._cancelled_signals.difference_update(keys)
        return first

    def read(self, keys: Sequence[StepKey]) -> None:
        """Records that the handler receives the outcomes of these completed waits, and raises the first failure."""
        records = [self.records[key] for key in keys]
        for key, record in zip(keys, records, strict=True):
            self.is_replaying &= not record.awaited
            if key not in self._read and key not in self._traced:
                _tracing.wait(record)
            self._read.add(key)
            self.unread_signals.discard(key)
            if record.state != pb.STEP_STATE_TIMED_OUT:
                self.lost_event_waits.pop((record.event, record.event_key), None)
        if failed := [record for record in records if record.state == pb.STEP_STATE_FAILED]:
            self.raise_failure(failed)

    def raise_failure(self, failed: list[pb.StepRecord]) -> NoReturn:
        context, record = self._context, failed[0]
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
            self._errors.add(record.name, failure, self.suspension.has_returned)
        # An earlier run that opened a wait after this failure has already given it time to reach the handler.
        if not any(0 < record.position < other.opened_position for other in context._job.timeline):
            self.suspension.note_failure()
        raise failure
