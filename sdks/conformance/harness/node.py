"""A node that records requests, and responds as a test tells it to."""

import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
from google.protobuf.json_format import MessageToDict, Parse
from google.protobuf.message import Message

from muster._proto import admin_pb2, batches_pb2, jobs_pb2
from muster._proto import workers_pb2 as pb
from muster_harness import TIMEOUT, eventually

from .durable import opened
from .faults import Fault, Loss, Rejection
from .listener import Listener
from .session import Session

RESUME_TOKEN = b"secret-resume-token"
_MESSAGE_BYTES_MAX = 20 << 20


class Method:
    """The requests of one method, and the faults that it has yet to inject."""

    def __init__(self, lose: Callable[[Loss], None]) -> None:
        self._lose = lose
        self.requests: list[Any] = []
        self.arrivals: list[float] = []
        #: Each of the next requests gets one of these faults. After them, every request gets `always`.
        self.faults: list[Fault] = []
        self.always: Fault | None = None
        #: While a test keeps this event clear, requests are recorded but their responses are delayed.
        self.responds = threading.Event()
        self.responds.set()

    def receive(self, request: Message) -> None:
        """Records the request. Raises a `Rejection`, or loses the response, if the script has a fault for it."""
        self.arrivals.append(time.monotonic())
        self.requests.append(request)
        self.responds.wait(TIMEOUT)
        fault = self.faults.pop(0) if self.faults else self.always
        if isinstance(fault, Rejection):
            raise fault
        if fault:
            self._lose(fault)


class Node(grpc.GenericRpcHandler):
    def __init__(self, node_id: int) -> None:
        self.status = admin_pb2.GetStatusResponse(cluster_id="scripted", node_id=node_id, leader_id=1, feature_level=6)
        #: The TTL in the next welcome, in seconds. The default is too long to elapse during a test.
        self.session_ttl = 600
        #: Whether the node issues resume tokens, unlike release 0.4, and accepts them, unlike feature level 5.
        self.issues_tokens = self.resumes = True
        #: The response to every accepted `ConfirmStart`.
        self.confirmation = pb.ConfirmStartResponse()
        #: The steps that `OpenSteps` reports as complete. Every other wait that it opens is pending.
        self.completed_steps: list[jobs_pb2.StepRecord] = []
        #: Computes the response to an accepted `KeepStep`. The default has no position, as below feature level 6.
        self.store_step: Callable[[pb.KeepStepRequest], pb.KeepStepResponse] = lambda _: pb.KeepStepResponse()
        self._methods = [Method(self._lose) for _ in range(8)]
        self.get_status, self.hello, self.enqueue, self.extend_batch = self._methods[:4]
        self.keep_step, self.open_steps, self.confirm_start, self.heartbeat = self._methods[4:]
        self.sessions: list[Session] = []
        self._returned = 0
        self._closed = threading.Event()
        self._unary: dict[str, tuple[type[Message], Callable[[Any], Message]]] = {
            "/muster.v1.ClusterService/GetStatus": (admin_pb2.GetStatusRequest, self._get_status),
            "/muster.v1.JobService/Enqueue": (jobs_pb2.EnqueueRequest, self._enqueue),
            "/muster.v1.JobService/EnqueueMany": (jobs_pb2.EnqueueManyRequest, self._enqueue_many),
            "/muster.v1.BatchService/ExtendBatch": (batches_pb2.ExtendBatchRequest, self._extend_batch),
            "/muster.v1.WorkerService/KeepStep": (pb.KeepStepRequest, self._keep_step),
            "/muster.v1.WorkerService/OpenSteps": (pb.OpenStepsRequest, self._open_steps),
            "/muster.v1.WorkerService/ConfirmStart": (pb.ConfirmStartRequest, self._confirm_start),
            "/muster.v1.WorkerService/Heartbeat": (pb.HeartbeatRequest, self._heartbeat),
        }
        options = [("grpc.max_receive_message_length", _MESSAGE_BYTES_MAX), ("grpc.so_reuseport", 0)]
        self._server = grpc.server(ThreadPoolExecutor(32), [self], options=options)
        port = self._server.add_insecure_port("127.0.0.1:0")
        self._server.start()
        self._listener = Listener(port, self._serve_json)
        self.address = self._listener.address

    def next_session(self) -> Session:
        """Waits for a newer session than the last one returned, on which the worker has sent a frame."""
        self._returned = eventually(
            lambda: next((at for at, item in enumerate(self.sessions, 1) if at > self._returned and item.frames), None),
            "the worker opens a session",
        )
        return self.sessions[self._returned - 1]

    def confirmed(self) -> set[int]:
        """Returns the fences for which the worker has called `ConfirmStart`."""
        return {request.fence for request in self.confirm_start.requests}

    def disconnect(self) -> None:
        """Cuts all connections without any message, as a network failure does."""
        self._listener.disconnect()

    def close(self) -> None:
        self._listener.close()
        self._closed.set()
        for method in self._methods:
            method.responds.set()
        self._server.stop(0).wait()

    def _lose(self, loss: Loss) -> None:
        if loss is Loss.DISCONNECT:
            self.disconnect()
        else:
            self._closed.wait()

    def _get_status(self, request: admin_pb2.GetStatusRequest) -> Message:
        self.get_status.receive(request)
        return self.status

    def _extend_batch(self, request: batches_pb2.ExtendBatchRequest) -> Message:
        self.extend_batch.receive(request)
        return batches_pb2.ExtendBatchResponse()

    def _keep_step(self, request: pb.KeepStepRequest) -> Message:
        self.keep_step.receive(request)
        return self.store_step(request)

    def _open_steps(self, request: pb.OpenStepsRequest) -> Message:
        self.open_steps.receive(request)
        completed = {(step.name, step.signal_number): step for step in self.completed_steps}
        requested = [completed.pop((step.name, step.signal.number), opened(step)) for step in request.steps]
        others = [step for step in completed.values() if step.position > request.after_position]
        return pb.OpenStepsResponse(steps=requested + others)

    def _confirm_start(self, request: pb.ConfirmStartRequest) -> Message:
        self.confirm_start.receive(request)
        return self.confirmation

    def _heartbeat(self, request: pb.HeartbeatRequest) -> Message:
        self.heartbeat.receive(request.note)
        return pb.HeartbeatResponse()

    def _accept(self, spec: jobs_pb2.JobSpec) -> jobs_pb2.Enqueued:
        self.enqueue.receive(spec)
        return jobs_pb2.Enqueued(id=spec.id, state=jobs_pb2.JOB_STATE_AVAILABLE)

    def _result(self, spec: jobs_pb2.JobSpec) -> jobs_pb2.EnqueueResult:
        try:
            return jobs_pb2.EnqueueResult(job=self._accept(spec))
        except Rejection as rejection:
            return jobs_pb2.EnqueueResult(error=rejection.as_item())

    def _enqueue(self, request: jobs_pb2.EnqueueRequest) -> Message:
        return jobs_pb2.EnqueueResponse(job=self._accept(request.job))

    def _enqueue_many(self, request: jobs_pb2.EnqueueManyRequest) -> Message:
        return jobs_pb2.EnqueueManyResponse(results=[self._result(spec) for spec in request.jobs])

    def _enqueue_stream(self, requests: Iterator[bytes], context: grpc.ServicerContext) -> Iterator[bytes]:
        context.send_initial_metadata(())
        for request in map(jobs_pb2.EnqueueStreamRequest.FromString, requests):
            results = [self._result(spec) for spec in request.jobs]
            yield jobs_pb2.EnqueueStreamResponse(sequence=request.sequence, results=results).SerializeToString()

    def _work(self, messages: Iterator[bytes], context: grpc.ServicerContext) -> Iterator[bytes]:
        requests = map(pb.WorkRequest.FromString, messages)
        session = Session(next(requests).hello, dict(context.invocation_metadata()).get("muster-tenant"))
        try:
            self.hello.receive(session.hello)
        except Rejection as rejection:
            rejection.abort(context)
        self.sessions.append(session)
        threading.Thread(target=session.receive, args=(requests,), daemon=True).start()
        welcome = pb.WorkerWelcome(node_id=self.status.node_id, session_ttl={"seconds": self.session_ttl})
        if self.issues_tokens and session.hello.reconnect_grace.ToNanoseconds():
            welcome.resume_token = RESUME_TOKEN
            welcome.resumed = self.resumes and session.hello.resume.token == RESUME_TOKEN
        yield pb.WorkResponse(welcome=welcome).SerializeToString()
        idle_seconds = welcome.session_ttl.seconds / 8 if welcome.resume_token else None
        while isinstance(item := session.next_outgoing(idle_seconds), pb.NodeFrame):
            yield pb.WorkResponse(work=item).SerializeToString()
        if item is not None:
            item.abort(context)

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> "grpc.RpcMethodHandler[Any, Any] | None":
        path = handler_call_details.method
        if path == "/muster.v1.WorkerService/Work":
            return grpc.stream_stream_rpc_method_handler(self._work)
        if path == "/muster.v1.JobService/EnqueueStream":
            return grpc.stream_stream_rpc_method_handler(self._enqueue_stream)
        if path not in self._unary:
            return None
        request_type, respond = self._unary[path]

        def serve(request: bytes, context: grpc.ServicerContext) -> bytes:
            try:
                return respond(request_type.FromString(request)).SerializeToString()
            except Rejection as rejection:
                rejection.abort(context)

        return grpc.unary_unary_rpc_method_handler(serve)

    def _serve_json(self, path: str, body: bytes) -> tuple[int, object]:
        request_type, respond = self._unary[path]
        try:
            return 200, MessageToDict(respond(Parse(body, request_type())))
        except Rejection as rejection:
            return rejection.as_json()
