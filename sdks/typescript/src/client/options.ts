import * as check from "../core/check.js";
import type { Duration } from "../core/check.js";
import { InvalidArgumentError } from "../core/errors.js";
import { METADATA_BYTES_MAX } from "../core/limits.js";
import { DEBUG_ENTRY } from "../core/metadata.js";
import { SECOND } from "../core/time.js";
import type { BackoffJson, EventWaitJson, JobSpecJson, LimitKeyJson, UniqueJson } from "../gen/muster/v1/jobs_pb.js";

export type Priority = "critical" | "high" | "normal" | "low" | "bulk";

/** The delay between a failed attempt and the next. A `list` has 1 to 100 delays, and its last delay repeats. */
export type Backoff =
  | { type: "fixed"; delay: Duration }
  | { type: "linear"; base?: Duration; cap?: Duration }
  | { type: "exponential"; base?: Duration; cap?: Duration; jitterPercent?: number }
  | { type: "list"; delays: readonly Duration[] };

export interface Unique {
  key: string;
  /** When the job releases the key. Default: `finished`. */
  until?: "finished" | "started";
  /** Holds the key for a fixed time instead of `until`. */
  holdFor?: Duration;
  /** The policy if another job holds the key. Default: `reject`. */
  onConflict?: "reject" | "returnExisting" | "replace" | "debounce" | "supersede";
  /** With `debounce`, the longest time by which later calls can postpone the waiting job. Default: no limit. */
  maxWait?: Duration;
}

export interface EventWait {
  name: string;
  key?: string;
  /** The job expires if the event has not arrived by then. Default: no limit. */
  timeout?: Duration;
  /** At the timeout, run without the event instead of expiring. */
  runOnTimeout?: boolean;
  /** Ignore an event that was published before the job was enqueued. */
  onlyNew?: boolean;
}

/** Options that a job definition or a single enqueue can set. The kind's and the queue's defaults apply to the rest. */
export interface JobOptions {
  queue?: string;
  priority?: Priority;
  /** Failures and timeouts allowed, 1 to 1,000. Default: 20. */
  maxAttempts?: number;
  /** Attempts whose worker may disappear, 1 to 100. Default: 3. */
  maxCrashes?: number;
  backoff?: Backoff;
  /** The time limit of one attempt. Default: 10 minutes. */
  timeout?: Duration;
  /** The job becomes dead when an attempt exceeds `timeout`, instead of being retried. Default: false. */
  failOnTimeout?: boolean;
  /** An attempt loses its lease after this long without a heartbeat, progress, checkpoint or log line. */
  heartbeatTimeout?: Duration;
  /** The job expires if it has not started this long after becoming available. */
  expiresIn?: Duration;
  /** The time limit of the whole job, including waits and all attempts. */
  deadline?: Duration;
  /** Labels that the worker must have. */
  requiredLabels?: Record<string, string>;
  /** Labels that the worker should have if possible. */
  preferredLabels?: Record<string, string>;
  /** Up to 16 pairs of 1 KiB in total, which the handler receives. */
  metadata?: Record<string, string>;
  /** Up to 16 tags for finding the job. */
  tags?: readonly string[];
  /** Up to 8 keys whose rate and concurrency limits apply to the job. */
  limitKeys?: readonly (string | { key: string; cost?: number })[];
  /** Tokens that a start takes from rate limits. Default: 1. */
  cost?: number;
  /** Worker slots that an attempt occupies, 1 to 256. Default: 1. */
  slots?: number;
  /** Jobs with the same ordering key in a queue run one at a time, in order. */
  orderingKey?: string;
  /** Whether a dead job blocks the later jobs of its ordering key (`strict`). Default: `skipDead`. */
  orderingPolicy?: "skipDead" | "strict";
  unique?: Unique;
  /** The job stays blocked until this event is published. */
  waitFor?: EventWait;
  /** Compress the payload with Zstandard if that makes it smaller. Workers of release 0.2 cannot read such a payload. */
  compress?: boolean;
  /** Run the job in debug mode: capture debug-level log lines, sample its trace and retain it longer. Uses one pair of `metadata`. */
  debug?: boolean;
}

/** Options that apply to one job only. */
export interface InstanceOptions {
  /** A UUID. Default: a new one. Enqueueing the same id again returns the existing job. */
  id?: string;
  /** The idempotency key. Enqueueing the same key again within 24 hours returns the existing job. */
  key?: string;
  /** The job does not start before this much time has passed. */
  delay?: Duration;
  /** The job does not start before this time. */
  runAt?: Date;
  /** The id of the open batch that the job joins. */
  batch?: string;
  /** The job's tenant, if it is not the client's. */
  tenant?: string;
}

const PRIORITIES = {
  critical: "PRIORITY_CRITICAL",
  high: "PRIORITY_HIGH",
  normal: "PRIORITY_NORMAL",
  low: "PRIORITY_LOW",
  bulk: "PRIORITY_BULK",
} as const;
const ORDERING_POLICIES = { skipDead: "ORDERING_POLICY_SKIP_DEAD", strict: "ORDERING_POLICY_STRICT" } as const;
const UNTIL = { finished: "UNIQUE_UNTIL_FINISHED", started: "UNIQUE_UNTIL_STARTED" } as const;
const ON_CONFLICT = {
  reject: "ON_CONFLICT_REJECT",
  returnExisting: "ON_CONFLICT_RETURN_EXISTING",
  replace: "ON_CONFLICT_REPLACE",
  debounce: "ON_CONFLICT_DEBOUNCE",
  supersede: "ON_CONFLICT_SUPERSEDE",
} as const;
const BACKOFF_OPTIONS = {
  fixed: ["delay"],
  linear: ["base", "cap"],
  exponential: ["base", "cap", "jitterPercent"],
  list: ["delays"],
};
const COST_MAX = 1_000_000;

export function encodeBackoff(value: Backoff): BackoffJson {
  check.options("backoff", value, [
    "type",
    ...check.choice("backoff.type", check.object("backoff", value).type, BACKOFF_OPTIONS),
  ]);
  if (value.type === "fixed") return { fixed: { delay: check.duration("backoff.delay", value.delay) } };
  if (value.type === "list") {
    const delays = check.list("backoff.delays", value.delays, 100, 1);
    return {
      list: { delays: Array.from(delays, (delay, index) => check.duration(`backoff.delays[${index}]`, delay)) },
    };
  }
  const base = check.optional(check.duration, "backoff.base", value.base);
  const cap = check.optional(
    check.duration,
    "backoff.cap",
    value.cap,
    check.milliseconds("backoff.base", value.base ?? 0),
  );
  if (value.type === "linear") return { linear: { base, cap } };
  return {
    exponential: {
      base,
      cap,
      jitterPercent: check.optional(check.integer, "backoff.jitterPercent", value.jitterPercent, 0, 100),
    },
  };
}

function unique(value: Unique): UniqueJson {
  const { key, until, holdFor, onConflict, maxWait } = check.options("unique", value, [
    "key",
    "until",
    "holdFor",
    "onConflict",
    "maxWait",
  ]);
  if (until !== undefined && holdFor !== undefined)
    throw new InvalidArgumentError("unique.holdFor", "cannot be combined with until");
  if (maxWait !== undefined && onConflict !== "debounce")
    throw new InvalidArgumentError("unique.maxWait", 'requires onConflict: "debounce"');
  return {
    key: check.text("unique.key", key, 256, 1),
    until: until === undefined ? undefined : check.choice("unique.until", until, UNTIL),
    holdFor: check.optional(check.duration, "unique.holdFor", holdFor, 1),
    onConflict: onConflict === undefined ? undefined : check.choice("unique.onConflict", onConflict, ON_CONFLICT),
    maxWait: check.optional(check.duration, "unique.maxWait", maxWait, 1),
  };
}

function eventWait(value: EventWait): EventWaitJson {
  check.options("waitFor", value, ["name", "key", "timeout", "runOnTimeout", "onlyNew"]);
  return {
    name: check.name("waitFor.name", value.name),
    key: check.optional(check.text, "waitFor.key", value.key, 256),
    timeout: check.optional(check.duration, "waitFor.timeout", value.timeout, 1, check.DECADE),
    runOnTimeout: check.optional(check.boolean, "waitFor.runOnTimeout", value.runOnTimeout),
    onlyNew: check.optional(check.boolean, "waitFor.onlyNew", value.onlyNew),
  };
}

function limitKey(value: string | { key: string; cost?: number }): LimitKeyJson {
  const { key, cost } =
    typeof value === "string" ? { key: value, cost: undefined } : check.options("limitKeys", value, ["key", "cost"]);
  return {
    key: check.matching("limitKeys", key, /^[!-)+-~]{1,128}$/, "1 to 128 visible ASCII characters other than *"),
    cost: check.optional(check.integer, "limitKeys.cost", cost, 1, COST_MAX),
  };
}

function tag(value: string): string {
  return check.matching("tags", check.text("tags", value, 1024, 1), /^[^,]+$/, "a tag without commas");
}

type Encoders<T> = { [K in keyof T]-?: (value: NonNullable<T[K]>) => JobSpecJson };

const JOB_ENCODERS: Encoders<JobOptions> = {
  queue: (value) => ({ queue: check.name("queue", value) }),
  priority: (value) => ({ priority: check.choice("priority", value, PRIORITIES) }),
  maxAttempts: (value) => ({ maxAttempts: check.integer("maxAttempts", value, 1, 1000) }),
  maxCrashes: (value) => ({ maxCrashes: check.integer("maxCrashes", value, 1, 100) }),
  backoff: (value) => ({ backoff: encodeBackoff(value) }),
  timeout: (value) => ({ attemptTimeout: check.duration("timeout", value, 1) }),
  failOnTimeout: (value) => ({ failOnTimeout: check.boolean("failOnTimeout", value) }),
  heartbeatTimeout: (value) => ({ heartbeatTimeout: check.duration("heartbeatTimeout", value, SECOND) }),
  expiresIn: (value) => ({ expiresIn: check.duration("expiresIn", value, 1, check.DECADE) }),
  deadline: (value) => ({ deadline: check.duration("deadline", value, SECOND, check.DECADE) }),
  requiredLabels: (value) => ({ requiredLabels: check.pairs("requiredLabels", value) }),
  preferredLabels: (value) => ({ preferredLabels: check.pairs("preferredLabels", value) }),
  metadata: (value) => ({ metadata: check.pairs("metadata", value, METADATA_BYTES_MAX) }),
  tags: (value) => ({ tags: check.list("tags", value, 16).map(tag) }),
  limitKeys: (value) => ({ limitKeys: check.list("limitKeys", value, 8).map(limitKey) }),
  cost: (value) => ({ cost: check.integer("cost", value, 1, COST_MAX) }),
  slots: (value) => ({ slots: check.integer("slots", value, 1, 256) }),
  orderingKey: (value) => ({ orderingKey: check.text("orderingKey", value, 256, 1) }),
  orderingPolicy: (value) => ({ orderingPolicy: check.choice("orderingPolicy", value, ORDERING_POLICIES) }),
  unique: (value) => ({ unique: unique(value) }),
  waitFor: (value) => ({ waitFor: eventWait(value) }),
  compress: (value) => {
    check.boolean("compress", value);
    return {};
  },
  debug: (value) => {
    check.boolean("debug", value);
    return {};
  },
};

const ENCODERS: Encoders<JobOptions & InstanceOptions> = {
  ...JOB_ENCODERS,
  id: (value) => ({ id: check.uuid("id", value) }),
  key: (value) => ({ idempotencyKey: check.text("key", value, 256, 1) }),
  delay: (value) => ({ delay: check.duration("delay", value, 0, check.DECADE) }),
  runAt: (value) => ({ runAt: check.timestamp("runAt", value) }),
  batch: (value) => ({ batch: check.uuid("batch", value) }),
  tenant: (value) => ({ tenant: check.name("tenant", value) }),
};

export const JOB_OPTIONS = Object.keys(JOB_ENCODERS);
const ALL_OPTIONS = Object.keys(ENCODERS);

/** Validates options and converts them to the fields of a `JobSpec`. */
export function encodeOptions(options: JobOptions & InstanceOptions): JobSpecJson {
  const spec: JobSpecJson = {};
  for (const [key, value] of Object.entries(check.options("options", options, ALL_OPTIONS))) {
    if (value !== undefined) Object.assign(spec, ENCODERS[key as keyof typeof ENCODERS](value as never));
  }
  if (options.debug) spec.metadata = check.pairs("metadata", { ...spec.metadata, ...DEBUG_ENTRY }, METADATA_BYTES_MAX);
  if (spec.delay && spec.runAt) throw new InvalidArgumentError("delay", "cannot be combined with runAt");
  return spec;
}
