"""Builds the outcome with which a job starts its next generation."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from . import _unset
from . import _values as check
from ._codec import EVENT_KEY
from ._errors import InvalidArgument
from ._options import NewJob
from ._proto import jobs_pb2
from ._proto import workers_pb2 as pb

if TYPE_CHECKING:
    from ._context import Context

# The limit on the payload, after compression and encryption.
_PAYLOAD_BYTES_MAX = 256 << 10


def continuation(context: Context, args: tuple[Any, ...], kwargs: dict[str, Any]) -> pb.Continued:
    """The arguments are those of the job's definition, or a single `NewJob` of its kind."""
    if len(args) == 1 and not kwargs and isinstance(args[0], NewJob):
        job = args[0]
    elif context._handler.prepare:
        job = context._handler.prepare(*args, **kwargs)
    else:
        raise InvalidArgument("arguments", "a raw handler continues with a muster.NewJob")
    if job.kind != context.kind:
        raise check.invalid("job", job, f"a job of the kind {context.kind!r}")
    # The job keeps its options. Its metadata determines whether the list of unset fields fits.
    template = jobs_pb2.JobSpec(kind=job.kind, metadata=context.metadata)
    if _unset.KEY in job._spec.metadata:
        template.metadata[_unset.KEY] = job._spec.metadata[_unset.KEY]
    bare: NewJob[Any] = NewJob._from_template(template, job._spec.payload, None)
    spec = context._connection.prepare(bare, f"{context.id}/{context.fence}", context.tenant)
    if (size := len(spec.payload.data)) > _PAYLOAD_BYTES_MAX:
        raise InvalidArgument("arguments", f"expected at most {_PAYLOAD_BYTES_MAX} bytes, got {size}")
    continued = pb.Continued(payload=spec.payload, schema_version=job._spec.schema_version)
    if _unset.KEY in spec.metadata or _unset.KEY in context._job.metadata:
        continued.metadata[_unset.KEY] = spec.metadata.get(_unset.KEY, "")
    # Workers decrypt the payload of a job with this entry as an event.
    if context._connection.config.keyring and EVENT_KEY in context._job.metadata:
        continued.metadata[EVENT_KEY] = ""
    return continued
