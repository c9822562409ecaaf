from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from muster._proto import rights_pb2 as _rights_pb2
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class CreateBackupRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class CreateBackupResponse(_message.Message):
    __slots__ = ("progress", "backup")
    PROGRESS_FIELD_NUMBER: _ClassVar[int]
    BACKUP_FIELD_NUMBER: _ClassVar[int]
    progress: BackupProgress
    backup: Backup
    def __init__(self, progress: _Optional[_Union[BackupProgress, _Mapping]] = ..., backup: _Optional[_Union[Backup, _Mapping]] = ...) -> None: ...

class BackupProgress(_message.Message):
    __slots__ = ("step", "done", "total")
    STEP_FIELD_NUMBER: _ClassVar[int]
    DONE_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    step: str
    done: int
    total: int
    def __init__(self, step: _Optional[str] = ..., done: _Optional[int] = ..., total: _Optional[int] = ...) -> None: ...

class Backup(_message.Message):
    __slots__ = ("id", "log_index", "state_hash", "files", "bytes", "new_files", "new_bytes", "live_jobs", "took", "signed_by")
    ID_FIELD_NUMBER: _ClassVar[int]
    LOG_INDEX_FIELD_NUMBER: _ClassVar[int]
    STATE_HASH_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    NEW_FILES_FIELD_NUMBER: _ClassVar[int]
    NEW_BYTES_FIELD_NUMBER: _ClassVar[int]
    LIVE_JOBS_FIELD_NUMBER: _ClassVar[int]
    TOOK_FIELD_NUMBER: _ClassVar[int]
    SIGNED_BY_FIELD_NUMBER: _ClassVar[int]
    id: str
    log_index: int
    state_hash: int
    files: int
    bytes: int
    new_files: int
    new_bytes: int
    live_jobs: int
    took: _duration_pb2.Duration
    signed_by: str
    def __init__(self, id: _Optional[str] = ..., log_index: _Optional[int] = ..., state_hash: _Optional[int] = ..., files: _Optional[int] = ..., bytes: _Optional[int] = ..., new_files: _Optional[int] = ..., new_bytes: _Optional[int] = ..., live_jobs: _Optional[int] = ..., took: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., signed_by: _Optional[str] = ...) -> None: ...

class GetBackupStatusRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetBackupStatusResponse(_message.Message):
    __slots__ = ("node_id", "location", "signed_by", "running", "last_id", "last_finished", "last_log_index", "last_bytes", "last_new_bytes", "last_took", "error", "interval", "archive", "encrypted_to")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    LOCATION_FIELD_NUMBER: _ClassVar[int]
    SIGNED_BY_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    LAST_ID_FIELD_NUMBER: _ClassVar[int]
    LAST_FINISHED_FIELD_NUMBER: _ClassVar[int]
    LAST_LOG_INDEX_FIELD_NUMBER: _ClassVar[int]
    LAST_BYTES_FIELD_NUMBER: _ClassVar[int]
    LAST_NEW_BYTES_FIELD_NUMBER: _ClassVar[int]
    LAST_TOOK_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_FIELD_NUMBER: _ClassVar[int]
    ARCHIVE_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTED_TO_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    location: str
    signed_by: str
    running: bool
    last_id: str
    last_finished: _timestamp_pb2.Timestamp
    last_log_index: int
    last_bytes: int
    last_new_bytes: int
    last_took: _duration_pb2.Duration
    error: str
    interval: _duration_pb2.Duration
    archive: ArchiveStatus
    encrypted_to: str
    def __init__(self, node_id: _Optional[int] = ..., location: _Optional[str] = ..., signed_by: _Optional[str] = ..., running: bool = ..., last_id: _Optional[str] = ..., last_finished: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., last_log_index: _Optional[int] = ..., last_bytes: _Optional[int] = ..., last_new_bytes: _Optional[int] = ..., last_took: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., error: _Optional[str] = ..., interval: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., archive: _Optional[_Union[ArchiveStatus, _Mapping]] = ..., encrypted_to: _Optional[str] = ...) -> None: ...

class ArchiveStatus(_message.Message):
    __slots__ = ("active", "archived_index", "lag_entries", "lag", "last_sent", "gaps", "error")
    ACTIVE_FIELD_NUMBER: _ClassVar[int]
    ARCHIVED_INDEX_FIELD_NUMBER: _ClassVar[int]
    LAG_ENTRIES_FIELD_NUMBER: _ClassVar[int]
    LAG_FIELD_NUMBER: _ClassVar[int]
    LAST_SENT_FIELD_NUMBER: _ClassVar[int]
    GAPS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    active: bool
    archived_index: int
    lag_entries: int
    lag: _duration_pb2.Duration
    last_sent: _timestamp_pb2.Timestamp
    gaps: int
    error: str
    def __init__(self, active: bool = ..., archived_index: _Optional[int] = ..., lag_entries: _Optional[int] = ..., lag: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., last_sent: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., gaps: _Optional[int] = ..., error: _Optional[str] = ...) -> None: ...
