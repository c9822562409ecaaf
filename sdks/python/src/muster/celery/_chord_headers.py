"""Lets the polls of a chord find out whether its header can still finish. See `_deleted_results`.

Celery sends the first poll before the header. Here it follows the header, and has a tag as an argument. The header's
jobs have that tag, and pass it on to their continuations and replacements. A job sends those before it finishes, so the
header has finished when no live job has the tag. A nested chord has its own tag, and its polls have the outer one.
"""

from __future__ import annotations

import contextvars
import hashlib
from collections.abc import Callable
from typing import Any

from . import _internals
from ._continuations import CHORD_UNLOCK
from ._message import HEADER_TAG

# The tag of the innermost header that this thread is sending.
_sending = contextvars.ContextVar[str | None]("sending", default=None)


def poll_after_header(header_result: Any, send_poll: Callable[..., None]) -> None:
    """Calls `send_poll` with the poll's additional arguments once the header has been sent."""
    header = _internals.unsent_header()
    if header is None:
        return send_poll()
    # Two runs of a task can each send a part of the same chord, so the tag cannot be random.
    digest = hashlib.sha256(repr([member.id for member in header_result.results]).encode()).hexdigest()
    tag = f"celery.header:{digest[:16]}"

    def apply_async(*arguments: Any, **options: Any) -> Any:
        del header.apply_async
        token = _sending.set(tag)
        try:
            result = header.apply_async(*arguments, **options)
        finally:
            _sending.reset(token)
        send_poll(**{HEADER_TAG: tag})
        return result

    header.apply_async = apply_async


def pass_tag(request: Any, message: dict[str, Any], is_continuation: bool) -> None:
    """Gives a message the tag of the header to which it belongs, if any."""
    tag = _sending.get()
    if not tag and request is not None:
        headers = message["headers"]
        replaces = (headers.get("replaced_task_nesting") or 0) > (request.replaced_task_nesting or 0)
        if is_continuation or replaces or headers["task"] == CHORD_UNLOCK:
            tag = request.properties.get(HEADER_TAG)
    if tag:
        message["properties"][HEADER_TAG] = tag
