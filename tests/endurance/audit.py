"""Checks the ledger of side effects against the work that was accepted and the faults that were injected."""

import json
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

_ORDER = ("reserved", "charging", "charged", "shipped")
#: The effects of each type of item, in their order.
EFFECTS = {
    "order": _ORDER,
    "sale": _ORDER,
    "user": ("registered", "greeted"),
    "report": ("rendered", "published"),
    "click": ("counted",),
}
#: An effect that is older than this has been recorded by the cluster, so no interruption may repeat it.
UNRECORDED_SECONDS = 5


@dataclass(frozen=True)
class Entry:
    event: str
    item: str
    process: str
    time: float


@dataclass(frozen=True)
class Interruption:
    """A fault that may repeat the latest effects of one process, or of all processes."""

    start: float
    end: float
    process: str | None = None

    def covers(self, entry: Entry) -> bool:
        return self.process in (None, entry.process) and self.start - UNRECORDED_SECONDS <= entry.time <= self.end


class Ledger:
    def __init__(self, entries: Sequence[Entry]) -> None:
        self.accepted = {entry.item for entry in entries if entry.event == "accepted"}
        self._effects: dict[tuple[str, str], list[Entry]] = defaultdict(list)
        for entry in entries:
            if entry.event != "accepted":
                self._effects[entry.item, entry.event].append(entry)

    @classmethod
    def read(cls, path: Path) -> "Ledger":
        # The last line may be incomplete while processes are writing.
        return cls([Entry(**json.loads(line)) for line in path.read_text().split("\n")[:-1]])

    def missing(self) -> list[tuple[str, str]]:
        """Returns the effects of accepted items that have not occurred."""
        expected = ((item, event) for item in sorted(self.accepted) for event in _effects_of(item))
        return [effect for effect in expected if effect not in self._effects]

    def repeated(self) -> list[Entry]:
        """Returns the effects that occurred again later."""
        return [entry for entries in self._effects.values() for entry in entries[:-1]]

    def violations(self, interruptions: Sequence[Interruption]) -> list[str]:
        found = [f"{item} was never {event}" for item, event in self.missing()]
        for (item, event), entries in self._effects.items():
            if item not in self.accepted:
                found.append(f"{item} was {event}, but not accepted")
            for earlier in _effects_of(item)[: _effects_of(item).index(event)]:
                if (item, earlier) in self._effects and self._effects[item, earlier][0].time > entries[0].time + 0.001:
                    found.append(f"{item} was {event} before it was {earlier}")
        for entry in self.repeated():
            if not any(interruption.covers(entry) for interruption in interruptions):
                found.append(f"repeated without an interruption: {self._effects[entry.item, entry.event]}")
        return found

    def concurrent_charges(self, since: float) -> int:
        """Returns the most charges that ran at once, among those that started after a time and finished."""
        changes = []
        for (item, event), ends in self._effects.items():
            for end in ends if event == "charged" else ():
                starts = self._effects[item, "charging"]
                start = max(entry.time for entry in starts if entry.process == end.process and entry.time < end.time)
                if start >= since:
                    changes += [(start, 1), (end.time, -1)]
        running = peak = 0
        for _, change in sorted(changes):
            running += change
            peak = max(peak, running)
        return peak


def _effects_of(item: str) -> tuple[str, ...]:
    return EFFECTS[item.partition("-")[0]]
