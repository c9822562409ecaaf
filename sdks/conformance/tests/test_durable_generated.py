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

BATCH_CASES = 200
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

    cases = [Case(**case) for case in SAVED.values() if not any(uses(case["program"], op) for op in excluded)]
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
