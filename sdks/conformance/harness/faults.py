"""The ways in which the scripted node can fail a request."""

import enum
from dataclasses import dataclass, field
from typing import Any, NoReturn, TypeAlias

import grpc
from google.protobuf.duration_pb2 import Duration
from google.protobuf.json_format import MessageToDict
from google.rpc import error_details_pb2, status_pb2

from muster._proto import jobs_pb2

_HTTP_STATUS = {"DEADLINE_EXCEEDED": 504, "PERMISSION_DENIED": 403, "RESOURCE_EXHAUSTED": 429, "UNAVAILABLE": 503}


class Loss(enum.Enum):
    """The request arrives, but no response does."""

    DISCONNECT = enum.auto()
    SILENCE = enum.auto()


@dataclass
class Rejection(Exception):
    """An error that the cluster itself reports. `code` is the name of a gRPC status code."""

    code: str
    reason: str
    retry_after: int | None = None
    message: str = ""
    facts: dict[str, str] = field(default_factory=dict)

    def _details(self) -> list[Any]:
        details: list[Any] = [error_details_pb2.ErrorInfo(domain="muster", reason=self.reason, metadata=self.facts)]
        if self.retry_after is not None:
            details.append(error_details_pb2.RetryInfo(retry_delay=Duration(seconds=self.retry_after)))
        return details

    def abort(self, context: grpc.ServicerContext) -> NoReturn:
        code = grpc.StatusCode[self.code]
        status = status_pb2.Status(code=code.value[0], message=self.message or self.reason)
        for detail in self._details():
            status.details.add().Pack(detail)
        context.set_trailing_metadata((("grpc-status-details-bin", status.SerializeToString()),))
        context.abort(code, self.message or self.reason)

    def as_json(self) -> tuple[int, object]:
        details = [{"type": item.DESCRIPTOR.full_name, "debug": MessageToDict(item)} for item in self._details()]
        return _HTTP_STATUS.get(self.code, 400), {
            "code": self.code.lower(),
            "message": self.message or self.reason,
            "details": details,
        }

    def as_item(self) -> jobs_pb2.ItemError:
        delay = None if self.retry_after is None else Duration(seconds=self.retry_after)
        return jobs_pb2.ItemError(code=grpc.StatusCode[self.code].value[0], reason=self.reason, retry_after=delay)


class ProxyError(Rejection):
    """An error without the cluster's details. gRPC libraries map a proxy's HTTP status to such an error."""

    def _details(self) -> list[Any]:
        return []


Fault: TypeAlias = Loss | Rejection

BAD_GATEWAY = ProxyError("UNAVAILABLE", "Bad Gateway")
TOO_LARGE = ProxyError("UNKNOWN", "Content Too Large")
NO_LEADER = Rejection("UNAVAILABLE", "NO_LEADER")
LEASE_LOST = Rejection("FAILED_PRECONDITION", "LEASE_LOST")
SESSION_CLOSED = Rejection("FAILED_PRECONDITION", "SESSION_CLOSED")
