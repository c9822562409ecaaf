"""The progress, checkpoint and log lines of one attempt that have not been sent yet."""

from __future__ import annotations

import itertools
from collections import deque

from ._proto import jobs_pb2, workers_pb2

# The cluster retains this much of an attempt's log, and counts an overhead for each line.
_LOG_BYTES_MAX = 16 << 10
_LINE_OVERHEAD = 16


class Notes:
    """Keeps only the latest values, so its size is bounded. Not thread-safe."""

    def __init__(self) -> None:
        self.checkpoint: bytes | None = None
        self.progress: jobs_pb2.Progress | None = None
        #: The number of merged notes. Resending does not change it.
        self.sequence = 0
        self._lines: deque[tuple[jobs_pb2.LogLine, int]] = deque()
        self._bytes = 0
        self._dropped = 0
        self._sent = 0
        self._sent_checkpoint: bytes | None = None
        self._sent_progress: jobs_pb2.Progress | None = None

    @property
    def size(self) -> int:
        """The bytes of the unsent checkpoint and the retained log lines."""
        return len(self.checkpoint or b"") + self._bytes

    def add_line(self, line: jobs_pb2.LogLine) -> None:
        size = _LINE_OVERHEAD + len(line.text.encode())
        self._lines.append((line, size))
        self._bytes += size
        while self._bytes > _LOG_BYTES_MAX:
            self._bytes -= self._lines.popleft()[1]
            self._dropped += 1

    def merge(self, note: workers_pb2.JobNote) -> None:
        """Adds a note that another `Notes` object produced."""
        self.sequence += 1
        if note.HasField("checkpoint"):
            self.checkpoint = note.checkpoint
        if note.HasField("progress"):
            self.progress = note.progress
        if note.log.before > self._dropped + len(self._lines):
            self._lines.clear()
            self._bytes, self._dropped = 0, note.log.before
        for line in note.log.lines:
            # A copy, because a reference would keep the whole frame in memory.
            self.add_line(jobs_pb2.LogLine(at=line.at, text=line.text))

    def take(self, job_id: str, fence: int) -> workers_pb2.JobNote:
        """Returns what changed since the last call. An empty note is a heartbeat."""
        note = workers_pb2.JobNote(
            job_id=job_id, fence=fence, sequence=self.sequence, checkpoint=self.checkpoint, progress=self.progress
        )
        if self.checkpoint is not None:
            self._sent_checkpoint = self.checkpoint
        if self.progress is not None:
            self._sent_progress = self.progress
        self.checkpoint = self.progress = None
        first = max(self._sent, self._dropped)
        lines = [line for line, _ in itertools.islice(self._lines, first - self._dropped, None)]
        if lines:
            note.log.before = first
            note.log.lines.extend(lines)
        self._sent = first + len(lines)
        return note

    def rewind(self) -> None:
        """Marks everything as unsent, after a broken session. The cluster recognises lines by their number."""
        self._sent = 0
        if self.checkpoint is None:
            self.checkpoint = self._sent_checkpoint
        if self.progress is None:
            self.progress = self._sent_progress
