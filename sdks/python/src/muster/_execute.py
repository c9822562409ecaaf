"""Runs one attempt and converts its result or exception into a report."""

from __future__ import annotations

import asyncio
import contextlib
import threading
import traceback
from collections.abc import Iterator
from typing import Any

from . import _results, _tracing
from . import _values as check
from ._app import App
from ._compensation import step_failures
from ._context import CURRENT, Context
from ._errors import InvalidArgument
from ._handler import Handler
from ._logs import DEBUG_LEVEL
from ._ops import arun, run
from ._outcomes import (
    Permanent,
    ResultInvalid,
    ResultTooLarge,
    Retry,
    Snooze,
    Suspended,
    Throttled,
    exception_error,
    implied_snooze,
    unwrap,
)
from ._proto import workers_pb2 as pb

# The limit on a result, after encryption.
_RESULT_BYTES_MAX = 256 << 10


def _observed(context: Context) -> contextlib.AbstractContextManager[object]:
    """Covers an attempt with its span and, in debug mode, with debug logging."""
    span = _tracing.process(context._job, encrypted=context._connection.config.keyring is not None)
    return _debugged(span) if context.debug else span


@contextlib.contextmanager
def _debugged(span: contextlib.AbstractContextManager[object]) -> Iterator[None]:
    with span, DEBUG_LEVEL:
        yield


def execute(app: App, handler: Handler, context: Context) -> Any:
    """Raises `Suspended` if the job is suspended, even if the handler or a middleware has caught that exception."""
    token, context._thread = CURRENT.set(context), threading.get_ident()
    try:
        with _observed(context):
            if not app._middleware:
                return _call(handler, context)
            with contextlib.ExitStack() as stack:
                _enter_middleware(app, context, stack)
                return _call(handler, context)
    finally:
        CURRENT.reset(token)


def _call(handler: Handler, context: Context) -> Any:
    try:
        result = handler.call(context)
        if context._step_state:
            run(context._step_state.finish())
        return result
    except BaseException as error:
        if context._step_state and _needs_drain(context, error):
            run(context._step_state.suspension.drain())
        raise
    finally:
        context._raise_if_suspended()


def _needs_drain(context: Context, error: BaseException) -> bool:
    return isinstance(error, Exception) or (context._stop_reason is not None and not isinstance(error, GeneratorExit))


async def aexecute(app: App, handler: Handler, context: Context) -> Any:
    token, context._thread = CURRENT.set(context), threading.get_ident()
    try:
        with _observed(context), contextlib.ExitStack() as stack:
            if app._middleware:
                _enter_middleware(app, context, stack)
            context._task = asyncio.current_task()
            try:
                result = await handler.call(context)
                if context._step_state:
                    await arun(context._step_state.finish())
                return result
            except BaseException as error:
                if context._step_state and _needs_drain(context, error):
                    await arun(context._step_state.suspension.drain())
                raise
            finally:
                context._task = None
                if context._step_state:
                    context._step_state.suspension.stop_unwind_timer()
                context._raise_if_suspended()
    finally:
        CURRENT.reset(token)


def _enter_middleware(app: App, context: Context, stack: contextlib.ExitStack) -> None:
    stack.callback(context._raise_if_suspended)
    for middleware in app._middleware:
        stack.enter_context(middleware(context))


def encode_result(context: Context, result: Any, kind: str, annotation: Any) -> bytes:
    """Returns the result as it is stored. Raises a `Permanent` error if it cannot be stored."""
    try:
        data = _results.encode(kind, result, annotation)
    except InvalidArgument as error:
        raise ResultInvalid(str(error)) from None
    if data:
        data = context._codec.encrypt_result(context.id, data)
        if len(data) > _RESULT_BYTES_MAX:
            raise ResultTooLarge(f"the result has {len(data)} bytes; the limit is {_RESULT_BYTES_MAX}")
    return data


def success_report(handler: Handler, context: Context, result: Any) -> pb.AttemptReport:
    """Raises a `Permanent` error if the result cannot be stored, or `Stopped` if a stop has reached a step."""
    if context._step_state:
        context._step_state.latch.raise_if_set()
    report = pb.AttemptReport(job_id=context.id, fence=context.fence)
    report.succeeded.SetInParent()
    if data := encode_result(context, result, handler.kind, handler.result_type):
        report.succeeded.result = data
    if context._children:
        report.succeeded.children.extend(context._children)
    return report


def _stack_trace(exception: BaseException) -> str:
    """Formats an exception and its causes, starting at the handler instead of the worker's own frames."""
    trace = exception.__traceback__
    while trace and str(trace.tb_frame.f_globals.get("__name__")).startswith("muster."):
        trace = trace.tb_next
    return "".join(traceback.format_exception(type(exception), exception, trace))


def failure_report(context: Context, exception: BaseException) -> pb.AttemptReport:
    exception = unwrap(exception)
    steps = context._step_state
    if steps and steps.suspension.report and isinstance(exception, Suspended):
        return steps.suspension.report
    error = exception_error(exception, context._codec)
    report = pb.AttemptReport(job_id=context.id, fence=context.fence)
    snooze = exception.after if isinstance(exception, Snooze) else implied_snooze(exception)
    if snooze is not None:
        report.snoozed.CopyFrom(pb.Snoozed(delay=check.duration("after", snooze), error=error))
    elif isinstance(exception, Throttled):
        key = exception.key if exception.key in context.limit_keys else ""
        after = check.duration("after", exception.after)
        report.throttled.CopyFrom(pb.Throttled(key=key, retry_after=after, error=error))
    else:
        error.details = context._codec.encrypt_details(_stack_trace(exception))
        failures = step_failures(exception)
        permanent = isinstance(exception, Permanent) or bool(failures)
        delay = (
            check.optional_duration("after", getattr(exception, "after", None))
            if isinstance(exception, Retry)
            else None
        )
        report.failed.CopyFrom(pb.Failed(error=error, not_retryable=permanent, retry_after=delay))
        if steps:
            report.failed.failed_steps.extend(steps.failed_steps(failures))
    return report
