"""Reads jobs from a real cluster through the JSON API, without any client library."""

import json
from base64 import b64decode
from typing import Any

from muster_harness import Cluster, eventually, request


def result_of(job: dict[str, Any]) -> Any:
    """Returns the result of a job from the JSON API, which sends it either inline or in base64."""
    return job["resultJson"] if "resultJson" in job else json.loads(b64decode(job.get("result", "")) or "null")


def finished(cluster: Cluster, job_id: str) -> Any:
    """Waits until a job has finished, and returns it."""

    def poll() -> Any:
        url = f"{cluster.url(1)}/muster.v1.JobService/GetJob"
        status, body = request(url, body=json.dumps({"id": job_id}).encode())
        assert status in (200, 503), f"job {job_id}: {body!r}"
        return status == 200 and "endedAt" in (job := json.loads(body)["job"]) and job

    return eventually(poll, f"job {job_id} has finished")
