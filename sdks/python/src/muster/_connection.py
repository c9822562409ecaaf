"""Makes calls with retries and failover, and prepares jobs for sending."""

from __future__ import annotations

import functools
import os
import time
from collections.abc import Callable, Iterable
from typing import Any, TypeVar

import grpc
from google.protobuf.message import Message

from . import _status, _unset
from . import _values as check
from ._codec import Codec
from ._errors import InvalidArgument, NotDone, needs_level_6
from ._nodes import Nodes, backoff
from ._ops import Call, Op
from ._options import NewJob, level_6_option, with_hooks
from ._proto import admin_pb2
from ._proto import jobs_pb2 as pb
from ._settings import Config, Settings
from ._status import Failure, Verdict

M = TypeVar("M", bound=Message)

_READS = ("Get", "List", "Wait", "Explain", "Preview", "CreateWatchToken", "ReadRecords")
# These requests identify their own retries, by job id, signal id or fence. Other changes carry a request id.
_SELF_IDENTIFYING = (
    "Enqueue",
    "KeepStep",
    "OpenSteps",
    "SignalJob",
    "SignalWithStart",
    "ConfirmStart",
    "ExtendBatch",
    "Heartbeat",
    "ReportAttempt",
)
# A large request gets more time: resending it too early would congest the link that it is waiting for.
_SLOWEST_BYTES_PER_SECOND = 400_000
# Channels inherited through fork. Closing them would disturb the parent's connections, so they are never released.
_inherited: list[Nodes] = []


class Connection:
    def __init__(self, settings: Settings) -> None:
        self.enqueue_hooks: list[Callable[[str, dict[str, str]], None]] = []
        # Set by `muster.testing` to respond in place of a cluster.
        self.intercept: Callable[[Any, str | None], Op[Any]] | None = None
        #: The address of the test server that replaces the configured cluster.
        self.redirected_to: str | None = None
        self._settings: Settings = {}
        self._config: Config | None = None
        self._nodes: tuple[int, Nodes] | None = None
        self.configure(settings)

    def configure(self, settings: Settings) -> None:
        for name in settings.keys() - Settings.__annotations__.keys():
            raise InvalidArgument(name, f"unknown setting; the settings are {', '.join(Settings.__annotations__)}")
        merged: Settings = {**self._settings, **settings}
        if settings:
            Config(merged)
        self.close()
        # The environment is read on first use, because applications often load it after their imports.
        self._settings, self._config = merged, None

    def redirect(self, address: str | None) -> None:
        self.close()
        self.redirected_to, self._config = address, None

    def close(self) -> None:
        if self._nodes and self._nodes[0] != os.getpid():
            _inherited.append(self._nodes[1])
        self._nodes = None
        self._has_level_6 = False

    @property
    def config(self) -> Config:
        if self._config is None:
            self._config = Config(self._settings, self.redirected_to)
        return self._config

    @property
    def nodes(self) -> Nodes:
        """The nodes and channels of this process."""
        current = self._nodes
        if current is None or current[0] != os.getpid():
            self.close()
            self._nodes = current = (os.getpid(), Nodes(self.config))
        return current[1]

    def codec(self, tenant: str | None, kind: str) -> Codec:
        return Codec(self.config.keyring, tenant or self.config.tenant or "", kind)

    def prepare(self, job: NewJob[Any], distinction: str | None = None, tenant: str | None = None) -> pb.JobSpec:
        """Copies a job, applies the enqueue hooks and encrypts the payload.

        Without `distinction`, the job is enqueued directly and gets the id and nonce that all retries share.
        Otherwise the cluster assigns its id later, and `distinction` identifies the enclosing call.
        """
        spec = pb.JobSpec()
        spec.CopyFrom(check.instance("job", job, NewJob)._spec)
        if distinction is None:
            distinction = spec.id = spec.id or check.new_id()
            spec.nonce = int.from_bytes(os.urandom(8), "little") or 1
        tenant = spec.tenant or tenant
        if spec.HasField("on_failure") and not spec.on_failure.HasField("payload"):
            spec.on_failure.payload.CopyFrom(spec.payload)
            if _unset.KEY in spec.metadata:
                spec.on_failure.metadata[_unset.KEY] = spec.metadata[_unset.KEY]
        for part in with_hooks(spec):
            unset = part.metadata.pop(_unset.KEY) if _unset.KEY in part.metadata else ""
            if self.enqueue_hooks:
                metadata = dict(part.metadata)
                for hook in self.enqueue_hooks:
                    hook(part.kind, metadata)
                part.metadata.clear()
                part.metadata.update(check.pairs("metadata", metadata))
            if unset or self.config.keyring:
                codec, call = self.codec(tenant, part.kind), part.idempotency_key or distinction
                if unset:
                    # The entry contains field names and a checksum of the plain payload.
                    encrypt = functools.partial(codec.encrypt_metadata, distinction=call)
                    _unset.attach(part, unset, encrypt, self.config.unset_in_payload)
                codec.encrypt_payload(part.payload, call)
        return spec

    def check_options(self, specs: Iterable[pb.JobSpec]) -> Op[None]:
        """Rejects jobs with an option that the cluster could ignore, as the nodes of release 0.4 do."""
        if option := next(filter(None, map(level_6_option, specs)), None):
            yield from self.require_level_6(option)

    def require_level_6(self, feature: str) -> Op[None]:
        if self.intercept or self._has_level_6:
            return
        try:
            level = (yield from self.call(admin_pb2.GetUpgradeRequest(), admin_pb2.GetUpgradeResponse)).level
        except NotDone as error:
            if error.code not in ("PERMISSION_DENIED", "UNIMPLEMENTED"):
                raise
            # Every key may read the status, but it can lag behind an upgrade.
            level = (yield from self.call(admin_pb2.GetStatusRequest(), admin_pb2.GetStatusResponse)).feature_level
        if level < 6:
            raise needs_level_6(feature)
        self._has_level_6 = True

    def call(self, request: Message, response: type[M], tenant: str | None = None, wait: float = 0) -> Op[M]:
        """Makes a unary call. `wait` is how long the node may hold the call open, as in `WaitJob`."""
        deadline = time.monotonic() + self.config.timeout + wait
        return (yield from self.call_until(deadline, request, response, tenant, wait))[0]

    def call_until(
        self,
        deadline: float,
        request: Message,
        response: type[M],
        tenant: str | None = None,
        wait: float = 0,
        final: tuple[str, ...] = (),
    ) -> Op[tuple[M, bool]]:
        """Returns the response, and whether an earlier attempt without a response may have taken effect.

        An error with one of the reasons in `final` is not retried, even if it is temporary.
        """
        if self.intercept:
            return (yield from self.intercept(request, tenant)), False
        nodes, name = self.nodes, type(request).__name__
        # `OpenSteps` only waits if it has no steps.
        writes = not name.startswith(_READS) and not (wait and name == "OpenStepsRequest")
        identified = writes and not name.startswith(_SELF_IDENTIFYING)
        metadata = (("muster-request-id", check.new_id()),) if identified else ()
        if name == "EnqueueManyRequest":
            metadata = (("muster-divisible", "true"),)
        attempt_timeout = wait or self.config.attempt_timeout + request.ByteSize() // _SLOWEST_BYTES_PER_SECOND
        failure = _status.unreachable("the timeout expired before a node could be contacted")
        maybe_done, retries = False, 0
        while time.monotonic() < deadline:
            connected = yield from nodes.connect(deadline)
            if isinstance(connected, Failure):
                # An attempt that the deadline cut short is less informative than the failure before it.
                failure = connected if time.monotonic() < deadline or not retries else failure
                retries += 1
                continue
            node, channel = connected
            timeout = min(attempt_timeout, deadline - time.monotonic())
            if timeout <= 0:
                break
            try:
                method = channel.method(type(request), response)
                result = yield Call(
                    method, request, timeout, self.config.metadata(tenant) + metadata, bool(wait) and not writes
                )
            except grpc.RpcError as error:
                failure = _status.of_rpc(error, node.address)
            else:
                nodes.succeeded(node)
                return result, maybe_done
            maybe_done |= writes and failure.verdict in (Verdict.UNANSWERED, Verdict.FOREIGN)
            if failure.verdict in (Verdict.REJECTED, Verdict.FOREIGN) or failure.reason in final:
                break
            retries += 1
            if failure.retry_after is None:
                nodes.failed(node, failure)
            if failure.from_cluster:
                pause = backoff(retries, 0.01, 0.5) if failure.retry_after is None else failure.retry_after
                if time.monotonic() + pause >= deadline:
                    break
                yield pause
        raise failure.error(maybe_done)
