"""A worker that includes this module sees the quotas of release 0.4, which also reject children and final states."""

import muster
from muster._connection import Connection
from muster._errors import needs_level_6
from muster._proto import history_pb2
from muster.celery import _full_backlog

call = Connection.call


def reject(*_):
    raise muster.NotDone("the quota is full", "RESOURCE_EXHAUSTED", "QUOTA_EXCEEDED", retry_after=1)


def call_without_records(connection, request, *arguments, **options):
    if isinstance(request, history_pb2.StoreRecordsRequest):
        raise needs_level_6("StoreRecords")
    return call(connection, request, *arguments, **options)


_full_backlog._start_children = reject
Connection.call = call_without_records
