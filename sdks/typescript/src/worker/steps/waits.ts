// The waits of one attempt: their handles, and the calls that create and combine them.

import type { StandardSchemaV1 } from "@standard-schema/spec";
import { validateResult } from "../../client/handle.js";
import { stepValue } from "../../client/info.js";
import { type AnyJob, checkDefinition } from "../../client/job.js";
import * as check from "../../core/check.js";
import { traceWait } from "../../core/tracing.js";
import type { StepIdJson, StepRecordJson, StepTypeJson } from "../../gen/muster/v1/jobs_pb.js";
import { JobStopped, Permanent } from "../outcome.js";
import type { ChildOptions, ChildWait, ExpectOptions, ReceiveOptions, Wait } from "./api.js";
import type { Suspension } from "./branches.js";
import { checked, notKept, unreadable } from "./errors.js";
import { isCompleted, keyOf, NAME_BYTES_MAX } from "./journal.js";
import { LazyPromise } from "./lazy.js";
import type { NewWait, Opening } from "./opener.js";
import { Receivers } from "./receivers.js";
import { childStep, delayStep, eventStep, signalStep, timeStep, topicOf } from "./requests.js";
import type { Steps } from "./steps.js";

interface Entry extends Opening {
  /** The schema of a child's result. */
  readonly output?: StandardSchemaV1 | undefined;
  /** Whether the handler has read the result. */
  read?: boolean;
  /** Whether the wait has lost a race since a call last returned it. */
  lost?: boolean;
  /** Whether a later `receive` has continued the wait. The log does not show when it did so. */
  continued?: boolean;
}

/** How many of several waits a branch needs. With `none`, they only have to be open. */
type Need = "all" | "one" | "none";

export class Waits {
  readonly #steps: Steps;
  readonly #entries = new Map<unknown, Entry>();
  /** The waits for each signal name, by number. */
  readonly #signals = new Map<string, Wait[]>();
  /** For each event name and key, the wait that lost a race since the handler last read such an event. */
  readonly #lostEventWaits = new Map<string, string>();
  readonly #receivers = new Receivers((error) => this.#steps.branches.interrupt(error));

  constructor(steps: Steps) {
    this.#steps = steps;
  }

  readonly sleepFor = (name: string, delay: check.Duration): Wait =>
    this.#named(name, "STEP_TYPE_TIMER", () => delayStep(name, delay));

  readonly sleepUntil = (name: string, at: Date): Wait =>
    this.#named(name, "STEP_TYPE_TIMER", () => timeStep(name, at));

  readonly timer = (name: string, end: check.Duration | Date): Wait =>
    typeof end === "object" ? this.sleepUntil(name, end) : this.sleepFor(name, end);

  readonly waitFor = (name: string, options: ExpectOptions): Wait =>
    this.#named(name, "STEP_TYPE_EVENT", () => eventStep(name, options, this.#lostEventWaits));

  readonly call = (name: string, job: AnyJob, input: unknown, options: ChildOptions = {}): ChildWait => {
    const { output } = checked(() => checkDefinition(job));
    const describe = (): NewWait => childStep(this.#steps.owner, name, job, input, options);
    const handle = this.#named(name, "STEP_TYPE_CHILD", describe, output);
    const id = new LazyPromise(async () => (await this.#opened(this.#entryOf(handle))).childId ?? "");
    return Object.assign(handle, { id });
  };

  readonly receive = (name: string, options: ReceiveOptions = {}): Wait => {
    this.#checkCanWait();
    checked(() => check.text("name", name, NAME_BYTES_MAX, 1));
    this.#steps.owner.checkpointGuard()?.noteSignal(name);
    const handles = this.#signals.get(name) ?? [];
    for (const handle of handles) {
      const entry = this.#entryOf(handle);
      if (!entry.lost || entry.read) continue;
      entry.lost = false;
      entry.continued = true;
      return handle;
    }
    const signalNumber = handles.length + 1;
    const handle = this.#create({ name, signalNumber }, () => signalStep(name, signalNumber, options));
    handles.push(handle);
    this.#signals.set(name, handles);
    return handle;
  };

  readonly gather = (handles: readonly unknown[]): Promise<unknown[]> => {
    const entries = this.#entriesOf(handles, 0);
    return new LazyPromise(() => this.#all(entries));
  };

  readonly race = (handles: readonly unknown[]): Promise<{ name: string; value: unknown }> => {
    const entries = this.#entriesOf(handles, 1);
    const read = async (needed: Entry[]): Promise<{ name: string; value: unknown }> => {
      for (const entry of entries) {
        entry.lost = entry !== needed[0];
        const { name = "", event, eventKey } = this.#record(entry);
        if (event && entry.lost && !entry.read) this.#lostEventWaits.set(topicOf(event, eventKey), name);
      }
      const [value] = await this.#read(needed);
      return { name: needed[0]?.id.name ?? "", value };
    };
    return new LazyPromise(() => this.#whenCompleted(entries, "one", read));
  };

  #checkCanWait(): void {
    if (this.#steps.owner.isGrouped())
      throw notKept(Permanent, "A group handler cannot wait for a step; register the handler with handle()");
    if (this.#steps.insideFunction)
      throw notKept(
        Permanent,
        "The function of a step cannot wait for another step; move the call out of the function",
      );
  }

  #named(name: string, type: StepTypeJson, describe: () => NewWait, output?: StandardSchemaV1): Wait {
    this.#checkCanWait();
    const { journal } = this.#steps;
    journal.claim(name, type);
    try {
      return this.#create({ name }, describe, output);
    } catch (error) {
      journal.release(name);
      throw error;
    }
  }

  /** A replay does not call `describe`, so the arguments of a wait matter only when it opens. */
  #create(id: StepIdJson, describe: () => NewWait, output?: StandardSchemaV1): Wait {
    const { journal, opener, failures, branches } = this.#steps;
    const entry: Entry = { id, output };
    const record = journal.record(id);
    if (!record) journal.replaying = false;
    // A signal that arrived before its wait is opened too, so that the cluster records when the handler received it.
    if (!record || (id.signalNumber && !record.openedAt)) {
      entry.unopened = true;
      opener.add(entry, checked(describe));
    }
    // A branch that continues after the handler has thrown records no step.
    if (!branches.closed) {
      if (entry.unopened) failures.noteNewStep();
      else failures.noteReplayedStep(record?.openedPosition);
    }
    const handle = new LazyPromise(async () => (await this.#all([entry]))[0]);
    this.#entries.set(handle, entry);
    return Object.assign(handle, {
      name: id.name ?? "",
      opened: new LazyPromise(async () => void (await this.#opened(entry))),
    });
  }

  #entryOf(handle: unknown, field = "wait"): Entry {
    return this.#entries.get(handle) ?? check.invalid(field, handle, "a timer, event, signal or child of this job");
  }

  #entriesOf(handles: readonly unknown[], min: number): Entry[] {
    return checked(() =>
      Array.from(check.list("waits", handles, 10_000, min), (handle, index) =>
        this.#entryOf(handle, `waits[${index}]`),
      ),
    );
  }

  /** The record of a wait that is open. */
  #record({ id }: Entry): StepRecordJson {
    return this.#steps.journal.record(id) ?? {};
  }

  async #opened(entry: Entry): Promise<StepRecordJson> {
    await this.#until([entry], "none");
    return this.#record(entry);
  }

  #all(entries: Entry[]): Promise<unknown[]> {
    return this.#whenCompleted(entries, "all", (needed) => this.#read(needed));
  }

  /** On the caller's turn, calls `read` with all waits once they have completed, or with the one that completed first. */
  #whenCompleted<T>(entries: Entry[], need: "all" | "one", read: (needed: Entry[]) => Promise<T>): Promise<T> {
    const position = (entry: Entry): number => this.#record(entry).position ?? 0;
    const ids = entries.map(({ id }) => id);
    return this.#receivers.during(ids, async () => {
      await this.#until(entries, need);
      const completed = entries.filter((entry) => isCompleted(this.#record(entry)));
      const needed = need === "all" ? entries : completed.toSorted((a, b) => position(a) - position(b)).slice(0, 1);
      const opened = entries.map((entry) => this.#record(entry).openedPosition ?? 0);
      const ends = needed.map((entry) => (entry.continued ? Infinity : position(entry)));
      return this.#steps.branches.takeTurn(Math.max(0, ...opened, ...ends), () => read(needed));
    });
  }

  /** Resolves when all waits are open and enough of them have completed. Throws if one could not be opened. */
  async #until(entries: Entry[], need: Need): Promise<void> {
    this.#checkCanWait();
    for (const entry of entries) entry.observed = true;
    await this.#steps.branches.wait(() => this.#blockedOn(entries, need));
    const failure = entries.find((entry) => entry.failure)?.failure;
    if (failure?.error instanceof JobStopped) this.#steps.latch.observe();
    if (failure) throw failure.error;
  }

  #blockedOn(entries: Entry[], need: Need): Suspension | undefined {
    if (entries.some((entry) => entry.failure)) return undefined;
    const { journal } = this.#steps;
    const pending = entries.filter(({ id }) => !isCompleted(journal.record(id)));
    const enough = need === "none" || pending.length === 0 || (need === "one" && pending.length < entries.length);
    if (enough && !entries.some((entry) => entry.unopened)) return undefined;
    const steps = pending.map(({ id }) => id);
    return { steps, count: need === "all" ? new Set(steps.map(keyOf)).size : 1 };
  }

  /** Returns the results of completed waits, or throws the first failure. */
  async #read(entries: Entry[]): Promise<unknown[]> {
    const { journal, owner } = this.#steps;
    const records = entries.map((entry) => this.#record(entry));
    for (const entry of entries) entry.read = true;
    for (const { event, eventKey, state } of records)
      if (event && state !== "STEP_STATE_TIMED_OUT") this.#lostEventWaits.delete(topicOf(event, eventKey));
    const unread = records.filter((record) => journal.markRead(record));
    for (const record of unread) traceWait(record, owner.job.metadata);
    const [failed, ...others] = records.filter((record) => record.state === "STEP_STATE_FAILED");
    if (failed) this.#steps.throwFailure(failed, others);
    return Promise.all(entries.map((entry) => this.#value(entry)));
  }

  async #value(entry: Entry): Promise<unknown> {
    const { job, scope } = this.#steps.owner;
    const record = this.#record(entry);
    if (record.type === "STEP_TYPE_TIMER" || record.state === "STEP_STATE_TIMED_OUT") return undefined;
    try {
      const value = stepValue(scope.codec, job.tenant, record);
      if (record.type === "STEP_TYPE_CHILD") return await validateResult(entry.output, value);
      return { id: record.messageId ?? "", name: record.event ?? record.name, payload: value };
    } catch (error) {
      throw unreadable(record.name ?? "", error);
    }
  }
}
