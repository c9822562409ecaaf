import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { context, createTraceState, SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import { randomBytes } from "node:crypto";
import { defineJob, Keyring, Muster, Permanent } from "muster-jobs";
import { Cluster, exec, path, QUIET, run, until, WAIT } from "./support.js";

const exporter = new InMemorySpanExporter();
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
const tracer = trace.getTracer("test");

/** Runs `action` in the span of a web request that arrived with a trace state. Returns the trace id and the result. */
async function inRequest(action) {
  const traceId = randomBytes(16).toString("hex");
  const remote = { traceId, spanId: "00f067aa0ba902b7", traceFlags: 1, traceState: createTraceState("shop=1") };
  const result = await tracer.startActiveSpan("request", {}, trace.setSpanContext(context.active(), remote), (span) =>
    action().finally(() => span.end()),
  );
  return [traceId, result];
}

const spansOf = (traceId) => exporter.getFinishedSpans().filter((span) => span.spanContext().traceId === traceId);

/** For each span of a trace, the names from the root to that span. */
function paths(traceId) {
  const spans = new Map(spansOf(traceId).map((span) => [span.spanContext().spanId, span]));
  const names = (span) => (span ? [...names(spans.get(span.parentSpanContext?.spanId)), span.name] : []);
  return [...spans.values()].map((span) => names(span).join(" > ")).sort();
}

describe("tracing", { concurrency: 4 }, () => {
  let cluster, muster;
  before(async () => {
    cluster = await Cluster.start();
    muster = new Muster({ address: cluster.address, timeout: "90s" });
  });
  after(() => cluster.stop());
  const worker = (client = muster) => client.worker({ logger: QUIET, sessionTtl: "60s" });
  const processed = (traceId, count) =>
    until(`${count} jobs are processed`, () => {
      const spans = spansOf(traceId).filter((span) => span.kind === SpanKind.CONSUMER);
      return spans.length === count && spans;
    });

  test("debug mode samples the attempt of a job whose trace is unsampled or absent", async (t) => {
    const job = defineJob("debugged");
    void run(
      t,
      worker().handle(job, () => trace.getActiveSpan().isRecording()),
    );
    const traceId = randomBytes(16).toString("hex");
    const metadata = { traceparent: `00-${traceId}-00f067aa0ba902b7-00` };
    assert.equal(await (await muster.enqueue(job, 0, { metadata })).result(WAIT), false);
    assert.equal(await (await muster.enqueue(job, 0, { metadata, debug: true })).result(WAIT), true);
    const [span] = await processed(traceId, 1);
    assert.equal(span.attributes["muster.job.debug"], true);

    const { job: untraced } = await cluster.call("JobService/Enqueue", {
      job: { kind: "debugged", metadata: { "muster-debug": "true" } },
    });
    await processed(untraced.id.replaceAll("-", ""), 1);
  });

  test("one trace covers a request, its job, the handler's spans and the job's children", async (t) => {
    const [parent, child] = [defineJob("parent", { queue: "orders" }), defineJob("child", { queue: "mail" })];
    const handlers = worker()
      .handle(child, (_, { metadata }) => metadata.tracestate)
      .handle(parent, async (_, { onSuccess }) => {
        const direct = await muster.enqueue(child, 1, { queue: "direct" });
        tracer.startSpan("query").end();
        onSuccess(child, 2);
        return direct.result(WAIT);
      });
    void run(t, handlers);
    const [traceId, job] = await inRequest(() => muster.enqueue(parent, 0));
    assert.equal(await job.result(WAIT), "shop=1");
    const spans = await processed(traceId, 3);
    const stem = "request > send orders > process orders";
    assert.deepEqual(paths(traceId), [
      "request",
      "request > send orders",
      stem,
      `${stem} > query`,
      `${stem} > send direct`,
      `${stem} > send direct > process direct`,
      `${stem} > send mail`,
      `${stem} > send mail > process mail`,
    ]);
    assert.deepEqual(spans.find(({ name }) => name === "process orders").attributes, {
      "messaging.system": "muster",
      "messaging.operation.name": "process",
      "messaging.operation.type": "process",
      "messaging.destination.name": "orders",
      "messaging.message.id": job.id,
      "muster.tenant": "default",
      "muster.job.kind": "parent",
      "muster.job.attempt": 1,
    });
  });

  test("bulk jobs, workflows, batches, events and onCancel jobs join the trace, and schedules do not", async (t) => {
    const job = defineJob("member");
    const to = (queue, input = false) => job.with(input, { queue });
    void run(
      t,
      worker().handle(job, (extend, { extendBatch }) => extend && extendBatch([to("extension")])),
    );
    await muster.events.setRule("rule", { event: "paid", job, options: { queue: "rule" } });
    const [traceId, tick] = await inRequest(async () => {
      await muster.enqueueMany([to("first"), to("second")]);
      await muster.runWorkflow({ a: to("flow"), b: { run: to("flow"), after: ["a"] } });
      const batch = await muster.openBatch({ onSuccess: to("callback") });
      await batch.add([to("batch", true)]);
      await batch.seal();
      await muster.events.publish("paid", false);
      await (await muster.enqueue(job, false, { delay: "1h", onCancel: to("cleanup") })).cancel();
      await muster.schedules.set("daily", to("ticks"), { every: "1d" });
      return (await muster.schedules.trigger("daily")).wait(WAIT);
    });
    assert.equal(tick.metadata.traceparent, undefined);
    await processed(traceId, 9);
    assert.deepEqual(
      paths(traceId).filter((names) => /process \w+$/.test(names)),
      [
        "request > publish paid > process rule",
        "request > send batch > process batch",
        "request > send batch > process batch > send extension > process extension",
        "request > send callback > process callback",
        "request > send default > process cleanup",
        "request > send first > process first",
        "request > send flow > process flow",
        "request > send flow > process flow",
        "request > send second > process second",
      ],
    );
  });

  test("the trace context is shortened or omitted when it does not fit", async () => {
    const job = defineJob("full");
    const pairs = (count) => Object.fromEntries(Array.from({ length: count }, (_, index) => [`key${index}`, "x"]));
    // traceparent takes 66 bytes.
    const cases = [
      [{ metadata: pairs(14) }, ["traceparent", "tracestate"]],
      [{ metadata: pairs(15) }, ["traceparent"]],
      [{ metadata: pairs(15), tags: ["a"] }, []],
      [{ metadata: { k: "x".repeat(957) } }, ["traceparent"]],
      [{ metadata: { k: "é".repeat(479) } }, []],
      [{ metadata: { tags: "a" }, tags: ["x".repeat(952)] }, ["traceparent"]],
      [{ metadata: { tags: "a" }, tags: ["x".repeat(953)] }, []],
      [{ metadata: { traceparent: "the application's own" } }, ["traceparent"]],
    ];
    for (const [options, expected] of cases) {
      const [, handle] = await inRequest(() => muster.enqueue(job, 1, options));
      const { metadata } = await handle.get();
      assert.deepEqual(
        Object.keys(metadata)
          .filter((key) => key.startsWith("trace"))
          .sort(),
        expected,
      );
      if (options.metadata.traceparent) assert.equal(metadata.traceparent, options.metadata.traceparent);
    }
    // This request is just within the size limit without trace contexts.
    const many = Array.from({ length: 900 }, () => job.with(1, { metadata: { k: "x".repeat(950) } }));
    const [, jobs] = await inRequest(() => muster.enqueueMany(many, { atomic: true }));
    assert.ok((await jobs[0].get()).metadata.traceparent);
    assert.equal((await jobs.at(-1).get()).metadata.traceparent, undefined);
  });

  test("a repeated enqueue in another trace finds the same job", async () => {
    const enqueue = () => muster.enqueue(defineJob("repeated"), 1, { key: "once" });
    assert.equal((await inRequest(enqueue))[1].id, (await inRequest(enqueue))[1].id);
  });

  test("failures set the span's status, without the message of an encrypted job", async (t) => {
    const key = randomBytes(32).toString("base64");
    const keyring = Keyring.parse(JSON.stringify({ current: "k", keys: { k: key }, digest: key }));
    for (const [client, kind, message] of [
      [muster, "plain", "Card 4242 was declined"],
      [new Muster({ address: cluster.address, keyring }), "encrypted", undefined],
    ]) {
      const job = defineJob(kind);
      void run(
        t,
        worker(client).handle(job, () => Promise.reject(new Permanent("Card 4242 was declined"))),
      );
      const [span] = await processed((await inRequest(() => client.enqueue(job, 1)))[0], 1);
      assert.deepEqual(
        [span.status.code, span.status.message, span.attributes["error.type"]],
        [SpanStatusCode.ERROR, message, "Permanent"],
      );
    }
    const [traceId] = await inRequest(() => assert.rejects(muster.enqueue(defineJob("x"), 1, { tenant: "missing" })));
    assert.equal(spansOf(traceId)[0].attributes["error.type"], "TENANT_NOT_FOUND");
  });

  test("without OpenTelemetry, the API is not loaded and children inherit the job's trace context", async () => {
    const traceparent = `00-${"a".repeat(32)}-${"b".repeat(16)}-01`;
    const program = `
      const { defineJob, Muster } = require("muster-jobs");
      const [muster, parent, child] = [new Muster(), defineJob("untraced.parent"), defineJob("untraced.child")];
      const worker = muster.worker().handle(parent, (_, job) => job.onSuccess(child)).handle(child, (_, job) => {
        console.log(job.metadata.traceparent, Object.keys(require.cache).some((file) => file.includes("opentelemetry")));
        worker.stop();
      });
      muster.enqueue(parent, 1, { metadata: { traceparent: "${traceparent}" } }).then(() => worker.run());`;
    const options = { cwd: path(".."), env: { MUSTER_ADDRESS: cluster.address }, timeout: 90_000 };
    assert.equal((await exec(process.execPath, ["-e", program], options)).stdout, `${traceparent} false\n`);
  });
});
