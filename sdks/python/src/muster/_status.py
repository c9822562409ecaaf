"""Classifies a failed attempt by whether it can have taken effect and whether a retry can help."""

from __future__ import annotations

import enum
from dataclasses import dataclass, field
from typing import Any

import grpc
from google.protobuf.message import DecodeError
from google.rpc import error_details_pb2, status_pb2

from ._errors import ClusterError, NotDone, NotFound, OutcomeUnknown
from ._proto import jobs_pb2
from ._values import to_seconds

_CODE_NAMES = {code.value[0]: code.name for code in grpc.StatusCode}
_BROKEN = {"UNAVAILABLE", "UNKNOWN", "CANCELLED", "INTERNAL", "ABORTED", "RESOURCE_EXHAUSTED"}
# gRPC reports these only if it had no connection on which to send the request.
_NEVER_SENT = ("failed to connect to all addresses", "DNS resolution failed", "errors resolving")


class Verdict(enum.Enum):
    REJECTED = enum.auto()  # The cluster rejected the request permanently.
    RETRY = enum.auto()  # The request had no effect, and a retry can succeed.
    UNANSWERED = enum.auto()  # The request may have taken effect.
    FOREIGN = enum.auto()  # Something other than a node, such as a proxy, rejected the request.


@dataclass
class Failure:
    verdict: Verdict
    code: str
    reason: str
    message: str
    from_cluster: bool = False
    path: str | None = None
    retry_after: float | None = None
    facts: dict[str, str] = field(default_factory=dict)

    def error(self, maybe_done: bool) -> ClusterError:
        """Returns the exception for a call that ends with this failure."""
        kind = OutcomeUnknown if maybe_done else NotFound if self.from_cluster and self.code == "NOT_FOUND" else NotDone
        return kind(self.message, self.code, self.reason, self.path, self.retry_after, self.facts)


def unreachable(message: str) -> Failure:
    return Failure(Verdict.RETRY, "UNAVAILABLE", "NO_NODE_REACHABLE", message)


def silent(address: str) -> Failure:
    return Failure(Verdict.UNANSWERED, "DEADLINE_EXCEEDED", "NO_ANSWER", f"{address} did not respond in time")


def _of_cluster(
    code: str, reason: str, message: str, path: str | None, retry_after: float | None, facts: dict[str, str]
) -> Failure:
    if code == "DEADLINE_EXCEEDED":
        verdict = Verdict.UNANSWERED
    elif code in ("UNAVAILABLE", "ABORTED") or (code == "RESOURCE_EXHAUSTED" and retry_after is not None):
        verdict = Verdict.RETRY
    else:
        verdict = Verdict.REJECTED
    return Failure(verdict, code, reason or code, message, True, path, retry_after, facts)


def of_item(error: jobs_pb2.ItemError) -> Failure:
    retry_after = to_seconds(error.retry_after) if error.HasField("retry_after") else None
    code = _CODE_NAMES.get(error.code, "UNKNOWN")
    return _of_cluster(code, error.reason, error.message, error.field or None, retry_after, dict(error.facts))


def of_rpc(error: Any, address: str) -> Failure:
    code, message = error.code().name, error.details() or ""
    info, retry, bad = error_details_pb2.ErrorInfo(), error_details_pb2.RetryInfo(), error_details_pb2.BadRequest()
    encoded = dict(error.trailing_metadata() or ()).get("grpc-status-details-bin", b"")
    try:
        for detail in status_pb2.Status.FromString(encoded).details:
            for target in (info, retry, bad):
                detail.Unpack(target)
    except DecodeError:
        info.Clear()
    if info.domain == "muster":
        path = bad.field_violations[0].field if bad.field_violations else None
        retry_after = to_seconds(retry.retry_delay) if retry.HasField("retry_delay") else None
        return _of_cluster(code, info.reason, message, path, retry_after, dict(info.metadata))
    if code == "UNAVAILABLE" and message.startswith(_NEVER_SENT):
        return unreachable(f"{address}: {message}")
    if code == "DEADLINE_EXCEEDED":
        return silent(address)
    if code in _BROKEN:
        return Failure(Verdict.UNANSWERED, code, "CONNECTION_BROKEN", f"{address}: {message}")
    return Failure(Verdict.FOREIGN, code, "NO_ANSWER", f"the response of {address} is not from Muster: {message}")
