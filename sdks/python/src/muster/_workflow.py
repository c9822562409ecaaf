"""Describes a graph of jobs."""

from __future__ import annotations

import uuid
from collections.abc import Iterable, Mapping
from typing import Any, Literal

from . import _values as check
from ._errors import InvalidArgument
from ._options import NewJob, forbid
from ._proto import workflows_pb2 as pb

_NEEDS = {"succeeded": pb.PARENT_NEED_SUCCEEDED, "finished": pb.PARENT_NEED_ENDED, "failed": pb.PARENT_NEED_FAILED}


class Workflow:
    """A graph of jobs for `Client.run_workflow`. With an `id`, submitting it twice runs it once."""

    def __init__(self, name: str = "", *, id: str | uuid.UUID | None = None) -> None:
        self.name = check.text("name", name, 128)
        self.id = None if id is None else check.identifier("id", id)
        self._jobs: dict[str, tuple[NewJob[Any], list[pb.WorkflowParent]]] = {}

    def add(
        self,
        name: str,
        job: NewJob[Any],
        *,
        after: Iterable[str] | Mapping[str, Literal["succeeded", "finished", "failed"]] = (),
    ) -> str:
        """Adds a job and returns its name.

        `after` names jobs that were added earlier and must succeed first. A mapping specifies another
        outcome for each of them. If a dependency has a different outcome, this job is cancelled.
        """
        if check.name("name", name) in self._jobs:
            raise InvalidArgument("name", f"the workflow already has a job named {name!r}")
        forbid("job", check.instance("job", job, NewJob)._spec, "id", "key", "unique")
        parents = []
        for parent in check.items("after", after, 10_000):
            if check.name("after", parent) not in self._jobs:
                raise InvalidArgument("after", f"the workflow has no job named {parent!r}; add it first")
            need = after[parent] if isinstance(after, Mapping) else "succeeded"
            parents.append(pb.WorkflowParent(name=parent, need=check.choice(f"after.{parent}", need, _NEEDS)))
        self._jobs[name] = (job, parents)
        return name
