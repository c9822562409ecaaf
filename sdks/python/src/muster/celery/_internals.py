"""Every call of Celery's and kombu's private API, and the differences between the supported versions.

Importing this module checks the installed versions, so that an unsuitable one is rejected before it takes a task.
"""

from __future__ import annotations

import contextvars
import importlib
import itertools
import math
import sys
import traceback
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any

import celery
import kombu
from billiard.einfo import ExceptionInfo
from celery import signals, states
from celery.exceptions import Reject, WorkerLostError

from ._errors import Unsupported

_OLDEST = (5, 5)
_VERSION = tuple(celery.version_info[:2])
_BEFORE_5_7 = _VERSION < (5, 7)

# The names that this module uses, and the methods that the transport and the backend override or wrap.
_REQUIRED = {
    "celery._state": "_get_active_apps _task_stack.stack get_current_worker_task",
    "celery.app.trace": "_signal_internal_error" if _BEFORE_5_7 else "",
    "celery.app.amqp": "" if _BEFORE_5_7 else "_callback_publish_retry AMQP._retry_publish",
    "celery.app.utils": "filter_hidden_settings " + ("maybe_sanitize_url" if _BEFORE_5_7 else "sanitize_url"),
    "celery.backends.base": "Backend._call_task_errbacks Backend._get_result_meta Backend._forget "
    "KeyValueStoreBackend._store_result KeyValueStoreBackend._get_task_meta_for KeyValueStoreBackend._save_group "
    "KeyValueStoreBackend._restore_group KeyValueStoreBackend._delete_group"
    + ("" if _BEFORE_5_7 else " Backend._fail_chain"),
    "celery.concurrency.base": "BasePool.on_apply",
    "celery.result": "AsyncResult._maybe_set_cache",
    "celery.worker.consumer": "Consumer.on_decode_error",
    "celery.worker.control": "Panel.data add_consumer",
    "celery.worker.request": "Request._already_cancelled Request._already_revoked Request._context Request.revoked "
    "Request.reject Request.on_accepted Request.on_success Request.on_failure Request.on_timeout",
    "celery.worker.state": "Persistent.db revoked should_stop should_terminate task_ready",
    "kombu": "Connection._info",
    "kombu.transport.virtual": "Channel._get Channel._lookup Channel._purge Channel._size Transport._deliver",
}


def _missing() -> Iterator[str]:
    for module, paths in _REQUIRED.items():
        for path in paths.split():
            try:
                owner = importlib.import_module(module)
                for name in path.split("."):
                    owner = getattr(owner, name)
            except (ImportError, AttributeError):
                yield f"{module}.{path}"


def _check() -> None:
    installed = f"Celery {celery.__version__} with kombu {kombu.__version__}"
    if _VERSION < _OLDEST:
        raise Unsupported(f"{installed}; install Celery 5.5, 5.6 or 5.7")
    if missing := ", ".join(_missing()):
        raise Unsupported(f"{installed}, which lacks {missing}; install Celery 5.5, 5.6 or 5.7, or a newer SDK")


_check()

from celery import _state  # noqa: E402
from celery.app import amqp, trace, utils  # noqa: E402
from celery.app.task import Context  # noqa: E402
from celery.worker import control  # noqa: E402
from celery.worker.consumer import Consumer  # noqa: E402

_sending_body = contextvars.ContextVar("sending_body", default=False)


def running_task() -> Any:
    """Returns the task that the worker is running in this thread, or None."""
    return _state.get_current_worker_task()


def running_requests() -> list[Any]:
    """Returns the requests of the running task and of the tasks that it is calling directly."""
    return [task.request for task in _state._task_stack.stack]


def active_apps() -> list[Any]:
    return list(_state._get_active_apps())


def worker_of(callback: Callable[[Any], None]) -> Any:
    """Returns Celery's consumer if this is the callback of its kombu consumer, which kombu does not pass on."""
    handler = getattr(getattr(callback, "__self__", None), "on_decode_error", None)
    owner = getattr(handler, "__self__", None)
    return owner if isinstance(owner, Consumer) else None


def state_file(worker: Any) -> Any:
    """Returns the shelf of `--statedb`, which writes its values back when the worker exits, or else an empty dict."""
    persistence = worker.controller._persistence
    return persistence.db if persistence else {}


def accepted_by(callback: Callable[[Any], None]) -> Any:
    """Returns the content types that the kombu consumer with this callback accepts."""
    return callback.__self__.accept  # type: ignore[attr-defined]


def queue_of(channel: Any, consumer_tag: str) -> str | None:
    return channel._tag_to_queue.get(consumer_tag)  # type: ignore[no-any-return]


def deliver(transport: Any, message: dict[str, Any], queue: str) -> None:
    """Passes a message to the consumer of a queue, if there is one."""
    if queue in transport._callbacks:
        transport._deliver(message, queue)


def mask_connection_info(mask: Callable[[dict[str, Any]], dict[str, Any]]) -> None:
    """Applies `mask` to kombu's description of a connection, which `inspect stats` and Flower show."""
    describe = kombu.Connection.info

    def info(self: Any) -> dict[str, Any]:
        return mask(describe(self)) if self.transport.driver_type == "muster" else dict(describe(self))

    # Kombu also pickles a connection by its description.
    kombu.Connection.__reduce__ = lambda self: (type(self), tuple(value for _, value in self._info()), None)
    kombu.Connection.info = info


def mask_settings(mask: Callable[[Any], Any]) -> None:
    """Makes `inspect conf` and `celery report` show the result of `mask` for a setting, unless that is None.

    Before 5.7, Celery shows `broker_read_url` and `broker_write_url` in full, and cannot parse several ports.
    """
    name = "maybe_sanitize_url" if _BEFORE_5_7 else "sanitize_url"
    hide, sanitize = utils.filter_hidden_settings, getattr(utils, name)

    def filter_hidden_settings(conf: Any) -> dict[Any, Any]:
        masked = {key: mask(value) for key, value in conf.items()}
        return masked | dict(hide({key: value for key, value in conf.items() if masked[key] is None}))

    utils.filter_hidden_settings = filter_hidden_settings
    setattr(utils, name, lambda url, *arguments, **options: mask(url) or sanitize(url, *arguments, **options))


def check_added_queues(check: Callable[[str], object]) -> None:
    """Makes the command `add_consumer` reply with the error of `check`, because a later error stops the worker."""
    add = control.Panel.data["add_consumer"]

    def add_consumer(state: Any, queue: str, *arguments: Any, **options: Any) -> Any:
        if state.consumer.connection.transport.driver_type == "muster":
            check(queue)
        return add(state, queue, *arguments, **options)

    control.Panel.data["add_consumer"] = add_consumer


def bound_queues(channel: Any, exchange: str, routing_key: str) -> list[str]:
    return sorted(channel._lookup(exchange, routing_key))


def result_meta(backend: Any, **fields: Any) -> dict[str, Any]:
    return dict(backend._get_result_meta(**fields))


def compresses_results(backend: Any) -> bool:
    return not _BEFORE_5_7 and bool(backend.compression)


def is_cached(result: Any) -> bool:
    return result._cache is not None


def cache_if_ready(result: Any, meta: dict[str, Any]) -> None:
    result._maybe_set_cache(meta)


def wait_limit(timeout: float | None) -> float:
    """Before 5.7, a timeout of 0 means that there is no limit."""
    return math.inf if timeout is None or (timeout == 0 and _BEFORE_5_7) else timeout


def is_cancelled(request: Any) -> bool:
    """Whether the worker has terminated the request's process, as it does in a cold shutdown."""
    return bool(request._already_cancelled)


def is_revoked(request: Any) -> bool:
    return bool(request._already_revoked)


def _frames() -> Iterator[FrameType]:
    return (frame for frame, _ in traceback.walk_stack(sys._getframe(1)))


def _callers() -> Iterator[tuple[str, str]]:
    """Yields the module and the name of each function on the stack, innermost first."""
    for frame in _frames():
        yield frame.f_globals.get("__name__", ""), frame.f_code.co_name


def unsent_header() -> Any:
    """Returns the group that Celery sends after the current call of the backend's `apply_chord`, or None.

    A wrapper of `chord.run` would miss a process's first chord, during which Celery imports the backend.
    """
    for frame, caller in itertools.pairwise(_frames()):
        if frame.f_code.co_name == "apply_chord" and caller.f_globals.get("__name__") == "celery.canvas":
            return caller.f_locals.get("header")
    return None


def is_sending_error_callback() -> bool:
    # Celery does not mark error callbacks, and has no signal that precedes them.
    return any(function == "_call_task_errbacks" for _, function in _callers())


def failed_task_id() -> str | None:
    """Returns the id of the task whose error callback Celery is sending. A callback's own `delay()` does not count."""
    callees: list[str] = []
    for frame in _frames():
        if frame.f_code.co_name == "_call_task_errbacks":
            # Celery calls the signature of a chain or group, which sends it.
            is_sent = callees[-1] == "apply_async" or callees[-2:] == ["apply_async", "__call__"]
            return str(frame.f_locals["request"].id) if is_sent else None
        callees.append(frame.f_code.co_name)
    return None


def is_sending_callback() -> bool:
    """Whether Celery is sending the next step of a chain, a linked task or a chord's body."""
    if not _BEFORE_5_7:
        return bool(amqp._callback_publish_retry.get())
    if _sending_body.get():
        return True
    for (module, function), caller in itertools.pairwise(_callers()):
        if caller == ("celery.app.builtins", "unlock_chord"):
            return function == "delay"
        if caller == ("celery.app.trace", "trace_task"):
            # Celery 5.6.3 moved these calls into a function.
            return function == "_dispatch_callbacks_and_chain" or (module, function) == ("celery.canvas", "apply_async")
    return False


def send_as_callback(app: Any, send: Callable[[Any], Any], argument: Any) -> None:
    if not _BEFORE_5_7:
        app.amqp._retry_publish(send, argument)
        return
    token = _sending_body.set(True)
    try:
        send(argument)
    finally:
        _sending_body.reset(token)


def revoke_chain(backend: Any, request: Any, error: Exception) -> None:
    """Revokes the later steps of a revoked task's chain, and notifies their chords."""
    if _BEFORE_5_7:
        # The task's own chord has already been notified.
        request = Context(vars(request), chord=None)
        backend.mark_as_failure(request.id, error, request=request, call_errbacks=False, state=states.REVOKED)
    else:
        backend._fail_chain(request.chain, error, state=states.REVOKED)


def complete_failure(request: Any, info: Any, error: BaseException) -> Any:
    """Returns the argument for `on_failure`, which before 5.7 records neither a final `Reject` nor a `SystemExit`."""
    if _BEFORE_5_7 and isinstance(error, SystemExit | KeyboardInterrupt):
        try:
            raise WorkerLostError(f"Worker exited prematurely: {error!r}.")
        except WorkerLostError:
            info = ExceptionInfo()
    if _BEFORE_5_7 and isinstance(error, Reject) and not error.requeue:
        task = request.task
        task.backend.mark_as_failure(request.id, error, request=request._context, store_result=request.store_errors)
        details = {"args": request.args, "kwargs": request.kwargs, "traceback": info.traceback, "einfo": info}
        signals.task_failure.send(task, task_id=request.id, exception=error, **details)
    return info


def pass_late_rejections(is_ours: Callable[[dict[str, Any]], bool]) -> None:
    """Lets a `Reject` that is raised after the task's function reach the worker, if `is_ours` accepts the request.

    Before 5.6.3, Celery would store a failure and call the error callbacks, although the task runs again.
    """
    if not _BEFORE_5_7:
        return
    signal_error = trace._signal_internal_error

    def on_error(task: Any, id: str, args: Any, kwargs: Any, request: Any, error: Exception) -> None:
        if isinstance(error, Reject) and is_ours(request or {}):
            raise error
        signal_error(task, id, args, kwargs, request, error)

    trace._signal_internal_error = on_error
