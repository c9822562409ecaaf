"""Generated workloads have the same effects after a mass cancellation and its undo as without them.

The only exception is a job whose failure hook is waiting: then the hook runs instead of the job.
"""

import os
import random
from collections import Counter

import muster
from harness import WorkerProcess
from muster_harness import TIMEOUT, Cluster, eventually
from undo_app import hook, leaf, tree

TENANTS = 16
ITEMS = 6
LIVE = ["scheduled", "available", "running", "retrying", "blocked"]


class Workload:
    """One tenant's jobs, with the effects that they must have."""

    def __init__(self, cluster, tenant, seed):
        self.cluster, self.tenant, self.rng = cluster, tenant, random.Random(f"{seed} {tenant}")
        self.client = muster.Client(address=cluster.address, tenant=tenant, timeout=TIMEOUT)
        self.effects, self.orders = [], []
        cluster.cli("tenant", "create", tenant)

    def enqueue(self):
        for number in range(ITEMS):
            self.rng.choice([self.ordered, self.unique, self.with_hook, self.tree, self.tree])(
                f"{self.tenant}.{number}"
            )

    def ordered(self, name):
        self.orders.append([f"{name}.{number}" for number in range(self.rng.randint(1, 3))])
        self.effects += self.orders[-1]
        for each in self.orders[-1]:
            self.client.enqueue(leaf.using(ordering_key=name).prepare(each))

    def unique(self, name):
        unique = muster.Unique(name, on_conflict=self.rng.choice(["replace", "debounce", "supersede"]))
        revisions = [f"{name}.{number}" for number in range(self.rng.randint(1, 3))]
        self.effects.append(revisions[-1])
        for revision in revisions:
            self.client.enqueue(leaf.using(unique=unique).prepare(revision))

    def with_hook(self, name):
        self.effects.append(name)
        self.client.enqueue(leaf.using(on_failure=hook.prepare(name)).prepare(name))

    def tree(self, name):
        self.client.enqueue(tree.prepare(name, self.children(name, depth=3)))

    def children(self, parent, depth):
        self.effects += [f"{parent}:before", f"{parent}:after"]
        children = []
        for number in range(self.rng.randint(1, 2)):
            name, detach = f"{parent}.{number}", self.rng.random() < 0.4
            below = self.children(name, depth - 1) if depth > 1 and self.rng.random() < 0.5 else []
            self.effects += [] if below else [name]
            is_awaited = not detach or self.rng.random() < 0.5
            children.append({"name": name, "children": below, "detach": detach, "is_awaited": is_awaited})
        return children

    def cancel_and_undo(self):
        kinds = [("--kind", kind) for kind in self.rng.sample(["leaf", "tree", "hook"], 3)]
        for selection in self.rng.choice([kinds, [("--queue", "default")] * self.rng.randint(1, 2)]):
            self.cli("job", "cancel", *selection)
        for _ in range(self.rng.randint(1, 2)):
            self.cli("job", "redrive", "--state", "cancelled", "--ended-after", "1h")

    def cli(self, *arguments):
        print(self.tenant, *arguments, self.cluster.cli(*arguments, MUSTER_TENANT=self.tenant))

    def check(self, effects):
        own = [effect for effect in effects if effect.startswith(f"{self.tenant}.")]
        assert Counter(effect.removesuffix(":hook") for effect in own) == Counter(self.effects)
        for order in self.orders:
            assert [effect for effect in own if effect in order] == order


def test_undo_restores_generated_workloads(tmp_path):
    seed = os.environ.get("MUSTER_SEED", "1")
    with Cluster(tmp_path, 1) as cluster:
        workloads = [Workload(cluster, f"shop-{number}", seed) for number in range(TENANTS)]

        def set_kinds(verb, *kinds):
            for kind in kinds:
                cluster.cli("kind", verb, kind, "--tenants", "shop-*")

        def wait_until_none(**selection):
            eventually(lambda: not any(each.client.list_jobs(**selection) for each in workloads))

        set_kinds("pause", "leaf", "hook")
        with WorkerProcess(tmp_path, "--tenant", "*", target="undo_app:app", MUSTER_ADDRESS=cluster.address):
            for workload in workloads:
                workload.enqueue()
            wait_until_none(kind="tree", states=["available", "running"])
            # A parent that resumed now would rightly compensate for its cancelled child.
            set_kinds("pause", "tree")
            for workload in workloads:
                workload.cancel_and_undo()
            set_kinds("resume", "tree", "leaf", "hook")
            wait_until_none(states=LIVE)
    effects = (tmp_path / "effects").read_text().splitlines()
    for workload in workloads:
        workload.check(effects)
