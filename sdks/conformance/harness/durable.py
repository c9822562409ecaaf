"""Builds the scripts of `durable` jobs, and the records of their steps."""

import json
from pathlib import Path
from typing import Any

from muster._proto import jobs_pb2
from muster._proto import workers_pb2 as pb

from .jobs import job

Operation = dict[str, Any]


def op(op: str, name: str | None = None, **fields: object) -> Operation:
    return {"op": op, **({"name": name} if name else {}), **fields}


def timer(name: str, ms: int = 3_600_000) -> Operation:
    return op("timer", name, ms=ms)


def child(name: str, *script: Operation) -> Operation:
    return op("child", name, script=script)


def json_payload(value: object) -> jobs_pb2.Payload:
    return jobs_pb2.Payload(data=json.dumps(value).encode(), content_type="application/json")


def durable_job(*script: Operation, **fields: Any) -> pb.LeasedJob:
    return job(kind="durable", payload=json_payload({"script": script}), **fields)


def generated_job(program: Operation, trap_file: Path, **fields: Any) -> pb.LeasedJob:
    """Returns a job of the kind `generated`, which can have concurrent branches. See GENERATIVE.md."""
    payload = json_payload({"program": program, "items": [], "limiter": "", "trap_file": str(trap_file)})
    return job(kind="generated", payload=payload, feature_level=6, **fields)


def record(type: str, name: str, position: int = 0, state: str = "succeeded", **fields: Any) -> jobs_pb2.StepRecord:
    """Returns a step that is pending unless it has a position."""
    if type == "child":
        child_state = "JOB_STATE_SUCCEEDED" if state == "succeeded" else "JOB_STATE_DEAD"
        defaults = {"child_id": "0197f0c2-7c1e-7000-8000-000000000002", "child_kind": "durable"}
        fields = {**defaults, "child_state": child_state if position else None, **fields}
    if state == "failed":
        fields = {"error": {"class": "Broken", "message": "broken"}, **fields}
    state = f"STEP_STATE_{state.upper() if position else 'PENDING'}"
    return jobs_pb2.StepRecord(name=name, type=f"STEP_TYPE_{type.upper()}", state=state, position=position, **fields)


def opened(step: pb.NewStep) -> jobs_pb2.StepRecord:
    """Returns the record of a wait that has just been opened."""
    type = str(step.WhichOneof("wait"))
    return record(type, step.name, signal_number=step.signal.number, event=step.event.name, event_key=step.event.key)
