"""The encryption vectors, as they appear on the wire."""

import json
from base64 import b64decode

from harness.jobs import do, job
from harness.vectors import VECTORS


def encrypted_job(vector):
    payload = {"data": b64decode(vector["encrypted"]["data"]), "content_type": vector["encrypted"]["content_type"]}
    if vector["kind"].startswith("event:"):
        return job(tenant=vector["tenant"], payload=payload, metadata={"muster-event": vector["kind"][len("event:") :]})
    return job(tenant=vector["tenant"], kind=vector["kind"], payload=payload)


def test_producer_encrypts_payloads(node, launch, keyring):
    producer = launch("produce", keyring=keyring, tenant="shop")
    # The test program cannot publish an event or omit the content type.
    vectors = [item for item in VECTORS["payloads"] if item["content_type"] and not item["kind"].startswith("event:")]
    assert vectors
    for vector in vectors:
        is_json = vector["content_type"] == "application/json"
        data = {"json": json.loads(b64decode(vector["data"]))} if is_json else {"bytes": vector["data"]}
        call = {"id" if vector["call"].count("-") == 4 else "key": vector["call"]}
        producer.enqueue(kind=vector["kind"], **data, **call)
        payload, expected = node.enqueue.requests[-1].payload, vector["encrypted"]
        assert payload.data == b64decode(expected["data"]), vector["name"]
        assert (payload.content_type, str(payload.digest)) == (expected["content_type"], expected["digest"])


def test_worker_decrypts_payloads(connect, keyring):
    worker, session = connect(keyring=keyring)
    for vector in VECTORS["payloads"] + VECTORS["decrypt_only_payloads"]:
        leased = encrypted_job(vector)
        assert session.run(leased).HasField("succeeded"), vector["name"]
        assert worker.event("started", leased)["payload"] == vector["data"], vector["name"]


def test_worker_fails_jobs_that_it_cannot_decrypt(connect, keyring):
    worker, session = connect(keyring=keyring)
    for vector in VECTORS["rejected_payloads"]:
        failed = session.run(encrypted_job(vector)).failed
        assert (getattr(failed.error, "class"), failed.not_retryable) == ("Encrypted", False), vector["name"]
    assert not worker.printed("started")


def test_worker_encrypts_results_and_checkpoints(connect, keyring):
    worker, session = connect(keyring=keyring)
    for vector in VECTORS["results"]:
        fields = {"id": vector["call"], "tenant": vector["tenant"], "kind": vector["kind"]}
        value, encrypted = json.loads(b64decode(vector["data"]) or "null"), b64decode(vector["encrypted"])
        instructions = [do("checkpoint", value), do("return", value)] if value else []
        leased = job(*instructions, checkpoint=encrypted, **fields)
        assert session.run(leased).succeeded.result == encrypted, vector["name"]
        assert b"".join(note.checkpoint for note in session.notes if note.fence == leased.fence) == encrypted
        assert worker.event("started", leased)["checkpoint"] == value


def test_job_restarts_if_its_checkpoint_cannot_be_decrypted(connect, keyring):
    worker, session = connect(keyring=keyring)
    leased = job(kind="other", checkpoint=b64decode(VECTORS["results"][0]["encrypted"]))
    assert session.run(leased).HasField("succeeded")
    assert worker.event("started", leased)["checkpoint"] is None


def test_worker_encrypts_texts(connect, keyring):
    _, session = connect(keyring=keyring)
    for vector in VECTORS["texts"]:
        leased = job(do("permanent", vector["text"]), tenant=vector["tenant"], kind=vector["kind"])
        assert session.run(leased).failed.error.message == vector["encrypted"], vector["name"]

    vector = VECTORS["texts"][0]
    error = session.run(
        job(do("log", vector["text"]), do("error", "x", repeat=20_000), kind=vector["kind"])
    ).failed.error
    assert session.notes[-1].log.lines[0].text == vector["encrypted"]
    for text, limit in [(error.message, 4 << 10), (error.details, 16 << 10)]:
        assert text.startswith("encrypted;key=2;")
        assert len(text) <= limit
