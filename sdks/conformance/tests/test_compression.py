"""Compressed payloads between different clients, through real nodes."""

import json
from base64 import b64decode, b64encode

import pytest

from muster_harness import eventually

# Both are larger than a Zstandard block, and than the tenant's payload limit unless they are compressed.
DOCUMENT = [f"Zoë's order {number % 5000}" for number in range(80_000)]
BINARY = bytes(range(256)) * 6000


@pytest.mark.parametrize("encrypted", [False, True], ids=["plain", "encrypted"])
def test_worker_reads_compressed_payloads_of_every_producer(cluster, launch, programs, keyring, encrypted):
    address = cluster.address
    settings = {"tenant": "default", "keyring": keyring if encrypted else None}
    worker = launch("work", address, **settings)

    def deliver(producer, **payload):
        count = len(worker.printed("started"))
        outcome = producer.enqueue(kind="compressed", compress=True, **payload)
        assert outcome["event"] == "enqueued", outcome
        eventually(lambda: len(worker.printed("started")) > count, "the job starts")
        return b64decode(worker.printed("started")[count]["payload"])

    for program in programs.values():
        producer = launch("produce", address, command=program, **settings)
        assert json.loads(deliver(producer, json=DOCUMENT)) == DOCUMENT
        assert deliver(producer, bytes=b64encode(BINARY).decode()) == BINARY
