"""Generated arguments and results between different clients, through real nodes.

The expected conversions and rejections are those in docs/guides/job-contracts.md. A client that is not named here must
deliver every value unchanged.
"""

import json
import random
from decimal import Decimal

from harness.jobs import do
from harness.results import finished, result_of
from harness.values import EDGE_CASES, generate

GENERATED = 60
# serde_json reads 127 levels, and the instructions use three of them.
RUST_DEPTH_MAX = 124


def has_lone_surrogate(value):
    return any("\ud800" <= character <= "\udfff" for character in json.dumps(value, ensure_ascii=False))


def depth(value):
    if not isinstance(value, list | dict):
        return 0
    return 1 + max(map(depth, value.values() if isinstance(value, dict) else value), default=0)


def fits_rust(value):
    return not has_lone_surrogate(value) and depth(value) <= RUST_DEPTH_MAX


def arrived(sent, received, route):
    """Returns whether a value is intact after the clients in `route`, apart from the documented conversions."""
    if isinstance(sent, dict):
        same_keys = isinstance(received, dict) and sent.keys() == received.keys()
        return same_keys and all(arrived(sent[key], received[key], route) for key in sent)
    if isinstance(sent, list):
        same_length = isinstance(received, list) and len(sent) == len(received)
        return same_length and all(arrived(*pair, route) for pair in zip(sent, received, strict=True))
    if "typescript" in route and isinstance(sent, float) and sent.is_integer() and abs(sent) < 1e21:
        sent = int(Decimal(repr(sent)))
    if "rust" in route and type(sent) is int and not -(2**63) <= sent < 2**64:
        return type(received) in (int, float) and float(sent) == float(received)
    # Unlike ==, this distinguishes 1, 1.0 and True, and 0.0 from -0.0.
    return repr(sent) == repr(received)


def test_values_of_every_producer_arrive_as_documented(cluster, launch, command, programs, seed):
    address = cluster.address
    worker = next(name for name in programs if programs[name] == command)
    launch("work", address, tenant="default", slots=16, echo=True)
    clients = {name: launch("produce", address, command=programs[name], tenant="default") for name in programs}

    def check(producer, number, value):
        case = f"{value!a} from {producer} to {worker}"
        outcome = clients[producer].outcome(number)
        if producer == "python" and has_lone_surrogate(value):
            assert outcome["event"] == "invalid", case
            return
        assert outcome["event"] == "enqueued", case
        job = finished(cluster, outcome["id"])

        if worker == "python" and has_lone_surrogate(value):
            assert (job["state"], job["error"]["class"]) == ("JOB_STATE_DEAD", "ResultInvalid"), case
            return
        assert job["state"] == "JOB_STATE_SUCCEEDED", case
        result = result_of(job)
        if worker == "rust" and not fits_rust(value):
            # serde_json rejects the payload, so the program follows no instructions.
            assert result is None, case
            return
        assert arrived(value, result, {producer, worker}), f"{case} was returned as {result!a}"
        # The Rust program does not read results.
        if producer != "rust":
            event = clients[producer].result(number)
            assert arrived(result, event["value"], {producer}), f"the result of {case} was read as {event!a}"

    cases = []
    for producer, client in clients.items():
        rng = random.Random(f"{seed} {producer} {worker}")
        for value in EDGE_CASES + [generate(rng) for _ in range(GENERATED)]:
            if producer != "rust" or fits_rust(value):
                number = client.submit(kind="echo", json={"instructions": [do("return", value)]}, result=True)
                cases.append((producer, number, value))
    for case in cases:
        check(*case)
