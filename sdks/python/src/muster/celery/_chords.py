"""Keeps chords from hanging with result backends that expect each task to run once, and the broker to be available.

Such a backend sends the body from the last task of the header, and forgets the chord even if that task's process is
terminated while it waits for the cluster. The task therefore keeps the body's argument in the backend until it has sent
the body, so that its next run can do so.
"""

from __future__ import annotations

import contextlib
from typing import Any

from celery import signals, signature, states
from celery.backends.base import BaseBackend
from celery.exceptions import ChordError, TaskRevokedError

from . import _internals
from ._attempts import attempt_of
from ._outages import log

_UNSENT = "MUSTER_UNSENT"
_DJANGO_BACKEND = "django_celery_results.backends.database"


def has_unsent_body(task: Any, request: Any) -> bool:
    return _has_state(task, request, _unsent_id(request), _UNSENT)


def may_have_sent_body(task: Any, request: Any) -> bool:
    return _has_state(task, request, request.id, states.SUCCESS)


def _has_state(task: Any, request: Any, id: str, state: str) -> bool:
    with contextlib.suppress(Exception):
        return _may_send_body(task, request) and task.backend.get_state(id) == state
    return False


def _may_send_body(task: Any, request: Any) -> bool:
    return bool(request.chord) and type(task.backend).on_chord_part_return is not BaseBackend.on_chord_part_return


def _unsent_id(request: Any) -> str:
    return f"{request.id}.chord-body"


def _on_prerun(task: Any, **_: Any) -> None:
    request, attempt = task.request, attempt_of(task.request)
    if not (attempt and _may_send_body(task, request)):
        return
    request.chord = body = signature(request.chord, app=task.app)
    send = body.delay

    def delay(results: Any) -> None:
        attempt["sends_body"] = True
        _try(task.backend.store_result, _unsent_id(request), results, _UNSENT)
        try:
            # This marks the body as a callback, which not every backend does.
            _internals.send_as_callback(task.app, send, results)
        except Exception:
            # The caller fails the chord.
            _try(task.backend.forget, _unsent_id(request))
            raise
        _try(task.backend.forget, _unsent_id(request))

    body.delay = delay


def _try(call: Any, id: str, *arguments: Any) -> None:
    try:
        call(id, *arguments)
    except Exception as error:
        log.warning("Cannot update %s in the result backend: %r", id, error)


def _on_postrun(task: Any, state: str | None, **_: Any) -> None:
    request, attempt = task.request, attempt_of(task.request)
    # After a retry or a replacement, the task's successor sends the body.
    if attempt and state in states.READY_STATES and not attempt.get("sends_body") and has_unsent_body(task, request):
        results = task.backend.get_result(_unsent_id(request))
        try:
            request.chord.delay(results)
        except Exception as error:
            task.backend.chord_error_from_stack(request.chord, ChordError(f"Callback error: {error!r}"))


def _on_revoked(sender: Any, request: Any, expired: bool, **_: Any) -> None:
    """Fails the rest of the chain of a task that the worker discards, because a chord may wait for its last step."""
    if attempt_of(request) and request.chain:
        error = TaskRevokedError("expired" if expired else "revoked")
        _internals.revoke_chain(sender.backend, request, error)


def _on_worker_init(sender: Any, **_: Any) -> None:
    for backend in type(sender.app.backend).__mro__:
        if (backend.__module__, backend.__name__) == (_DJANGO_BACKEND, "DatabaseBackend"):
            _keep_last_count(backend)
            _reuse_counter(backend)


def _keep_last_count(backend: Any) -> None:
    """django-celery-results counts runs instead of tasks, and drops a chord whose count ends before its header does."""
    from django.db.models import F
    from django_celery_results.models import ChordCounter

    count_part = backend.on_chord_part_return

    def on_chord_part_return(self: Any, request: Any, *arguments: Any, **options: Any) -> None:
        counters = ChordCounter.objects.filter(group_id=request.group)
        if counters.filter(count__gt=1).update(count=F("count") - 1):
            return
        counter = counters.first()
        if counter is None or counter.group_result(app=self.app).ready():
            count_part(self, request, *arguments, **options)

    backend.on_chord_part_return = on_chord_part_return


def _reuse_counter(backend: Any) -> None:
    """django-celery-results cannot send a chord again, because its counter already exists."""
    from django_celery_results.models import ChordCounter

    create_counter = backend.apply_chord

    def apply_chord(self: Any, header: Any, *arguments: Any, **options: Any) -> None:
        if not ChordCounter.objects.filter(group_id=header[0]).exists():
            create_counter(self, header, *arguments, **options)

    backend.apply_chord = apply_chord


signals.task_prerun.connect(_on_prerun)
signals.task_postrun.connect(_on_postrun)
signals.task_revoked.connect(_on_revoked)
signals.worker_init.connect(_on_worker_init)
