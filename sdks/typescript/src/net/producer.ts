// Packs enqueues into EnqueueMany requests, and retries each job with its original id and nonce.

import { clearTimeout, setImmediate, setTimeout } from "node:timers";
import { InvalidArgumentError, NotDoneError } from "../core/errors.js";
import { overheadOf, REQUEST_OVERHEAD_MAX } from "../core/limits.js";
import { IS_WORKERD } from "../core/runtime.js";
import { pause } from "../core/time.js";
import {
  type EnqueuedJson,
  type EnqueueManyResponseJson,
  type ItemErrorJson,
  JobService,
  type JobSpecJson,
} from "../gen/muster/v1/jobs_pb.js";
import { CODES, Failure, Retries } from "./failure.js";
import { CLOSED, type Http, parseDuration } from "./http.js";

const REQUEST_JOBS_MAX = 1000;
const REQUEST_BYTES_MAX = 4 << 20;
/** While this many requests are in flight, new jobs accumulate for the next one. */
const IN_FLIGHT_MAX = 4;
/** If commits are slow, a few jobs wait only this long for more. They are then sent, up to a higher limit. */
const BATCHING_MS = 8;
const SLOW_IN_FLIGHT_MAX = 32;
const FEW_JOBS = 128;
const FEW_BYTES = 64 << 10;
const PENDING_JOBS_MAX = 100_000;
const PENDING_BYTES_MAX = 256 << 20;

interface Item {
  json: string;
  /** Bytes of `json` that are not payload data. */
  overhead: number;
  retries: Retries;
  resolve(job: EnqueuedJson): void;
  reject(error: unknown): void;
}

function itemFailure(error: ItemErrorJson | undefined): Failure {
  if (!error)
    return new Failure("foreign", {
      code: "internal",
      reason: "BAD_ANSWER",
      message: "The response has no result for the job",
    });
  const code = CODES[error.code ?? 0] ?? "unknown";
  const { reason = code.toUpperCase(), message = "", field, facts } = error;
  return Failure.ofCluster({ code, reason, message, field, facts, retryAfter: parseDuration(error.retryAfter) });
}

/** Removes as many items from the front of the queue as fit in one request, and at least one. */
function takeRequest(queue: Item[]): Item[] {
  let count = 0;
  let bytes = 0;
  let overhead = 0;
  for (const item of queue) {
    bytes += item.json.length;
    overhead += item.overhead;
    if (count > 0 && (count === REQUEST_JOBS_MAX || bytes > REQUEST_BYTES_MAX || overhead > REQUEST_OVERHEAD_MAX))
      break;
    count++;
  }
  return queue.splice(0, count);
}

function isSmall(queue: Item[]): boolean {
  return queue.length < FEW_JOBS && queue.reduce((bytes, item) => bytes + item.json.length, 0) < FEW_BYTES;
}

export class Producer {
  readonly #queue: Item[] = [];
  readonly #deliveries = new Set<Promise<void>>();
  #inFlight = 0;
  #flushScheduled = false;
  #batching: ReturnType<typeof setTimeout> | undefined;
  #pendingJobs = 0;
  #pendingBytes = 0;

  constructor(
    private readonly http: Http,
    private readonly tenant: string | undefined,
  ) {}

  async enqueue(spec: JobSpecJson): Promise<EnqueuedJson> {
    if (this.#pendingJobs >= PENDING_JOBS_MAX || this.#pendingBytes >= PENDING_BYTES_MAX) {
      const message = `${this.#pendingJobs} enqueues with ${this.#pendingBytes} bytes are pending; the limits are ${PENDING_JOBS_MAX} and ${PENDING_BYTES_MAX}`;
      throw new NotDoneError({ code: "resource_exhausted", reason: "CLIENT_OVERLOADED", message }, spec.id);
    }
    const [item, result] = this.#item(spec);
    if (IS_WORKERD) {
      void this.#track(this.#deliverInOrder([item], false));
      return result;
    }
    this.#queue.push(item);
    this.#scheduleFlush();
    this.#pendingJobs++;
    this.#pendingBytes += item.json.length;
    try {
      return await result;
    } finally {
      this.#pendingJobs--;
      this.#pendingBytes -= item.json.length;
    }
  }

  /** Sends one request at a time, so that jobs with an ordering key are accepted in the given order. */
  async enqueueMany(specs: JobSpecJson[], atomic: boolean): Promise<PromiseSettledResult<EnqueuedJson>[]> {
    const entries = specs.map((spec) => this.#item(spec));
    const queue = entries.map(([item]) => item);
    const overhead = queue.reduce((sum, item) => sum + item.overhead, 0);
    if (atomic && overhead > REQUEST_OVERHEAD_MAX) {
      throw new InvalidArgumentError(
        "jobs",
        `expected at most ${REQUEST_OVERHEAD_MAX} bytes besides payloads in an atomic call, got ${overhead}`,
      );
    }
    const results = Promise.allSettled(entries.map(([, result]) => result));
    await this.#track(this.#deliverInOrder(queue, atomic));
    return results;
  }

  /** Waits until every enqueue has a result. */
  async settle(): Promise<void> {
    while (this.#queue.length > 0 || this.#deliveries.size > 0) {
      this.#flush();
      await Promise.race(this.#deliveries);
    }
  }

  #item(spec: JobSpecJson): [Item, Promise<EnqueuedJson>] {
    const json = JSON.stringify(spec);
    const item: Item = {
      json,
      overhead: 1 + overheadOf(json, [spec]),
      retries: new Retries(this.http.settings.timeout, spec.id),
      resolve() {},
      reject() {},
    };
    return [item, new Promise((resolve, reject) => Object.assign(item, { resolve, reject }))];
  }

  #track(delivery: Promise<void>): Promise<void> {
    const tracked = delivery.finally(() => this.#deliveries.delete(tracked));
    this.#deliveries.add(tracked);
    return tracked;
  }

  #scheduleFlush(): void {
    if (this.#flushScheduled || this.#queue.length === 0) return;
    this.#flushScheduled = true;
    setImmediate(() => {
      this.#flushScheduled = false;
      this.#flush();
    });
  }

  #flush(): void {
    while (this.#queue.length > 0 && this.#inFlight < IN_FLIGHT_MAX) this.#send();
    if (this.#queue.length === 0) return;
    this.#batching ??= setTimeout(() => {
      this.#batching = undefined;
      if (isSmall(this.#queue) && this.#inFlight < SLOW_IN_FLIGHT_MAX) this.#send();
    }, BATCHING_MS);
  }

  #send(): void {
    clearTimeout(this.#batching);
    this.#batching = undefined;
    this.#inFlight++;
    // Jobs that wait for a retry do not count as in flight, so one tenant's quota does not delay other jobs.
    const first = this.#attempt(takeRequest(this.#queue), false).finally(() => {
      this.#inFlight--;
      this.#scheduleFlush();
    });
    void this.#track(this.#retry(first, false));
  }

  async #deliverInOrder(queue: Item[], atomic: boolean): Promise<void> {
    let timeLeft = this.http.settings.timeout;
    while (queue.length > 0) {
      const items = atomic ? queue.splice(0) : takeRequest(queue);
      for (const item of items) item.retries = new Retries(timeLeft, item.retries.id);
      await this.#retry(this.#attempt(items, atomic), atomic);
      // Each request gets the full timeout, but once one has used it up, the remaining jobs fail without being sent.
      if ((items[0]?.retries.timeLeft ?? 0) < Math.min(500, timeLeft / 2)) timeLeft = 0;
    }
  }

  async #retry(first: Promise<[Item[], number]>, atomic: boolean): Promise<void> {
    let [items, delay] = await first;
    while (items.length > 0) {
      await pause(delay, this.http.closed);
      [items, delay] = await this.#attempt(items, atomic);
    }
  }

  /** Sends the items once and settles those with a final result. Returns the others and the delay before their retry. */
  async #attempt(candidates: Item[], atomic: boolean): Promise<[Item[], number]> {
    // The items of a request were created in order, so the first one has the earliest deadline.
    let expired = candidates.findIndex((item) => item.retries.timeLeft > 0);
    if (expired < 0 || (atomic && expired > 0) || this.http.isClosed) expired = candidates.length;
    for (const { retries, reject } of candidates.slice(0, expired))
      reject(retries.error(this.http.isClosed ? CLOSED : undefined));
    const items = candidates.slice(expired);
    if (!items[0]) return [[], 0];

    const body = `{"jobs":[${items.map((item) => item.json).join(",")}]${atomic ? ',"allOrNothing":true' : ""}}`;
    let response: EnqueueManyResponseJson | undefined;
    let failure: Failure | undefined;
    try {
      response = (await this.http.attempt(JobService.method.enqueueMany, body, items[0].retries.timeLeft, {
        tenant: this.tenant,
        divisible: true,
      })) as EnqueueManyResponseJson;
    } catch (error) {
      failure = error as Failure;
    }

    if (atomic && response) {
      // An atomic call is retried as a whole if all of the errors that caused its rejection are temporary.
      const causes = (response.results ?? []).flatMap(({ error }) =>
        error && error.reason !== "OTHER_ITEM_REFUSED" ? itemFailure(error) : [],
      );
      if (causes.every(({ verdict }) => verdict !== "rejected")) failure = causes[0];
    }

    const remaining: Item[] = [];
    let longest = 0;
    for (const [index, item] of items.entries()) {
      const result = response?.results?.[index];
      if (result?.job) {
        item.resolve(result.job);
        continue;
      }
      const delay = item.retries.delayAfter(failure ?? itemFailure(result?.error));
      if (delay === undefined) {
        item.reject(item.retries.error());
      } else {
        remaining.push(item);
        longest = Math.max(longest, delay);
      }
    }
    if (!atomic || remaining.length === items.length) return [remaining, longest];
    // A part of an atomic call must never be sent alone.
    for (const item of remaining) item.reject(item.retries.error());
    return [[], 0];
  }
}
