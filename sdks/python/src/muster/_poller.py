"""Asks the cluster for completed steps while a waiting run stays on its worker."""

from __future__ import annotations

import contextlib
import threading
import time
from typing import TYPE_CHECKING

from . import _values as check
from ._errors import ClusterError
from ._ops import run
from ._proto import workers_pb2 as pb

if TYPE_CHECKING:
    from ._context import Context

# A poll is not cancelled when its run ends.
_WAIT_SECONDS_MAX = 5
_PAUSE_SECONDS = 0.05


class Poller:
    """Has at most one long poll in flight, on a thread of its own."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._is_polling = False

    def start(self, seconds: float) -> None:
        # In the test kit, no step completes while the handler runs.
        if not self._is_polling and not self._context._connection.intercept:
            self._is_polling = True
            wait = min(seconds, _WAIT_SECONDS_MAX)
            threading.Thread(target=self._poll, args=(wait,), name="muster-poll", daemon=True).start()

    def _poll(self, seconds: float) -> None:
        context, connection, steps = self._context, self._context._connection, self._context._steps
        request, response = steps.open_request([]), pb.OpenStepsResponse()
        request.wait.CopyFrom(check.duration("wait", seconds))
        # If the polls fail, the run suspends as if no step had completed.
        with contextlib.suppress(ClusterError):
            timeout = seconds + connection.config.attempt_timeout
            response = run(connection.call(request, pb.OpenStepsResponse, context.tenant, timeout))
        if not response.steps:
            time.sleep(_PAUSE_SECONDS)
        with steps.driver.lock:
            self._is_polling = False
            steps.driver.merge(response.steps)
