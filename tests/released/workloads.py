"""Workloads that store each release's types of records."""

import base64
import functools
import threading
from typing import Any

from release_cluster import Cluster

# Tests must get the same result on any date, so nothing in the data becomes due before this time.
FAR_FUTURE = "2099-01-01T00:00:00Z"
WORKFLOW = """
name = "import"
job.fetch = { kind = "ok", payload = { rows = 17 } }
job.alarm = { kind = "ok", after = ["fetch:failed"] }
job.load = { kind = "nobody", after = ["fetch"] }
job.report = { kind = "report", after = ["load"] }
"""


def settings(cluster: Cluster) -> None:
    cluster.run(
        "tenant create shop --weight 300 --guaranteed-slots 8 --payload-max 2MiB "
        "--jobs-max 5000 --enqueue-rate 2000/s --enqueue-burst 3000"
    )
    cluster.run("tenant create docs --priority-order strict --bytes-max 1GiB")
    cluster.run("queue weight mail 300")
    cluster.run("queue pause frozen --note", "waits for the audit")
    cluster.run("kind pause stopped --note", "provider is down")
    cluster.run("limit set queue mail --rate 400/s --burst 5 --concurrency 20 --note", "what the provider allows")
    cluster.run("limit set key stripe:* --tenants * --concurrency 3")
    cluster.run("limit set kind many --tenants docs --rate 300/s --burst 3")


def jobs(cluster: Cluster) -> None:
    one = cluster.run
    binary = cluster.directory / "picture.png"
    binary.write_bytes(bytes(range(256)))
    one("job enqueue ok --payload", '{"b": 12, "a": [true, null]}')
    one("job enqueue ok --queue mail --key order-17 --priority critical --payload", '{"to":"Jürgen"}')
    one(f"job enqueue ok --payload @{binary}")
    one("job enqueue ok --limit-key stripe:acct_7 --cost 2 --slots 2 --payload", "[1,2,3]")
    one(f"job enqueue later --run-at {FAR_FUTURE} --max-attempts 3 --key later-1")
    one("job enqueue nobody --require gpu=a100 --prefer zone=eu-1 --slots 4 --priority bulk")
    one("job enqueue ok --queue frozen --payload", '"waits"')
    one("job enqueue stopped --payload", '"waits"')
    one("job enqueue flaky --payload", '"is retried"')
    for number in range(3):
        one("job enqueue gone --queue strict --ordering-key account:17 --ordering strict --payload", str(number))
    dead = one("job enqueue gone --payload", '"dies twice"')
    one(f"job cancel {one('job enqueue nobody')}")
    cluster.wait_until(cluster.settled, "the jobs have finished")
    one(f"job redrive {dead}")


def busy(cluster: Cluster) -> None:
    """Runs many jobs under limits, ordering and shares. A replay must grant the same leases at the same positions."""
    threads = []
    for tenant in ("shop", "docs"):
        for part in range(4):

            def enqueue(tenant: str = tenant, part: int = part) -> None:
                for number in range(40):
                    more = (
                        ["--ordering-key", f"k{number % 5}"] if part == 1 else ["--limit-key", f"stripe:{number % 3}"]
                    )
                    queue = "mail" if part % 2 else "default"
                    cluster.run(f"job enqueue many --tenant {tenant} --queue {queue} --payload {number}", *more)

            threads.append(threading.Thread(target=enqueue))
            threads[-1].start()
    for thread in threads:
        thread.join()


def fetch(cluster: Cluster, kind: str, options: str = "") -> str:
    """Leases a job, and returns the start of the command that reports its outcome."""
    job = cluster.read(f"worker fetch {kind} {options}")[0]
    return f"worker report {job['id']} --fence {job['fence']}"


def automation(cluster: Cluster, name: str) -> list[str]:
    """Stores the defaults, schedules, events, workflows and batches of 0.2. Returns the commands that read them."""
    run = cluster.run
    run(f"kind set {name}.letter --max-attempts 5 --backoff 30s --attempt-timeout 2m")
    run(f"queue set {name}.letters --priority bulk")
    run(f"job enqueue {name}.letter --queue {name}.letters --tag vip --correlation-id order-17")

    run(f"schedule calendar set {name} 2099-01-01 2099-12-25")
    run(f"schedule create {name} ok --zone Europe/Berlin --except {name} --start {FAR_FUTURE} --cron", "30 2 * * *")
    run(f"schedule trigger {name}")

    run(f"event rule set {name} ok --on {name}.paid --filter region=eu-*")
    run(f"job enqueue ok --wait-for {name}.paid:order-7")
    run(f"event publish {name}.paid --key order-7 --metadata region=eu-1 --payload 7")

    (cluster.directory / "workflow.toml").write_text(WORKFLOW)
    workflow = run("workflow run workflow.toml").split()[0]

    # The batch stays open, because finished batches expire regardless of the retention rules.
    batch = run(f"batch open {name} --on-success ok --on-failure ok --payload 1")
    run(f"job enqueue ok --batch {batch}")
    run(f"job enqueue gone --batch {batch}")
    return [f"schedule get {name}", f"workflow get {workflow}", f"batch get {batch}"]


def attempts(cluster: Cluster, name: str) -> None:
    """Stores unique keys, child jobs, and attempts that fail, time out and crash."""
    run = cluster.run
    timeout = run(f"job enqueue {name}.slow --attempt-timeout 1s --max-attempts 1")
    fetch(cluster, f"{name}.slow")
    crash = run(f"job enqueue {name}.crash --max-crashes 1")
    fetch(cluster, f"{name}.crash", "--lease-for 1s")

    for revision in (1, 2):
        run(f"job enqueue index --unique {name} --on-conflict replace --payload {revision}")

    run(f"job enqueue {name}.split --backoff 100ms")
    run(f"{fetch(cluster, f'{name}.split')} --error", "row 17 is malformed")
    run(f"{fetch(cluster, f'{name}.split')} --result 2 --child ok=1 --child nobody=2")

    for job in (timeout, crash):
        cluster.wait_until(functools.partial(has_state, cluster, job, "dead"), f"job {job} is dead")
    run(f"dead redrive --group {cluster.read(f'job get {crash}')['group']}")


def has_state(cluster: Cluster, job: str, state: str) -> bool:
    return bool(cluster.read(f"job get {job}")["state"] == state)


def busy_batches(cluster: Cluster) -> None:
    """Runs the workload of `busy` in open batches."""
    (cluster.directory / "payloads").write_text("".join(f"{number}\n" for number in range(50)))
    for tenant in ("shop", "docs"):
        batch = cluster.run(f"batch open --tenant {tenant}")
        for options in ("--queue mail", "--ordering-key k1", "--limit-key stripe:1"):
            cluster.run(f"batch add {batch} many --tenant {tenant} --payloads payloads {options}")


def operations(cluster: Cluster, name: str) -> list[str]:
    """Stores the rollouts, replays, alerts, prices and quotas of 0.3. Returns the commands that read them."""
    run = cluster.run
    run(f"job enqueue {name}.report --backoff list:1s,10s,5m --debug --compress --payload", f'"{"text " * 500}"')

    lease = lease_job(cluster, {"kind": f"{name}.charge", "maxAttempts": 1})
    report(cluster, lease, failed={"error": {"class": "ValueError", "message": "declined", "details": "line 17"}})
    run(f"job replay {lease['jobId']}")

    rollout(cluster, f"{name}.render")

    run(f"alert set {name} --backlog 0 --kind {name}.report --notify-kind ok")
    cluster.wait_until(lambda: all(rule["firing"] for rule in cluster.read("alert list")), "the alert fires")
    run("usage set-prices --currency EUR --million-jobs 0.4 --slot-hour 0.02")
    run("tenant history-quota shop 1GiB")
    return ["rollout list", "alert list", "usage prices", "tenant history-quota shop"]


def rollout(cluster: Cluster, kind: str) -> None:
    """Stores a rollout in which both builds have run jobs."""
    with cluster.worker(kind, "v1"), cluster.worker(kind, "v2"):
        start = f"rollout start --kind {kind} --build v2 --percent 50 --max-failure-percent 10"
        cluster.wait_until(lambda: cluster.run(start), "a worker of the new build is connected")
        for number in range(10):
            cluster.run(f"job enqueue {kind} --payload {number} --wait")


def lease_job(cluster: Cluster, job: dict[str, Any]) -> dict[str, Any]:
    """Enqueues and leases a job, and returns the fields that identify its lease."""
    cluster.call("JobService/Enqueue", job=job)
    leased = cluster.call("WorkerService/FetchJobs", kinds=[{"kind": job["kind"]}])["jobs"][0]
    return {"jobId": leased["id"], "fence": leased["fence"]}


def report(cluster: Cluster, lease: dict[str, Any], **outcome: object) -> None:
    cluster.call("WorkerService/ReportAttempt", report=lease | outcome)


def durable_functions(cluster: Cluster, name: str) -> None:
    """Stores a job of 0.4 that has every type of step, and is suspended until it receives the signal `approval`."""
    lease = lease_job(cluster, {"kind": f"{name}.order"})
    result = base64.b64encode(b'{"charge":17}').decode()
    cluster.call("WorkerService/KeepStep", step={"name": "charge", "result": result}, **lease)
    error = {"class": "Timeout", "message": "no response"}
    cluster.call("WorkerService/KeepStep", step={"name": "notify"}, error=error, **lease)
    cluster.run(f"job signal {lease['jobId']} address --payload", '"Hauptstraße 1"')
    waits = [
        {"name": "ship", "child": {"job": {"kind": "ok"}}},
        {"name": "print", "child": {"job": {"kind": "nobody"}, "detach": True}},
        {"name": "paid", "event": {"name": f"{name}.paid", "key": "order-8"}},
        {"name": "approval", "signal": {"number": 1}},
    ]
    cluster.call("WorkerService/OpenSteps", steps=waits, **lease)
    report(cluster, lease, suspended={"steps": [{"name": "approval", "signalNumber": 1}]})


def entities_and_patterns(cluster: Cluster, name: str) -> list[str]:
    """Stores the entities, failure hooks, shared limits and patterns of 0.5. Returns the commands that read them."""
    run = cluster.run
    for amount in (5, 7):
        run(f"job signal-with-start {name}.account deposit --unique {name}.account-7 --signal-payload {amount}")
    run("job enqueue gone --on-failure ok --fail-on-timeout")
    run(f"limit set key {name}:* --tenants * --shared --concurrency 2")
    run(f"job enqueue ok --limit-key {name}:api")
    run(f"queue pause {name}.imports --tenants * --note", "provider is down")
    run(f"kind set {name}.import --tenants * --max-attempts 4 --retain-steps true")
    return ["tenant patterns"]
