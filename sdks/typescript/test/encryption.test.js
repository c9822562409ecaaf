// The test vectors that all Muster clients share.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Keyring } from "muster-jobs";
import { Codec, signalOwner } from "../dist/core/codec.js";
import { path } from "./support.js";

const vectors = JSON.parse(readFileSync(path("../../conformance/encryption-vectors.json"), "utf8"));
const codec = new Codec(Keyring.parse(JSON.stringify(vectors.keyring)));
const bytes = (base64) => Buffer.from(base64, "base64");
const payload = ({ data, content_type }) => ({ data: bytes(data), contentType: content_type });

test("payloads encrypt to the expected bytes and digest", () => {
  for (const vector of vectors.payloads) {
    const { data, content_type: contentType, digest } = vector.encrypted;
    assert.deepEqual(
      codec.sealPayload(vector, vector.call, payload(vector)),
      { data, contentType, digest },
      vector.name,
    );
  }
});

test("signals encrypt to the expected bytes and digest", () => {
  for (const vector of vectors.signals) {
    const { data, content_type: contentType, digest } = vector.encrypted;
    const sealed = codec.sealPayload(signalOwner(vector.tenant, vector.signal), vector.call, payload(vector));
    assert.deepEqual(sealed, { data, contentType, digest }, vector.name);
  }
});

test("payloads decrypt, including those of older keys and releases", () => {
  for (const vector of [...vectors.payloads, ...vectors.decrypt_only_payloads]) {
    assert.deepEqual(codec.openPayload(vector, payload(vector.encrypted)), payload(vector), vector.name);
  }
});

test("altered payloads and unknown keys are rejected", () => {
  for (const vector of vectors.rejected_payloads) {
    const message = { altered: /altered/, unknown_key: /not in the keyring/ }[vector.error];
    assert.throws(
      () => codec.openPayload(vector, payload(vector.encrypted)),
      { name: "DecryptionError", message },
      vector.name,
    );
  }
});

test("a long stack trace is truncated before it is encrypted, and still fits", () => {
  const owner = { tenant: "shop", kind: "pay" };
  const sealed = codec.sealDetails(owner, `first${"é".repeat(20_000)}last`);
  assert.ok(sealed.length <= 16_384);
  assert.match(codec.openText(owner, sealed), /^firsté+\n.*truncated.*\né+last$/);
});

test("results and texts encrypt to the expected bytes and back", () => {
  for (const vector of vectors.results) {
    assert.deepEqual(
      Buffer.from(codec.sealResult(vector, vector.call, bytes(vector.data))),
      bytes(vector.encrypted),
      vector.name,
    );
    assert.deepEqual(codec.openResult(vector, bytes(vector.encrypted)), bytes(vector.data), vector.name);
  }
  for (const vector of vectors.texts) {
    assert.equal(codec.sealText(vector, vector.text), vector.encrypted, vector.name);
    assert.equal(codec.openText(vector, vector.encrypted), vector.text, vector.name);
  }
});
