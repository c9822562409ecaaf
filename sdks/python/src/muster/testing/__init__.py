"""Unit tests for jobs, without a cluster: run a handler with a test context, or record enqueues."""

from ._attempt import Attempt, RecordedJob
from ._recorder import RecordedEvent, Recorder, arun, record, run

__all__ = ["Attempt", "RecordedEvent", "RecordedJob", "Recorder", "arun", "record", "run"]
