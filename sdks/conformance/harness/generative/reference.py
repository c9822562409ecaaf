"""Computes what a handler must receive and return, from its program and the order that the cluster recorded."""

import math
from typing import Any, NamedTuple

from .cases import History, Node


class Outcome(NamedTuple):
    #: The position in the job's order at which the branch continues. It is infinite if a step has not completed.
    position: float
    #: The result, or the class of the error.
    value: Any
    failed_step: str | None = None


class Reference:
    def __init__(self, history: History) -> None:
        self._records = {record.name: record for record in history.jobs[-1].timeline}
        self._children = {job.id: child for child in history.children for job in child.jobs}
        #: The outcome of each call, by name. The losers of `first` are omitted, because they need not complete.
        self.deliveries: dict[str, Outcome] = {}
        self.outcome = self._run(history.program, Outcome(0, None))

    def _run(self, node: Node, before: Outcome) -> Outcome:
        match node["op"]:
            case "sequence" | "limit":
                return self._sequence(node, before)
            case "all" | "settled" | "completed":
                outcomes = [self._run(child, before) for child in node["body"]]
                if node["op"] == "completed":
                    outcomes.sort(key=lambda outcome: outcome.position)
                return Outcome(max(outcome.position for outcome in outcomes), [outcome.value for outcome in outcomes])
            case "first":
                return self._run(min(node["body"], key=lambda child: self._call(child).position), before)
            case "catch" | "swallow":
                outcome = self._sequence(node, before)
                caught = {"failed": outcome.failed_step} if node["op"] == "catch" else None
                return Outcome(outcome.position, caught) if outcome.failed_step else outcome
            case "added" if not all(child["name"] in self._records for child in node["body"]):
                return before
            case "each" | "added" | "reordered":
                return Outcome(self._sequence(node, before).position, before.value)
            case "sleep" | "spawn":
                self._sequence(node, before)
                return before
        outcome = self._call(node)
        self.deliveries[node["name"]] = outcome._replace(position=max(outcome.position, before.position))
        return self.deliveries[node["name"]]

    def _sequence(self, node: Node, outcome: Outcome) -> Outcome:
        for child in node.get("body", ()):
            if not outcome.failed_step:
                outcome = self._run(child, outcome)
        return outcome

    def _call(self, node: Node) -> Outcome:
        names = [step["name"] for step in (node["body"] if node["op"] in ("gather", "race") else [node])]
        if not all(name in self._records for name in names):
            return Outcome(math.inf, None)
        records = [self._records[name] for name in names]
        choose = min if node["op"] == "race" else max
        completed, name = choose((record.position or math.inf, record.name) for record in records)
        position = max(completed, *(record.opened_position for record in records))
        match node["op"]:
            case "step" if node.get("fail") == "always":
                return Outcome(position, "StepFailed", name)
            case "step" | "race":
                return Outcome(position, name)
            case "signal":
                return Outcome(position, {"payload": name})
            case "child" if child := self._children.get(records[0].child_id):
                _, value, failed_step = Reference(child).outcome
                return Outcome(position, "ChildFailed", name) if failed_step else Outcome(position, value)
        return Outcome(position, None)
