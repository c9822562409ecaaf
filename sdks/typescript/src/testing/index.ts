// Unit tests of handlers and producers without a server, and integration tests with one.

// TypeScript 6 and later load the types of Node.js only on request.
/// <reference types="node" preserve="true" />

import { AssertionError } from "node:assert";
import { inspect, isDeepStrictEqual } from "node:util";
import { checkDefinition, type EnqueueOptions, type JobDefinition } from "../client/job.js";
import { Scope, SpecBuilder } from "../client/scope.js";
import * as check from "../core/check.js";
import { MusterError } from "../core/errors.js";
import { Muster, type MusterOptions } from "../muster.js";
import type { Handler } from "../worker/context.js";
import type { Worker } from "../worker/worker.js";
import { MemoryBackend, PLAIN, type RecordedJob, type StoredJob } from "./memory.js";
import { type AttemptOptions, type JobRun, runAttempt } from "./run.js";

export type { AttemptOptions, JobRun, RecordedJob };
export type { StartedChild } from "./timeline.js";
export {
  type DrainOptions,
  type Fault,
  TestServer,
  type TestServerOptions,
  type TestServerStatus,
  withTestServer,
} from "./server.js";

/** Stops jobs that enqueue each other without end. */
const RUNS_MAX = 10_000;

type JobWithInput<Input> = JobDefinition<Input, unknown, unknown, unknown>;

/** Whether `actual` has the properties of `expected`. Each of them is compared in full. */
function matches(actual: unknown, expected: unknown): boolean {
  if (expected === undefined) return true;
  if (typeof expected !== "object" || expected === null || Symbol.iterator in expected)
    return isDeepStrictEqual(actual, expected);
  return Object.entries(expected).every(([key, value]) => isDeepStrictEqual(Object(actual)[key], value));
}

/** A client that records jobs instead of sending them. It validates inputs and options like the real one. */
export class TestMuster extends Muster {
  readonly #memory: MemoryBackend;
  readonly #runs = new WeakMap<StoredJob, Promise<JobRun>>();

  constructor(options: Pick<MusterOptions, "tenant" | "middleware" | "roundIntegers"> = {}) {
    const memory = new MemoryBackend();
    super(
      { ...check.options("options", options, ["tenant", "middleware", "roundIntegers"]), keyring: null },
      () => memory,
    );
    this.#memory = memory;
  }

  /** The recorded jobs in order, optionally only those of one kind. */
  enqueued<Input = unknown>(job?: JobWithInput<Input>): RecordedJob<Input>[] {
    const all = [...this.#memory.jobs.values()].map(({ recorded }) => recorded as RecordedJob<Input>);
    return job === undefined ? all : all.filter(({ kind }) => kind === checkDefinition(job).kind);
  }

  /** Returns the first job of this kind that has the given input properties and options, or throws an `AssertionError`. */
  assertEnqueued<Input>(
    job: JobWithInput<Input>,
    input?: Partial<NoInfer<Input>>,
    options?: EnqueueOptions,
  ): RecordedJob<Input> {
    return this.#find(job, input, options) ?? this.#fail("Expected a job", { kind: job.kind, input, options });
  }

  assertNotEnqueued<Input>(job: JobWithInput<Input>, input?: Partial<NoInfer<Input>>, options?: EnqueueOptions): void {
    if (this.#find(job, input, options)) this.#fail("Expected no job", { kind: job.kind, input, options });
  }

  /** Forgets all recorded jobs. */
  clear(): void {
    this.#memory.jobs.clear();
  }

  /**
   * Runs each recorded job once, in order, including the jobs that they enqueue. A job that does not succeed is dead.
   * A durable handler runs to its end: its children run when it waits for them, and its timers complete at once.
   */
  async drain<State>(worker: Worker<State>): Promise<JobRun[]> {
    const runs: JobRun[] = [];
    let count = 0;
    const run = async (stored: StoredJob): Promise<unknown> => {
      if (stored.started) return this.#runs.get(stored);
      if (count++ === RUNS_MAX)
        throw new MusterError(`Stopped after ${RUNS_MAX} jobs; handlers may be enqueueing each other without end`);
      const running = runAttempt(worker, this.#memory, stored, {}, run);
      this.#runs.set(stored, running);
      return runs.push(await running);
    };
    // A Map's iterator also visits the entries that are added meanwhile.
    for (const stored of this.#memory.jobs.values()) if (!stored.started) await run(stored);
    return runs;
  }

  /** From now on, each enqueue runs all pending jobs as `drain` does before it returns. */
  runInline<State>(worker: Worker<State>): void {
    let active = 0;
    this.#memory.afterEnqueue = async () => {
      if (active === RUNS_MAX) throw new MusterError(`Stopped at ${RUNS_MAX} nested or concurrent enqueues`);
      active++;
      await this.drain(worker).finally(() => active--);
    };
  }

  #find<Input>(job: JobWithInput<Input>, input: unknown, options: unknown): RecordedJob<Input> | undefined {
    return this.enqueued(checkDefinition(job)).find(
      (recorded) => matches(recorded.input, input) && matches(recorded.options, options),
    );
  }

  #fail(expectation: string, pattern: object): never {
    const show = (value: unknown): string => inspect(value, { depth: 5, maxArrayLength: 20 });
    throw new AssertionError({
      message: `${expectation} that matches ${show(pattern)}\nEnqueued: ${show(this.enqueued())}`,
    });
  }
}

export interface TestJobOptions<State> extends AttemptOptions {
  /** The shared state for a handler. A worker brings its own. */
  state?: State;
  /** The options with which the job was enqueued, such as `metadata`. */
  enqueue?: EnqueueOptions;
}

/**
 * Runs one attempt of a job and returns what it did. It does not throw if the handler does.
 * A durable handler is replayed after each suspension until it ends; the call throws if it would wait forever.
 * Pass a worker instead of a handler to include its middleware and state.
 */
export async function testJob<Input, Parsed, Output, State = undefined>(
  job: JobDefinition<Input, Parsed, Output, unknown>,
  handler: Handler<NoInfer<Parsed>, NoInfer<Output>, State> | Worker<State>,
  input: NoInfer<Input>,
  options: TestJobOptions<State> = {},
): Promise<JobRun<Output> & { /** Jobs from `extendBatch`. */ batchJobs: RecordedJob[] }> {
  check.options("options", options, [
    "attempt",
    "steps",
    "checkpoint",
    "parents",
    "event",
    "signals",
    "events",
    "childResults",
    "childFailures",
    "failedJob",
    "signal",
    "state",
    "enqueue",
  ]);
  const worker =
    typeof handler === "function" ? new TestMuster().worker({ state: options.state }).handle(job, handler) : handler;
  const memory = new MemoryBackend();
  // Without its schema, the definition lets invalid input reach the worker's own validation.
  const request = { job: { ...checkDefinition(job), input: undefined }, input, options: options.enqueue ?? {} };
  const builder = new SpecBuilder(new Scope(memory, PLAIN, [], undefined));
  const spec = builder.standalone(request);
  await builder.pending;
  const stored = memory.add(spec);
  const run = (await runAttempt(worker, memory, stored, options)) as JobRun<Output>;
  const known = new Set([run, ...run.children, ...run.started].map(({ id }) => id));
  const recorded = [...memory.jobs.values()].filter((other) => !other.failedJob).map((other) => other.recorded);
  return { ...run, batchJobs: recorded.filter(({ id }) => !known.has(id)) };
}
