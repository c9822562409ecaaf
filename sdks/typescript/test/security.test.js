import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { chmodSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { getCACertificates, setDefaultCACertificates } from "node:tls";
import { defineJob, Keyring, Muster, Permanent } from "muster-jobs";
import { Cluster, QUIET, run, until, WAIT } from "./support.js";

const echo = defineJob("echo");

test("a provisioning key creates tenants with its prefix, repeatably", async (t) => {
  const cluster = await Cluster.start({ extra: "[identity]\nrequired = true\n", wait: false });
  t.after(() => cluster.stop());
  const connect = (key) => new Muster({ address: cluster.address, timeout: "90s", key });
  const twice = async (muster, name) => [await muster.ensureTenant(name), await muster.ensureTenant(name)];
  const adminKey = await until("the node issues a key", () =>
    cluster.cli("admin", "init", "--config", cluster.config).catch(() => false),
  );
  cluster.env = { MUSTER_KEY: adminKey };
  assert.deepEqual(await twice(connect(adminKey), "template"), [true, false]);
  const role = ["--role", "provisioner", "--prefix", "customer-", "--template", "template"];
  const signup = connect(await cluster.cli("key", "create", "--name", "signup", ...role));
  assert.deepEqual(await twice(signup, "customer-1"), [true, false]);
  for (const name of ["other", "template"])
    await assert.rejects(signup.ensureTenant(name), { name: "NotDoneError", reason: "OUT_OF_RANGE" });
});

test("TLS, client certificates and API keys", async (t) => {
  const cluster = await Cluster.start({ secure: true });
  t.after(() => cluster.stop());
  await cluster.cli("tls", "issue", "--client", "app");
  const key = await until("the node issues a key", () =>
    cluster.cli("admin", "init", "--config", cluster.config).catch(() => false),
  );
  const [ca, cert, privateKey] = ["ca.pem", "client-app.pem", "client-app.key"].map((name) =>
    readFileSync(join(cluster.directory, "tls", name)),
  );
  const options = { address: cluster.address, timeout: "90s", tls: { ca, cert, key: privateKey } };
  const keyFile = join(cluster.directory, "key");
  writeFileSync(keyFile, `\uFEFF${key}\r\n`, { encoding: "utf16le", mode: 0o600 });

  const muster = new Muster({ ...options, keyFile });
  const worker = muster.worker({ logger: QUIET }).handle(echo, (input, { step }) => step("echo", () => input));
  void run(t, worker);
  assert.equal(await (await muster.enqueue(echo, "secure")).result(WAIT), "secure");
  await worker.stop();
  await muster.close();

  const stranger = new Muster({ ...options, key: "mst_wrong" });
  await assert.rejects(stranger.enqueue(echo, 1), { name: "NotDoneError", code: "unauthenticated" });
  await assert.rejects(
    run(
      t,
      stranger.worker({ logger: QUIET }).handle(echo, () => {}),
    ),
    { code: "unauthenticated" },
  );
  await assert.rejects(new Muster({ ...options, key, tls: {} }).enqueue(echo, 1), {
    name: "NotDoneError",
    reason: "TLS_FAILED",
  });

  // `ca` adds to the authorities that Node.js trusts.
  await cluster.cli("tls", "init", "--dir", join(cluster.directory, "unrelated"));
  process.env.NODE_EXTRA_CA_CERTS = join(cluster.directory, "tls", "ca.pem");
  const tls = { ...options.tls, ca: readFileSync(join(cluster.directory, "unrelated", "ca.pem")) };
  const trusting = new Muster({ ...options, key, tls });
  delete process.env.NODE_EXTRA_CA_CERTS;
  await trusting.enqueue(echo, 1);
  await trusting.close();

  // Each new connection reads the file in `MUSTER_CA` again.
  const caFile = (process.env.MUSTER_CA = join(cluster.directory, "unrelated", "ca.pem"));
  const replaced = new Muster({ ...options, key, tls: { cert, key: privateKey } });
  delete process.env.MUSTER_CA;
  writeFileSync(caFile, ca);
  const job = await replaced.enqueue(echo, "replaced");
  const successor = replaced.worker({ logger: QUIET }).handle(echo, (input) => input);
  void run(t, successor);
  assert.equal(await job.result(WAIT), "replaced");
  await successor.stop();
  await replaced.close();

  writeFileSync(keyFile, "mst_expired");
  const renewed = new Muster({ ...options, keyFile });
  writeFileSync(keyFile, key);
  await until("the client uses the replaced key", () => renewed.enqueue(echo, 1).catch(() => false));
  await renewed.close();

  chmodSync(keyFile, 0o644);
  assert.throws(() => new Muster({ ...options, keyFile }), /chmod o-rwx/);
});

test("calls use HTTP/1.1, so that a retry does not share a connection that has stopped responding", async (t) => {
  const cluster = await Cluster.start({ secure: true, clientCertificates: false });
  t.after(() => cluster.stop());
  const [ca, trusted] = [readFileSync(join(cluster.directory, "tls", "ca.pem")), getCACertificates()];
  setDefaultCACertificates([ca]);
  t.after(() => setDefaultCACertificates(trusted));
  const protocols = new Set();
  const record = ({ socket }) => socket.encrypted && protocols.add(socket.alpnProtocol);
  subscribe("undici:client:connected", record);
  t.after(() => unsubscribe("undici:client:connected", record));
  for (const tls of [{ ca }, undefined]) {
    protocols.clear();
    const muster = new Muster({ address: cluster.address, timeout: "90s", tls, key: "mst_wrong" });
    await assert.rejects(muster.enqueue(echo, 1), { code: "unauthenticated" });
    await muster.close();
    assert.deepEqual([...protocols], ["http/1.1"], tls ? "with TLS options" : "without TLS options");
  }
});

test("encrypted jobs are opaque to the cluster and readable by the command line", async (t) => {
  const cluster = await Cluster.start();
  t.after(() => cluster.stop());
  const file = join(cluster.directory, "keyring");
  await cluster.cli("keyring", "create", file);
  const muster = new Muster({ address: cluster.address, timeout: "90s", keyring: Keyring.read(file) });
  const secret = defineJob("secret", { backoff: { type: "fixed", delay: 0 } });
  const worker = muster
    .worker({ logger: QUIET })
    .handle(echo, (input, { event }) => event?.payload ?? input)
    .handle(secret, async (card, job) => {
      const step = await job.step("pay", () => `step ${card}`);
      job.log(`log ${card}`);
      job.progress(1, 1, { message: `progress ${card}` });
      if (job.attempt > 1) throw new Permanent(`${step}, ${job.resume()}`);
      job.checkpoint(`checkpoint ${card}`);
      throw new Error(card);
    });
  void run(t, worker);

  const info = await (await muster.enqueue(secret, "card-4711")).wait(WAIT);
  assert.deepEqual(
    [info.input, info.error.message, info.progress.message, info.history[1].log[0].text],
    ["card-4711", "step card-4711, checkpoint card-4711", "progress card-4711", "log card-4711"],
  );
  assert.match(info.error.details, /step card-4711.*\n +at /);
  const stored = await cluster.call("JobService/GetJob", { id: info.id });
  assert.doesNotMatch(
    JSON.stringify(stored) + atob(stored.job.payload.data) + atob(stored.job.steps[0].result),
    /card-4711/,
  );

  const first = await muster.enqueue(echo, "repeated", { key: "k" });
  assert.equal((await muster.enqueue(echo, "repeated", { key: "k" })).id, first.id);
  await assert.rejects(new Muster({ address: cluster.address }).job(first.id).result(WAIT), {
    name: "DecryptionError",
  });

  await muster.events.setRule("echo", { event: "paid", job: echo });
  const waiting = await muster.enqueue(echo, "own", { waitFor: { name: "paid" } });
  const { jobs } = await muster.events.publish("paid", "event");
  assert.deepEqual([await jobs.echo.result(WAIT), await waiting.result(WAIT)], ["event", "event"]);

  cluster.env = { MUSTER_KEYRING: file };
  const id = await cluster.cli("job", "enqueue", "echo", "--payload", '"from the command line"', "--wait");
  assert.match(await cluster.cli("job", "get", id), /from the command line[^]*from the command line/);
  await worker.stop();
});
