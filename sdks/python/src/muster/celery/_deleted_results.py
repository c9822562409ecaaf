"""Fails a chord if a result of its header has been deleted, because the chord would otherwise wait forever.

A deleted result looks like a task that has not been sent yet. It has been deleted if the header has been sent, and no
job remains that could lead to the task. See `_chord_headers`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from celery import signals
from celery.exceptions import ChordError
from celery.result import ResultSet, result_from_tuple

from ._attempts import attempt_of
from ._continuations import CHORD_UNLOCK
from ._message import HEADER_TAG
from ._task_states import TaskStates

# Most chords finish before their first check.
_POLLS_PER_CHECK = 8


def _tasks(result: Any) -> Iterator[Any]:
    if isinstance(result, ResultSet):
        for member in result.results:
            yield from _tasks(member)
    else:
        yield result


def _is_in_progress(task_states: TaskStates, result: Any) -> bool:
    """Checks the earlier steps and then the task, which is the order in which their jobs finish.

    Unlike the search for the header's tag, this never scans the backlog, and finds the jobs that 0.4 workers send.
    """
    parent = result.parent
    if parent is not None and _is_in_progress(task_states, parent):
        return True
    # A nested chord's poll may be about to send the body.
    if isinstance(parent, ResultSet) and any(task_states.last_job(task.id) for task in _tasks(parent)):
        return True
    if isinstance(result, ResultSet):
        return any(_is_in_progress(task_states, member) for member in result.results)
    return task_states.may_continue(result.id)


def _deleted_task(task_states: TaskStates, header: Iterable[Any], tag: str | None) -> Any:
    """Returns the first task for which the chord is waiting, if its result has been deleted."""
    member = next((member for member in header if not member.ready()), None)
    task = None if member is None else next((task for task in _tasks(member) if not task.ready()), None)
    # A poll that release 0.4 has sent has no tag, and may precede its header.
    if task is None or not (tag or task_states.last_job(task.id)) or _is_in_progress(task_states, member):
        return None
    # The task may have finished during these checks.
    return task if (not tag or task_states.is_idle(tag)) and not task.ready() else None


def _on_prerun(task: Any, kwargs: dict[str, Any], **_: Any) -> None:
    if task.name != CHORD_UNLOCK or not attempt_of(task.request) or not hasattr(task.app.backend, "task_states"):
        return
    if not task.request.retries or task.request.retries % _POLLS_PER_CHECK:
        return
    backend, header = task.app.backend, (result_from_tuple(each, task.app) for each in kwargs["result"])
    deleted = _deleted_task(backend.task_states, header, kwargs.get(HEADER_TAG))
    if deleted is None:
        return
    problem = f"the result of task {deleted.id} was deleted before its chord finished; retain jobs for longer"
    if deleted.parent is not None:
        problem += ", unless an earlier step of its chain has failed"
    # Celery fails a chord only when the entire header is ready, so a single failed task takes the header's place.
    substitute = task.app.AsyncResult(f"{deleted.id}.deleted")
    backend.mark_as_failure(substitute.id, ChordError(problem))
    kwargs["result"] = [substitute.as_tuple()]


signals.task_prerun.connect(_on_prerun)
