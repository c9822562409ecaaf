"""The interface between a running handler and its job."""

from __future__ import annotations

import asyncio
import contextvars
import logging
import math
import numbers
import threading
import time
import weakref
from collections.abc import Awaitable, Callable, Iterable
from datetime import date
from datetime import time as time_of_day
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Literal, NoReturn, Protocol, TypeAlias, TypeVar, cast, overload
from uuid import UUID

from typing_extensions import Unpack

from . import _json, _producer, _roundtrip, _tracing, _unset
from . import _values as check
from ._branches import CURRENT, enclosing_steps
from ._capacity import call_with_capacity, capacity_delay
from ._checkpoints import CheckpointGuard
from ._codec import Codec
from ._connection import Connection
from ._continuation import continuation
from ._errors import ClusterError, DecryptionError, InvalidArgument, MusterError, needs_level_6
from ._failed_job import FailedJob, failed_job
from ._functions import FunctionStep, StepOptions, TextStepOptions
from ._handles import JobHandle
from ._info import Event, Parent, error_info, job_state
from ._notes import Notes
from ._ops import Op, arun, awaitable, blocking, run
from ._options import REPLAY_KEY, NewJob, forbid, is_debug, level_6_option
from ._outcomes import SNOOZE_DELAY, CheckpointTooLarge, ChildRefused, StepNotKept, Stopped
from ._proto import batches_pb2, jobs_pb2, workers_pb2
from ._steps import Steps
from ._values import Duration
from ._waits import Waits

if TYPE_CHECKING:
    from ._handler import Handler

T = TypeVar("T")

StopReason: TypeAlias = Literal["cancelled", "lease_lost", "shutdown"]

# Without `type`, a step returns these results as strings.
_Text: TypeAlias = Decimal | UUID | date | time_of_day

# The limit on a checkpoint, after encryption.
_CHECKPOINT_BYTES_MAX = 64 << 10

_STEPS_LOCK = threading.RLock()


def current() -> Context:
    """Returns the context of the job that this thread or task is running."""
    context = CURRENT.get()
    if context is None:
        raise MusterError("muster.current() was called outside a job handler; in tests, use muster.testing.run")
    return context


def _count(field: str, value: float) -> int:
    fractional = not isinstance(value, int) and isinstance(value, numbers.Real | Decimal) and math.isfinite(value)
    return check.integer(field, math.floor(value) if fractional else cast(int, value), 0, 2**64 - 1)


class NoteSink(Protocol):
    #: Whether other attempts can run alongside the sink's attempts.
    is_shared: bool
    #: The longest time for which a waiting run keeps its slot.
    linger_max: float

    @property
    def has_free_slot(self) -> bool: ...

    @property
    def is_draining(self) -> bool: ...

    def record(self, context: Context, change: Callable[[Notes], None], flush: bool = False) -> None: ...


class Context(Waits):
    """One attempt of a job. Handlers get it from `muster.current()`."""

    _step_state: Steps | None = None
    _checkpoint_guard: CheckpointGuard | None = None
    # The result of `_count_required_calls` at the first `resume`. A checkpoint cannot make a retry skip those calls.
    _calls_before_resume = 0
    _has_warned_of_skip = False
    _is_grouped = False
    # The thread that calls the handler.
    _thread = 0
    # The task of an async handler, until the handler exits.
    _task: asyncio.Task[Any] | None = None
    # The tasks that it has created outside step functions, and the task factory that records them.
    _spawned: weakref.WeakSet[asyncio.Task[Any]] | None = None
    _task_factory: object = None
    # Set before the handler and its middleware are called.
    _handler: Handler

    def __init__(self, job: workers_pb2.LeasedJob, connection: Connection, sink: NoteSink) -> None:
        self._job = job
        self._connection = connection
        self._sink = sink
        self._received_at = time.monotonic()
        self._children: list[jobs_pb2.JobSpec] = []
        self._children_bytes = 0
        self._payload: tuple[bytes, str] | None = None
        self._wakeup: threading.Event | None = None
        self._stop_reason: StopReason | None = None

    @property
    def stop_reason(self) -> StopReason | None:
        """Why the attempt must stop, or `None`. A timeout appears as `lease_lost`."""
        if (reason := self._stop_reason) and not enclosing_steps(self):
            self._steps.latch.observe()
        return reason

    @stop_reason.setter
    def stop_reason(self, reason: StopReason | None) -> None:
        self._stop_reason = reason

    @property
    def id(self) -> str:
        return self._job.id

    @property
    def tenant(self) -> str:
        return self._job.tenant

    @property
    def queue(self) -> str:
        return self._job.queue

    @property
    def kind(self) -> str:
        return self._job.kind

    @property
    def version(self) -> int:
        """The schema version of the payload."""
        return self._job.schema_version or 1

    @property
    def attempt(self) -> int:
        """The number of this attempt, starting at 1."""
        return self._job.attempt

    @property
    def max_attempts(self) -> int:
        return self._job.max_attempts

    @property
    def generation(self) -> int:
        """The number of times that the job has continued with `continue_with`."""
        return self._job.generation

    @property
    def fence(self) -> int:
        """The fencing token, which is greater than that of every earlier attempt of any job."""
        return self._job.fence

    @property
    def metadata(self) -> dict[str, str]:
        return _unset.hide(self._job.metadata)

    @property
    def debug(self) -> bool:
        """Whether the job is in debug mode."""
        return is_debug(self._job.metadata)

    @property
    def is_replay(self) -> bool:
        """Whether this job repeats a finished job, whose side effects may already have occurred."""
        return self.replay_of is not None

    @property
    def replay_of(self) -> str | None:
        """The id of the job that this one replays, or `None`."""
        return self._job.metadata.get(REPLAY_KEY)

    @property
    def limit_keys(self) -> list[str]:
        return list(self._job.limit_keys)

    @property
    def ordering_key(self) -> str:
        return self._job.ordering_key

    @property
    def sequence(self) -> int:
        """The job's position among the jobs of its ordering key, or 0."""
        return self._job.sequence

    @property
    def batch(self) -> str:
        """The id of the job's innermost batch, or an empty string."""
        return self._job.batch

    @property
    def time_left(self) -> float | None:
        """Seconds until the attempt times out, or `None` if it has no timeout."""
        if not self._job.HasField("time_left"):
            return None
        return max(0, self._received_at + check.to_seconds(self._job.time_left) - time.monotonic())

    @property
    def payload(self) -> bytes:
        return self._read_payload()[0]

    @property
    def content_type(self) -> str:
        return self._read_payload()[1]

    @property
    def parents(self) -> dict[str, Parent]:
        """In a workflow, the jobs that this one depends on, by name."""
        parents = {}
        for parent in self._job.parents:
            codec = self._connection.codec(self.tenant, parent.kind)
            error, result = error_info(parent, codec), codec.decrypt_result(parent.result)
            state = job_state(parent.state)
            parents[parent.name] = Parent(parent.job_id, parent.kind, state, error, parent.left_out, result)
        return parents

    @property
    def event(self) -> Event | None:
        """The event that the job waited for, or `None` if it did not wait or the wait timed out."""
        if not self._job.HasField("event"):
            return None
        event = self._job.event
        return Event(event.name, event.id, *self._codec.for_event(event.name).read_payload(event.payload))

    @property
    def failed_job(self) -> FailedJob | None:
        """In an `on_failure` job, the job that did not succeed. `None` in any other job."""
        if not self._job.HasField("failed_job"):
            return None
        return failed_job(self._job.failed_job, self._connection.codec(self.tenant, self._job.failed_job.kind))

    @property
    def _has_level_6(self) -> bool:
        return self._job.feature_level >= 6

    @property
    def _codec(self) -> Codec:
        return self._connection.codec(self._job.tenant, self._job.kind)

    @property
    def _steps(self) -> Steps:
        if self._step_state is None:
            with _STEPS_LOCK:
                self._step_state = self._step_state or Steps(self)
        return self._step_state

    def _raise_if_suspended(self) -> None:
        if self._step_state:
            if error := self._step_state.driver.error:
                raise error from None
            self._step_state.driver.raise_if_suspended()

    def _prepare(self, job: NewJob[Any], distinction: str | None) -> jobs_pb2.JobSpec:
        """Prepares a job that this attempt creates."""
        spec = self._connection.prepare(job, distinction, self.tenant)
        if not self._has_level_6 and (option := level_6_option(spec)):
            raise needs_level_6(option)
        return spec

    def _read_payload(self) -> tuple[bytes, str]:
        if self._payload is None:
            self._payload = self._codec.read_payload(self._job.payload, self._job.metadata)
        return self._payload

    def _stop(self, reason: StopReason) -> None:
        if self._stop_reason is None or reason == "lease_lost":
            self._stop_reason = reason
        if self._wakeup:
            self._wakeup.set()
        if self._step_state:
            self._step_state.driver.wake()

    def raise_if_stopped(self) -> None:
        """Raises `Stopped` if the job was cancelled, its lease was lost, or the worker is shutting down."""
        if self._stop_reason:
            raise Stopped(self.stop_reason)

    def sleep(self, duration: Duration) -> None:
        """Blocks like `time.sleep`, but raises `Stopped` as soon as the attempt must stop. See `sleep_for`."""
        self._wakeup = wakeup = self._wakeup or threading.Event()
        if not self.stop_reason:
            wakeup.wait(check.seconds("duration", duration))
        self.raise_if_stopped()

    def heartbeat(self) -> None:
        """Renews the lease of a job with a `heartbeat_timeout`. Progress, checkpoints and logs do so too."""
        self._sink.record(self, lambda notes: None)

    def progress(self, done: float, total: float = 0, *, unit: str = "", message: str = "") -> None:
        """Reports progress without blocking. The cluster receives the latest value about once per second.

        The cluster stores whole numbers, so fractions are rounded down. A resumed handler's progress is held back
        until it reaches the point at which it was suspended.
        """
        progress = jobs_pb2.Progress(
            done=_count("done", done),
            total=_count("total", total),
            unit=check.truncate(unit, 32),
            # The encrypted form must fit into the 512 bytes that the cluster stores.
            message=self._codec.encrypt_text(check.truncate(message, 256)),
        )
        if self._job.timeline and self._steps.is_replaying:
            self._steps.replayed_progress = progress
            return self.heartbeat()
        self._report_progress(progress)

    def _report_progress(self, progress: jobs_pb2.Progress) -> None:
        self._sink.record(self, lambda notes: setattr(notes, "progress", progress))

    def log(self, text: str) -> None:
        """Adds a line to the attempt's log. Records of the `logging` module are added automatically.

        A resumed handler's lines are dropped until it reaches the point at which it was suspended.
        """
        if self._job.timeline and self._steps.is_replaying:
            return self.heartbeat()
        self._write_log(str(text))

    def _write_log(self, text: str) -> None:
        line = jobs_pb2.LogLine(text=self._codec.encrypt_text(text))
        line.at.FromNanoseconds(time.time_ns())
        self._sink.record(self, lambda notes: notes.add_line(line))

    def _warn(self, warning: str, problem: str) -> None:
        """Writes to the worker's logger and to the job's log, even while replayed lines are dropped."""
        contextvars.Context().run(logging.getLogger("muster").warning, "Job %s: %s: %s", self.id, warning, problem)
        self._write_log(f"WARNING muster: {warning}: {problem}")

    def _warn_of_skip(self, problem: str) -> None:
        """Warns before the attempt fails, because a crash leaves no opportunity to do so."""
        if not self._has_warned_of_skip:
            self._has_warned_of_skip = True
            self._warn("CallMayBeSkipped", problem)

    def _count_required_calls(self) -> int:
        """Counts the follow-up jobs and received signals, which a later run must add and receive again."""
        return len(self._children) + (len(self._step_state.signals.received) if self._step_state else 0)

    def checkpoint(self, state: object) -> None:
        """Saves JSON state for the next attempt. It becomes durable within about two seconds, not on return."""
        data = self._codec.encrypt_result(self.id, _roundtrip.encode("checkpoint", state, type(state)))
        if len(data) > _CHECKPOINT_BYTES_MAX:
            raise CheckpointTooLarge(f"the checkpoint has {len(data)} bytes; the limit is {_CHECKPOINT_BYTES_MAX}")
        if guard := self._checkpoint_guard:
            guard.before_checkpoint()
        if guard and self._count_required_calls() > self._calls_before_resume:
            self._warn_of_skip(
                "a checkpoint follows on_success or a received signal, so a retry that skips that call loses the "
                "follow-up job or leaves the signal unread; make the call after the last checkpoint, or before resume"
            )
        self._sink.record(self, lambda notes: setattr(notes, "checkpoint", data), flush=True)

    def resume(self, default: T, *, type: Any = Any) -> T:
        """Returns the last checkpoint of an earlier attempt, converted to `type`, or `default` if there is none."""
        if self._checkpoint_guard is None:
            self._checkpoint_guard, self._calls_before_resume = CheckpointGuard(), self._count_required_calls()
        try:
            data = self._codec.decrypt_result(self._job.checkpoint)
        except DecryptionError as error:
            logging.getLogger("muster").warning("Job %s restarts without its checkpoint: %s", self.id, error)
            return default
        state: T = _json.decode("checkpoint", data, type) if data else default
        return state

    @overload
    def step(self, name: str, function: Callable[[], _Text], **options: Unpack[TextStepOptions]) -> str: ...

    @overload
    def step(self, name: str, function: Callable[[], T], **options: Unpack[StepOptions]) -> T: ...

    def step(self, name: str, function: Callable[[], Any], **options: Unpack[StepOptions]) -> Any:
        """Runs `function` unless an earlier attempt completed this step, and stores its result durably.

        The result is returned as decoded from JSON, so that every attempt sees the same value. Pass `type` to
        convert it to a dataclass or another annotated type. Each step of an attempt needs its own name.

        With `record_errors`, an exception other than `Retry` is stored too, and this call and all its replays raise
        `StepFailed`. With `attempts`, the function is tried that many times first, and the job suspends for the
        `backoff` in between. `Snooze` and `Throttled` are never stored.
        """
        step = FunctionStep(self, name, options, is_blocking=True)
        with self._steps.using(step.key, jobs_pb2.STEP_TYPE_FUNCTION):
            while not step.is_stored:
                run(step.skip_failed_tries())
                self.raise_if_stopped()
                with step.running():
                    try:
                        with step.in_function():
                            result = function()
                    except Exception as error:
                        if not step.is_recordable(error):
                            raise
                        run(step.keep_error(error))
                    else:
                        run(step.keep_result(result))
            if step.has_result:
                return step.result()
        step.raise_failure()

    @overload
    async def astep(
        self, name: str, function: Callable[[], _Text | Awaitable[_Text]], **options: Unpack[TextStepOptions]
    ) -> str: ...

    @overload
    async def astep(self, name: str, function: Callable[[], Awaitable[T]], **options: Unpack[StepOptions]) -> T: ...

    @overload
    async def astep(self, name: str, function: Callable[[], T], **options: Unpack[StepOptions]) -> T: ...

    async def astep(self, name: str, function: Callable[[], Any], **options: Unpack[StepOptions]) -> Any:
        """The async variant of `step`. It calls `function` on the event loop, and awaits the result if it can.

        A try that exceeds `timeout` is cancelled, and fails with `StepTimedOut` once its executor calls return.
        """
        steps, step = self._steps, FunctionStep(self, name, options, is_blocking=False)
        with steps.using(step.key, jobs_pb2.STEP_TYPE_FUNCTION):
            while not step.is_stored:
                await arun(step.skip_failed_tries())
                await arun(steps.driver.wait_for_replay())
                if stopped := steps.latch.reject(step.key):
                    # A loop that retries the step must not block the event loop.
                    await asyncio.sleep(0)
                    raise stopped
                with step.running():
                    try:
                        result = await step.call(function)
                    except Exception as error:
                        if not step.is_recordable(error):
                            raise
                        await arun(step.keep_error(error))
                    else:
                        await step.akeep_result(result)
            await arun(steps.driver.wait([step.key], 1))
            if step.has_result:
                return step.result()
        step.raise_failure()

    def continue_with(self, /, *args: Any, **kwargs: Any) -> NoReturn:
        """Ends this run, and starts the job again with these arguments, its unread signals and no steps.

        Instead of arguments, it also accepts a `NewJob` of the same kind, whose payload and version it uses.
        If another branch still awaits a function, a timer or a child, the job fails with `UnfinishedBranch` instead.
        """
        steps = self._steps
        steps.driver.note_call()
        if reason := steps.why_cannot_wait():
            raise StepNotKept(f"continue_with ends the run like a wait, but {reason}")
        continued = steps.continuation or continuation(self, args, kwargs)
        with steps.driver.lock:
            if steps.continuation is None:
                steps.add_read_signals(continued)
                steps.continuation, steps.abandoned_step = continued, steps.unfinished.first()
            steps.driver.end_with_continuation()

    def on_success(self, job: NewJob[Any]) -> None:
        """Enqueues a child job atomically with this attempt's success, and not at all if the attempt fails."""
        try:
            spec = forbid("child", self._prepare(job, check.new_id()), "id", "key")
            with _tracing.send((spec,)):
                _producer.check_size("children", len(self._children) + 1, self._children_bytes + spec.ByteSize())
        except InvalidArgument as error:
            raise ChildRefused(str(error)) from None
        self._children.append(spec)
        self._children_bytes += spec.ByteSize()
        if enclosing := enclosing_steps(self):
            self._steps.follow_ups.append((spec, enclosing))
            self._warn_of_skip(
                f"step {enclosing[-1]!r} called on_success, so a retry that skips the step loses the follow-up job; "
                "call on_success outside the step"
            )
        if guard := self._checkpoint_guard:
            guard.has_follow_up = True

    def _extend_batch(self, jobs: Iterable[NewJob[Any]]) -> Op[list[JobHandle[Any]]]:
        """Adds jobs to this job's batch immediately. They remain if the attempt fails, so give them a `key`."""
        specs = [self._prepare(job, None) for job in jobs]
        if not specs:
            return []
        with _tracing.send(specs):
            request = batches_pb2.ExtendBatchRequest(job_id=self.id, fence=self.fence, jobs=specs)
            _producer.check_size("jobs", len(specs), request.ByteSize())
            try:
                response = yield from call_with_capacity(self, request, batches_pb2.ExtendBatchResponse)
            except ClusterError as error:
                setattr(error, SNOOZE_DELAY, capacity_delay(error))
                raise
        return [JobHandle(self._connection, job.id, job.existed, self.tenant) for job in response.jobs]

    extend_batch, aextend_batch = blocking(_extend_batch), awaitable(_extend_batch)
