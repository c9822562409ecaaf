"""Situations that a real cluster does not produce on demand, against a scripted node."""

import queue
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import grpc
import jobs
import pytest
from google.rpc import error_details_pb2, status_pb2
from harness import TIMEOUT, WorkerProcess, eventually, free_ports

import muster
from muster._proto import admin_pb2, jobs_pb2
from muster._proto import workers_pb2 as pb

LARGE_FENCE = 2**63 + 1


def reject(context, code, reason):
    status = status_pb2.Status(code=code.value[0])
    status.details.add().Pack(error_details_pb2.ErrorInfo(domain="muster", reason=reason))
    context.set_trailing_metadata([("grpc-status-details-bin", status.SerializeToString())])
    context.abort(code, reason)


class Stream:
    def __init__(self):
        self.frames = []
        self.responses = queue.SimpleQueue()

    def send(self, **frame):
        self.responses.put(pb.WorkResponse(work=pb.NodeFrame(**frame)))

    def reports(self):
        return [(report.fence, report.WhichOneof("outcome")) for frame in self.frames for report in frame.reports]

    def credits(self):
        return sum(frame.credits for frame in self.frames)


class Node(grpc.GenericRpcHandler):
    def __init__(self):
        self.status = admin_pb2.GetStatusResponse(cluster_id="a", node_id=1, leader_id=1)
        self.script, self.requests, self.streams = [], [], []
        self.ttl = 600
        self.server = grpc.server(ThreadPoolExecutor(8), [self])
        self.address = f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"
        self.server.start()

    def service(self, call):
        name = call.method.rpartition("/")[2]
        encode = lambda message: message.SerializeToString()  # noqa: E731
        if name == "Work":
            return grpc.stream_stream_rpc_method_handler(self.work, pb.WorkRequest.FromString, encode)
        if name == "GetStatus":
            return grpc.unary_unary_rpc_method_handler(lambda *_: self.status, None, encode)
        if name.startswith("Enqueue"):
            return grpc.unary_unary_rpc_method_handler(
                self.enqueue, getattr(jobs_pb2, f"{name}Request").FromString, encode
            )
        return None

    def enqueue(self, request, context):
        self.requests.append(request)
        step = self.script.pop(0) if self.script else jobs_pb2.EnqueueResponse(job={"id": request.job.id})
        if step == "break":
            context.abort(grpc.StatusCode.UNAVAILABLE, "connection reset")
        return reject(context, *step) if isinstance(step, tuple) else step

    def work(self, requests, context):
        stream = Stream()
        next(requests)
        context.add_callback(lambda: stream.responses.put("break"))

        def read():
            try:
                for request in requests:
                    stream.frames.append(request.work)
            except grpc.RpcError:
                return

        threading.Thread(target=read, daemon=True).start()
        self.streams.append(stream)
        yield pb.WorkResponse(welcome={"session_ttl": {"seconds": self.ttl}})
        while not isinstance(response := stream.responses.get(), str):
            yield response
        if response == "close":
            reject(context, grpc.StatusCode.FAILED_PRECONDITION, "SESSION_CLOSED")

    def client(self):
        return muster.Client(address=self.address, timeout=TIMEOUT, attempt_timeout=TIMEOUT)

    def stream(self, number):
        eventually(lambda: len(self.streams) > number and self.streams[number].frames)
        return self.streams[number]


@pytest.fixture
def node():
    node = Node()
    yield node
    node.server.stop(0).wait()


def lease(fence, job, id="00000000-0000-7000-8000-000000000001"):
    return pb.LeasedJob(id=id, fence=fence, kind=job.kind, payload=job._spec.payload, attempt=1)


def test_retry_sends_the_same_id_and_nonce(node):
    node.script = ["break", (grpc.StatusCode.UNAVAILABLE, "NO_LEADER")]
    handle = node.client().enqueue(muster.NewJob("a"))
    assert node.requests == [node.requests[0]] * 3
    assert node.requests[0].job.id == handle.id
    assert node.requests[0].job.nonce


def test_not_done_only_if_no_attempt_can_have_arrived(node):
    client, denied = node.client(), (grpc.StatusCode.PERMISSION_DENIED, "DENIED")
    node.script = [denied, "break", denied]
    with pytest.raises(muster.NotDone):
        client.enqueue(muster.NewJob("a"))
    with pytest.raises(muster.OutcomeUnknown) as unknown:
        client.enqueue(muster.NewJob("a"))
    assert unknown.value.job_id == node.requests[-1].job.id
    with pytest.raises(muster.NotDone, match="NO_NODE_REACHABLE"):
        muster.Client(address=f"127.0.0.1:{free_ports(1)[0]}", timeout=0.2).enqueue(muster.NewJob("a"))


def test_bulk_enqueue_resends_only_the_jobs_that_can_be_retried(node):
    accepted, full = (
        {"job": {"id": "x"}},
        {"error": {"code": 8, "reason": "QUOTA_EXCEEDED", "retry_after": {"nanos": 1}}},
    )
    node.script = [jobs_pb2.EnqueueManyResponse(results=results) for results in ([accepted, full], [accepted])]
    assert len(node.client().enqueue_many([muster.NewJob("a")] * 2)) == 2
    assert list(node.requests[1].jobs) == [node.requests[0].jobs[1]]


@pytest.mark.parametrize("hint", ["leader", "silent", "other cluster", "ignored"])
def test_learned_addresses_are_hints(node, hint):
    other = Node()
    other.status = admin_pb2.GetStatusResponse(
        cluster_id="b" if hint == "other cluster" else "a", node_id=2, leader_id=2
    )
    with socket.create_server(("127.0.0.1", 0)) as silent:
        node.status.leader_id = 2
        node.status.members.add(
            node_id=2, api_address=f"127.0.0.1:{silent.getsockname()[1]}" if hint == "silent" else other.address
        )
        client = muster.Client(address=node.address, discover=hint != "ignored", timeout=TIMEOUT)
        client.enqueue(muster.NewJob("a"))
        if hint == "leader":
            node.server.stop(0).wait()
        client.enqueue(muster.NewJob("a"))
    other.server.stop(0).wait()
    assert bool(other.requests) == (hint == "leader")


def test_worker_resends_reports_and_never_overlaps_attempts(node, tmp_path):
    with WorkerProcess(tmp_path, "-c4", MUSTER_ADDRESS=node.address) as worker:
        first = node.stream(0)
        first.send(jobs=[lease(LARGE_FENCE, jobs.block.prepare(str(tmp_path)))])
        eventually((tmp_path / f"started-{LARGE_FENCE}").exists)
        # The second attempt of the same job waits for the first one, while another job overtakes it.
        first.send(
            jobs=[lease(LARGE_FENCE + 1, jobs.add.prepare(1)), lease(LARGE_FENCE + 2, jobs.add.prepare(1), "other")]
        )
        eventually(first.reports)
        assert (first.reports(), first.credits()) == ([(LARGE_FENCE + 2, "succeeded")], 5)

        first.responses.put("break")
        second = node.stream(1)
        assert (second.reports(), second.credits()) == (first.reports(), 2)
        (tmp_path / "release").touch()
        eventually(lambda: second.credits() == 4)
        assert [fence - LARGE_FENCE for fence, _ in second.reports()] == [2, 1]

        second.send(drained=True, acks=[{"fence": fence, "result": "RESULT_ACCEPTED"} for fence, _ in second.reports()])
        second.responses.put("close")
        third = node.stream(2)
        assert (third.reports(), third.credits(), third.frames[0].quiet) == ([], 0, True)
        worker.terminate()
        eventually(lambda: third.frames[-1].bye)
        third.responses.put("break")
        assert worker.wait() == 0


@pytest.mark.parametrize("end", ["close", "vanish"])
def test_worker_stops_handlers_whose_session_is_gone(node, tmp_path, end):
    node.ttl = 600 if end == "close" else 3
    with WorkerProcess(tmp_path, MUSTER_ADDRESS=node.address) as worker:
        node.stream(0).send(jobs=[lease(1, jobs.sleep.prepare(str(tmp_path)))])
        eventually((tmp_path / "started-1").exists)
        if end == "close":
            node.stream(0).responses.put("close")
        else:
            node.server.stop(0)
        worker.wait_for_log("lost its lease")
        if end == "close":
            eventually(lambda: node.stream(1).credits() == 16)
            assert node.stream(1).reports() == []
