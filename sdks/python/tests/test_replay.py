"""Running finished jobs again."""

import asyncio

import pytest

import jobs
import muster
from muster import testing
from muster_harness import TIMEOUT


def test_handler_recognises_a_replay(app, shared_worker):
    original = jobs.replay_of.enqueue()
    assert original.result(TIMEOUT) == [False, None]
    replays = [original.replay(), asyncio.run(original.areplay())]
    assert [replay.result(TIMEOUT) for replay in replays] == [[True, original.id]] * 2
    assert len({handle.id for handle in (original, *replays)}) == 3
    assert (original.get().origin, replays[0].get().origin) == ("api", "replay")


def test_rejected_replay(app, queue):
    add = jobs.add.using(queue=queue, unique=muster.Unique(queue))
    first = add.enqueue(a=1)
    with pytest.raises(muster.NotDone):
        first.replay()
    first.cancel()
    add.enqueue(a=2)
    with pytest.raises(muster.NotDone, match="UNIQUE_CONFLICT"):
        first.replay()
    assert len(app.list_jobs(queue=queue)) == 2


def test_replay_in_a_unit_test():
    assert testing.run(jobs.app, jobs.replay_of.prepare(), replay_of="17").result == [True, "17"]
