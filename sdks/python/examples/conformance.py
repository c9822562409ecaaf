"""The Python test program of the conformance suite. sdks/conformance/README.md specifies its behaviour."""

import base64
import contextlib
import ctypes
import json
import os
import shlex
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timezone
from pathlib import Path
from typing import Any

from conformance_entity import apply_signals
from conformance_generated import Interpreter

import muster

app = muster.App(timeout=int(os.environ["CONFORMANCE_TIMEOUT"]))


def emit(event: str, **fields: object) -> None:
    # A single write keeps the lines of different threads and processes apart.
    os.write(1, json.dumps({"event": event, **fields}).encode() + b"\n")


@app.job("noop", version=2)
def noop() -> None:
    pass


def step(job: muster.Context, name: str) -> None:
    def run() -> str:
        emit("step_ran", fence=str(job.fence), name=name)
        return str(job.fence)

    result = job.step(name, run)
    emit("step_returned", fence=str(job.fence), name=name, result=result)


def follow(job: muster.Context, instructions: list[dict[str, Any]]) -> object:
    for instruction in instructions:
        value: Any = instruction.get("value")
        if "repeat" in instruction:
            value *= instruction["repeat"]
        match instruction["op"]:
            case "wait":
                with contextlib.suppress(muster.Stopped):
                    job.sleep("1d")
            case "hold":
                while not os.path.exists(value):
                    time.sleep(0.02)
            case "block":
                # PyDLL does not release the GIL. The loop also ends if this process is killed.
                script = f"while [ ! -e {shlex.quote(value)} ] && kill -0 {os.getpid()}; do sleep 0.05; done"
                ctypes.PyDLL(None).system(script.encode())
            case "sleep":
                time.sleep(value / 1000)
            case "heartbeat":
                job.heartbeat()
            case "progress":
                job.progress(value)
            case "log":
                job.log(value)
            case "checkpoint":
                job.checkpoint(value)
            case "child":
                noop.on_success()
            case "extend":
                job.extend_batch([noop.prepare()])
            case "step":
                step(job, value)
            case "return":
                return value
            case "error":
                raise RuntimeError(value)
            case "permanent":
                raise muster.Permanent(value)
            case "retry":
                raise muster.Retry(after=value / 1000)
            case "snooze":
                raise muster.Snooze(value / 1000)
            case "throttle":
                raise muster.Throttled("service", after=value / 1000)
            case "crash":
                os._exit(3)
            case op:
                raise muster.Permanent(f"unknown instruction {op}")
    return None


@app.raw_handler("*")
def handle(job: muster.Context) -> object:
    try:
        instructions, payload = json.loads(job.payload)["instructions"], None
    except (ValueError, KeyError, TypeError):
        instructions, payload = [], base64.b64encode(job.payload).decode()
    emit(
        "started",
        fence=str(job.fence),
        pid=os.getpid(),
        time_left=job.time_left,
        checkpoint=job.resume(None),
        payload=payload,
    )
    try:
        return follow(job, instructions)
    finally:
        emit("ended", fence=str(job.fence), stop="cancel" if job.stop_reason == "cancelled" else job.stop_reason)


if os.environ.get("CONFORMANCE_ECHO"):

    @app.job("echo")
    def echo(instructions: list[dict[str, Any]]) -> Any:
        """Unlike the raw handler, this one receives a value that the SDK has decoded."""
        return instructions[0]["value"]


class Script:
    """Runs the operations of a `durable` job."""

    def __init__(self) -> None:
        self._job = muster.current()
        self._handles: dict[str, muster.StepHandle[Any]] = {}

    def run(self, operation: dict[str, Any]) -> Any:
        job = self._job
        match operation["op"]:
            case "step":
                record = operation.get("record", False)
                return job.step(operation["name"], lambda: self._function(operation), record_errors=record)
            case "open":
                self._handles[operation["wait"]["name"]] = self._open(operation["wait"])
            case "gather":
                return [self._value(result) for result in job.gather(map(self._open, operation["waits"]))]
            case "race":
                first = job.race(map(self._open, operation["waits"]))
                return {"name": first.name, "value": self._value(first.result())}
            case "catch":
                try:
                    return self.run(operation["body"])
                except muster.StepFailed as failure:
                    return {"failed": failure.name}
            case "swallow":
                with contextlib.suppress(BaseException):
                    self.run(operation["body"])
            case "log":
                job.log(operation["text"])
            case "fail":
                raise muster.Permanent("the script failed the job")
            case "block":
                Path(operation["path"] + ".entered").touch()
                while not os.path.exists(operation["path"]):
                    time.sleep(0.02)
            case _:
                return self._value(self._open(operation).result())
        return None

    def _open(self, wait: dict[str, Any]) -> muster.StepHandle[Any]:
        job, name, seconds = self._job, wait["name"], wait["ms"] / 1000 if "ms" in wait else None
        match wait["op"]:
            case "timer":
                return job.timer(name, seconds)
            case "event":
                return job.expect(name, event=wait["event"], key=wait["key"], timeout=seconds)
            case "signal":
                return job.listen(name, timeout=seconds)
            case "child":
                child = durable.using(queue=job.queue).prepare(script=wait["script"])
                return job.start(name, child, detach=wait.get("detach", False))
            case "await":
                return self._handles[name]
            case op:
                raise muster.Permanent(f"unknown operation {op}")

    @staticmethod
    def _function(step: dict[str, Any]) -> str:
        if step.get("fail"):
            raise RuntimeError("broken")
        length = step.get("bytes", 32)
        return os.urandom(length).hex()[:length]

    @staticmethod
    def _value(result: object) -> object:
        return {"payload": result.json()} if isinstance(result, muster.Event) else result


@app.job("durable")
def durable(script: list[dict[str, Any]]) -> list[Any]:
    return list(map(Script().run, script))


@app.job("entity")
def entity(key: str) -> None:
    apply_signals(key, emit)


@app.job("generated")
async def generated(program: dict[str, Any], items: set[str], limiter: str, trap_file: str) -> Any:
    interpreter = Interpreter(items, limiter, trap_file, generated, emit)
    interpreter.trace("run")
    return await interpreter.run(program, None)


def work() -> None:
    worker = muster.Worker(
        "conformance:app",
        concurrency=int(os.environ["CONFORMANCE_SLOTS"]),
        prefetch=int(os.environ["CONFORMANCE_PREFETCH"]),
        drain=int(os.environ["CONFORMANCE_DRAIN"]),
        reconnect_grace=int(os.environ["CONFORMANCE_RECONNECT_GRACE"]),
        stop_grace=float(os.environ["CONFORMANCE_GRACE"]),
        health_address=os.environ.get("CONFORMANCE_HEALTH") or None,
        capture_logs=False,
    )
    try:
        worker.run()
    except muster.NotDone as error:
        emit("rejected", reason=error.reason)
        sys.exit(1)


def emit_error(request: dict[str, Any], error: muster.ClusterError) -> None:
    event = "unknown" if isinstance(error, muster.OutcomeUnknown) else "not_done"
    emit(event, number=request["number"], reason=error.reason)


def enqueue(request: dict[str, Any]) -> None:
    payload = request["json"] if "json" in request else base64.b64decode(request["bytes"])
    options: muster.Options = {"id": request.get("id"), "key": request.get("key"), "compress": request.get("compress")}
    try:
        job = app.enqueue(muster.NewJob(request["kind"], payload, **options))
    except muster.InvalidArgument:
        emit("invalid", number=request["number"])
    except muster.ClusterError as error:
        emit_error(request, error)
    else:
        emit("enqueued", number=request["number"], id=job.id, existed=job.existed)
        if request.get("result"):
            try:
                emit("result", number=request["number"], value=job.result("10m"))
            except muster.JobFailed:
                emit("failed", number=request["number"])


def signal(request: dict[str, Any]) -> None:
    start = entity.using(unique=muster.Unique(request["key"])).prepare(request["key"])
    try:
        emit("signalled", number=request["number"], id=app.signal_with_start(start, "add", request["signal"]).id)
    except muster.ClusterError as error:
        emit_error(request, error)


def produce() -> None:
    with ThreadPoolExecutor(16) as threads:
        requests = map(json.loads, sys.stdin)
        for call in [threads.submit(signal if "signal" in request else enqueue, request) for request in requests]:
            call.result()


def options() -> None:
    every_job: list[muster.Options] = [
        {"key": "key", "tenant": "acme", "queue": "mail", "version": 2, "priority": "high", "delay": 1},
        {"run_at": datetime(2030, 1, 1, tzinfo=timezone.utc), "max_attempts": 2, "max_crashes": 2},
        {"timeout": 60, "fail_on_timeout": True, "heartbeat_timeout": 10, "expires_in": 600, "deadline": 900},
        {"labels": {"gpu": "yes"}, "preferred_labels": {"zone": "a"}, "slots": 2},
        {"metadata": {"source": "test"}, "tags": ["tag"], "limit_keys": {"service": 2}, "cost": 2},
        {"ordering_key": "order", "strict_order": True, "on_cancel": noop.prepare(), "batch": uuid.uuid4()},
        {"on_failure": noop.prepare()},
        {"wait_for": muster.WaitFor("paid", "order", timeout=60, run_on_timeout=True, only_new=True)},
        {"unique": muster.Unique("doc", until="started", on_conflict="debounce", max_wait=60)},
        {"unique": muster.Unique("doc", hold_for=60)},
        {"backoff": muster.Backoff.fixed(1)},
        {"backoff": muster.Backoff.linear(1, 2)},
        {"backoff": muster.Backoff.exponential(1, 2, 10)},
        {"backoff": muster.Backoff.list([1, 2])},
    ]
    for job_options in every_job:
        noop.using(**job_options).enqueue()


if __name__ == "__main__":
    {"work": work, "produce": produce, "options": options}[sys.argv[1]]()
