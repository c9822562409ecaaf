// Opens waits in the order in which the handler created them. Waits that are created together share a request.

import { setImmediate } from "node:timers/promises";
import { InvalidArgumentError, needsUpgrade, NotDoneError, RequestError } from "../../core/errors.js";
import { SECOND } from "../../core/time.js";
import type { StepIdJson } from "../../gen/muster/v1/jobs_pb.js";
import { type NewStepJson, WorkerService } from "../../gen/muster/v1/workers_pb.js";
import { JobStopped, Permanent, Snooze } from "../outcome.js";
import type { Driver } from "./driver.js";
import { notKept, rejected } from "./errors.js";
import type { Journal } from "./journal.js";
import type { StopLatch } from "./latch.js";
import { hasLevel6, type StepOwner } from "./owner.js";
import { ignoreUnhandledStops } from "./unawaited.js";

const BATCH_STEPS_MAX = 100;
/** A batch ends with the child whose payload reaches this total. */
const BATCH_PAYLOAD_BYTES = 1 << 20;
const SNOOZE_MIN = SECOND;
const SNOOZE_DEFAULT = 10 * SECOND;

/** The state of one wait within an attempt. */
export interface Opening {
  readonly id: StepIdJson;
  /** True from the creation of a wait that needs a request until that request has succeeded. */
  unopened?: boolean;
  /** Set if the wait could not be opened. */
  failure?: { error: unknown };
  /** Whether the handler has awaited the wait, and therefore receives its failure. */
  observed?: boolean;
}

export interface NewWait {
  step: NewStepJson;
  /** Resolves when the child's payload has been validated and compressed. */
  pending?: Promise<unknown> | undefined;
}

type Queued = NewWait & { opening: Opening };

/** The snooze for a rejection that ends once the tenant has capacity or is resumed. */
function snoozeFor(error: unknown): Snooze | undefined {
  if (!(error instanceof RequestError)) return undefined;
  const { code, reason, retryAfter, message } = error;
  const isFull = code === "resource_exhausted" && (reason !== "QUOTA_EXCEEDED" || retryAfter !== undefined);
  if (!isFull && reason !== "TENANT_SUSPENDED") return undefined;
  return new Snooze(Math.max(SNOOZE_MIN, retryAfter ?? SNOOZE_DEFAULT), message);
}

/** Whether the cluster rejected the content of the request. Other errors say nothing about any one step. */
function concernsSteps(error: unknown): boolean {
  if (!(error instanceof RequestError) || needsUpgrade(error) || error.reason === "LEASE_LOST") return false;
  if (error.code === "resource_exhausted") return error.reason !== "OVERLOADED";
  const codes = ["invalid_argument", "already_exists", "failed_precondition", "not_found"];
  return error instanceof NotDoneError && codes.includes(error.code);
}

export class Opener {
  readonly #queue: Queued[] = [];
  readonly #failed: Opening[] = [];
  /** Resolves when the queue is empty. Undefined while nothing is being opened. */
  busy: Promise<void> | undefined;

  constructor(
    private readonly owner: StepOwner,
    private readonly journal: Journal,
    private readonly driver: Driver,
    private readonly latch: StopLatch,
  ) {}

  add(opening: Opening, wait: NewWait): void {
    // The wait is awaited only when its turn comes.
    wait.pending?.catch(() => {});
    if (this.driver.interruption || this.driver.closed) return;
    this.#queue.push({ ...wait, opening });
    this.busy ??= this.driver.open(() => this.#drain());
  }

  /** Interrupts the handler if a wait that it has not awaited could not be opened, so that the error is not lost. */
  reportUnobserved(): void {
    const failure = this.#failed.find((opening) => !opening.observed)?.failure;
    if (failure)
      this.driver.interrupt(failure.error instanceof Error ? failure.error : new Error(String(failure.error)));
  }

  async #drain(): Promise<void> {
    await setImmediate();
    while (this.#queue.length > 0 && !this.driver.interruption) {
      await this.#open(await this.#takeBatch());
      this.driver.wake();
    }
    this.busy = undefined;
    this.driver.opened();
  }

  async #takeBatch(): Promise<Queued[]> {
    const batch: Queued[] = [];
    for (let bytes = 0; batch.length < BATCH_STEPS_MAX && bytes < BATCH_PAYLOAD_BYTES;) {
      const wait = this.#queue.shift();
      if (!wait) break;
      try {
        await wait.pending;
        batch.push(wait);
        bytes += wait.step.child?.job?.payload?.data?.length ?? 0;
      } catch (error) {
        this.#fail(wait.opening, error instanceof InvalidArgumentError ? notKept(Permanent, error) : error);
      }
    }
    return batch;
  }

  async #open(batch: Queued[]): Promise<void> {
    const [first] = batch;
    if (!first || this.driver.interruption) return;
    const { job, scope } = this.owner;
    this.owner.host.poll();
    const stop = this.latch.rejection;
    if (stop?.reason === "leaseLost") return this.driver.interrupt(stop);
    if (stop) {
      ignoreUnhandledStops();
      for (const { opening } of [...batch, ...this.#queue.splice(0)]) this.#fail(opening, stop);
      return;
    }
    const request = {
      jobId: job.id,
      fence: String(job.fence),
      steps: batch.map(({ step }) => step),
      afterPosition: this.journal.position,
      withFunctions: hasLevel6(job) || undefined,
    };
    try {
      // Waiting for capacity here would occupy a slot that the job's children may need.
      const options = { failIfFull: true, extraTime: this.owner.host.reconnectGrace };
      const { steps = [] } = await this.driver.write(() =>
        scope.call(WorkerService.method.openSteps, request, options),
      );
      this.journal.merge(steps);
      for (const { opening } of batch) {
        opening.unopened = false;
        this.latch.complete(opening.id);
      }
    } catch (error) {
      if (batch.length > 1 && concernsSteps(error)) {
        // Separate requests identify the rejected step, and let a single child exceed a full quota.
        for (const wait of batch) {
          await this.#open([wait]);
          this.driver.wake();
        }
        return;
      }
      const snooze = snoozeFor(error);
      const thrown = snooze ?? rejected(`Step "${first.step.name}" could not be opened`, error, needsUpgrade(error));
      // A handler that caught a temporary error would take a path that its replay does not take.
      if (snooze || !concernsSteps(error)) this.driver.interrupt(thrown);
      else this.#fail(first.opening, thrown);
    }
  }

  #fail(opening: Opening, error: unknown): void {
    opening.failure = { error };
    if (error instanceof JobStopped) this.latch.interrupt(opening.id);
    else this.#failed.push(opening);
    if (!opening.id.signalNumber) this.journal.release(opening.id.name ?? "");
  }
}
