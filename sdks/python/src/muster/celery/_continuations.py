"""Identifies the messages that continue a task's workflow, so that a task that runs twice sends them only once.

A *continuation* is a callback, the next step of a chain, the body of a chord, a retry, or a replacement that takes over
the task's id. Its idempotency key combines its task id with the *origin* of the sending task, which is the id of that
task's first job. The task id alone is not sufficient, because an application may send it twice on purpose. Messages of
the same attempt are never duplicates of each other.

An error callback is identified by its name and the job that fails, so a redrive that fails sends it again.
"""

from __future__ import annotations

import contextlib
import contextvars
import hashlib
import uuid
from collections.abc import Iterator
from typing import Any

from celery import signals

from . import _internals, _message
from ._attempts import attempt_of
from ._message import ORIGIN

CHORD_UNLOCK = "celery.chord_unlock"

_failing = contextvars.ContextVar[dict[str, Any] | None]("failing", default=None)


@contextlib.contextmanager
def failing_job(id: str) -> Iterator[None]:
    """Marks code that may send a job's error callbacks from outside its task."""
    token = _failing.set({"id": id})
    try:
        yield
    finally:
        _failing.reset(token)


def sender_of(request: Any) -> dict[str, Any]:
    """Returns the attempt or the failing job on whose behalf messages are sent, or else an empty dict."""
    return attempt_of(request) or _failing.get() or {}


def is_successor(request: Any, headers: dict[str, Any]) -> bool:
    """Whether the message is the retry or the replacement of the request's task."""
    return bool(headers["id"] == request.id and _generation(headers) > _generation(request))


def must_not_fail(request: Any, callback: bool) -> bool:
    """Whether an error from the transport would fail a chord or lose an error callback."""
    return bool(request.task == CHORD_UNLOCK or (callback and request.chord)) or _internals.is_sending_error_callback()


def _generation(fields: Any) -> tuple[int, int]:
    return fields.get("replaced_task_nesting") or 0, fields.get("retries") or 0


def origin_of(request: Any) -> str:
    return str(request.properties.get(ORIGIN) or request.properties[_message.ATTEMPT]["id"])


def pass_origin(request: Any, message: dict[str, Any]) -> None:
    """Gives the origin to a successor. A task can continue after `retry(throw=False)`, so it gets another origin."""
    origin = message["properties"][ORIGIN] = origin_of(request)
    if _message.REPLAY in request.properties:
        message["properties"][_message.REPLAY] = request.properties[_message.REPLAY]
    request.properties[ORIGIN] = str(
        uuid.uuid5(uuid.NAMESPACE_OID, origin + request.properties[_message.ATTEMPT]["id"])
    )


def identify(channel: Any, request: Any, message: dict[str, Any]) -> str:
    """Returns a value that is the same when another run of the request's task sends the same continuation."""
    sent = _message.context_of_unsent(channel, message)
    task = sent.id
    if sent.task == CHORD_UNLOCK and task != request.id:
        # This task gets a random id, so the tasks of the chord's header identify it.
        task = [member[0][0] for member in sent.kwargs["result"]]
    # Each attempt gives a nested chord a new group id. Redis would never complete a header that mixes two of them.
    groups = _chord_groups(sent)
    # A task can reset `request.retries`, so only the job that sends a retry distinguishes it from earlier ones.
    is_retry = task == request.id and _generation(sent)[0] == _generation(request)[0]
    sender = request.properties[_message.ATTEMPT]["id"] if is_retry else None
    # The next step is the same whether the task sends it or its replacement does.
    generation = _generation(sent) if task == request.id else None
    return repr((origin_of(request), sender, task, sent.task, generation, groups))


def identify_error_callback(channel: Any, sender: dict[str, Any], message: dict[str, Any]) -> str | None:
    """Like `identify`, but returns None unless the message is an error callback."""
    failed = _internals.failed_task_id() if sender else None
    if failed is None:
        return None
    sent = _message.context_of_unsent(channel, message)
    # Each attempt gives the tasks new ids, so a chord that mixed two attempts would never finish.
    if sent.task == CHORD_UNLOCK or _chord_groups(sent):
        return None
    return repr((sender["id"], failed, sent.task))


def _chord_groups(sent: Any) -> list[str | None]:
    """Returns the group ids of the headers that contain the task or a later step of its chain."""
    steps = [{"chord": sent.chord, "group_id": sent.group}, *(step["options"] for step in sent.chain or ())]
    return [step.get("group_id") for step in steps if step.get("chord")]


def keys_of(sender: dict[str, Any], identity: str, queues: list[str]) -> list[str]:
    """Returns the idempotency key of a continuation in each queue."""
    earlier = _sent(sender).get(identity, 0)
    digests = (hashlib.sha256(repr((identity, earlier, queue)).encode()).hexdigest() for queue in queues)
    return [f"celery.next:{digest[:32]}" for digest in digests]


def count_sent(sender: dict[str, Any], identity: str) -> None:
    _sent(sender)[identity] = _sent(sender).get(identity, 0) + 1


def _sent(sender: dict[str, Any]) -> dict[str, int]:
    """Returns how often the sender has sent each continuation."""
    counts: dict[str, int] = sender.setdefault("sent", {})
    return counts


def _with_ids(signature: dict[str, Any], seed: str) -> dict[str, Any]:
    """Copies a callback, and derives the missing ids of its first tasks from `seed`. Chords keep their random ids."""
    kind = signature.get("subtask_type")
    if kind is None:
        id = str(uuid.uuid5(uuid.NAMESPACE_OID, seed))
        return {**signature, "options": {"task_id": id, **signature.get("options", {})}}
    if kind not in ("chain", "group"):
        return signature
    tasks = list(signature["kwargs"]["tasks"])
    for index, task in enumerate(tasks):
        if kind == "group" or (index == 0 and task.get("subtask_type") is None):
            tasks[index] = _with_ids(task, f"{seed}.{index}")
    return {**signature, "kwargs": {**signature["kwargs"], "tasks": tasks}}


def _on_prerun(task: Any, **_: Any) -> None:
    # The steps of a chain have ids from the start, but Celery would give callbacks new ids in every attempt.
    request = task.request
    if attempt_of(request) and request.callbacks:
        seed = f"{origin_of(request)}.{request.replaced_task_nesting}"
        request.callbacks = [_with_ids(each, f"{seed}.{index}") for index, each in enumerate(request.callbacks)]


signals.task_prerun.connect(_on_prerun)
