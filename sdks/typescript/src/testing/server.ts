// Integration tests against a throwaway cluster whose clock and faults the test controls.

import { setTimeout } from "node:timers/promises";
import { enumName } from "../client/info.js";
import { type AnyJob, checkDefinition } from "../client/job.js";
import * as check from "../core/check.js";
import type { Duration } from "../core/check.js";
import { MusterError, WaitTimeoutError } from "../core/errors.js";
import { now, SECOND } from "../core/time.js";
import { TenantService } from "../gen/muster/v1/admin_pb.js";
import { Muster, type MusterOptions } from "../muster.js";
import { Cluster } from "../net/cluster.js";
import { environment, type Settings } from "../net/settings.js";
import type { WorkerOptions } from "../worker/options.js";
import { Worker } from "../worker/worker.js";
import { ServerProcess, type StatusJson } from "./process.js";

/** `tenant`, `keyring` and `middleware` configure the server's own client. */
export interface TestServerOptions extends Pick<MusterOptions, "tenant" | "keyring" | "middleware"> {
  /** The initial time of the cluster's clock. Default: the real time. */
  startTime?: Date;
  /** The seed of the backoff jitter. Default: 0. */
  seed?: number;
  /** Tenants to create, besides the client's own. */
  tenants?: readonly string[];
  /** The path of the `muster` binary. Default: `MUSTER_BIN`, or `muster` on the PATH. */
  binary?: string;
}

/** All durations here are in real time. */
export interface DrainOptions {
  /** The time limit of the call, at most one hour. Default: 60 s. */
  timeout?: Duration;
  /** How long to wait for a missing worker, and in `advance` for a running attempt. Default: 5 s. */
  patience?: Duration;
  /** The workers to wait for. Default: the number that `work` has started. */
  workers?: number;
}

export type Fault = {
  /** The kind of job to affect. Default: any kind. */
  job?: AnyJob;
  /** The number of jobs to affect, 1 to 1,000. Default: 1. */
  times?: number;
} & (
  | { type: "duplicateDelivery" | "lostCompletion" }
  | {
      type: "workerCrash";
      /** The step after which the worker loses its session. */
      step: string;
      /** Whether the step's result is stored first. Default: true. */
      stored?: boolean;
    }
);

export interface TestServerStatus {
  /** The time of the cluster's clock. */
  now: Date;
  /** When the next delay, backoff, schedule or timeout is due. */
  nextTimer: Date | undefined;
  /** The leader's node id. */
  leader: number;
  /** Counts of connected workers, running jobs and available jobs. */
  workers: number;
  running: number;
  available: number;
  /** The injected faults. `jobs` has the ids of the jobs that a fault has affected. */
  faults: { type: Fault["type"]; remaining: number; jobs: string[] }[];
}

const FAULTS = {
  duplicateDelivery: "duplicate_delivery",
  lostCompletion: "lost_completion",
  workerCrash: "worker_crash",
};
const POLL_INTERVAL = 10;
const HOUR = 3600 * SECOND;

function toStatus({
  now: time,
  next_timer: next,
  leader,
  workers,
  running,
  available,
  faults,
}: StatusJson): TestServerStatus {
  return {
    now: new Date(time),
    nextTimer: next ? new Date(next) : undefined,
    leader,
    workers,
    running,
    available,
    faults: faults.map(({ type, remaining, jobs }) => ({ type: enumName("", type) as Fault["type"], remaining, jobs })),
  };
}

/** A `muster test-server` process. Its clock moves only in `advance`. */
export class TestServer {
  /** A client of this server. */
  readonly muster: Muster;
  /** The address for `MUSTER_ADDRESS` in other processes. */
  readonly address: string;
  readonly #process: ServerProcess;
  readonly #settings: Settings;
  readonly #workers = new Set<Pick<Worker, "stop">>();
  /** Closes or restores the clients that use this server. */
  readonly #releases: (() => Promise<void>)[] = [];
  #starting = false;
  #workerError: unknown;
  #stopped: Promise<void> | undefined;

  private constructor(process: ServerProcess, options: MusterOptions) {
    const { addresses } = process.announcement;
    this.#process = process;
    this.address = addresses.join(",");
    // The application's addresses and credentials belong to another cluster.
    this.#settings = {
      addresses,
      onlyGivenAddresses: false,
      key: undefined,
      keyFile: undefined,
      tls: undefined,
      caFile: undefined,
      timeout: 30 * SECOND,
    };
    this.muster = new Muster(options, (tenant) => this.#connect(tenant));
  }

  /** Starts a server. Call `stop` when the test ends, or use `withTestServer`. */
  static async start(options: TestServerOptions = {}): Promise<TestServer> {
    const known = ["startTime", "seed", "tenants", "binary", "tenant", "keyring", "middleware"];
    const { startTime, seed = 0, tenants = [], binary, ...client } = check.options("options", options, known);
    const args = ["--seed", String(check.integer("seed", seed, 0, Number.MAX_SAFE_INTEGER))];
    if (startTime !== undefined) args.push("--start-time", check.timestamp("startTime", startTime));
    const names = check.list("tenants", tenants, 1000).map((name) => check.name("tenants", name));
    const path = check.text("binary", binary ?? environment("MUSTER_BIN") ?? "muster", 4096, 1);
    const process = await ServerProcess.start(path, args);
    try {
      const server = new TestServer(process, client);
      const { backend, tenant = "default" } = server.muster.scope;
      for (const name of new Set([tenant, ...names])) {
        if (name !== "default")
          await backend.call(TenantService.method.createTenant, { tenant: { name } }, { tenant: undefined });
      }
      return server;
    } catch (error) {
      await process.stop();
      throw error;
    }
  }

  /**
   * Runs a copy of the worker against this server until the server stops, and returns the copy.
   * It has the worker's handlers, middleware, tenant and keyring. `options` override its options, such as `state`.
   */
  work<State>(worker: Worker<State>, options: WorkerOptions<State> = {}): Worker<State> {
    this.#requireRunning();
    if (!(worker instanceof Worker)) check.invalid("worker", worker, "a worker from muster.worker()");
    const copy = worker.copy(this.#connect(worker.scope.tenant), options);
    this.#workers.add(copy);
    this.#starting = true;
    void copy
      .run({ handleSignals: false })
      .catch((error: unknown) => (this.#workerError ??= error))
      .finally(() => this.#workers.delete(copy));
    return copy;
  }

  /** Sends the requests of an existing client, such as the application's shared one, to this server until it stops. */
  redirect(client: Muster): void {
    this.#requireRunning();
    const backend = client?.scope?.backend;
    if (!(backend instanceof Cluster)) check.invalid("client", client, "a client from new Muster()");
    this.#releases.push(backend.redirect(this.#settings));
  }

  status(): Promise<TestServerStatus> {
    return this.#call("GET", "/status");
  }

  /** Waits until no attempt is running and no job can start at the current time. */
  drain(options: DrainOptions = {}): Promise<TestServerStatus> {
    return this.#settle("/drain", {}, options);
  }

  /** Moves the clock by a duration or to a time. It stops at each timer on the way and drains there. */
  async advance(target: Duration | Date, options: DrainOptions = {}): Promise<TestServerStatus> {
    const body =
      typeof target === "object"
        ? { to: check.timestamp("target", target) }
        : { by: `${check.milliseconds("target", target, 0, check.DECADE)}ms` };
    return this.#settle("/advance", body, options);
  }

  /** Applies a fault to the next matching jobs. Call it before enqueueing them. */
  async inject(fault: Fault): Promise<TestServerStatus> {
    const type = check.choice("type", check.object("fault", fault).type, FAULTS);
    const crash = fault.type === "workerCrash" ? fault : undefined;
    check.options("fault", fault, ["type", "job", "times", ...(crash ? ["step", "stored"] : [])]);
    return this.#call("POST", "/faults", {
      type,
      kind: fault.job === undefined ? undefined : checkDefinition(fault.job).kind,
      times: check.optional(check.integer, "times", fault.times, 1, 1000),
      step: crash && check.text("step", crash.step, 128, 1),
      stored: check.optional(check.boolean, "stored", crash?.stored),
    });
  }

  clearFaults(): Promise<TestServerStatus> {
    return this.#call("DELETE", "/faults");
  }

  /** Makes another node the leader. Unless the change is `graceful`, running attempts count as crashed and run again. */
  async changeLeader(options: { graceful?: boolean } = {}): Promise<TestServerStatus> {
    const { graceful = false } = check.options("options", options, ["graceful"]);
    return this.#call("POST", "/leader-change", { graceful: check.boolean("graceful", graceful) });
  }

  /** Stops the workers and the server, restores redirected clients, and removes the server's data. */
  stop(): Promise<void> {
    return (this.#stopped ??= this.#stop());
  }

  async #stop(): Promise<void> {
    try {
      await Promise.all([...this.#workers].map((worker) => worker.stop({ immediate: true })));
      await Promise.all(this.#releases.map((release) => release()));
    } finally {
      await this.#process.stop();
    }
    this.#reportWorkerError();
  }

  #connect(tenant: string | undefined): Cluster {
    const cluster = new Cluster(this.#settings, tenant);
    this.#releases.push(() => cluster.close());
    return cluster;
  }

  /** A worker can take longer to start than `patience`, and the clock must not move without it. */
  async #awaitWorkers(timeout: number): Promise<void> {
    const deadline = now() + timeout;
    while (this.#starting && (await this.status()).workers < this.#workers.size) {
      if (now() > deadline) throw new WaitTimeoutError(`A worker did not connect within ${timeout} ms`);
      await setTimeout(POLL_INTERVAL);
    }
    this.#starting = false;
  }

  async #settle(route: string, body: object, options: DrainOptions): Promise<TestServerStatus> {
    check.options("options", options, ["timeout", "patience", "workers"]);
    const timeout = check.milliseconds("timeout", options.timeout ?? "60s", 1, HOUR);
    const patience = check.optional(check.milliseconds, "patience", options.patience, 0, HOUR);
    const limits = {
      timeout: `${timeout}ms`,
      patience: patience === undefined ? undefined : `${patience}ms`,
      workers: check.integer("workers", options.workers ?? this.#workers.size, 0, 10_000),
    };
    await this.#awaitWorkers(timeout);
    return this.#call("POST", route, { ...body, ...limits }, timeout);
  }

  async #call(method: string, route: string, body?: object, timeout?: number): Promise<TestServerStatus> {
    this.#requireRunning();
    const status = await this.#process.call(method, route, body, timeout).finally(() => this.#reportWorkerError());
    return toStatus(status);
  }

  /** Nothing awaits a worker's `run`, so the next call throws its error. */
  #reportWorkerError(): void {
    const error = this.#workerError;
    this.#workerError = undefined;
    if (error !== undefined) throw error;
  }

  #requireRunning(): void {
    if (this.#stopped) throw new MusterError("The test server has stopped");
  }
}

/** Jest's globals. A hook can be added only while no test is running. */
interface RunnerGlobals {
  afterAll?: (hook: () => Promise<unknown>) => void;
  expect?: { getState?: () => { currentTestName?: string } };
}

/** Wraps a test function of Vitest, Jest or `node:test`, so that each run has a server of its own. */
export function withTestServer(
  run: (server: TestServer) => unknown,
  options: TestServerOptions = {},
): () => Promise<void> {
  check.callable("run", run);
  const servers = new Set<Promise<TestServer>>();
  // Jest abandons a test that times out, and then cannot exit while that test's server is running.
  const { afterAll, expect } = globalThis as RunnerGlobals;
  if (!expect?.getState?.().currentTestName)
    afterAll?.(() => Promise.allSettled([...servers].map(async (server) => (await server).stop())));
  return async () => {
    const starting = TestServer.start(options);
    servers.add(starting);
    const server = await starting;
    try {
      await run(server);
    } finally {
      servers.delete(starting);
      await server.stop();
    }
  };
}
