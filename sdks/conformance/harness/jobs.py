"""Builds the jobs that the scripted node leases to a test program."""

import itertools
import json
import uuid
from typing import Any

from muster._proto import jobs_pb2
from muster._proto import workers_pb2 as pb

TENANT = "shop"

Instruction = dict[str, object]

# Neither a double nor a signed 64-bit integer can hold these fences, so every test also checks rule 19.
_fences = itertools.count(2**63 + 1)


def do(op: str, value: object = None, **fields: object) -> Instruction:
    return {"op": op, "value": value, **fields}


def job(*instructions: Instruction, **fields: Any) -> pb.LeasedJob:
    """Returns a job that follows the instructions. `fields` replace the defaults of the `LeasedJob`."""
    payload = jobs_pb2.Payload(
        data=json.dumps({"instructions": instructions}).encode(), content_type="application/json"
    )
    defaults = {"id": str(uuid.uuid4()), "tenant": TENANT, "queue": "default", "kind": "script", "payload": payload}
    counts = {"fence": next(_fences), "schema_version": 1, "attempt": 1, "max_attempts": 3, "slots": 1}
    arguments: dict[str, Any] = {**defaults, **counts, **fields}
    return pb.LeasedJob(**arguments)


def next_attempt(earlier: pb.LeasedJob, **fields: Any) -> pb.LeasedJob:
    return job(id=earlier.id, payload=earlier.payload, attempt=earlier.attempt + 1, **fields)
