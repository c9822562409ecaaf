"""The calls with which a handler waits for timers, events, signals and child jobs."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Iterator
from datetime import datetime
from typing import TYPE_CHECKING, Any, Generic, TypeVar, cast

from . import _results
from . import _values as check
from ._digest import arguments_digest
from ._errors import DecodeError, InvalidArgument
from ._info import Event
from ._ledger import StepKey
from ._ops import Op, awaitable, blocking
from ._options import NewJob, forbid
from ._outcomes import StepNotKept, undecodable_step, validating_step
from ._proto import jobs_pb2 as pb
from ._proto import workers_pb2
from ._takeovers import Takeover
from ._values import Duration

if TYPE_CHECKING:
    from ._context import Context

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)


class StepHandle(Generic[T_co]):
    """A wait that has been opened. It is valid only in the run of the handler that received it."""

    def __init__(self, context: Context, key: StepKey, decode: Callable[[pb.StepRecord], T_co]) -> None:
        self._context = context
        self._key = key
        self._decode = decode
        # Set if this wait for a signal continues another one with its own timeout.
        self._takeover: Takeover | None = None
        #: The name of the step or signal.
        self.name = key[0]

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.name}>"

    def _parts(self) -> list[StepKey]:
        """Returns the steps whose first completion completes this wait."""
        if (takeover := self._takeover) is None:
            return [self._key]
        # The timer is not opened if the signal had already arrived.
        timer = [takeover.timer] if takeover.timer and takeover.timer in self._context._steps.records else []
        return timer if takeover.has_expired else [takeover.signal, *timer]

    def _take_outcome(self) -> StepKey:
        """Returns the step that has completed this wait. After a takeover's timeout, the next wait gets its signal."""
        if self._takeover is None:
            return self._key
        steps = self._context._steps
        if (key := steps.first_completed(self._parts())) == self._takeover.timer:
            steps.signals.release(steps.takeovers.expire(self._takeover))
        return key

    def _result(self) -> Op[T_co]:
        """Returns the step's result, and suspends the job until then. Raises `StepFailed` if the step has failed."""
        return (yield from self._context._gather([self]))[0]

    result, aresult = blocking(_result), awaitable(_result)


class ChildHandle(StepHandle[T_co]):
    """A child job that a step has started."""

    #: The id of the child job.
    id: str


class Waits:
    """The methods of `Context` that can suspend the job. Each has an async variant with the prefix `a`."""

    @property
    def _self(self) -> Context:
        return cast("Context", self)

    def _open(self, name: str, type: pb.StepType, wait: Callable[[], dict[str, Any]], number: int = 0) -> Op[StepKey]:
        def build() -> workers_pb2.NewStep:
            with validating_step(name):
                return workers_pb2.NewStep(name=name, **wait())

        yield from self._self._steps.open(key := (_step_name(name), number), type, build)
        return key

    def _timer(self, name: str, delay: Duration | None = None, *, at: datetime | None = None) -> Op[StepHandle[None]]:
        """Opens a timer that completes after `delay` or at the time `at`, on the cluster's clock."""

        def wait() -> dict[str, Any]:
            if delay is not None and at is None:
                return {"timer": {"delay": check.duration("delay", delay)}}
            if delay is None and at is not None:
                return {"timer": {"at": check.timestamp("at", at)}}
            raise InvalidArgument("delay", "exactly one of delay and at is required")

        return StepHandle(self._self, (yield from self._open(name, pb.STEP_TYPE_TIMER, wait)), lambda _: None)

    def _expect(
        self, name: str, *, event: str, key: str = "", timeout: Duration | None = None, only_new: bool = False
    ) -> Op[StepHandle[Event | None]]:
        """Opens a wait for the event with this name and key. Its result is `None` after `timeout`.

        The wait receives a retained event unless `only_new`. Open it before the action that causes the event.
        If an earlier wait for the event lost a race and has not been read, this wait receives its event.
        """

        def wait() -> dict[str, Any]:
            return {
                "event": workers_pb2.EventStep(
                    name=check.name("event", event),
                    key=check.text("key", key, 256),
                    timeout=check.optional_duration("timeout", timeout, 0.001),
                    only_new=check.flag("only_new", only_new),
                    continues=self._self._steps.lost_event_waits.get((event, key)),
                )
            }

        return StepHandle(self._self, (yield from self._open(name, pb.STEP_TYPE_EVENT, wait)), self._read_message)

    def _listen(self, name: str, *, timeout: Duration | None = None) -> Op[StepHandle[Event | None]]:
        """Opens a wait for the next signal with this name. Its result is `None` after `timeout`.

        If an earlier wait for this name lost a race or was cancelled, and has not been read, this continues that wait.
        It keeps the end time of that wait only if it has the same `timeout`.
        """
        steps, takeover = self._self._steps, None
        if guard := self._self._checkpoint_guard:
            guard.signal = name
        key = name, (yield from steps.signals.take_number(_step_name(name)))

        def timer() -> dict[str, Any]:
            return {"timer": {"delay": check.optional_duration("timeout", timeout, 0.001)}}

        with steps.signals.using([key]):
            is_continued = steps.takeovers.note_wait(key, timeout)
            yield from self._open_signal(key, timeout)
            if is_continued:
                takeover = steps.takeovers.for_wait(key, timeout, steps.records[key].ordered)
            if takeover and takeover.timer and not steps.has_opened(takeover.timer):
                has_arrived = steps.records[key].state == pb.STEP_STATE_SUCCEEDED
                if takeover.timer in steps.records or not has_arrived:
                    yield from self._open(takeover.timer[0], pb.STEP_TYPE_TIMER, timer)
        handle = StepHandle(self._self, key, self._read_message)
        handle._takeover = takeover
        return handle

    def _open_signal(self, key: StepKey, timeout: Duration | None) -> Op[StepKey]:
        def wait() -> dict[str, Any]:
            return {"signal": {"number": key[1], "timeout": check.optional_duration("timeout", timeout, 0.001)}}

        return self._open(key[0], pb.STEP_TYPE_SIGNAL, wait, key[1])

    def _read_message(self, record: pb.StepRecord) -> Event | None:
        if record.state == pb.STEP_STATE_TIMED_OUT or record.type == pb.STEP_TYPE_TIMER:
            return None
        codec = self._self._codec
        codec = codec.for_signal(record.name) if record.signal_number else codec.for_event(record.event)
        return Event(record.event or record.name, record.message_id, *codec.read_payload(record.payload))

    def _start(self, name: str, job: NewJob[T], *, detach: bool = False) -> Op[ChildHandle[T]]:
        """Starts a child job exactly once. Unless `detach`, it is cancelled if this job finishes first."""
        context = self._self

        def digest() -> int:
            return arguments_digest(job, context._connection.config.keyring)

        def wait() -> dict[str, Any]:
            spec = forbid("job", context._prepare(job, f"{context.id}/{name}"), "id", "key")
            return {"child": {"job": spec, "detach": check.flag("detach", detach), "arguments_digest": digest()}}

        def decode(record: pb.StepRecord) -> T:
            data = context._connection.codec(context.tenant, record.child_kind).decrypt_result(record.result)
            try:
                return cast(T, _results.decode(data, job._result_type))
            except DecodeError as error:
                raise undecodable_step(f"step {name!r}: {error}") from None

        is_replayed = (_step_name(name), 0) in context._steps.records
        key = yield from self._open(name, pb.STEP_TYPE_CHILD, wait)
        record = context._steps.records[key]
        if is_replayed and record.arguments_digest and record.arguments_digest != digest():
            problem = f"step {name!r} keeps the child that it started earlier with other arguments"
            context._warn("ChildArgumentsChanged", problem)
        child = ChildHandle(context, key, decode)
        child.id = record.child_id
        return child

    def _sleep_for(self, name: str, delay: Duration) -> Op[None]:
        """Suspends the job for this long. Unlike `sleep`, it frees the worker's slot."""
        yield from (yield from self._timer(name, delay))._result()

    def _sleep_until(self, name: str, at: datetime) -> Op[None]:
        """Suspends the job until this time."""
        yield from (yield from self._timer(name, at=at))._result()

    def _wait_for(
        self, name: str, *, event: str, key: str = "", timeout: Duration | None = None, only_new: bool = False
    ) -> Op[Event | None]:
        """Suspends the job until the event is published. Returns `None` after `timeout`."""
        handle = yield from self._expect(name, event=event, key=key, timeout=timeout, only_new=only_new)
        return (yield from handle._result())

    def _receive(self, name: str, *, timeout: Duration | None = None) -> Op[Event | None]:
        """Returns the next signal with this name, and suspends the job until then. Returns `None` after `timeout`."""
        return (yield from (yield from self._listen(name, timeout=timeout))._result())

    def _call(self, name: str, job: NewJob[T], *, detach: bool = False) -> Op[T]:
        """Starts a child job and suspends this job until it finishes. Returns its result, or raises `ChildFailed`."""
        return (yield from (yield from self._start(name, job, detach=detach))._result())

    def _gather(self, handles: Iterable[StepHandle[T]]) -> Op[list[T]]:
        """Waits for all steps. Returns their results in order, or raises the first failure in that order."""
        listed, steps = self._own("gather", handles), self._self._steps
        plain = list(dict.fromkeys(handle._key for handle in listed if not handle._takeover))
        with self._releasing(listed):
            yield from steps.wait(plain, len(plain))
            for handle in listed:
                if handle._takeover:
                    yield from self._first_of([handle])
        keys = [handle._take_outcome() for handle in listed]
        steps.read(list(dict.fromkeys(keys)))
        return [handle._decode(steps.records[key]) for handle, key in zip(listed, keys, strict=True)]

    def _race(self, handles: Iterable[StepHandle[T]]) -> Op[StepHandle[T]]:
        """Waits for the step that completes first. Returns its handle, or raises its failure. The others stay open."""
        listed, steps = self._own("race", handles), self._self._steps
        if not listed:
            raise StepNotKept("race needs at least one handle")
        with self._releasing(listed):
            winner = yield from self._first_of(listed)
        kept = winner._parts()
        steps.release_losers(key for handle in listed for key in handle._parts() if key not in kept)
        steps.read([winner._take_outcome()])
        return winner

    def _first_of(self, handles: list[StepHandle[T]]) -> Op[StepHandle[T]]:
        """Returns the wait that completes first."""
        steps = self._self._steps
        while True:
            for takeover in filter(None, (handle._takeover for handle in handles)):
                if not steps.has_opened(takeover.signal):
                    with steps.signals.using([takeover.signal]):
                        yield from self._open_signal(takeover.signal, None)
            owners: dict[StepKey, StepHandle[T]] = {}
            for handle in handles:
                for key in handle._parts():
                    owners.setdefault(key, handle)
            yield from steps.wait(list(owners), 1)
            first = steps.first_completed(owners)
            moving = owners[first]._takeover
            if moving is None or steps.records[first].state != pb.STEP_STATE_TIMED_OUT:
                return owners[first]
            steps.read([first])
            # Another branch that awaits the same handle may have moved it already.
            if moving.signal == first:
                steps.takeovers.move(moving, (first[0], steps.signals.next_number(first[0])))

    @contextlib.contextmanager
    def _releasing(self, handles: list[StepHandle[T]]) -> Iterator[None]:
        """Passes the unread signals of these waits on to the next waits for their names if the call is interrupted."""
        try:
            yield
        except BaseException:
            self._self._steps.signals.release([key for handle in handles for key in handle._parts()])
            raise

    def _own(self, call: str, handles: Iterable[StepHandle[T]]) -> list[StepHandle[T]]:
        listed = list(handles)
        for handle in listed:
            if not isinstance(handle, StepHandle) or handle._context is not self:
                expected = "a handle that timer, expect, listen or start has returned in this run of the handler"
                raise StepNotKept(str(check.invalid(call, handle, expected)))
        return listed

    timer, atimer = blocking(_timer), awaitable(_timer)
    expect, aexpect = blocking(_expect), awaitable(_expect)
    listen, alisten = blocking(_listen), awaitable(_listen)
    start, astart = blocking(_start), awaitable(_start)
    sleep_for, asleep_for = blocking(_sleep_for), awaitable(_sleep_for)
    sleep_until, asleep_until = blocking(_sleep_until), awaitable(_sleep_until)
    wait_for, await_for = blocking(_wait_for), awaitable(_wait_for)
    receive, areceive = blocking(_receive), awaitable(_receive)
    call, acall = blocking(_call), awaitable(_call)
    gather, agather = blocking(_gather), awaitable(_gather)
    race, arace = blocking(_race), awaitable(_race)


def _step_name(name: str) -> str:
    with validating_step(name):
        return check.text("name", name, 128, 1)
