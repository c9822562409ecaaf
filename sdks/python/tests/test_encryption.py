"""The encryption format, against the vectors that all clients share."""

import json
import uuid
from base64 import b64decode

import pytest

import muster
from harness import TESTS
from muster._codec import Codec
from muster._proto.jobs_pb2 import Payload, SignalJobResponse

VECTORS = json.loads((TESTS.parents[1] / "conformance/encryption-vectors.json").read_text(encoding="utf-8"))


def vectors(*groups):
    cases = [case for group in groups for case in VECTORS[group]]
    return pytest.mark.parametrize("case", cases, ids=[case["name"] for case in cases])


def codec(case):
    return Codec(muster.Keyring(json.dumps(VECTORS["keyring"])), case["tenant"], case["kind"])


def encrypted_payload(case):
    stored = case["encrypted"]
    return Payload(
        data=b64decode(stored["data"]), content_type=stored["content_type"], digest=int(stored.get("digest", 0))
    )


@vectors("payloads")
def test_encrypt_payload(case):
    payload = Payload(data=b64decode(case["data"]), content_type=case["content_type"])
    codec(case).encrypt_payload(payload, case["call"])
    assert payload == encrypted_payload(case)


@vectors("payloads", "decrypt_only_payloads")
def test_decrypt_payload(case):
    assert codec(case).read_payload(encrypted_payload(case)) == (b64decode(case["data"]), case["content_type"])


@vectors("signals")
def test_signal_is_encrypted(case):
    sent = []

    def respond(request, tenant):
        sent.append(request.payload)
        yield 0
        return SignalJobResponse()

    client = muster.Client(keyring=codec(case).keyring, tenant=case["tenant"])
    client._connection.intercept = respond
    client.handle(uuid.uuid4()).signal(case["signal"], json.loads(b64decode(case["data"])), signal_id=case["call"])
    assert sent == [encrypted_payload(case)]


@vectors("rejected_payloads")
def test_rejected_payload(case):
    with pytest.raises(muster.DecryptionError) as error:
        codec(case).read_payload(encrypted_payload(case))
    assert error.value.altered == (case["error"] == "altered")


@vectors("results")
def test_result(case):
    plain, encrypted = b64decode(case["data"]), b64decode(case["encrypted"])
    assert codec(case).encrypt_result(case["call"], plain) == encrypted
    assert codec(case).decrypt_result(encrypted) == plain


@vectors("texts")
def test_text(case):
    assert codec(case).encrypt_text(case["text"]) == case["encrypted"]
    assert codec(case).decrypt_text(case["encrypted"]) == case["text"]


def test_long_text_fits_after_encryption():
    text, encrypting = "start" + "é" * 20_000 + "end", codec({"tenant": "a", "kind": "b"})
    assert len(encrypting.encrypt_text(text)) <= 4 << 10
    details = encrypting.encrypt_details(text)
    assert len(details) <= 16 << 10
    assert encrypting.decrypt_text(details).endswith("éend")


@pytest.mark.parametrize("text", ["secret", "[]", '{"current": "1", "keys": {"1": "secret"}, "digest": "secret"}'])
def test_invalid_keyring_is_not_quoted(text):
    with pytest.raises(muster.InvalidArgument) as error:
        muster.Keyring(text)
    assert "secret" not in str(error.value)
