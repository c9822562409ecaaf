// W3C trace context and OpenTelemetry spans. All span and attribute names are in this file.

import type * as OpenTelemetry from "@opentelemetry/api";
import type { JobSpecJson, StepRecordJson } from "../gen/muster/v1/jobs_pb.js";
import commonjs from "./commonjs.cjs";
import { messageOf, RequestError } from "./errors.js";
import { METADATA_BYTES_MAX, METADATA_PAIRS_MAX, overheadOf, REQUEST_OVERHEAD_MAX } from "./limits.js";

/** Metadata that may hold a trace context. */
export type Carrier = Readonly<{ traceparent?: string; tracestate?: string }>;

type Api = typeof OpenTelemetry;

/** Every copy of `@opentelemetry/api` registers the application's tracer provider under this key. */
const REGISTRY = Symbol.for("opentelemetry.js.api.1");
const TRACER = "muster-jobs";
const TRACEPARENT = /^(?!ff)[\da-f]{2}-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-([\da-f]{2})(?:-|$)/;

let loaded: { api: Api | undefined } | undefined;

/** The API if the application has registered a tracer provider. Until then, it is not even loaded. */
function openTelemetry(): Api | undefined {
  if (!(globalThis as { [REGISTRY]?: { trace?: unknown } })[REGISTRY]?.trace) return undefined;
  return (loaded ??= { api: commonjs.loadOpenTelemetry() as Api | undefined }).api;
}

/** Jobs always carry the W3C format, whichever propagator the application uses for HTTP. */
function extract(api: Api, { traceparent = "", tracestate }: Carrier): OpenTelemetry.Context {
  const [, traceId, spanId = "", flags = ""] = TRACEPARENT.exec(traceparent) ?? [];
  if (!traceId) return api.ROOT_CONTEXT;
  return api.trace.setSpanContext(api.ROOT_CONTEXT, {
    traceId,
    spanId,
    traceFlags: Number.parseInt(flags, 16),
    traceState: tracestate ? api.createTraceState(tracestate) : undefined,
    isRemote: true,
  });
}

function carrierOf(span: OpenTelemetry.Span): Carrier {
  const { traceId, spanId, traceFlags, traceState } = span.spanContext();
  return {
    traceparent: `00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, "0")}`,
    tracestate: traceState?.serialize(),
  };
}

/** The cluster stores tags as one more pair of the metadata. */
function fits(metadata: Record<string, string>, tags: string[] = []): boolean {
  const own = metadata.tags ? [metadata.tags] : [];
  const pairs = Object.entries(tags.length > 0 ? { ...metadata, tags: [...own, ...tags].join(",") } : metadata);
  return pairs.length <= METADATA_PAIRS_MAX && Buffer.byteLength(pairs.flat().join("")) <= METADATA_BYTES_MAX;
}

/**
 * Adds a trace context to a job that has none, as far as the job's metadata limits and `space` allow.
 * Returns the number of bytes that the job's JSON grew by.
 */
export function inject(spec: JobSpecJson, carrier: Carrier, space: number): number {
  const { traceparent = "", tracestate } = carrier;
  if (!TRACEPARENT.test(traceparent)) return 0;
  const choices: Record<string, string>[] = [...(tracestate ? [{ traceparent, tracestate }] : []), { traceparent }];
  let used = 0;
  for (const pairs of spec.metadata?.traceparent === undefined ? choices : []) {
    const metadata = { ...pairs, ...spec.metadata };
    const bytes = Buffer.byteLength(JSON.stringify({ metadata: pairs }));
    if (bytes > space || !fits(metadata, spec.tags)) continue;
    spec.metadata = metadata;
    used = bytes;
    break;
  }
  for (const hook of [spec.onCancel, spec.onFailure]) if (hook) used += inject(hook, carrier, space - used);
  return used;
}

function messagingAttributes(operation: string, destination: string): OpenTelemetry.Attributes {
  return {
    "messaging.system": "muster",
    "messaging.operation.name": operation,
    "messaging.operation.type": operation === "process" ? "process" : "send",
    "messaging.destination.name": destination,
  };
}

function queueOf(spec: JobSpecJson): string {
  return spec.queue ?? "default";
}

/** The context of the active span, or else the context in `inherited`. */
function parentOf(api: Api, inherited: Carrier | undefined): OpenTelemetry.Context {
  const active = api.context.active();
  return inherited && !api.trace.getSpan(active) ? extract(api, inherited) : active;
}

/** Starts the producer span for jobs of one queue. */
function startSend(api: Api, specs: JobSpecJson[], { inherited, event }: SendOptions): OpenTelemetry.Span {
  const [first = {}] = specs;
  const [operation, destination] = event === undefined ? ["send", queueOf(first)] : ["publish", event];
  const attributes = {
    ...messagingAttributes(operation, destination),
    ...(specs.length === 1 ? { "messaging.message.id": first.id } : { "messaging.batch.message_count": specs.length }),
    "muster.job.kind": specs.every(({ kind }) => kind === first.kind) ? first.kind : undefined,
  };
  const options = { kind: api.SpanKind.PRODUCER, attributes };
  return api.trace.getTracer(TRACER).startSpan(`${operation} ${destination}`, options, parentOf(api, inherited));
}

function fail(api: Api, span: OpenTelemetry.Span, type: string, message: string | undefined): void {
  span.setAttribute("error.type", type).setStatus({ code: api.SpanStatusCode.ERROR, message });
}

export interface SendOptions {
  /** The request that contains all of the jobs, if they cannot be split. Its size limit applies to their trace contexts. */
  request?: object;
  /** The metadata of the job whose handler sends the jobs. */
  inherited?: Carrier;
  /** The name of the event, if the metadata belongs to an event and not to a job. */
  event?: string;
}

/** Runs `send` within one producer span per queue, whose context it first adds to the jobs. */
export function traceSend<T>(specs: readonly JobSpecJson[], send: () => Promise<T>, options?: SendOptions): Promise<T> {
  const api = openTelemetry();
  if (!api && !options?.inherited?.traceparent) return send();
  const { request, inherited = {} } = options ?? {};
  const queues = new Map<string, JobSpecJson[]>();
  for (const spec of specs) {
    const group = queues.get(queueOf(spec));
    if (group) group.push(spec);
    else queues.set(queueOf(spec), [spec]);
  }
  const spans: OpenTelemetry.Span[] = [];
  let space = request ? REQUEST_OVERHEAD_MAX - overheadOf(JSON.stringify(request), specs) : Infinity;
  for (const group of queues.values()) {
    const span = api && startSend(api, group, options ?? {});
    if (span) spans.push(span);
    const carrier = span ? carrierOf(span) : inherited;
    for (const spec of group) space -= inject(spec, carrier, space);
  }
  if (!api) return send();
  return send()
    .catch((error: unknown) => {
      const type = error instanceof RequestError ? error.reason : error instanceof Error ? error.name : "Error";
      for (const span of spans) fail(api, span, type, messageOf(error));
      throw error;
    })
    .finally(() => spans.forEach((span) => span.end()));
}

/** The trace context of a child job. Its span ends at once, because the child is sent later, with its parent's result. */
export function traceChild(spec: JobSpecJson, inherited: Carrier): Carrier {
  const api = openTelemetry();
  if (!api) return inherited;
  const span = startSend(api, [spec], { inherited });
  span.end();
  return carrierOf(span);
}

/** Records a completed wait of a durable function, with the cluster's times. */
export function traceWait(record: StepRecordJson, inherited: Carrier): void {
  const api = openTelemetry();
  if (!api) return;
  const type = record.type?.replace("STEP_TYPE_", "").toLowerCase();
  const attributes = {
    "muster.step.name": record.name,
    "muster.step.type": type,
    "muster.step.state": record.state?.replace("STEP_STATE_", "").toLowerCase(),
    "muster.step.child_id": record.childId,
  };
  const end = new Date(record.completedAt ?? Date.now());
  // A signal can arrive before its wait opens.
  const start = new Date(record.openedAt ?? end);
  const options = { startTime: start < end ? start : end, attributes };
  const span = api.trace.getTracer(TRACER).startSpan(`${type} ${record.name}`, options, parentOf(api, inherited));
  if (record.state === "STEP_STATE_FAILED") fail(api, span, record.error?.class ?? "Error", undefined);
  span.end(end);
}

export interface TracedAttempt {
  readonly id: string;
  readonly tenant: string;
  readonly queue: string;
  readonly kind: string;
  readonly attempt: number;
  readonly debug: boolean;
  readonly metadata: Carrier;
}

/**
 * The API has no way to force sampling, but the default sampler follows the parent, so the parent is marked as sampled.
 * A job without a trace context gets a parent whose trace id is the job's id.
 */
function sampledParent(api: Api, job: TracedAttempt): OpenTelemetry.Context {
  const traceId = job.id.replaceAll("-", "");
  const own = api.trace.getSpanContext(extract(api, job.metadata));
  const parent = own ?? { traceId, spanId: traceId.slice(16), traceFlags: 0, isRemote: true };
  return api.trace.setSpanContext(api.ROOT_CONTEXT, {
    ...parent,
    traceFlags: parent.traceFlags | api.TraceFlags.SAMPLED,
  });
}

/** Runs an attempt in a consumer span, which is a child of the job's trace context. `run` must not reject. */
export function traceProcess<T>(
  job: TracedAttempt,
  run: () => Promise<T>,
  failureOf: (outcome: T) => { class: string; message?: string } | undefined,
): Promise<T> {
  const api = openTelemetry();
  if (!api) return run();
  const attributes = {
    ...messagingAttributes("process", job.queue),
    "messaging.message.id": job.id,
    "muster.tenant": job.tenant,
    "muster.job.kind": job.kind,
    "muster.job.attempt": job.attempt,
    ...(job.debug && { "muster.job.debug": true }),
  };
  const options = { kind: api.SpanKind.CONSUMER, attributes };
  const parent = job.debug ? sampledParent(api, job) : extract(api, job.metadata);
  const span = api.trace.getTracer(TRACER).startSpan(`process ${job.queue}`, options, parent);
  return api.context.with(api.trace.setSpan(parent, span), run).then((outcome) => {
    const failure = failureOf(outcome);
    if (failure) fail(api, span, failure.class, failure.message);
    span.end();
    return outcome;
  });
}
