"""Logs a warning when a redriven task belongs to the header of a chord that has already failed.

Celery never sends the body of a failed chord. The worker does not send it either, because the chord's error callbacks
may have run.
"""

from __future__ import annotations

import contextlib
import uuid
from typing import Any

from celery import signals, states
from celery.exceptions import ChordError

from ._attempts import attempt_of
from ._outages import log
from ._results import backend_of


def _may_be_redrive(job_id: str) -> bool:
    """A lease does not contain the job's origin, but only the ids that the cluster derives are version 8 UUIDs."""
    return uuid.UUID(job_id).version == 8


def _body_after(step: dict[str, Any]) -> Any:
    """Returns the body of the chord that waits for this step, if any. A nested chord finishes with its own body."""
    if step.get("subtask_type") == "chord":
        return _body_after(step["kwargs"]["body"])
    return step["options"].get("chord")


def _has_failed(app: Any, body: dict[str, Any]) -> bool:
    """Whether the body's chord has failed. A body can also have the state of an earlier step, and still be sent."""
    with contextlib.suppress(Exception):
        meta = backend_of(app, body["task"]).get_task_meta(body["options"]["task_id"])
        # A group receives the exception of the header's task instead of a `ChordError`.
        is_group = body.get("subtask_type") == "group"
        return meta["status"] == states.FAILURE and (is_group or isinstance(meta["result"], ChordError))
    return False


def _on_prerun(task: Any, **_: Any) -> None:
    request, attempt = task.request, attempt_of(task.request)
    if attempt and _may_be_redrive(attempt["id"]):
        # Celery 5.5 removes the next step from the chain before `task_postrun`.
        bodies = [request.chord, *map(_body_after, request.chain or ())]
        attempt["bodies"] = [body for body in bodies if body]


def _on_postrun(task: Any, state: str | None, **_: Any) -> None:
    """The check follows the task, because the chord can also fail while the task is running."""
    request, attempt = task.request, attempt_of(task.request)
    if not attempt or state == states.FAILURE:
        return
    if body := next((body for body in attempt.get("bodies", ()) if _has_failed(task.app, body)), None):
        log.warning(
            "The chord of task %s[%s] has already failed, so its body %s will not run. "
            "A redrive does not resume a failed chord; send the chord again",
            task.name,
            request.id,
            body["options"]["task_id"],
        )


signals.task_prerun.connect(_on_prerun)
signals.task_postrun.connect(_on_postrun)
