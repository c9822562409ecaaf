"""Responds to an application's calls in place of a cluster."""

from __future__ import annotations

import contextlib
import copy
import itertools
from collections import defaultdict, deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypedDict

from typing_extensions import Unpack

from .. import _json, _ops, _unset
from .. import _values as check
from .._app import App, Job
from .._context import StopReason
from .._errors import InvalidArgument, MusterError, NotFound
from .._ops import Branch, Op
from .._options import REPLAY_KEY, NewJob, R, build_payload
from .._proto import batches_pb2, events_pb2, workers_pb2
from .._proto import jobs_pb2 as pb
from ._attempt import Attempt, Execution, RecordedJob, failed_job, follow_ups, next_generation, recorded_job
from ._timeline import Timeline

_RUNS_MAX = 100_000
_GENERATIONS_MAX = 10_000
_fences = itertools.count(1)


@dataclass(frozen=True)
class RecordedEvent:
    name: str
    key: str
    payload: bytes

    def json(self) -> Any:
        return _json.decode("payload", self.payload)


@dataclass(frozen=True)
class RecordedSignal:
    job_id: str
    name: str
    payload: bytes

    def json(self) -> Any:
        return _json.decode("payload", self.payload)


class Recorder:
    """The jobs, events and signals that the application sent within `record`, in order."""

    def __init__(self, app: App, inline: bool) -> None:
        self._app = app
        self._inline = inline
        self._runs = 0
        self._states: dict[str, pb.Job] = {}
        self._keys: dict[tuple[str, str], str] = {}
        self._pending: deque[pb.JobSpec] = deque()
        self._timelines: defaultdict[str, Timeline] = defaultdict(Timeline)
        # For each `on_failure` job, the job that failed.
        self._failed_jobs: dict[str, workers_pb2.FailedJob] = {}
        # For each job that `signal_with_start` has addressed, the job of the latest call.
        self._starts: dict[str, pb.JobSpec] = {}
        # The job that has received each `signal_with_start`, by the job's unique key and the signal's id.
        self._receivers: dict[tuple[tuple[str, str, str], str], str] = {}
        # The number of each signal, by the ids of the job and the signal.
        self._signal_numbers: dict[tuple[str, str], int] = {}
        self.jobs: list[RecordedJob] = []
        self.events: list[RecordedEvent] = []
        self.signals: list[RecordedSignal] = []

    def find(self, job: Job[..., Any] | str, /, **arguments: Any) -> list[RecordedJob]:
        """Returns the jobs of this kind whose arguments include the given ones."""
        kind = job if isinstance(job, str) else job.kind
        wanted = _json.decode("arguments", _json.encode("arguments", arguments)).items()
        return [
            found for found in self.jobs if found.kind == kind and (not wanted or wanted <= found.arguments.items())
        ]

    def assert_enqueued(self, job: Job[..., Any] | str, /, **arguments: Any) -> RecordedJob:
        """Asserts that exactly one job matches, and returns it."""
        return self._expect(1, job, arguments)[0]

    def assert_not_enqueued(self, job: Job[..., Any] | str, /, **arguments: Any) -> None:
        self._expect(0, job, arguments)

    def _expect(self, count: int, job: Job[..., Any] | str, arguments: dict[str, Any]) -> list[RecordedJob]:
        found = self.find(job, **arguments)
        if len(found) != count:
            kind = job if isinstance(job, str) else job.kind
            listing = "".join(
                f"\n  {item.kind} {item.payload[:200].decode(errors='replace')}" for item in self.jobs[:50]
            )
            raise AssertionError(f"expected {count} {kind} jobs with {arguments}, found {len(found)} among:{listing}")
        return found

    def _run_all(self) -> Op[int]:
        """Runs each pending job once, in order, including the jobs that they create. Returns their number.

        Delays and limits are ignored. A handler's exception is raised, and its job is not retried.
        The exception of a child that a step has started is raised in its parent instead, as `ChildFailed`.
        """
        before = self._runs
        while self._pending:
            if self._runs - before >= _RUNS_MAX:
                raise MusterError(f"jobs are still creating more jobs after {_RUNS_MAX} runs")
            if exception := (yield from self._run_job(self._pending.popleft())).exception:
                raise exception
        return self._runs - before

    def _run_job(self, spec: pb.JobSpec) -> Op[Execution]:
        self._runs += 1
        state = self._states[spec.id]
        state.state, state.attempts = pb.JOB_STATE_RUNNING, 1
        lease = _lease(spec, state.tenant)
        if spec.id in self._failed_jobs:
            lease.failed_job.CopyFrom(self._failed_jobs[spec.id])
        execution = yield from self._run_generations(spec, lease)
        report, timeline = execution.report, self._timelines[spec.id]
        start = self._starts.pop(spec.id, None)
        if execution.exception:
            state.state = pb.JOB_STATE_DEAD
            state.error.CopyFrom(report.failed.error)
            if spec.HasField("on_failure"):
                self._failed_jobs[self._accept(spec.on_failure, state.tenant).id] = failed_job(lease, report, timeline)
        else:
            state.state, state.result = pb.JOB_STATE_SUCCEEDED, report.succeeded.result
            if start and report.succeeded.read_signals.signals and timeline.unread_signals(report):
                state.successor = self._start(start, state.tenant)
                self._timelines[state.successor] = timeline.successor(report)
        return execution

    def _run_generations(self, spec: pb.JobSpec, lease: workers_pb2.LeasedJob) -> Op[Execution]:
        for _ in range(_GENERATIONS_MAX):
            execution = yield from self._run_to_end(lease, runs_children=True)
            for child in follow_ups(execution.report):
                self._accept(child, lease.tenant)
            if not execution.report.HasField("continued"):
                return execution
            self._timelines[spec.id] = self._timelines[spec.id].successor(execution.report)
            earlier, lease = lease, _lease(spec, lease.tenant)
            next_generation(lease, earlier, execution.report.continued)
            if spec.HasField("on_failure") and spec.on_failure.payload == earlier.payload:
                spec.on_failure.payload.CopyFrom(lease.payload)
                spec.on_failure.metadata[_unset.KEY] = lease.metadata[_unset.KEY]
        raise MusterError(f"job {spec.id} is still continuing after {_GENERATIONS_MAX} generations")

    def _run_to_end(
        self, lease: workers_pb2.LeasedJob, runs_children: bool, stop_reason: StopReason | None = None
    ) -> Op[Execution]:
        """Runs a handler again after each suspension. With `runs_children`, the jobs that its steps start run too."""
        timeline = self._timelines[lease.id]
        timeline.fill(lease)
        execution = Execution(self._app, lease, stop_reason)
        while True:
            yield Branch(execution.run, execution.arun)
            is_suspended = execution.report.HasField("suspended")
            for name, spec in timeline.started.items() if runs_children else ():
                if self._accept(spec, lease.tenant).existed:
                    continue
                if is_suspended or timeline.records[name, 0].detached:
                    child = yield from self._run_job(self._pending.pop())
                    error = child.report.failed.error if child.exception else None
                    timeline.finish_child(name, child.report.succeeded.result, error)
                else:
                    self._cancel(self._pending.pop())
            if not is_suspended:
                return execution
            timeline.resume(execution.report.suspended)
            execution = execution.resumed(timeline, next(_fences))

    def _cancel(self, spec: pb.JobSpec) -> None:
        """Cancels a job that has not run, and enqueues its hook."""
        state = self._states[spec.id]
        state.state = pb.JOB_STATE_CANCELLED
        if spec.HasField("on_cancel"):
            self._accept(spec.on_cancel, state.tenant)
        elif spec.HasField("on_failure"):
            failed = workers_pb2.FailedJob(id=spec.id, kind=spec.kind, state=state.state)
            self._failed_jobs[self._accept(spec.on_failure, state.tenant).id] = failed

    run_all, arun_all = _ops.blocking(_run_all), _ops.awaitable(_run_all)

    def _accept(self, spec: pb.JobSpec, tenant: str | None) -> pb.Enqueued:
        tenant = spec.tenant or tenant or self._app._connection.config.tenant or "default"
        spec.id = spec.id or check.new_id()
        job_id = self._keys.setdefault((tenant, spec.idempotency_key), spec.id) if spec.idempotency_key else spec.id
        if job_id in self._states:
            return pb.Enqueued(id=job_id, existed=True)
        self._states[job_id] = pb.Job(
            id=job_id,
            tenant=tenant,
            queue=spec.queue or "default",
            kind=spec.kind,
            payload=spec.payload,
            metadata=spec.metadata,
            fail_on_timeout=spec.fail_on_timeout,
            state=pb.JOB_STATE_AVAILABLE,
        )
        self._pending.append(spec)
        self.jobs.append(recorded_job(spec, self._app._connection.codec(tenant, spec.kind)))
        return pb.Enqueued(id=job_id)

    def _respond(self, request: Any, tenant: str | None) -> Op[Any]:
        response: Any
        match request:
            case pb.EnqueueRequest():
                response = pb.EnqueueResponse(job=self._accept(request.job, tenant))
            case pb.EnqueueManyRequest():
                results = [pb.EnqueueResult(job=self._accept(spec, tenant)) for spec in request.jobs]
                response = pb.EnqueueManyResponse(results=results)
            case batches_pb2.ExtendBatchRequest():
                response = batches_pb2.ExtendBatchResponse(jobs=[self._accept(spec, tenant) for spec in request.jobs])
            case workers_pb2.KeepStepRequest():
                return self._timelines[request.job_id].keep(request)
            case workers_pb2.OpenStepsRequest():
                return workers_pb2.OpenStepsResponse(steps=map(self._timelines[request.job_id].open, request.steps))
            case pb.SignalJobRequest():
                return self._signal(request, tenant)
            case pb.SignalWithStartRequest():
                response = self._signal_with_start(request, tenant)
            case events_pb2.PublishEventRequest():
                codec = self._app._connection.codec(tenant, "").for_event(request.name)
                self.events.append(RecordedEvent(request.name, request.key, codec.read_payload(request.payload)[0]))
                return events_pb2.PublishEventResponse(id=request.id)
            case pb.GetJobRequest() | pb.WaitJobRequest() | pb.WatchJobRequest():
                return pb.GetJobResponse(job=self._read(request))
            case _:
                method = type(request).__name__.removesuffix("Request")
                raise MusterError(f"muster.testing does not support {method}; test this with muster.testing.Server")
        # Jobs that a running handler enqueues wait for it to finish, so that the recursion depth stays bounded.
        if self._inline:
            self._inline = False
            try:
                yield from self._run_all()
            finally:
                self._inline = True
        return response

    def _signal(self, request: pb.SignalJobRequest, tenant: str | None) -> pb.SignalJobResponse:
        if number := self._signal_numbers.get((request.id, request.signal_id)):
            return pb.SignalJobResponse(job_id=request.id, signal_number=number, existed=True)
        codec = self._app._connection.codec(tenant, "").for_signal(request.name)
        self.signals.append(RecordedSignal(request.id, request.name, codec.read_payload(request.payload)[0]))
        self._timelines[request.id].signal(request.name, request.payload)
        number = sum((signal.job_id, signal.name) == (request.id, request.name) for signal in self.signals)
        self._signal_numbers[request.id, request.signal_id] = number
        return pb.SignalJobResponse(job_id=request.id, signal_number=number)

    def _signal_with_start(self, request: pb.SignalWithStartRequest, tenant: str | None) -> pb.SignalWithStartResponse:
        def key(spec: pb.JobSpec) -> tuple[str, str, str]:
            return spec.tenant, spec.kind, spec.unique.key

        if receiver := self._receivers.get((key(request.job), request.signal_id)):
            return pb.SignalWithStartResponse(job_id=receiver, existed=True)
        holder = next((job_id for job_id, spec in self._starts.items() if key(spec) == key(request.job)), None)
        job_id = holder or self._start(request.job, tenant)
        self._starts[job_id] = request.job
        self._receivers[key(request.job), request.signal_id] = job_id
        signal = pb.SignalJobRequest(id=job_id, name=request.name, payload=request.payload, signal_id=request.signal_id)
        self._signal(signal, tenant)
        return pb.SignalWithStartResponse(job_id=job_id, started=holder is None)

    def _start(self, template: pb.JobSpec, tenant: str | None) -> str:
        spec = pb.JobSpec()
        spec.CopyFrom(template)
        job_id = self._accept(spec, tenant).id
        self._starts[job_id] = template
        return job_id

    def _read(self, request: Any) -> pb.Job:
        job = self._states.get(request.id)
        if job is None:
            raise NotFound(f"job {request.id} was not recorded", "NOT_FOUND", "JOB_NOT_FOUND")
        if job.state in (pb.JOB_STATE_AVAILABLE, pb.JOB_STATE_RUNNING) and not isinstance(request, pb.GetJobRequest):
            raise MusterError(f"job {job.id} has not run, so this wait cannot end; call run_all() first")
        return job


@contextlib.contextmanager
def record(app: App, *, inline: bool = False) -> Iterator[Recorder]:
    """Records what the application sends instead of contacting a cluster. With `inline`, an enqueue runs the job."""
    recorder, previous = Recorder(app, inline), app._connection.intercept
    app._connection.intercept = recorder._respond
    try:
        yield recorder
    finally:
        app._connection.intercept = previous


class Situation(TypedDict, total=False):
    """The state in which the handler finds its job."""

    #: An earlier attempt, whose number, steps and checkpoint this one continues. If it called `continue_with`, this
    #: one has its new arguments and unread signals instead.
    previous: Attempt[Any]
    #: For an `on_failure` job, the last attempt of the job that failed.
    failed_job: Attempt[Any]
    attempt: int
    steps: Mapping[str, Any]
    checkpoint: Any
    #: The results of the workflow jobs that this one depends on, by name.
    parents: Mapping[str, Any]
    #: The payload of the event that the job waits for.
    event: Any
    #: The payloads of the signals that the handler receives, in order, by signal name.
    signals: Mapping[str, Sequence[Any]]
    #: The payloads of the events that the handler waits for, by step name.
    events: Mapping[str, Any]
    #: The results of the children that the handler starts, by step name. An exception makes that child fail.
    children: Mapping[str, Any]
    #: The id of the job that this one replays.
    replay_of: str
    stop_reason: StopReason


def _lease(spec: pb.JobSpec, tenant: str) -> workers_pb2.LeasedJob:
    lease = workers_pb2.LeasedJob(
        id=spec.id,
        tenant=tenant,
        queue=spec.queue or "default",
        kind=spec.kind,
        schema_version=spec.schema_version or 1,
        payload=spec.payload,
        metadata=spec.metadata,
        fence=next(_fences),
        attempt=1,
        feature_level=6,
        max_attempts=spec.max_attempts or 20,
        limit_keys=[limit.key for limit in spec.limit_keys],
        ordering_key=spec.ordering_key,
        batch=spec.batch,
    )
    lease.time_left.FromNanoseconds(spec.attempt_timeout.ToNanoseconds() or 600 * 10**9)
    return lease


def _run(app: App, job: NewJob[R], *, check: bool = True, **situation: Unpack[Situation]) -> Op[Attempt[R]]:
    """Runs one attempt of a job with its middleware and resources, and returns what the handler did.

    Raises the handler's exception unless `check` is false. Jobs that the handler enqueues are recorded, not run.
    A handler that suspends is replayed until it ends: timers complete at once, and a wait with a timeout times out
    unless `signals` or `events` has a value for it.
    """
    for name in situation.keys() - Situation.__annotations__.keys():
        raise InvalidArgument(name, f"unknown argument; the arguments are {', '.join(Situation.__annotations__)}")
    previous = situation.get("previous")
    if previous and not previous.continuation:
        inherited: Situation = {
            "attempt": previous.number + 1,
            "steps": previous.steps,
            "checkpoint": previous.checkpoint,
        }
        situation = {**inherited, **situation}
    spec = app._connection.prepare(job)
    lease = _lease(spec, spec.tenant or app._connection.config.tenant or "default")
    lease.attempt = situation.get("attempt", 1)
    timeline = copy.deepcopy(previous._timeline) if previous else Timeline()
    if previous and previous.continuation:
        timeline = timeline.successor(previous._report)
        next_generation(lease, previous._lease, previous._report.continued)
    elif previous:
        # The names of a step's tries include the job's id.
        lease.id, lease.generation = previous._lease.id, previous._lease.generation
        if lease.generation:
            lease.payload.CopyFrom(previous._lease.payload)
    if failed := situation.get("failed_job"):
        lease.failed_job.CopyFrom(failed_job(failed._lease, failed._report, failed._timeline))
    timeline.replace_results({name: _json.encode("steps", value) for name, value in situation.get("steps", {}).items()})
    timeline.supply(situation.get("signals", {}), situation.get("events", {}), situation.get("children", {}))
    for name, result in situation.get("parents", {}).items():
        lease.parents.add(name=name, state=pb.JOB_STATE_SUCCEEDED, result=_json.encode("parents", result))
    if situation.get("checkpoint") is not None:
        lease.checkpoint = _json.encode("checkpoint", situation["checkpoint"])
    if "event" in situation:
        lease.event.CopyFrom(pb.ReceivedEvent(name=spec.wait_for.name, payload=build_payload(situation["event"])))
    if "replay_of" in situation:
        lease.metadata[REPLAY_KEY] = situation["replay_of"]
    with record(app) as recorder:
        recorder._timelines[lease.id] = timeline
        execution = yield from recorder._run_to_end(lease, False, situation.get("stop_reason"))
    if check and execution.exception:
        raise execution.exception
    return execution.attempt(job._result_type, recorder.jobs, timeline)


run, arun = _ops.blocking(_run), _ops.awaitable(_run)
