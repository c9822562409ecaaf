"""Generated durable functions, against a real node. See GENERATIVE.md."""

import dataclasses
import functools
import json
import signal
from pathlib import Path

import pytest

from harness.generative.batch import Batch
from harness.generative.cases import Case, uses
from harness.generative.checks import violations
from harness.generative.generator import generate
from harness.generative.shrink import shrink, size
from harness.tenant import Tenant
from muster._proto.jobs_pb2 import JOB_STATE_DEAD
from muster_harness import TIMEOUT

BATCH_CASES = 200
AGREEMENT_CASES = 15
#: The constructs whose results depend on the order of completion, or that only make a program slower.
UNFIXED = frozenset({"completed", "first", "race", "limit", "sleep", "background"})
SAVED = json.loads((Path(__file__).parents[1] / "generated-cases.json").read_text())


@pytest.fixture
def excluded(pytestconfig):
    return frozenset(pytestconfig.getoption("without").split(","))


@pytest.fixture
def find_failures(pytestconfig, launch, address, channel, tmp_path, excluded):
    """Runs cases, and returns the failing cases of each check with their messages."""

    def observe(cases, stop):
        for at in range(0, len(cases), BATCH_CASES):
            tenant = Tenant(channel)
            start = functools.partial(launch, "work", address, tenant=tenant.name, slots=1_000, drain=0)
            batch = Batch(tenant, start, tmp_path, pytestconfig.getoption("stall"))
            yield from batch.run(cases[at : at + BATCH_CASES], stop)

    def find(cases):
        failures = {}
        for stop, crashes in ((signal.SIGTERM, False), (signal.SIGKILL, True)):
            for observation in observe([case for case in cases if (case.fault == "crash") == crashes], stop):
                for check, message in violations(observation, excluded).items():
                    failures.setdefault(check, []).append((observation.case, message))
        return failures

    return find


def test_generated_programs_satisfy_the_invariants(pytestconfig, find_failures, seed, excluded):
    def failing(check, candidates):
        return [case for case, _ in find_failures(candidates).get(check, [])]

    cases = [Case(**case) for case in SAVED.values() if not uses(case["program"], *excluded)]
    cases += [generate(f"{seed}/{number}", excluded) for number in range(pytestconfig.getoption("cases"))]
    report = []
    for check, failures in find_failures(cases).items():
        case, message = min(failures, key=lambda failure: size(failure[0]))
        report += [f"{check} failed in {len(failures)} of {len(cases)} cases: {message}"]
        report += [json.dumps(dataclasses.asdict(case))]
        if pytestconfig.getoption("shrink"):
            report += ["shrunk: " + json.dumps(dataclasses.asdict(shrink(case, functools.partial(failing, check))))]
    if report:
        pytest.fail("\n".join(report), pytrace=False)


def test_clients_agree_on_programs_with_a_fixed_order(start_program, programs, address, channel, tmp_path, seed):
    def outcomes(command):
        tenant = Tenant(channel)
        start = functools.partial(
            start_program, "work", address, command=command, tenant=tenant.name, slots=1_000, drain=0
        )
        observations = Batch(tenant, start, tmp_path, TIMEOUT).run(cases, signal.SIGTERM)
        jobs = [observation.histories[0].jobs[-1] for observation in observations]
        return [(job.state, json.loads(job.result or "null"), failure_class(job)) for job in jobs]

    cases = [Case(**SAVED[name]) for name in ("step that uses all attempts", "redrive of a dead child")]
    cases += [generate(f"{seed}/fixed/{number}", UNFIXED) for number in range(AGREEMENT_CASES)]
    results = {name: outcomes(command) for name, command in programs.items()}
    for case, first, *others in zip(cases, *results.values(), strict=True):
        assert all(other == first for other in others), (dict(zip(results, [first, *others], strict=True)), case)


def failure_class(job):
    return getattr(job.error, "class") if job.state == JOB_STATE_DEAD else None
