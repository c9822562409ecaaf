"""The audit detects each type of violation."""

import pytest

from audit import Entry, Interruption, Ledger

ACCEPTED = Entry("accepted", "report-1", "customers", 0)
RENDERED = Entry("rendered", "report-1", "worker-1", 10)
PUBLISHED = Entry("published", "report-1", "worker-2", 30)
REPEATED = [ACCEPTED, RENDERED, Entry("rendered", "report-1", "worker-2", 20), PUBLISHED]


@pytest.mark.parametrize(
    ("entries", "interruptions", "violation"),
    [
        ([ACCEPTED, RENDERED], [], "was never published"),
        ([RENDERED], [], "not accepted"),
        ([ACCEPTED, PUBLISHED, Entry("rendered", "report-1", "worker-1", 40)], [], "before it was rendered"),
        (REPEATED, [], "repeated"),
        (REPEATED, [Interruption(11, 12, "worker-2")], "repeated"),
        (REPEATED, [Interruption(18, 19, "worker-1")], "repeated"),
    ],
)
def test_violation_is_found(entries, interruptions, violation):
    (found,) = Ledger(entries).violations(interruptions)
    assert violation in found


def test_interrupted_effect_may_repeat():
    assert Ledger(REPEATED).violations([Interruption(11, 12, "worker-1")]) == []


def test_only_overlapping_charges_are_concurrent():
    times = {"order-1": (1, 4), "order-2": (2, 3), "order-3": (5, 6)}
    events = (
        (item, event) for item, pair in times.items() for event in zip(("charging", "charged"), pair, strict=True)
    )
    ledger = Ledger([Entry(event, item, "worker-1", time) for item, (event, time) in events])
    assert (ledger.concurrent_charges(since=0), ledger.concurrent_charges(since=2)) == (2, 1)
