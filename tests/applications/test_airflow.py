"""Airflow's Celery executor, with Muster as its broker and result backend."""

import json
import secrets

from conftest import APPS, Site
from muster_harness import eventually, free_port, is_listening

# Airflow's processes start slowly.
TIMEOUT = 600


def test_dag_finishes_through_a_leader_kill(site: Site) -> None:
    port = free_port()
    site.variables |= {
        "AIRFLOW__CORE__EXECUTOR": "CeleryExecutor",
        "AIRFLOW__CELERY__BROKER_URL": site.url("application"),
        "AIRFLOW__CELERY__RESULT_BACKEND": "muster://",
        # The other settings are unrelated to the broker.
        "AIRFLOW__CORE__DAGS_FOLDER": str(APPS / "dags"),
        "AIRFLOW__CORE__LOAD_EXAMPLES": "false",
        "AIRFLOW__CORE__DAGS_ARE_PAUSED_AT_CREATION": "false",
        "AIRFLOW__CORE__EXECUTION_API_SERVER_URL": f"http://127.0.0.1:{port}/execution/",
        "AIRFLOW__WORKERS__EXECUTION_API_TIMEOUT": str(TIMEOUT),
        "AIRFLOW__API_AUTH__JWT_SECRET": secrets.token_hex(32),
    }
    airflow = ["-m", "airflow"]
    site.run(*airflow, "db", "migrate")
    site.run(*airflow, "dags", "reserialize")
    site.start("api", *airflow, "api-server", "--apps=execution", "--host=127.0.0.1", "--port", port, "--workers=1")
    worker = [*airflow, "celery", "worker", "--celery-hostname=orders", "--concurrency=2", "--skip-serve-logs"]
    first = site.start("worker", *worker)
    eventually(lambda: is_listening(port), timeout=TIMEOUT)
    site.start("scheduler", *airflow, "scheduler", "--skip-serve-logs")
    site.run(*airflow, "dags", "trigger", "orders")

    eventually(lambda: site.files("started-") or first.assert_running(), timeout=TIMEOUT)
    site.kill_leader()
    (site.directory / "release").touch()
    assert eventually(lambda: site.files("total-"), timeout=TIMEOUT) == ["600"]

    def states() -> list[str]:
        output = site.run(*airflow, "dags", "list-runs", "orders", "--output=json")
        return [run["state"] for run in json.loads(output.splitlines()[-1])]

    eventually(lambda: states() == ["success"], timeout=TIMEOUT)

    def job_states() -> list[str]:
        return [job["state"] for job in site.cluster.json("job", "list", "--tenant", "shop", "--queue", "default")]

    # Airflow records a task's success before its Celery task returns.
    eventually(lambda: "running" not in job_states(), timeout=TIMEOUT)
    assert job_states() == ["succeeded"] * 5

    # These commands use remote control.
    assert "celery@orders" in site.run(*airflow, "celery", "list-workers", "--output=json")
    site.run(*airflow, "celery", "shutdown-worker", "--celery-hostname=celery@orders")
    assert first.wait() == 0
