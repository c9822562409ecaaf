"""Connects the fetcher's thread to the main loop of a Celery worker."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Any

from celery.concurrency import prefork

from .._errors import DecryptionError
from . import _failed_chords, _legacy_ping, _message, _outcomes, _revocations  # noqa: F401 (the first uses signals)
from ._admission import Admission
from ._config import Config
from ._kinds import Kinds, has_custom_strategy
from ._leases import Fetcher, Lease, Poller
from ._outages import handling_task
from ._reconciler import Reconciler, run_outcome_job
from ._worker_loop import WorkerLoop


class Consumer:
    """`worker` is Celery's consumer, and `queues` is a live view of the channel's queues."""

    def __init__(self, channel: Any, config: Config, worker: Any, loop: WorkerLoop, queues: Collection[str]) -> None:
        self._channel = channel
        self._config = config
        self._worker = worker
        self.receivers: dict[str, Callable[[Any], None]] = {}
        #: The messages that a custom strategy has received and not yet acknowledged, by delivery tag.
        self._unacknowledged: dict[int, _outcomes.Message] = {}
        _revocations.use_state_file(worker)
        loop.listen()
        qos = channel.qos
        separate_processes = isinstance(worker.pool, prefork.TaskPool)
        _outcomes.wrap_tracer(worker.pool, separate_processes)
        self.fetcher = Fetcher(
            config,
            queues,
            prefetch=lambda: qos.prefetch_count,
            pool_size=self._pool_size,
            kinds=Kinds(worker.app.tasks),
            deliver=lambda item: loop.post(lambda: self._receive(item)),
            separate_processes=separate_processes,
        )
        self._admission = Admission(self.fetcher, worker, loop.post, self._deliver)
        revocations = _revocations.Revocations(config.client._connection, loop.post)
        self._reconciler = Reconciler(config, queues, self.fetcher)
        pollers: list[Poller] = [self._reconciler, revocations]
        if worker.app.conf.worker_enable_remote_control:
            pollers.append(_legacy_ping.Responder(config, worker, loop.round_trip))
        self.fetcher.start(revocations.read, pollers)

    def _pool_size(self) -> int:
        # An autoscaler adds processes only for the tasks that Celery has received.
        autoscaler = getattr(self._worker.controller, "autoscaler", None)
        size: int = autoscaler.max_concurrency if autoscaler else self._worker.pool.num_processes
        return size

    def _receive(self, item: Lease | Exception) -> None:
        if isinstance(item, Exception):
            raise item
        if item.job.schema_version == _message.VERSION:
            self._admission.add(item)
        elif item.start():
            with handling_task():
                run_outcome_job(self._config, self._worker, self._channel, item, self._reconciler.copies)

    def _deliver(self, lease: Lease) -> None:
        try:
            payload = _message.from_job(lease.job, lease.codec)
            message = _outcomes.Message(payload, self._channel, lease, self._config.client._connection)
            _revocations.prepare_check(message)
            task = self._worker.app.tasks.get(message.headers.get("task"))
            if task is not None and has_custom_strategy(task):
                self._deliver_to_custom_strategy(message)
            else:
                with handling_task():
                    self.receivers[lease.job.queue](message)
                _outcomes.settle_discarded(message)
        except DecryptionError as error:
            # Another worker may have the key.
            lease.fail(type(error).__name__, str(error), retry=not error.altered)
        except Exception as error:
            lease.fail_with(error)

    def _deliver_to_custom_strategy(self, message: _outcomes.Message) -> None:
        # Celery acknowledges a message that it cannot decode, which must not count as a success.
        message.accept = self._worker.task_consumer.accept
        message.decode()
        lease = message.lease
        lease.custom_strategy = True
        # The strategy can run the task at any time and without notice, so the job cannot be withdrawn.
        if lease.start():
            self._unacknowledged[message.delivery_tag] = message
            lease.report.add_done_callback(lambda _: self._unacknowledged.pop(message.delivery_tag, None))
            self.receivers[lease.job.queue](message)

    def acknowledge(self, delivery_tag: int) -> None:
        if message := self._unacknowledged.get(delivery_tag):
            _outcomes.settle_acknowledged(message)

    def reject(self, delivery_tag: int, requeue: bool) -> None:
        if message := self._unacknowledged.get(delivery_tag):
            _outcomes.settle_rejected(message, requeue)
