"""Job options and their translation into a `JobSpec`."""

from __future__ import annotations

import random
import re
import uuid
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeAlias, TypedDict

from typing_extensions import TypeVar, Unpack

from . import _compression, _json, _roundtrip, _unset
from . import _values as check
from ._branches import CURRENT
from ._errors import InvalidArgument
from ._proto import jobs_pb2 as pb
from ._values import MONTH, Duration

if TYPE_CHECKING:
    from ._app import Job
    from ._handler import Handler

R = TypeVar("R", default=Any)

Priority: TypeAlias = Literal["critical", "high", "normal", "low", "bulk"]

PAYLOAD_BYTES_MAX = 16 << 20
#: The metadata entry with the id of the job that a replay repeats.
REPLAY_KEY = "muster-replay-of"
_DEBUG_KEY = "muster-debug"
# Handlers may depend on the state of the shared generator.
_JITTER = random.SystemRandom()
_LIMIT_KEY = re.compile(r"[!-)+-~]{1,128}")


def is_debug(metadata: Mapping[str, str]) -> bool:
    return _DEBUG_KEY in metadata and metadata[_DEBUG_KEY] == "true"


def enum_choices(values: Any, prefix: str) -> dict[str, Any]:
    """Maps the lowercase names of a protobuf enum, without their prefix, to its values."""
    return {name.removeprefix(prefix).lower(): number for name, number in values.items() if number}


_PRIORITIES = enum_choices(pb.Priority, "PRIORITY_")


class Backoff:
    """The delay between a failed attempt and the next one."""

    def __init__(self, message: pb.Backoff) -> None:
        self._message = message

    @classmethod
    def fixed(cls, delay: Duration) -> Backoff:
        """Always waits for `delay`."""
        return cls(pb.Backoff(fixed=pb.FixedBackoff(delay=check.duration("backoff.delay", delay, 0, MONTH))))

    @classmethod
    def linear(cls, base: Duration = 2, cap: Duration | None = None) -> Backoff:
        """Waits for `base` times the number of failures, up to `cap` (default: one hour)."""
        return cls(pb.Backoff(linear=pb.LinearBackoff(**cls._range(base, cap))))

    @classmethod
    def exponential(cls, base: Duration = 2, cap: Duration | None = None, jitter_percent: int = 20) -> Backoff:
        """Doubles the delay after each failure, from `base` up to `cap` (default: one hour)."""
        jitter = check.integer("backoff.jitter_percent", jitter_percent, 0, 100)
        return cls(pb.Backoff(exponential=pb.ExponentialBackoff(**cls._range(base, cap), jitter_percent=jitter)))

    @classmethod
    def list(cls, delays: Sequence[Duration]) -> Backoff:
        """Waits for each of 1 to 100 delays in turn. The last delay repeats."""
        listed = check.items("backoff.delays", delays, 100)
        if not listed:
            raise check.invalid("backoff.delays", delays, "1 to 100 delays")
        durations = [check.duration(f"backoff.delays[{at}]", delay, 0, MONTH) for at, delay in enumerate(listed)]
        return cls(pb.Backoff(list=pb.ListBackoff(delays=durations)))

    def _delay(self, failures: int) -> float:
        """Returns the delay after this many failed tries of a step."""
        message = self._message
        if message.HasField("fixed"):
            return check.to_seconds(message.fixed.delay)
        if message.HasField("list"):
            return check.to_seconds(message.list.delays[min(failures, len(message.list.delays)) - 1])
        policy = message.linear if message.HasField("linear") else message.exponential
        base = check.to_seconds(policy.base)
        cap = check.to_seconds(policy.cap) if policy.HasField("cap") else max(base, 3_600)
        if message.HasField("linear"):
            return min(base * failures, cap)
        jitter = message.exponential.jitter_percent / 100
        return min(base * 2.0 ** (failures - 1), cap) * _JITTER.uniform(1 - jitter, 1 + jitter)

    @staticmethod
    def _range(base: Duration, cap: Duration | None) -> dict[str, Any]:
        first = check.duration("backoff.base", base, 0, MONTH)
        return {"base": first, "cap": check.optional_duration("backoff.cap", cap, check.to_seconds(first), MONTH)}


class Unique:
    """Allows one job per kind and `key`, until it has started or finished, or for `hold_for`.

    With `on_conflict="debounce"`, `max_wait` limits how long later calls can postpone the job.
    """

    def __init__(
        self,
        key: str,
        *,
        until: Literal["finished", "started"] | None = None,
        hold_for: Duration | None = None,
        on_conflict: Literal["reject", "return_existing", "replace", "debounce", "supersede"] = "reject",
        max_wait: Duration | None = None,
    ) -> None:
        if until is not None and hold_for is not None:
            raise InvalidArgument("unique.hold_for", "cannot be combined with until")
        if max_wait is not None and on_conflict != "debounce":
            raise InvalidArgument("unique.max_wait", 'requires on_conflict="debounce"')
        self._message = pb.Unique(
            key=check.text("unique.key", key, 256, 1),
            until=until and check.choice("unique.until", until, enum_choices(pb.UniqueUntil, "UNIQUE_UNTIL_")),
            hold_for=check.optional_duration("unique.hold_for", hold_for, 0.001, MONTH),
            on_conflict=check.choice("unique.on_conflict", on_conflict, enum_choices(pb.OnConflict, "ON_CONFLICT_")),
            max_wait=check.optional_duration("unique.max_wait", max_wait, 0.001, MONTH),
        )


class WaitFor:
    """Blocks a job until the event with this name and key is published."""

    def __init__(
        self,
        name: str,
        key: str = "",
        *,
        timeout: Duration | None = None,
        run_on_timeout: bool = False,
        only_new: bool = False,
    ) -> None:
        self._message = pb.EventWait(
            name=check.name("wait_for.name", name),
            key=check.text("wait_for.key", key, 256),
            timeout=check.optional_duration("wait_for.timeout", timeout, 0.001),
            run_on_timeout=check.flag("wait_for.run_on_timeout", run_on_timeout),
            only_new=check.flag("wait_for.only_new", only_new),
        )


class Options(TypedDict, total=False):
    """The options of a job. An option that is absent or `None` has the default of the job's kind or queue."""

    id: str | uuid.UUID | None
    key: str | None
    tenant: str | None
    queue: str | None
    version: int | None
    priority: Priority | None
    delay: Duration | None
    run_at: datetime | None
    max_attempts: int | None
    max_crashes: int | None
    backoff: Backoff | None
    timeout: Duration | None
    #: If true, the job becomes dead when an attempt exceeds `timeout`, instead of being retried.
    fail_on_timeout: bool | None
    heartbeat_timeout: Duration | None
    expires_in: Duration | None
    deadline: Duration | None
    labels: Mapping[str, str] | None
    preferred_labels: Mapping[str, str] | None
    slots: int | None
    metadata: Mapping[str, str] | None
    tags: Sequence[str] | None
    limit_key: str | None
    limit_keys: Sequence[str] | Mapping[str, int] | None
    cost: int | None
    ordering_key: str | None
    strict_order: bool | None
    unique: Unique | None
    on_cancel: NewJob[Any] | None
    #: A definition or the name of a kind receives this job's arguments.
    on_failure: NewJob[Any] | Job[..., Any] | str | None
    batch: str | uuid.UUID | None
    wait_for: WaitFor | None
    compress: bool | None
    debug: bool | None


def _limit_keys(field: str, value: Sequence[str] | Mapping[str, int]) -> list[pb.LimitKey]:
    result = []
    for key in check.items(field, value, 8):
        if not isinstance(key, str) or not _LIMIT_KEY.fullmatch(key):
            raise check.invalid(field, key, "1 to 128 visible ASCII characters other than *")
        cost = check.integer(f"{field}.{key}", value[key], 1, 1_000_000) if isinstance(value, Mapping) else 0
        result.append(pb.LimitKey(key=key, cost=cost))
    return result


def _tags(field: str, value: Sequence[str]) -> list[str]:
    tags = [check.text(field, tag, 1_024, 1) for tag in check.items(field, value, 16)]
    if any("," in tag for tag in tags):
        raise check.invalid(field, value, "tags without commas")
    return tags


def _hook(field: str, spec: pb.JobSpec) -> pb.JobSpec:
    return forbid(field, spec, "id", "key", "run_at", "on_cancel", "on_failure")


def _on_failure(field: str, value: NewJob[Any] | Job[..., Any] | str) -> pb.JobSpec:
    """A hook without a payload receives that of its job when the job is sent."""
    if isinstance(value, NewJob):
        return _hook(field, value._spec)
    if isinstance(value, str):
        return pb.JobSpec(kind=check.name(field, value))
    if not isinstance(template := getattr(value, "_template", None), pb.JobSpec):
        raise check.invalid(field, value, "a NewJob, a job definition or the name of a kind")
    spec = pb.JobSpec()
    spec.CopyFrom(template)
    spec.ClearField("payload")
    return _hook(field, spec)


def _limited(validate: Callable[..., Any], *limits: float) -> Callable[[str, Any], Any]:
    return lambda field, value: validate(field, value, *limits)


def _wrapped(expected: type) -> Callable[[str, Any], Any]:
    return lambda field, value: check.instance(field, value, expected)._message


def _delay(field: str, value: Duration) -> Any:
    try:
        return check.duration(field, value)
    except InvalidArgument:
        # A delay such as `due - now` turns negative in a replay, which ignores the options of an existing child.
        context = CURRENT.get()
        if context and context._steps.has_child_to_replay():
            return check.duration(field, max(0, check.seconds(field, value, -check.DECADE)))
        raise


# For each option: its field in JobSpec, and the function that validates and converts it.
_FIELDS: dict[str, tuple[str, Callable[[str, Any], Any]]] = {
    "id": ("id", check.identifier),
    "key": ("idempotency_key", _limited(check.text, 256, 1)),
    "tenant": ("tenant", check.name),
    "queue": ("queue", check.name),
    "version": ("schema_version", _limited(check.integer, 1, 2**32 - 1)),
    "priority": ("priority", lambda field, value: check.choice(field, value, _PRIORITIES)),
    "delay": ("delay", _delay),
    "run_at": ("run_at", check.timestamp),
    "max_attempts": ("max_attempts", _limited(check.integer, 1, 1_000)),
    "max_crashes": ("max_crashes", _limited(check.integer, 1, 100)),
    "backoff": ("backoff", _wrapped(Backoff)),
    "timeout": ("attempt_timeout", _limited(check.duration, 0.001, MONTH)),
    "fail_on_timeout": ("fail_on_timeout", check.flag),
    "heartbeat_timeout": ("heartbeat_timeout", _limited(check.duration, 1, MONTH)),
    "expires_in": ("expires_in", _limited(check.duration, 0.001)),
    "deadline": ("deadline", _limited(check.duration, 1)),
    "labels": ("required_labels", check.pairs),
    "preferred_labels": ("preferred_labels", check.pairs),
    "slots": ("slots", _limited(check.integer, 1, 256)),
    "metadata": ("metadata", check.pairs),
    "tags": ("tags", _tags),
    "limit_key": ("limit_keys", lambda field, value: _limit_keys(field, [value])),
    "limit_keys": ("limit_keys", _limit_keys),
    "cost": ("cost", _limited(check.integer, 1, 1_000_000)),
    "ordering_key": ("ordering_key", _limited(check.text, 256, 1)),
    "strict_order": ("ordering_policy", lambda field, value: pb.ORDERING_POLICY_STRICT * check.flag(field, value)),
    "unique": ("unique", _wrapped(Unique)),
    "on_cancel": ("on_cancel", lambda field, value: _hook(field, check.instance(field, value, NewJob)._spec)),
    "on_failure": ("on_failure", _on_failure),
    "batch": ("batch", check.identifier),
    "wait_for": ("wait_for", _wrapped(WaitFor)),
    # Until the payload is added, its encoding records that compression was requested.
    "compress": ("payload", lambda field, value: {"encoding": pb.ENCODING_ZSTD} if check.flag(field, value) else None),
    # Not a field of JobSpec: `build_spec` moves it to the metadata.
    "debug": ("debug", check.flag),
}


def build_spec(kind: str, options: Mapping[str, Any]) -> pb.JobSpec:
    fields = {}
    for option, value in options.items():
        if option not in _FIELDS:
            raise InvalidArgument(option, f"unknown option; the options are {', '.join(sorted(_FIELDS))}")
        if value is not None:
            field, convert = _FIELDS[option]
            fields[field] = convert(option, value)
    for first, second in (("delay", "run_at"), ("limit_key", "limit_keys")):
        if options.get(first) is not None and options.get(second) is not None:
            raise InvalidArgument(first, f"cannot be combined with {second}")
    if fields.pop("debug", False):
        fields["metadata"] = check.pairs("metadata", {**fields.get("metadata", {}), _DEBUG_KEY: "true"})
    spec = pb.JobSpec(kind=check.name("kind", kind), **fields)
    if isinstance(options.get("on_failure"), str):
        spec.on_failure.queue, spec.on_failure.schema_version = spec.queue, spec.schema_version
    return spec


def with_hooks(spec: pb.JobSpec) -> list[pb.JobSpec]:
    """Returns a job followed by its `on_cancel` and `on_failure` jobs."""
    parts = [spec]
    if spec.HasField("on_cancel"):
        parts.append(spec.on_cancel)
    if spec.HasField("on_failure"):
        parts.append(spec.on_failure)
    return parts


def level_6_option(spec: pb.JobSpec) -> str | None:
    """Returns the name of an option of this job that the nodes of release 0.4 would ignore, if it has one."""
    if spec.HasField("on_failure"):
        return "on_failure"
    if spec.fail_on_timeout or (spec.HasField("on_cancel") and spec.on_cancel.fail_on_timeout):
        return "fail_on_timeout"
    return None


def forbid(role: str, spec: pb.JobSpec, *options: str) -> pb.JobSpec:
    """Raises `InvalidArgument` if the job has an option that the cluster does not allow in this role."""
    present = {field.name for field, _ in spec.ListFields()}
    for option in options:
        if _FIELDS[option][0] in present:
            raise InvalidArgument(role, f"this job cannot have the option {option}")
    return spec


def build_payload(value: object, content_type: str | None = None, compress: bool = False) -> pb.Payload:
    raw = isinstance(value, bytes)
    data = value if isinstance(value, bytes) else _roundtrip.encode("payload", value)
    encoding = pb.ENCODING_UNSPECIFIED
    if compress:
        if len(data) > _compression.DECOMPRESSED_BYTES_MAX:
            limit = _compression.DECOMPRESSED_BYTES_MAX
            raise InvalidArgument("payload", f"expected at most {limit} bytes before compression, got {len(data)}")
        compressed = _compression.compress(data)
        if len(compressed) < len(data):
            data, encoding = compressed, pb.ENCODING_ZSTD
    if len(data) > PAYLOAD_BYTES_MAX:
        raise InvalidArgument("payload", f"expected at most {PAYLOAD_BYTES_MAX} bytes, got {len(data)}")
    if content_type is None:
        content_type = "application/octet-stream" if raw else _json.CONTENT_TYPE
    return pb.Payload(data=data, content_type=check.text("content_type", content_type, 128), encoding=encoding)


class NewJob(Generic[R]):
    """A validated job that has not been enqueued. `Job.prepare` returns one for a job that Python defines.

    A `bytes` payload is sent unchanged. Any other payload is encoded as JSON.
    """

    __slots__ = ("_handler", "_result_type", "_spec")

    def __init__(
        self, kind: str, payload: object = None, *, content_type: str | None = None, **options: Unpack[Options]
    ) -> None:
        self._spec = build_spec(kind, options)
        self._spec.payload.CopyFrom(build_payload(payload, content_type, bool(options.get("compress"))))
        self._result_type: Any = Any
        self._handler: Handler | None = None
        _unset.warn_if_lost(kind, payload)

    @classmethod
    def _from_template(cls, template: pb.JobSpec, payload: pb.Payload, result_type: Any) -> NewJob[R]:
        job = cls.__new__(cls)
        job._spec = pb.JobSpec()
        job._spec.CopyFrom(template)
        job._spec.payload.CopyFrom(payload)
        job._result_type, job._handler = result_type, None
        return job

    @property
    def kind(self) -> str:
        return self._spec.kind

    def __repr__(self) -> str:
        return f"<NewJob {self.kind}>"
