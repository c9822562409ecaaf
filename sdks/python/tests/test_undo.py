"""Generated workloads have the same effects after a mass cancellation and its undo as without them.

The only exception is a family of jobs in which a hook is waiting: then its hooks run instead of their jobs.
"""

import os
import random
import subprocess
from collections import Counter

import muster
from harness import WorkerProcess
from muster_harness import TIMEOUT, Cluster, eventually
from undo_app import entity, hook, leaf, prepare

TENANTS = 16
ITEMS = 6
KINDS = ["leaf", "tree", "hook", "entity"]
LIVE = ["scheduled", "available", "running", "retrying", "blocked"]


class Workload:
    """One tenant's jobs, with the effects that they must have."""

    def __init__(self, cluster, tenant, seed):
        self.cluster, self.tenant, self.rng = cluster, tenant, random.Random(f"{seed} {tenant}")
        self.client = muster.Client(address=cluster.address, tenant=tenant, timeout=TIMEOUT)
        self.effects, self.orders = {}, []
        cluster.cli("tenant", "create", tenant)

    def enqueue(self):
        for number in range(ITEMS):
            name = f"{self.tenant}.{number}"
            self.effects[name] = self.rng.choice([self.ordered, self.unique, self.entity, *[self.tree] * 3])(name)

    def ordered(self, name):
        self.orders.append([f"{name}.{number}" for number in range(self.rng.randint(1, 3))])
        for each in self.orders[-1]:
            self.client.enqueue(leaf.using(ordering_key=name).prepare(each))
        return self.orders[-1]

    def unique(self, name):
        unique = muster.Unique(name, on_conflict=self.rng.choice(["replace", "debounce", "supersede"]))
        revisions = [f"{name}.{number}" for number in range(self.rng.randint(1, 3))]
        if self.rng.random() < 0.5:
            # Only the newest job is restored, so the hook of this one must run.
            self.client.enqueue(leaf.using(unique=unique, on_cancel=hook.prepare(name)).prepare(name)).cancel()
            hooks = [f"{name}:hook"]
        else:
            hooks = []
        for revision in revisions:
            self.client.enqueue(leaf.using(unique=unique).prepare(revision))
        return hooks + revisions[-1:]

    def entity(self, name):
        signals = [f"{name}.{number}" for number in range(self.rng.randint(1, 3))]
        for signal in signals:
            job = self.client.signal_with_start(entity.using(unique=muster.Unique(name)).prepare(), "effect", signal)
            # A key admits only one waiting redrive, so the undo would report a third job as skipped.
            if signal == signals[0] and self.rng.random() < 0.5:
                job.cancel()
        return signals

    def tree(self, name):
        effects = []
        self.client.enqueue(prepare(self.node(name, 3, effects)))
        return effects

    def node(self, name, depth, effects):
        count = self.rng.randint(1, 2) if depth and self.rng.random() < 0.25 * depth else 0
        effects += [f"{name}:before", f"{name}:after"] if count else [name]
        detach = self.rng.random() < 0.4
        return {
            "name": name,
            "children": [self.node(f"{name}.{number}", depth - 1, effects) for number in range(count)],
            "hook": self.rng.choice(["on_cancel", "on_failure", *[None] * 4]),
            "detach": detach,
            "is_awaited": not detach or self.rng.random() < 0.5,
        }

    def cancel_and_undo(self):
        for _ in range(self.rng.randint(1, 3)):
            kinds = [("--kind", kind) for kind in self.rng.sample(KINDS, len(KINDS))]
            for selection in self.rng.choice([kinds, [("--queue", "default")] * self.rng.randint(1, 2)]):
                self.cli("job", "cancel", *selection)
            for _ in range(self.rng.randint(1, 2)):
                self.cli("job", "redrive", "--state", "cancelled", "--ended-after", "1h")

    def cli(self, *arguments):
        print(self.tenant, *arguments, self.cluster.cli(*arguments, MUSTER_TENANT=self.tenant))

    def check(self, effects):
        for item, expected in self.effects.items():
            own = Counter(effect for effect in effects if effect.startswith(item))
            hooks = Counter({effect: 1 for effect in own if effect.endswith(":hook")})
            replaced = [name.removesuffix(":hook") + suffix for name in hooks for suffix in ("", ":after")]
            if hooks.keys() - set(expected):
                assert own <= Counter(expected) - Counter(replaced) + hooks
            else:
                assert own == Counter(expected)
        for order in self.orders:
            assert [effect for effect in effects if effect in order] == order


def test_undo_restores_generated_workloads(tmp_path):
    seed = os.environ.get("MUSTER_SEED", "1")
    with Cluster(tmp_path, 1) as cluster:
        workloads = [Workload(cluster, f"shop-{number}", seed) for number in range(TENANTS)]

        def set_kinds(verb, *kinds):
            for kind in kinds:
                cluster.cli("kind", verb, kind, "--tenants", "shop-*")

        def wait_until_none(**selection):
            eventually(lambda: not any(each.client.list_jobs(**selection) for each in workloads))

        set_kinds("pause", "leaf", "hook", "entity")
        with WorkerProcess(tmp_path, "--tenant", "*", target="undo_app:app", MUSTER_ADDRESS=cluster.address):
            for workload in workloads:
                workload.enqueue()
            wait_until_none(kind="tree", states=["available", "running"])
            # A parent that resumed now would rightly compensate for its cancelled child.
            set_kinds("pause", "tree")
            for workload in workloads:
                workload.cancel_and_undo()
            set_kinds("resume", *KINDS)
            wait_until_none(states=LIVE)
    effects = (tmp_path / "effects").read_text().splitlines()
    for workload in workloads:
        workload.check(effects)


def test_other_redrives_warn_of_an_on_cancel_job(tmp_path):
    with Cluster(tmp_path, 1) as cluster:
        job = muster.Client(address=cluster.address).enqueue(leaf.using(on_cancel=hook.prepare("a")).prepare("a"))
        job.cancel()
        for selection in [job.id], ["--state", "cancelled"]:
            command = [cluster.binary, "job", "redrive", *selection, "--address", cluster.address]
            assert "on_cancel job" in subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT).stderr


def test_workflow_retry_warns_of_an_on_cancel_job(tmp_path):
    with Cluster(tmp_path, 1) as cluster:
        client, workflow = muster.Client(address=cluster.address), muster.Workflow()
        workflow.add("a", leaf.using(on_cancel=hook.prepare("a")).prepare("a"))
        started = client.run_workflow(workflow)
        assert cluster.call("WorkerService/FetchJobs", kinds=[{"kind": "leaf"}])["jobs"]
        started.cancel(grace=0)
        started.wait(TIMEOUT)
        command = [cluster.binary, "workflow", "retry", started.id, "--address", cluster.address]
        assert "on_cancel job" in subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT).stderr


def test_redrive_logs_its_warnings(tmp_path, caplog):
    with Cluster(tmp_path, 1) as cluster:
        unique = muster.Unique("a", on_conflict="replace")
        job = muster.Client(address=cluster.address).enqueue(leaf.using(unique=unique).prepare("a"))
        job.cancel()
        job.redrive()
    assert f"OLDER_PAYLOAD: job {job.id}" in caplog.text
