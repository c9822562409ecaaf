"""The kombu transport, which sends each task message as a job."""

from __future__ import annotations

import warnings
from collections.abc import Callable, Iterator
from functools import cached_property
from typing import Any

from celery import Celery, current_app
from celery.utils.nodenames import WORKER_DIRECT_EXCHANGE, worker_direct
from google.protobuf.message import Message
from kombu import serialization
from kombu.transport import virtual

from .. import __version__
from .. import _values as check
from .._errors import InvalidArgument
from .._frameworks import kind_of
from .._ops import run
from .._proto import jobs_pb2 as pb
from . import _internals, _ping, _url
from ._config import broker_config, own_options
from ._consumer import Consumer
from ._errors import Unsupported, broker_errors
from ._message import VERSION
from ._outages import outlast_outage
from ._publisher import publish
from ._records import PAGE_SIZE


class Channel(virtual.Channel):
    from_transport_options = ()

    def __init__(self, connection: Transport, **options: Any) -> None:
        super().__init__(connection, **options)
        self._config = connection.config
        self._consumer: Consumer | None = None
        #: The worker's queues, by consumer tag.
        self._queues: dict[str, str] = {}
        self._pings: dict[str, _ping.Ping] = {}

    def basic_publish(self, message: dict[str, Any], exchange: str, routing_key: str, **_: Any) -> None:
        if "task" in message["headers"] and "id" in message["headers"]:
            message["properties"]["delivery_info"].update(exchange=exchange, routing_key=routing_key)
            publish(self, self._config, message, self._route(exchange, routing_key))
        elif exchange.endswith(".pidbox"):
            self._control(message, exchange)
        elif any(exchange == app.conf.event_exchange for app in self.connection.apps):
            # Every worker sends events about itself, even if the application has not asked for any.
            if not routing_key.startswith("worker."):
                warnings.warn("Muster discards Celery's task events; use its dashboard and metrics", stacklevel=1)
        elif message["properties"].keys() >= {"correlation_id", "reply_to"}:
            raise Unsupported("task_protocol 1; remove that setting to use task_protocol 2")
        else:
            raise Unsupported("messages other than tasks, such as the replies of rpc://")

    def _route(self, exchange: str, routing_key: str) -> list[str]:
        if exchange == WORKER_DIRECT_EXCHANGE.name:
            return [_queue_name(worker_direct(routing_key).name)]
        if exchange:
            # The cluster does not store bindings, so the producer must know all of them.
            for queue in [queue for app in self.connection.apps for queue in list(app.amqp.queues.values())]:
                queue(self).declare()
            if self.typeof(exchange).type == "fanout":
                raise Unsupported(f"broadcast queues and fanout exchanges, such as {exchange!r}")
        queues = _internals.bound_queues(self, exchange, routing_key)
        if not queues:
            raise InvalidArgument("routing_key", f"task_queues binds no queue to {routing_key!r} on {exchange!r}")
        return [_queue_name(queue) for queue in queues]

    def _control(self, message: dict[str, Any], exchange: str) -> None:
        content_type = message["content-type"]
        command = serialization.loads(message["body"], content_type, message["content-encoding"], [content_type])
        if command["method"] == "ping":
            _ping.send(self._config, command, exchange, content_type)
        elif command["method"] == "revoke":
            self._revoke(command)
        else:
            raise Unsupported(f"the remote control command {command['method']!r}; only ping and revoke are available")

    def _revoke(self, command: dict[str, Any]) -> None:
        if command["arguments"].get("terminate") or command.get("reply_to") or command.get("destination"):
            raise Unsupported("revoke with terminate, reply or destination")
        ids = command["arguments"]["task_id"]
        for task_id in ids if isinstance(ids, list) else [ids]:
            # An empty id would match every job.
            jobs = pb.JobFilter(correlation_id=check.text("task_id", task_id, 1_000, 1))
            list(self._pages(pb.CancelJobsRequest(filter=jobs), pb.CancelJobsResponse))

    def _purge(self, queue: str) -> int:
        if queue.endswith(".pidbox"):
            # Kombu deletes the reply queue of a ping, which has no jobs.
            self._pings.pop(queue, None)
            return 0
        waiting = [pb.JOB_STATE_SCHEDULED, pb.JOB_STATE_AVAILABLE, pb.JOB_STATE_RETRYING]
        request = pb.ListJobsRequest(queue=check.name("queue", _queue_name(queue)), states=waiting, page_size=PAGE_SIZE)
        count = 0
        # A filter cannot select the schema version, which distinguishes Celery's tasks from the queue's other jobs.
        for page in self._pages(request, pb.ListJobsResponse):
            if ids := [job.id for job in page.jobs if job.schema_version == VERSION]:
                count += self._call(pb.CancelJobsRequest(ids=ids), pb.CancelJobsResponse).cancelled
        return count

    def _pages(self, request: pb.ListJobsRequest | pb.CancelJobsRequest, response: Any) -> Iterator[Any]:
        while True:
            yield (page := self._call(request, response))
            request.page_token = page.next_page_token
            if not request.page_token:
                return

    def _call(self, request: Message, response: Any) -> Any:
        connection = self._config.client._connection
        with broker_errors():
            return outlast_outage(connection, lambda: run(connection.call(request, response)))

    def _get(self, queue: str, timeout: float | None = None) -> dict[str, Any]:
        if queue not in self._pings:
            raise Unsupported("reading messages outside a Celery worker")
        return self._pings[queue].next_reply()

    def basic_consume(
        self, queue: str, no_ack: bool, callback: Callable[[Any], None], consumer_tag: str, **options: Any
    ) -> None:
        worker = _internals.worker_of(callback)
        if ping := _ping.take_sent(queue):
            self._pings[queue] = ping
        elif worker and not worker.hub:
            raise Unsupported("the gevent and eventlet pools; use --pool prefork, threads or solo")
        elif worker:
            self._queues[consumer_tag] = name = check.name("queue", _queue_name(queue))
            self._consumer = self._consumer or Consumer(self, self._config, worker, self._queues.values())
            self._consumer.receivers[name] = callback
        elif not self.connection.in_worker:
            raise Unsupported("event monitors such as Flower, rpc:// or other kombu consumers")
        super().basic_consume(queue, no_ack, callback, consumer_tag, **options)

    def basic_ack(self, delivery_tag: int, multiple: bool = False) -> None:
        if self._consumer:
            self._consumer.acknowledge(delivery_tag)

    def basic_reject(self, delivery_tag: int, requeue: bool = False) -> None:
        if self._consumer:
            self._consumer.reject(delivery_tag, requeue)

    def basic_cancel(self, consumer_tag: str) -> None:
        super().basic_cancel(consumer_tag)
        self._queues.pop(consumer_tag, None)
        if self._consumer and not self._queues:
            self._consumer.fetcher.stop()

    def close(self) -> None:
        super().close()
        consumer, self._consumer = self._consumer, None
        if consumer:
            consumer.fetcher.close()


def _queue_name(name: str) -> str:
    """Converts the name of a `worker_direct` queue, which Celery derives from a node name such as `celery@host`."""
    is_direct = "@" in name and name.endswith(worker_direct("").name)
    return kind_of(name.replace("@", "-at-")) if is_direct else name


class Transport(virtual.Transport):
    Channel = Channel
    driver_type = driver_name = "muster"
    can_parse_url = True
    implements = virtual.Transport.implements.extend(asynchronous=True)

    def __init__(self, client: Any, **options: Any) -> None:
        super().__init__(client, **options)
        self.config = broker_config(client)
        # Only the replies to a ping are polled by kombu. This replaces the option of the same name.
        self.polling_interval = 0.1
        self.in_worker = False

    @property
    def default_connection_params(self) -> dict[str, Any]:
        """Is empty, so that kombu does not warn about a missing host name."""
        return {}

    @cached_property
    def apps(self) -> list[Celery]:
        """The applications that use this broker. `current_app` is not one of them in most threads of a producer."""

        def broker(connection: Any) -> object:
            url = connection.hostname if _url.is_muster(connection.hostname) else None
            return connection.transport_cls, url, own_options(connection.transport_options)

        apps = [app for app in _internals.active_apps() if app.configured]
        return [app for app in apps if broker(app.connection_for_write()) == broker(self.client)] or [current_app]

    def register_with_event_loop(self, connection: Any, loop: Any) -> None:
        self.in_worker = True

    def drain_events(self, connection: Any, timeout: float | None = None) -> None:
        # The timeout of a ping starts when the workers have had time to find it.
        super().drain_events(connection, None if timeout is None else timeout + _ping.POLL_SECONDS)

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        return self.config.as_uri(include_password, mask)

    def driver_version(self) -> str:
        return __version__
