"""The Python test program of the conformance suite. sdks/conformance/README.md specifies its behaviour."""

import base64
import contextlib
import ctypes
import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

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
                while not os.path.exists(value):
                    ctypes.PyDLL(None).usleep(500_000)  # PyDLL does not release the GIL.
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
    emit("started", fence=str(job.fence), time_left=job.time_left, checkpoint=job.resume(None), payload=payload)
    try:
        return follow(job, instructions)
    finally:
        emit("ended", fence=str(job.fence), stop="cancel" if job.stop_reason == "cancelled" else job.stop_reason)


def work() -> None:
    worker = muster.Worker(
        "conformance:app",
        concurrency=int(os.environ["CONFORMANCE_SLOTS"]),
        prefetch=int(os.environ["CONFORMANCE_PREFETCH"]),
        drain=int(os.environ["CONFORMANCE_DRAIN"]),
        capture_logs=False,
    )
    try:
        worker.run()
    except muster.NotDone as error:
        emit("rejected", reason=error.reason)
        sys.exit(1)


def enqueue(request: dict[str, Any]) -> None:
    payload = request["json"] if "json" in request else base64.b64decode(request["bytes"])
    options: muster.Options = {"id": request.get("id"), "key": request.get("key"), "compress": request.get("compress")}
    try:
        job = app.enqueue(muster.NewJob(request["kind"], payload, **options))
    except muster.ClusterError as error:
        event = "unknown" if isinstance(error, muster.OutcomeUnknown) else "not_done"
        emit(event, number=request["number"], reason=error.reason)
    else:
        emit("enqueued", number=request["number"], id=job.id, existed=job.existed)


def produce() -> None:
    with ThreadPoolExecutor(16) as threads:
        for call in [threads.submit(enqueue, json.loads(line)) for line in sys.stdin]:
            call.result()


if __name__ == "__main__":
    {"work": work, "produce": produce}[sys.argv[1]]()
