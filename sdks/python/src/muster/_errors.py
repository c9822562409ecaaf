"""The exceptions that the SDK raises."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any


class MusterError(Exception):
    """Base class of every error that the SDK raises."""


class InvalidArgument(MusterError, ValueError):
    """An argument or option is invalid. Nothing was sent to the cluster."""

    def __init__(self, field: str, problem: str) -> None:
        super().__init__(field, problem)
        self.field = field
        self.problem = problem

    def __str__(self) -> str:
        return f"{self.field}: {self.problem}"


class ClusterError(MusterError):
    """A call failed. The subclasses `NotDone` and `OutcomeUnknown` specify whether it took effect.

    `code` is the name of the gRPC status code, and `reason` is Muster's more specific reason, such as
    `UNIQUE_CONFLICT`. `job_id` is set for a failed enqueue.
    """

    def __init__(
        self,
        message: str,
        code: str = "UNKNOWN",
        reason: str = "",
        field: str | None = None,
        retry_after: float | None = None,
        facts: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__(message)
        self.message = message
        self.code = code
        self.reason = reason
        self.field = field
        self.retry_after = retry_after
        self.facts = dict(facts or {})
        self.job_id: str | None = None

    def __str__(self) -> str:
        place = f" at {self.field}" if self.field else ""
        return f"{self.reason}{place}: {self.message}"


class NotDone(ClusterError):
    """The call had no effect: the cluster rejected it, or it never reached a node."""


class NotFound(NotDone):
    """The job, workflow, batch, schedule or tenant does not exist."""


class OutcomeUnknown(ClusterError):
    """The call may have taken effect. Repeating an enqueue with `id=error.job_id` is safe."""


NEEDS_DURABLE_FUNCTIONS = "durable functions need release 0.4 on every node, followed by `muster cluster upgrade`"


def needs_level_6(feature: str) -> NotDone:
    message = f"{feature} needs release 0.5 on every node, followed by `muster cluster upgrade`"
    return NotDone(message, "UNIMPLEMENTED", "CALL_UNSUPPORTED")


def lacks_feature(error: ClusterError) -> bool:
    """Returns whether the node's release or the cluster's feature level is too old for the call."""
    # A feature level that is too low has no reason of its own.
    needs_level = error.field == "level" or "no value until `muster cluster upgrade`" in error.message
    return error.code == "UNIMPLEMENTED" or (error.code == "INVALID_ARGUMENT" and needs_level)


class BulkEnqueueError(MusterError):
    """Some jobs of `enqueue_many` failed. `results` has a `JobHandle` or a `ClusterError` per job, in order."""

    def __init__(self, message: str, results: Sequence[Any] = ()) -> None:
        super().__init__(message)
        self.results = list(results)


class JobFailed(MusterError):
    """The awaited job is dead, cancelled or expired. `job` is its `JobInfo`."""

    def __init__(self, message: str, job: Any = None) -> None:
        super().__init__(message)
        self.job = job


class WaitTimeout(MusterError, TimeoutError):
    """The job, workflow or batch did not finish in time. It is not cancelled."""


class DecodeError(MusterError, ValueError):
    """Stored data is not valid JSON, or does not match the expected type."""


class DecryptionError(MusterError):
    """Encrypted data cannot be decrypted. `altered` is false if the only problem is a missing key."""

    def __init__(self, message: str, altered: bool = False) -> None:
        super().__init__(message)
        self.altered = altered


class WorkerError(MusterError):
    """A worker cannot load its application or start a handler process."""
