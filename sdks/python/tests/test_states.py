"""The worker's state machines: the shared table, and seeded event sequences against the real pool and sessions."""

import itertools
import json
import random
from collections import Counter
from concurrent.futures import Future
from types import SimpleNamespace
from typing import get_args

import pytest

import jobs
from harness import TESTS
from muster._proto import workers_pb2 as pb
from muster._status import Failure, Verdict, unreachable
from muster._worker import pool, session, sessions, states
from muster._worker.processes import Limits, Processes
from test_waiting import SimulatedProcess

TABLE = json.loads((TESTS.parents[1] / "conformance/worker-transitions.json").read_text())
SLOTS, PREFETCH, TTL = 4, 3, 10
LEASE_LOST = Failure(Verdict.REJECTED, "FAILED_PRECONDITION", "LEASE_LOST", "", from_cluster=True)
SESSION_CLOSED = Failure(Verdict.REJECTED, "FAILED_PRECONDITION", "SESSION_CLOSED", "", from_cluster=True)


@pytest.mark.parametrize(
    ("transition", "state_type", "event_type", "rows"),
    [
        (states.attempt_transition, states.AttemptState, states.AttemptEvent, TABLE["attempt"]),
        (
            states.session_transition,
            states.SessionState,
            states.SessionEvent,
            TABLE["session"] + TABLE["session_resumption"],
        ),
    ],
    ids=["attempt", "session"],
)
def test_transitions_match_the_shared_table(transition, state_type, event_type, rows):
    actual = {pair: transition(*pair) for pair in itertools.product(get_args(state_type), get_args(event_type))}
    assert actual == {(row["state"], row["event"]): (row["next"], tuple(row["effects"])) for row in rows}


def ignore(*_, **__):
    pass


class Simulation:
    """Plays the nodes, the handler processes and the clock."""

    def __init__(self, seed, grace, monkeypatch):
        self.grace = grace
        self.random, self.now = random.Random(seed), 1
        self.jobs, self.streams, self.confirmations = [], [], []
        # By fence: the running handlers with their processes, and the reports that a node has received.
        self.handlers, self.reports = {}, {}
        self.starts, self.ends = Counter(), Counter()
        self.processes = Processes(lambda isolated, _: SimulatedProcess(isolated), None, None, None, Limits())
        self.processes.maintain(1, False)
        self.pool = pool.Pool(jobs.app, SLOTS, PREFETCH, self.processes, self)
        connection = SimpleNamespace(nodes=SimpleNamespace(failed=ignore))
        self.sessions = sessions.Sessions(
            connection, pb.WorkerHello(reconnect_grace={"seconds": grace}), self.pool, None, ignore, None
        )
        end_lease = self.pool._end_lease
        self.pool._end_lease = lambda attempt: (self.ends.update([attempt.fence]), end_lease(attempt))
        monkeypatch.setattr(session.Session, "open", lambda stream, hello: self.on_hello(stream, hello))
        monkeypatch.setattr(session.Session, "survey", ignore)
        monkeypatch.setattr(sessions, "random", self.random)
        for module in (pool, session, sessions):
            monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: self.now))

    def confirm(self, _, on_done):
        self.confirmations.append(on_done)
        return Future()

    def on_hello(self, stream, hello):
        stream.node, stream.unacknowledged = SimpleNamespace(address="node"), []
        stream.hello = hello
        assert {lease.fence for lease in hello.resume.leases}.isdisjoint(self.ends)
        self.streams.append(stream)

    def some(self, items):
        return self.random.sample(list(items), min(1, len(items)))

    def connected(self):
        return [stream for stream in self.streams if stream.state in states.CONNECTED]

    def deliver(self, stream, **frame):
        stream.alive_at = self.now
        self.sessions.on_frame(stream, pb.NodeFrame(**frame))

    def welcome(self):
        if stream := self.sessions.find("opening"):
            stream.ttl, stream.alive_at = TTL, self.now
            stream.welcome.resume_token = b"token" if self.grace else b""
            stream.welcome.resumed = stream.hello.HasField("resume") and self.random.random() < 0.8
            self.sessions.on_welcome(stream)
            if stream.welcome.resumed:
                self.step()
                listed = {lease.fence for lease in stream.hello.resume.leases}
                unreported = self.pool.attempts(*states.UNREPORTED)
                assert all(attempt.fence in listed and attempt.session is stream for attempt in unreported)
                assert listed & self.ends.keys() <= self.reports.keys(), "a moved lease is stranded"
                assert self.connected() == [stream]

    def lease(self):
        for stream in self.some([stream for stream in self.connected() if stream.credits]):
            choose, suspect = self.random.choice, self.random.random() < 0.3
            job = pb.LeasedJob(id=choose("abcdefgh"), fence=len(self.jobs) + 1, kind=choose(["add", "add", "alarm"]))
            job.slots, job.suspect, job.isolation = (
                min(choose([1, 2]), stream.credits),
                suspect,
                suspect * choose([0, 1, 2]),
            )
            job.attempt, job.max_attempts, job.time_left.seconds = 1, choose([1, 2]), 20
            self.jobs.append(job)
            self.deliver(stream, jobs=[job])

    def stop(self):
        for stream, job in zip(self.some(self.connected()), self.some(self.jobs[-6:]), strict=False):
            reason = self.random.choice(["REASON_CANCEL", "REASON_LEASE_LOST"])
            self.deliver(stream, stops=[{"fence": job.fence, "reason": reason}])

    def acknowledge(self):
        for stream in self.some(self.connected()):
            self.deliver(stream, acks=[{"fence": fence} for fence in stream.unacknowledged])
            stream.unacknowledged.clear()

    def respond_to_confirmation(self):
        if self.confirmations:
            responses = [pb.ConfirmStartResponse(), pb.ConfirmStartResponse(), LEASE_LOST.error(False), OSError()]
            self.confirmations.pop(0)(self.random.choice(responses))

    def load(self):
        for process in self.processes.all:
            process.ready = True

    def finish(self):
        for fence in self.some(self.handlers):
            frame = pb.WorkerFrame(reports=[{"fence": fence, "succeeded": {}}], notes=[{"fence": fence}])
            self.pool.on_process_frame(self.handlers.pop(fence)[1], frame)

    def reap(self):
        for process in [process for process in self.processes.all if process.killed]:
            self.handlers = {fence: handler for fence, handler in self.handlers.items() if handler[1] is not process}
            self.processes.all.remove(process)
            self.pool.on_process_exit(process, 1)
            self.processes.replenish()

    def crash(self):
        self.random.choice(self.processes.all).kill()
        self.reap()

    def break_stream(self):
        failure = self.random.choice([SESSION_CLOSED, unreachable("")])
        for stream in self.some(self.streams[-2:]):
            (self.sessions.on_open_failed if stream.state == "opening" else self.sessions.on_end)(stream, failure)

    def heartbeat(self):
        for stream in self.connected():
            self.deliver(stream)

    def drain_node(self):
        for stream in self.some(self.connected()):
            self.deliver(stream, go_elsewhere=True)

    def advance(self):
        self.now += self.random.uniform(0, 1.2 * TTL)
        self.pool.hand_back_overdue(self.now)

    def hand_back(self):
        self.random.choice([self.pool.hand_back_waiting, self.pool.signal_shutdown, self.pool.hand_back_all])()

    def step(self):
        """Does the work of the supervisor's main loop, and checks its output."""
        self.sessions.check_deadlines(self.now)
        self.pool.start_waiting()
        self.sessions.open_if_needed(self.now)
        self.sessions.send(self.now, leaving=False)
        for process in self.processes.all:
            for number, job in enumerate(process.outgoing.jobs, process.sent - len(process.outgoing.jobs) + 1):
                assert job.fence not in self.reports.keys() | self.ends.keys() | self.starts.keys()
                assert all(other.id != job.id for other, _ in self.handlers.values())
                process.board.claim(number)
                self.starts[job.fence] += 1
                self.handlers[job.fence] = job, process
            process.flush()
        assert sum(job.slots for job, _ in self.handlers.values()) <= SLOTS
        for stream in self.connected():
            if not stream.writable:
                stream.writable = True
                for report in stream._requests.get_nowait().work.reports:
                    assert self.reports.setdefault(report.fence, report) == report
                    stream.unacknowledged.append(report.fence)

    def run(self):
        progress = [self.welcome, self.load, self.respond_to_confirmation, self.finish, self.reap, self.acknowledge]
        faults = [self.stop, self.crash, self.break_stream, self.drain_node, self.advance, self.hand_back]
        for event in self.random.choices(2 * progress + faults + 6 * [self.lease], k=400) + 30 * [
            self.heartbeat,
            *progress,
        ]:
            self.now += 0.01
            event()
            self.step()


@pytest.mark.parametrize("grace", [0, 5])
def test_each_lease_ends_once_and_no_slot_leaks(grace, monkeypatch):
    monkeypatch.setattr(pool.log, "disabled", True)
    for seed in range(40):
        print(f"seed {seed}")
        simulation = Simulation(seed, grace, monkeypatch)
        simulation.run()
        assert simulation.starts
        assert simulation.ends == {job.fence: 1 for job in simulation.jobs}
        assert not simulation.pool.attempts(*get_args(states.AttemptState))
        assert (simulation.sessions.find("active").credits, simulation.pool._busy) == (SLOTS + PREFETCH, 0)
