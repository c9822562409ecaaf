"""A worker that includes this module appends the name of each of its requests to the file `calls`."""

from celery_app import append
from muster import _fork
from muster._connection import Connection

call = Connection.call


def logged_call(self, request, *arguments, **options):
    append("calls", type(request).__name__)
    return call(self, request, *arguments, **options)


Connection.call = logged_call
# The requests must not depend on the time since the pool's processes were forked.
_fork._SERIES_GAP_SECONDS = 0
