import { hostname } from "node:os";
import * as check from "../core/check.js";
import { SECOND } from "../core/time.js";
import { environment } from "../net/settings.js";
import type { ThreadConfig } from "./messages.js";

/** Receives the worker's own messages. `console`, pino and winston all fit. */
export interface Logger {
  info(message: string): void;
  warn(message: string): void;
}

export interface WorkerOptions<State = undefined> {
  /** The number of slots, 1 to 10,000. Most jobs take one. Default: 10. */
  concurrency?: number;
  /** Additional jobs to lease ahead of a free slot, which raises throughput for very short jobs. Default: 0. */
  prefetch?: number;
  /** Queues to serve, by name or with a trailing `*`. Default: all. */
  queues?: readonly string[];
  /** Tenants to serve, or `["*"]` for all. Default: the client's tenant. */
  tenants?: readonly string[];
  /** Labels that jobs can require or prefer. */
  labels?: Record<string, string>;
  /** The build id by which rollouts select this worker, up to 128 bytes. Default: `MUSTER_BUILD`. */
  build?: string;
  /** The name that operators see. Default: the host name and process id. */
  name?: string;
  /** A value that all handlers receive as `state`, such as a database pool. */
  state?: State;
  /** The cluster reassigns this worker's jobs after this much silence, 1 s to 10 minutes. Default: 10 s. */
  sessionTtl?: check.Duration;
  /**
   * How long the worker keeps its jobs after its connection breaks, 0 to 10 minutes, limited to `sessionTtl`.
   * The jobs of a killed worker restart after this time. Default: 5 s.
   */
  reconnectGrace?: check.Duration;
  /** How long running jobs may continue during a shutdown. Default: 25 s. */
  drainTimeout?: check.Duration;
  /**
   * How long a handler may continue after its job has timed out or lost its lease before it counts as stuck.
   * Default: 10 s under `muster-jobs work`, and 5 minutes with `run()`, which cannot replace its process.
   */
  stopGrace?: check.Duration;
  /** `HOST:PORT` on which to serve `GET /live` and `GET /ready`. Default: none. */
  healthAddress?: string;
  /** Stop once an operator has drained this worker and its jobs have finished. */
  stopWhenDrained?: boolean;
  /** Copy `console` output from handlers to their job's log. `console.debug` is copied only in debug mode. */
  captureConsole?: boolean;
  /** Default: standard error. */
  logger?: Logger;
}

export interface HandleOptions {
  /** The lowest and highest schema version that the handler accepts. Default: only the definition's version. */
  versions?: readonly [min: number, max: number];
  /** Run attempts one at a time in reusable processes, which are killed on a timeout. It requires `muster-jobs work`. */
  isolate?: boolean;
}

export interface RunOptions extends Pick<WorkerOptions, "concurrency" | "queues" | "build" | "healthAddress"> {
  /** Whether SIGTERM and SIGINT start a shutdown. Default: true. */
  handleSignals?: boolean;
}

/** The key under which `muster-jobs work` marks the `RunOptions` of a supervised process. All copies of the package share it. */
export const SUPERVISED = Symbol.for("muster-jobs.supervised");

const KNOWN = [
  "concurrency",
  "prefetch",
  "queues",
  "tenants",
  "labels",
  "build",
  "name",
  "state",
  "sessionTtl",
  "reconnectGrace",
  "drainTimeout",
  "stopGrace",
  "healthAddress",
  "stopWhenDrained",
  "captureConsole",
  "logger",
];
const SLOTS_MAX = 10_000;
const BUILD_LABEL = "muster.build";

function writeLine(level: string, message: string): void {
  process.stderr.write(`${new Date().toISOString()} ${level} muster: ${message}\n`);
}

export const STDERR_LOGGER: Logger = {
  info: (message) => writeLine("INFO", message),
  warn: (message) => writeLine("WARN", message),
};

/** The worker's labels with its build id. The option overrides the label, which overrides the environment. */
function labelsOf(options: WorkerOptions<unknown>): Record<string, string> {
  const labels = check.pairs("labels", options.labels ?? {});
  const build = options.build ?? labels[BUILD_LABEL] ?? environment("MUSTER_BUILD");
  if (build === undefined) return labels;
  return check.pairs("labels", { ...labels, [BUILD_LABEL]: check.text("build", build, 128, 1) });
}

function listenAddress(field: string, value: unknown): ThreadConfig["healthAddress"] {
  const [, name, ipv6, port] =
    (typeof value === "string" && /^(?:([\w.-]+)|\[([\da-f:.]+)\]):(\d+)$/i.exec(value)) || [];
  const host = name ?? ipv6;
  if (host && Number(port) >= 1 && Number(port) <= 65_535) return { host, port: Number(port) };
  return check.invalid(field, value, "HOST:PORT with a port from 1 to 65535, such as 0.0.0.0:8080");
}

export function resolveOptions(
  options: WorkerOptions<unknown>,
  supervised = false,
): Omit<ThreadConfig, "settings" | "tenant" | "kinds" | "routes" | "detectsBlocking" | "rechecks" | "handlesHangup"> {
  check.options("options", options, KNOWN);
  check.optional(check.boolean, "captureConsole", options.captureConsole);
  if (options.logger !== undefined) {
    check.callable("logger.info", options.logger?.info);
    check.callable("logger.warn", options.logger.warn);
  }
  const concurrency = check.integer("concurrency", options.concurrency ?? 10, 1, SLOTS_MAX);
  return {
    concurrency,
    prefetch: check.integer("prefetch", options.prefetch ?? 0, 0, SLOTS_MAX - concurrency),
    queues: check
      .list("queues", options.queues ?? [], 1000)
      .map((queue) =>
        check.matching("queues", queue, /^(?=.)[\w.-]{0,128}\*?$/, "a queue name, optionally with a trailing *"),
      ),
    tenants: check
      .list("tenants", options.tenants ?? [], 1000)
      .map((tenant) => (tenant === "*" ? tenant : check.name("tenants", tenant))),
    labels: labelsOf(options),
    name: check.text(
      "name",
      options.name ?? `${hostname().slice(0, 100)}:${supervised ? process.ppid : process.pid}`,
      128,
    ),
    sessionTtl: check.milliseconds("sessionTtl", options.sessionTtl ?? "10s", SECOND, 600 * SECOND),
    reconnectGrace: check.milliseconds("reconnectGrace", options.reconnectGrace ?? "5s", 0, 600 * SECOND),
    drainTimeout: check.milliseconds("drainTimeout", options.drainTimeout ?? "25s"),
    stopGrace: check.milliseconds("stopGrace", options.stopGrace ?? (supervised ? "10s" : "5m")),
    healthAddress: check.optional(listenAddress, "healthAddress", options.healthAddress),
    hasLogger: options.logger !== undefined,
    supervised,
    stopWhenDrained: check.boolean("stopWhenDrained", options.stopWhenDrained ?? false),
  };
}
