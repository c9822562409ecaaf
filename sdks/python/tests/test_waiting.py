"""Jobs that wait inside the worker. The pool runs with a simulated clock and simulated handler processes."""

import itertools
from types import SimpleNamespace

import pytest

import jobs
from muster._proto import workers_pb2 as pb
from muster._worker import pool
from muster._worker.processes import Limits, Process, Processes
from muster._worker.watchdog import Watchdog

each_limit = pytest.mark.parametrize("limit", ["time_left", "heartbeat_timeout"])


class SimulatedProcess(Process):
    _send = status = request_exit = _kill = join = lambda *_: None


class Worker:
    """Has one slot and one loaded shared process."""

    def __init__(self, jobs_per_process=None):
        self.now = 0
        self._fences = itertools.count(1)
        limits = Limits(jobs_per_process)
        self.processes = Processes(lambda isolated, _: SimulatedProcess(isolated), None, None, None, limits)
        self.pool = pool.Pool(jobs.app, 1, 2, self.processes, None)
        self._watchdog = Watchdog(self.pool, self.processes, 600)
        self.processes.maintain(1, False)
        self.finish_loading()

    def finish_loading(self):
        for process in self.processes.all:
            process.ready = True
        self.pool.start_waiting()

    def lease(self, job_id, kind="add", **limits):
        job = pb.LeasedJob(id=job_id, kind=kind, fence=next(self._fences))
        for name, seconds in limits.items():
            getattr(job, name).seconds = seconds
        self.pool.on_node_frame(pb.NodeFrame(jobs=[job]), None)
        self.pool.start_waiting()
        return job

    def advance(self, seconds):
        self.now += seconds
        for process in self.processes.all:
            process.board.beat()
        self._watchdog.check(self.now)

    def take_outcomes(self):
        frame = pb.WorkerFrame()
        self.pool.outgoing.fill(frame, self.now)
        return [(report.job_id, report.WhichOneof("outcome")) for report in frame.reports]


@pytest.fixture
def create_worker(monkeypatch):
    def create(**settings):
        worker = Worker(**settings)
        monkeypatch.setattr(pool, "time", SimpleNamespace(monotonic=lambda: worker.now))
        return worker

    return create


@each_limit
@pytest.mark.parametrize("obstacle", ["slot", "replacement process", "own handler", "isolated process"])
def test_job_is_handed_back_after_waiting_for_half_of_its_limit(create_worker, limit, obstacle):
    worker = create_worker(jobs_per_process=1 if obstacle == "replacement process" else None)
    if obstacle != "isolated process":
        first = worker.lease("waiting" if obstacle == "own handler" else "first")
    if obstacle == "replacement process":
        report = pb.AttemptReport(job_id=first.id, fence=first.fence, succeeded={})
        worker.pool.on_process_frame(worker.processes.all[0], pb.WorkerFrame(reports=[report]))
        assert worker.take_outcomes() == [("first", "succeeded")]
    worker.lease("waiting", "alarm" if obstacle == "isolated process" else "add", **{"time_left": 600, limit: 20})
    worker.advance(9)
    assert worker.take_outcomes() == []
    worker.advance(2)
    assert worker.take_outcomes() == [("waiting", "preempted")]


@each_limit
@pytest.mark.parametrize("jobs_per_process", [None, 1])
def test_slowly_loaded_process_runs_the_next_delivery_with_its_whole_limit(create_worker, limit, jobs_per_process):
    worker = create_worker(jobs_per_process=jobs_per_process)
    worker.lease("isolated", "alarm", **{limit: 20})
    worker.advance(11)
    assert worker.take_outcomes() == [("isolated", "preempted")]
    worker.lease("isolated", "alarm", **{limit: 20})
    worker.advance(5)
    worker.finish_loading()
    assert worker.take_outcomes() == [("isolated", "preempted")]
    worker.advance(64)
    job = worker.lease("isolated", "alarm", **{limit: 20})
    _, isolated = worker.processes.all
    assert list(isolated.outgoing.jobs) == [job]
    assert isolated.retired == (jobs_per_process == 1)


def test_quickly_loaded_process_runs_the_job_that_waited_for_it(create_worker):
    worker = create_worker()
    worker.lease("isolated", "alarm", time_left=20)
    worker.advance(1)
    worker.finish_loading()
    assert [job.time_left.seconds for job in worker.processes.all[1].outgoing.jobs] == [19]


def test_log_distinguishes_a_job_that_lost_its_lease_before_it_started(create_worker, caplog):
    worker = create_worker()
    running, waiting = worker.lease("running"), worker.lease("waiting")
    worker.processes.all[0].board.claim(1)
    stops = [pb.StopAttempt(fence=job.fence, reason=pb.StopAttempt.REASON_LEASE_LOST) for job in (waiting, running)]
    worker.pool.on_node_frame(pb.NodeFrame(stops=stops), None)
    assert caplog.messages == [
        "Job waiting (add) timed out or lost its lease before its handler started",
        "Job running (add) timed out or lost its lease; stopping it",
    ]
