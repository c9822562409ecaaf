"""A worker that includes this module sees the quotas of release 0.4, which also reject a running job's children."""

import muster
from muster.celery import _full_backlog


def reject(*_):
    raise muster.NotDone("the quota is full", "RESOURCE_EXHAUSTED", "QUOTA_EXCEEDED", retry_after=1)


_full_backlog._start_children = reject
