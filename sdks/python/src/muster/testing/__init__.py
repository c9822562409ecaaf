"""Tests for jobs: `run` and `record` need no cluster, and `Server` starts a temporary one."""

from ._attempt import Attempt, RecordedJob
from ._process import ServerError
from ._recorder import RecordedEvent, RecordedSignal, Recorder, arun, record, run
from ._server import Fault, Server, ServerStatus

__all__ = [
    "Attempt",
    "Fault",
    "RecordedEvent",
    "RecordedJob",
    "RecordedSignal",
    "Recorder",
    "Server",
    "ServerError",
    "ServerStatus",
    "arun",
    "record",
    "run",
]
