"""Sorts the jobs and events of a batch into a history for each program."""

import collections
from collections.abc import Iterable, Iterator, Mapping

from muster._proto import jobs_pb2 as pb

from ..program import Event
from .cases import History, Node, walk


class Histories:
    def __init__(
        self, jobs: Iterable[pb.Job], events: Mapping[str, list[Event]], signals: Mapping[str, set[str]]
    ) -> None:
        self._jobs = {job.id: job for job in sorted(jobs, key=lambda job: job.enqueued_at.ToNanoseconds())}
        self._events = events
        self._signals = signals
        self._children: dict[str, set[str]] = collections.defaultdict(set)
        self._hooks: dict[str, list[pb.Job]] = collections.defaultdict(list)
        for job in self._jobs.values():
            # An inherited step names a child of another parent.
            self._children[job.id].update(record.child_id for record in job.timeline)
            if job.parent_step:
                self._children[job.parent].add(job.id)
            elif job.origin == pb.JOB_ORIGIN_CANCEL:
                self._hooks[job.parent].append(job)

    def of(self, ids: list[str], program: Node, fault: str | None = None) -> History:
        runs: dict[int, list[Event]] = {}
        for event in (event for job in ids for event in self._events.get(job, ())):
            runs.setdefault(int(event["fence"]), []).append(event)
        hooks = [hook for job in ids for hook in self._hooks[job]]
        signals = {name for job in ids for name in self._signals.get(job, ())}
        jobs = [self._jobs[job] for job in ids]
        return History(program, jobs, runs, list(self._of_children(ids, program)), hooks, signals, fault)

    def _of_children(self, parents: list[str], program: Node) -> Iterator[History]:
        ids = {child for parent in parents for child in self._children[parent]}
        children = [job for job in self._jobs.values() if job.id in ids]
        for node in (node for node in walk(program, skip=("child",)) if node["op"] == "child"):
            starts = [child.id for child in children if child.parent_step == node["name"]]
            # A child that is started again inherits the steps of the old child, unless that child had a hook.
            groups = [[job] for job in starts] if node.get("hook") else [starts]
            yield from (self.of(group, node | {"op": "sequence"}) for group in groups if group)
