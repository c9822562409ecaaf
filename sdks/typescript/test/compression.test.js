import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { defineJob, Keyring, Muster } from "muster-jobs";
import { testJob } from "muster-jobs/testing";
import { compress, decompress } from "../dist/core/zstd.js";
import { Cluster, QUIET, run, WAIT } from "./support.js";

test("payloads are compressed on request, before encryption, and only if that makes them smaller", async (t) => {
  const cluster = await Cluster.start();
  t.after(() => cluster.stop());
  const key = randomBytes(32).toString("base64");
  // The tenant's limit is 1 MiB.
  const large = "row;".repeat(1 << 20);
  for (const keyring of [null, Keyring.parse(JSON.stringify({ current: "k", keys: { k: key }, digest: key }))]) {
    const muster = new Muster({ address: cluster.address, timeout: "90s", keyring });
    const job = defineJob(keyring ? "encrypted" : "plain", { compress: true });
    const worker = muster.worker({ logger: QUIET, sessionTtl: "60s" });
    void run(
      t,
      worker.handle(job, (input) => input.length),
    );
    const encoding = async ({ id }) => (await cluster.call("JobService/GetJob", { id })).job.payload.encoding;

    const compressed = await muster.enqueue(job, large, { key: job.kind });
    assert.equal(await encoding(compressed), "ENCODING_ZSTD");
    assert.equal(await compressed.result(WAIT), large.length);
    assert.ok((await compressed.get()).input === large);
    assert.equal((await muster.enqueue(job, large, { key: job.kind })).id, compressed.id);

    const random = await muster.enqueue(job, randomBytes(1000));
    assert.equal(await encoding(random), undefined);
    assert.equal(await random.result(WAIT), 1000);
    await assert.rejects(muster.enqueue(job, large, { compress: false }), { reason: "PAYLOAD_TOO_LARGE" });
  }
});

test("children are compressed, and their limit applies to the compressed size", async () => {
  const job = defineJob("parent", { compress: true });
  const handler =
    (data) =>
    (_, { onSuccess }) =>
      [1, 2].forEach(() => onSuccess(job, data));
  const { children } = await testJob(job, handler(new Uint8Array(9 << 20)), 1);
  assert.deepEqual(
    children.map(({ input }) => input.length),
    [9 << 20, 9 << 20],
  );
  assert.equal((await testJob(job, handler(randomBytes(9 << 20)), 1)).error.name, "ChildRefused");
});

test("decompression limits the size, the window and the number of blocks", async () => {
  const frame = await compress(new Uint8Array(33 << 20));
  const skippable = Buffer.from("502a4d1801000000ff", "hex");
  assert.equal(decompress("input", Buffer.concat([skippable, frame])).length, 33 << 20);
  assert.throws(() => decompress("input", Buffer.concat([frame, frame])), /exceeds 67108864 bytes/);
  assert.throws(() => decompress("input", frame.subarray(0, -5)), /cannot be decompressed/);
  // A header with a window of 2^exponent bytes, followed by blocks of one byte.
  const blocks = (exponent, count) =>
    Buffer.from(`28b52ffd00${((exponent - 10) << 3).toString(16)}${"08000078".repeat(count - 1)}09000078`, "hex");
  assert.equal(decompress("input", blocks(20, 2)).toString(), "xx");
  assert.throws(() => decompress("input", blocks(30, 1)), /window of 1073741824 bytes/);
  assert.throws(() => decompress("input", blocks(27, 1000)), /too many blocks/);
});
