"""The client: enqueues and reads jobs, and manages workflows, batches, events and schedules."""

from __future__ import annotations

import itertools
import logging
import uuid
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, TypeVar

from typing_extensions import Self, Unpack

from . import _producer, _tracing
from . import _values as check
from ._connection import Connection
from ._errors import BulkEnqueueError, ClusterError, InvalidArgument, lacks_feature, needs_level_6
from ._handles import BatchHandle, JobHandle, SignalledHandle, WorkflowHandle, describe
from ._info import JobInfo, JobState, Published, ScheduleInfo, schedule_info
from ._ops import Op, awaitable, blocking
from ._options import NewJob, Options, R, build_payload, build_spec, enum_choices, forbid, level_6_option
from ._outbox import DEFAULT_TABLE, Outbox
from ._proto import admin_pb2, batches_pb2, events_pb2, schedules_pb2, workflows_pb2
from ._proto import jobs_pb2 as pb
from ._schedule import ScheduleOptions, build_schedule
from ._settings import Settings
from ._values import DAY, MONTH, Duration
from ._workflow import Workflow

Hook = TypeVar("Hook", bound=Callable[[str, dict[str, str]], None])

_STATES = enum_choices(pb.JobState, "JOB_STATE_")


class Client:
    """A client for one cluster. It connects on first use, and can be shared by threads, event loops and forks.

    Each method that makes a call has an async variant with the prefix `a`, such as `aenqueue`.
    """

    def __init__(self, **settings: Unpack[Settings]) -> None:
        self._connection = Connection(settings)

    def configure(self, **settings: Unpack[Settings]) -> None:
        """Changes settings. Later calls use new connections and read the environment again."""
        self._connection.configure(settings)

    def close(self) -> None:
        """Releases the connections once calls in flight have finished. A later call reconnects."""
        self._connection.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def before_enqueue(self, hook: Hook) -> Hook:
        """Registers `hook(kind, metadata)`, which can edit the metadata of every job that this client sends."""
        self._connection.enqueue_hooks.append(hook)
        return hook

    def handle(self, id: str | uuid.UUID, *, tenant: str | None = None) -> JobHandle[Any]:
        """Returns a handle for an existing job, without making a call."""
        return JobHandle(self._connection, check.identifier("id", id), True, tenant and check.name("tenant", tenant))

    def workflow(self, id: str | uuid.UUID) -> WorkflowHandle:
        """Returns a handle for an existing workflow, without making a call."""
        return WorkflowHandle(self._connection, check.identifier("id", id), True)

    def batch(self, id: str | uuid.UUID) -> BatchHandle:
        """Returns a handle for an existing batch, without making a call."""
        return BatchHandle(self._connection, check.identifier("id", id))

    def outbox(self, connection: object, *, table: str = DEFAULT_TABLE) -> Outbox:
        """Returns an outbox that enqueues jobs in the transaction of a psycopg, SQLAlchemy or Django connection."""
        return Outbox(self._connection, connection, table)

    def _handle(self, job: NewJob[R], enqueued: pb.Enqueued) -> JobHandle[R]:
        return JobHandle(self._connection, enqueued.id, enqueued.existed, job._spec.tenant, job._result_type)

    def _enqueue(self, job: NewJob[R]) -> Op[JobHandle[R]]:
        """Enqueues a job. When this returns, a majority of the nodes has synced the job to disk."""
        spec = self._connection.prepare(job)
        if option := level_6_option(spec):
            yield from self._connection.require_level_6(option)
        with _tracing.send((spec,)):
            return self._handle(job, (yield from _producer.enqueue_one(self._connection, spec)))

    def _enqueue_many(self, jobs: Iterable[NewJob[R]], *, atomic: bool = False) -> Op[list[JobHandle[R]]]:
        """Enqueues jobs in bulk. If some fail, raises `BulkEnqueueError` with the outcome of each job.

        With `atomic`, the cluster accepts all jobs or none, and the limit is 10,000 jobs and 16 MiB.
        """
        listed = check.items("jobs", jobs, 2**31)
        specs = [self._connection.prepare(job) for job in listed]
        yield from self._connection.check_options(specs)
        outcomes: Sequence[pb.Enqueued | ClusterError]
        with _tracing.send(specs):
            if atomic and specs:
                outcomes = yield from _producer.enqueue_atomically(self._connection, specs)
            else:
                outcomes = yield from _producer.enqueue_each(self._connection, specs)
            results = [
                outcome if isinstance(outcome, ClusterError) else self._handle(job, outcome)
                for job, outcome in zip(listed, outcomes, strict=True)
            ]
            errors = [result for result in results if isinstance(result, ClusterError)]
            if errors:
                raise BulkEnqueueError(f"{len(errors)} of {len(results)} jobs failed; the first: {errors[0]}", results)
        return [result for result in results if isinstance(result, JobHandle)]

    def _signal_with_start(
        self, job: NewJob[R], name: str, payload: object = None, *, signal_id: str | None = None
    ) -> Op[SignalledHandle[R]]:
        """Sends a signal to the job that holds the unique key of `job`, and enqueues `job` with it if none does."""
        if not forbid("job", check.instance("job", job, NewJob)._spec, "id", "key", "batch").HasField("unique"):
            raise InvalidArgument("job", "needs the option unique, whose key identifies the job to signal")
        request = pb.SignalWithStartRequest(
            name=check.text("name", name, 128, 1),
            payload=build_payload(payload),
            signal_id=check.new_id() if signal_id is None else check.text("signal_id", signal_id, 256, 1),
        )
        connection, tenant = self._connection, job._spec.tenant
        request.job.CopyFrom(connection.prepare(job, request.signal_id))
        connection.codec(tenant, "").for_signal(name).encrypt_payload(request.payload, request.signal_id)
        try:
            with _tracing.send((request.job,)):
                response = yield from connection.call(request, pb.SignalWithStartResponse, tenant)
        except ClusterError as error:
            if lacks_feature(error):
                raise needs_level_6("signal_with_start") from None
            raise
        return SignalledHandle(connection, response.job_id, not response.started, tenant, job._result_type)

    def _list_jobs(
        self,
        *,
        queue: str = "",
        kind: str = "",
        states: Sequence[JobState] = (),
        tag: str = "",
        batch: str = "",
        parent: str = "",
        unread_signals: bool = False,
        limit: int = 100,
    ) -> Op[list[JobInfo]]:
        """Returns up to `limit` matching jobs: unfinished jobs first, and the newest first within each group."""
        check.integer("limit", limit, 1, 1_000_000)
        request = pb.ListJobsRequest(
            queue=queue and check.name("queue", queue),
            kind=kind and check.name("kind", kind),
            states=[check.choice("states", state, _STATES) for state in check.items("states", states, 16)],
            tag=check.text("tag", tag, 1_024),
            batch=batch and check.identifier("batch", batch),
            parent=parent and check.identifier("parent", parent),
            unread_signals=check.flag("unread_signals", unread_signals),
        )
        jobs: list[JobInfo] = []
        while len(jobs) < limit:
            request.page_size = min(limit - len(jobs), 1_000)
            response = yield from self._connection.call(request, pb.ListJobsResponse)
            # A node of release 0.4 ignores the filter.
            if unread_signals and not all(job.unread_signals for job in response.jobs):
                raise needs_level_6("unread_signals")
            jobs += (describe(self._connection, job) for job in response.jobs)
            request.page_token = response.next_page_token
            if not request.page_token:
                break
        return jobs

    def _cancel_jobs(self, ids: Iterable[str | uuid.UUID], *, grace: Duration | None = None) -> Op[int]:
        """Cancels jobs by id. Returns the number of jobs that are cancelled or were signalled."""
        period = check.optional_duration("grace", grace, 0, MONTH)
        remaining, count = iter([check.identifier("ids", id) for id in check.items("ids", ids, 2**31)]), 0
        while chunk := list(itertools.islice(remaining, 1_000)):
            request = pb.CancelJobsRequest(ids=chunk, grace=period)
            response = yield from self._connection.call(request, pb.CancelJobsResponse)
            count += response.cancelled + response.running
        return count

    def _run_workflow(self, workflow: Workflow) -> Op[WorkflowHandle]:
        """Enqueues all jobs of a workflow atomically."""
        workflow_id = check.instance("workflow", workflow, Workflow).id or check.new_id()
        request = workflows_pb2.RunWorkflowRequest(id=workflow_id, name=workflow.name)
        for name, (job, parents) in workflow._jobs.items():
            request.jobs.add(name=name, job=self._connection.prepare(job, f"{workflow_id}/{name}"), after=parents)
        specs = [member.job for member in request.jobs]
        yield from self._connection.check_options(specs)
        with _tracing.send(specs):
            _producer.check_size("workflow", len(request.jobs), request.ByteSize())
            response = yield from self._connection.call(request, workflows_pb2.RunWorkflowResponse)
        # A generated id can only have matched a retry of this call.
        return WorkflowHandle(self._connection, response.id, response.existed and workflow.id is not None)

    def _open_batch(
        self,
        name: str = "",
        *,
        id: str | uuid.UUID | None = None,
        parent: str | uuid.UUID | None = None,
        on_success: NewJob[Any] | None = None,
        on_complete: NewJob[Any] | None = None,
        on_failure: NewJob[Any] | None = None,
    ) -> Op[BatchHandle]:
        """Creates an empty batch. Each callback is enqueued once: on success, on any finish, on the first failure."""
        request = batches_pb2.OpenBatchRequest(
            id=check.new_id() if id is None else check.identifier("id", id),
            name=check.text("name", name, 128),
            parent=None if parent is None else check.identifier("parent", parent),
        )
        callbacks = []
        for field, job in (("on_success", on_success), ("on_complete", on_complete), ("on_failure", on_failure)):
            if job is not None:
                spec = self._connection.prepare(job, request.id)
                forbid(field, spec, "id", "key", "run_at", "on_cancel", "unique", "batch", "wait_for")
                callbacks.append(getattr(request, field))
                callbacks[-1].CopyFrom(spec)
        yield from self._connection.check_options(callbacks)
        with _tracing.send(callbacks):
            response = yield from self._connection.call(request, batches_pb2.OpenBatchResponse)
        return BatchHandle(self._connection, response.id)

    def _publish(
        self,
        name: str,
        payload: object = None,
        *,
        key: str = "",
        id: str | None = None,
        metadata: Mapping[str, str] | None = None,
        keep_for: Duration | None = None,
        compress: bool = False,
    ) -> Op[Published]:
        """Publishes an event, which enqueues a job per matching rule and unblocks the jobs that wait for it."""
        request = events_pb2.PublishEventRequest(
            name=check.name("name", name),
            id=check.new_id() if id is None else check.text("id", id, 128, 1),
            payload=build_payload({} if payload is None else payload, None, check.flag("compress", compress)),
            metadata=check.pairs("metadata", metadata or {}),
            key=check.text("key", key, 256),
            keep_for=check.optional_duration("keep_for", keep_for, 0, DAY),
        )
        self._connection.codec(None, "").for_event(name).encrypt_payload(request.payload, request.id)
        with _tracing.publish(request):
            response = yield from self._connection.call(request, events_pb2.PublishEventResponse)
        jobs = {job.rule: job.job.id for job in response.jobs}
        return Published(response.id, response.existed, jobs, response.woken)

    def _set_event_rule(
        self, name: str, *, event: str, kind: str, filter: Mapping[str, str] | None = None, **options: Unpack[Options]
    ) -> Op[None]:
        """Creates or replaces a rule that enqueues a job of `kind` with the payload of each matching event."""
        forbidden = ("id", "key", "run_at", "on_cancel", "batch", "wait_for", "compress")
        rule = events_pb2.EventRule(
            name=check.name("name", name),
            event=check.name("event", event),
            filter=check.pairs("filter", filter or {}),
            job=forbid("options", build_spec(kind, options), *forbidden),
        )
        if (hook := options.get("on_failure")) is not None:
            # The rule has no arguments that a definition could receive.
            if not isinstance(hook, NewJob):
                raise check.invalid("on_failure", hook, "a NewJob")
            rule.job.on_failure.CopyFrom(self._connection.prepare(hook, name, rule.job.tenant))
        if omitted := self._defined_options(kind, rule.job.schema_version).difference(options, forbidden):
            logging.getLogger("muster").warning(
                "The event rule %r does not use these options of the definition of %r: %s. Pass them to "
                "set_event_rule, or pass None for their defaults",
                name,
                kind,
                ", ".join(sorted(omitted)),
            )
        yield from self._connection.check_options((rule.job,))
        yield from self._connection.call(events_pb2.SetEventRuleRequest(rule=rule), events_pb2.SetEventRuleResponse)

    def _defined_options(self, kind: str, version: int) -> frozenset[str]:
        """Returns the names of the options in the definition of a job. Only an `App` has definitions."""
        return frozenset()

    def _delete_event_rule(self, name: str) -> Op[None]:
        """Deletes an event rule. Its jobs are not affected."""
        request = events_pb2.DeleteEventRuleRequest(name=check.name("name", name))
        yield from self._connection.call(request, events_pb2.DeleteEventRuleResponse)

    def _set_schedule(self, name: str, job: NewJob[Any], **options: Unpack[ScheduleOptions]) -> Op[ScheduleInfo]:
        """Creates or replaces a schedule. A paused schedule stays paused."""
        schedule = build_schedule(name, job, options)
        schedule.job.CopyFrom(self._connection.prepare(job, name))
        yield from self._connection.check_options((schedule.job,))
        request = schedules_pb2.UpdateScheduleRequest(schedule=schedule, create_missing=True)
        return schedule_info((yield from self._connection.call(request, schedules_pb2.UpdateScheduleResponse)).schedule)

    def _get_schedule(self, name: str) -> Op[ScheduleInfo]:
        """Returns a schedule, or raises `NotFound`."""
        request = schedules_pb2.GetScheduleRequest(name=check.name("name", name))
        return schedule_info((yield from self._connection.call(request, schedules_pb2.GetScheduleResponse)).schedule)

    def _list_schedules(self) -> Op[list[ScheduleInfo]]:
        """Returns the tenant's schedules, ordered by name."""
        schedules: list[ScheduleInfo] = []
        while True:
            request = schedules_pb2.ListSchedulesRequest(page_size=1_000, after=schedules[-1].name if schedules else "")
            response = yield from self._connection.call(request, schedules_pb2.ListSchedulesResponse)
            schedules += map(schedule_info, response.schedules)
            if not response.more or not response.schedules:
                return schedules

    def _pause_schedule(self, name: str, note: str = "") -> Op[None]:
        """Pauses a schedule. Its existing jobs continue."""
        request = schedules_pb2.PauseScheduleRequest(name=check.name("name", name), note=check.text("note", note, 1024))
        yield from self._connection.call(request, schedules_pb2.PauseScheduleResponse)

    def _resume_schedule(self, name: str) -> Op[None]:
        """Resumes a schedule. Ticks that fell into the pause do not run."""
        request = schedules_pb2.ResumeScheduleRequest(name=check.name("name", name))
        yield from self._connection.call(request, schedules_pb2.ResumeScheduleResponse)

    def _trigger_schedule(self, name: str) -> Op[JobHandle[Any]]:
        """Enqueues a schedule's job immediately."""
        request = schedules_pb2.TriggerScheduleRequest(name=check.name("name", name))
        job = (yield from self._connection.call(request, schedules_pb2.TriggerScheduleResponse)).job
        return JobHandle(self._connection, job.id, job.existed)

    def _delete_schedule(self, name: str) -> Op[None]:
        """Deletes a schedule if it exists. Its existing jobs continue."""
        request = schedules_pb2.DeleteScheduleRequest(name=check.name("name", name))
        yield from self._connection.call(request, schedules_pb2.DeleteScheduleResponse)

    def _ensure_tenant(self, name: str) -> Op[bool]:
        """Creates a tenant unless it exists, and returns whether it did.

        The tenant gets the default settings, or those of the template if the client has a provisioning key.
        """
        request = admin_pb2.CreateTenantRequest(tenant=admin_pb2.Tenant(name=check.name("name", name)))
        try:
            yield from self._connection.call(request, admin_pb2.CreateTenantResponse)
        except ClusterError as error:
            if error.reason != "TENANT_EXISTS":
                raise
            return False
        return True

    enqueue, aenqueue = blocking(_enqueue), awaitable(_enqueue)
    enqueue_many, aenqueue_many = blocking(_enqueue_many), awaitable(_enqueue_many)
    signal_with_start, asignal_with_start = blocking(_signal_with_start), awaitable(_signal_with_start)
    list_jobs, alist_jobs = blocking(_list_jobs), awaitable(_list_jobs)
    cancel_jobs, acancel_jobs = blocking(_cancel_jobs), awaitable(_cancel_jobs)
    run_workflow, arun_workflow = blocking(_run_workflow), awaitable(_run_workflow)
    open_batch, aopen_batch = blocking(_open_batch), awaitable(_open_batch)
    publish, apublish = blocking(_publish), awaitable(_publish)
    set_event_rule, aset_event_rule = blocking(_set_event_rule), awaitable(_set_event_rule)
    delete_event_rule, adelete_event_rule = blocking(_delete_event_rule), awaitable(_delete_event_rule)
    set_schedule, aset_schedule = blocking(_set_schedule), awaitable(_set_schedule)
    get_schedule, aget_schedule = blocking(_get_schedule), awaitable(_get_schedule)
    list_schedules, alist_schedules = blocking(_list_schedules), awaitable(_list_schedules)
    pause_schedule, apause_schedule = blocking(_pause_schedule), awaitable(_pause_schedule)
    resume_schedule, aresume_schedule = blocking(_resume_schedule), awaitable(_resume_schedule)
    trigger_schedule, atrigger_schedule = blocking(_trigger_schedule), awaitable(_trigger_schedule)
    delete_schedule, adelete_schedule = blocking(_delete_schedule), awaitable(_delete_schedule)
    ensure_tenant, aensure_tenant = blocking(_ensure_tenant), awaitable(_ensure_tenant)
