"""The kombu transport, which sends each task message as a job."""

from __future__ import annotations

import collections
import contextlib
import os
import warnings
from collections.abc import Callable, Iterator
from typing import Any

from celery import current_app
from kombu.exceptions import OperationalError
from kombu.transport import virtual
from kombu.utils import json

from .. import __version__
from .. import _values as check
from .._errors import ClusterError, DecryptionError, InvalidArgument, MusterError
from .._ops import run
from .._proto import jobs_pb2 as pb
from . import _message, _outcomes
from ._config import Config
from ._leases import Fetcher, Lease


class Unsupported(MusterError, NotImplementedError):
    """The application uses a feature of Celery that the Muster transport does not provide."""

    def __str__(self) -> str:
        return f"the Muster transport does not support {self.args[0]}"


@contextlib.contextmanager
def _broker_errors() -> Iterator[None]:
    # The client has already retried with the same job id. A retry by kombu could create a duplicate, so the error
    # is not one of the transport's `connection_errors`.
    try:
        yield
    except ClusterError as error:
        raise OperationalError(str(error)) from error


class Channel(virtual.Channel):
    def __init__(self, connection: Transport, **options: Any) -> None:
        super().__init__(connection, **options)
        self._config = connection.config
        self._receivers: dict[str, Callable[[Any], None]] = {}
        self._inbox: collections.deque[Lease | Exception] = collections.deque()
        self._fetcher: Fetcher | None = None

    def basic_publish(self, message: dict[str, Any], exchange: str, routing_key: str, **_: Any) -> None:
        if "task" in message["headers"] and "id" in message["headers"]:
            self._send_task(message, exchange, routing_key)
        elif exchange.endswith(".pidbox"):
            self._revoke(message)
        elif exchange and routing_key.startswith("task."):
            warnings.warn("Muster discards Celery's task events; use its dashboard and metrics", stacklevel=1)
        elif not (exchange and routing_key.startswith("worker.")):
            raise Unsupported("messages other than tasks with task_protocol 2, such as the replies of rpc://")

    def _send_task(self, message: dict[str, Any], exchange: str, routing_key: str) -> None:
        message["properties"]["delivery_info"].update(exchange=exchange, routing_key=routing_key)
        number = message["properties"]["priority"]
        priority = self._config.priorities.get(number)
        if number and priority is None:
            warnings.warn(f"Muster ignores priority {number}; add it to the transport option priorities", stacklevel=1)
        jobs = [_message.to_job(message, queue, priority) for queue in self._route(exchange, routing_key)]
        with _broker_errors():
            self._config.client.enqueue_many(jobs, atomic=True)

    def _route(self, exchange: str, routing_key: str) -> list[str]:
        if exchange:
            # The cluster does not store bindings, so the producer must know all of them.
            for queue in list(current_app.amqp.queues.values()):
                queue(self).declare()
            if self.typeof(exchange).type == "fanout":
                raise Unsupported(f"broadcast queues and fanout exchanges, such as {exchange!r}")
        queues = sorted(self._lookup(exchange, routing_key))
        if not queues:
            raise InvalidArgument("routing_key", f"task_queues binds no queue to {routing_key!r} on {exchange!r}")
        return queues

    def _revoke(self, message: dict[str, Any]) -> None:
        command = json.loads(message["body"])
        if command["method"] != "revoke":
            raise Unsupported(f"the remote control command {command['method']!r}")
        if command["arguments"].get("terminate") or command.get("reply_to") or command.get("destination"):
            raise Unsupported("revoke with terminate, reply or destination")
        ids = command["arguments"]["task_id"]
        for task_id in ids if isinstance(ids, list) else [ids]:
            # An empty id would match every job.
            self._cancel(pb.JobFilter(correlation_id=check.text("task_id", task_id, 1_000, 1)))

    def _purge(self, queue: str) -> int:
        waiting = [pb.JOB_STATE_SCHEDULED, pb.JOB_STATE_AVAILABLE, pb.JOB_STATE_RETRYING]
        return self._cancel(pb.JobFilter(queue=check.name("queue", queue), states=waiting))

    def _cancel(self, jobs: pb.JobFilter) -> int:
        request, count = pb.CancelJobsRequest(filter=jobs), 0
        while True:
            with _broker_errors():
                response = run(self._config.client._connection.call(request, pb.CancelJobsResponse))
            count += response.cancelled
            request.page_token = response.next_page_token
            if not request.page_token:
                return count

    def _get(self, queue: str, timeout: float | None = None) -> None:
        raise Unsupported("reading messages outside a Celery worker")

    def basic_consume(
        self, queue: str, no_ack: bool, callback: Callable[[Any], None], consumer_tag: str, **options: Any
    ) -> None:
        hub = self.connection.hub
        if hub is None:
            raise Unsupported("the gevent and eventlet pools, event monitors, rpc:// or other kombu consumers")
        self._receivers[check.name("queue", queue)] = callback
        super().basic_consume(queue, no_ack, callback, consumer_tag, **options)
        if self._fetcher is None:
            # The pipe holds one byte per item in the inbox, which wakes the worker's event loop.
            reader, writer = os.pipe()
            self._reader, self._writer = open(reader, "rb", 0), open(writer, "wb", 0)  # noqa: SIM115
            hub.add_reader(self._reader, self._receive)
            qos = self.qos
            self._fetcher = Fetcher(self._config, self._active_queues, lambda: qos.prefetch_count, self._post)

    def _post(self, item: Lease | Exception) -> None:
        self._inbox.append(item)
        self._writer.write(b"\0")

    def _receive(self) -> None:
        self._reader.read(1)
        lease = self._inbox.popleft()
        if isinstance(lease, Exception):
            raise lease
        if lease.report.done():
            return
        try:
            message = _outcomes.Message(_message.from_job(lease.job, lease.codec), self, lease)
            self._receivers[lease.job.queue](message)
            _outcomes.settle_discarded(message)
        except DecryptionError as error:
            # Another worker may have the key.
            lease.fail(type(error).__name__, str(error), retry=not error.altered)
        except Exception as error:
            _outcomes.fail(lease, error)

    def basic_ack(self, delivery_tag: int, multiple: bool = False) -> None:
        """Does nothing, because a job finishes with the outcome of its task."""

    def basic_reject(self, delivery_tag: int, requeue: bool = False) -> None:
        """Does nothing, because a job finishes with the outcome of its task."""

    def basic_cancel(self, consumer_tag: str) -> None:
        super().basic_cancel(consumer_tag)
        if self._fetcher and not self._active_queues:
            self._fetcher.stop()

    def close(self) -> None:
        super().close()
        fetcher, self._fetcher = self._fetcher, None
        if fetcher:
            fetcher.close()


class Transport(virtual.Transport):
    Channel = Channel
    driver_type = driver_name = "muster"
    can_parse_url = True
    implements = virtual.Transport.implements.extend(asynchronous=True)

    def __init__(self, client: Any, **options: Any) -> None:
        super().__init__(client, **options)
        if str(client.hostname).startswith("muster"):
            raise InvalidArgument("broker_url", "not used; set address in broker_transport_options, or MUSTER_ADDRESS")
        self.config = Config(client.transport_options)
        self.hub: Any = None

    @property
    def default_connection_params(self) -> dict[str, Any]:
        """Is empty, so that kombu does not warn about a missing host name."""
        return {}

    def register_with_event_loop(self, connection: Any, loop: Any) -> None:
        self.hub = loop

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        return f"muster+{self.config.client._connection.config.addresses[0]}"

    def driver_version(self) -> str:
        return __version__
