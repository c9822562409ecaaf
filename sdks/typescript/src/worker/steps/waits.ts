// The waits of one attempt: their handles, and the calls that create and combine them.

import type { StandardSchemaV1 } from "@standard-schema/spec";
import { validateResult } from "../../client/handle.js";
import { stepValue } from "../../client/info.js";
import { type AnyJob, checkDefinition } from "../../client/job.js";
import * as check from "../../core/check.js";
import { traceWait } from "../../core/tracing.js";
import type { StepIdJson, StepRecordJson, StepTypeJson } from "../../gen/muster/v1/jobs_pb.js";
import { JobStopped } from "../outcome.js";
import type { ChildOptions, ChildWait, ExpectOptions, ReceiveOptions, Wait } from "./api.js";
import { argumentsDigest } from "./digest.js";
import type { Suspension } from "./driver.js";
import { checked, unreadable } from "./errors.js";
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
}

/** How many of several waits a branch needs. With `none`, they only have to be open. */
type Need = "all" | "one" | "none";

export class Waits {
  readonly #steps: Steps;
  readonly #entries = new Map<unknown, Entry>();
  /** The waits for each signal name, by number. */
  readonly #signals = new Map<string, Wait[]>();
  /** The unread waits for signals that have lost a race since a call last returned them. */
  readonly #lostSignalWaits = new Set<Entry>();
  /** For each event name and key, the wait that lost a race since the handler last read such an event. */
  readonly #lostEventWaits = new Map<string, string>();
  readonly #receivers = new Receivers((error) => this.#steps.driver.interrupt(error));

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
    this.#compareArguments(name, input);
    const id = new LazyPromise(async () => (await this.#opened(this.#entryOf(handle))).childId ?? "");
    return Object.assign(handle, { id });
  };

  readonly receive = (name: string, options: ReceiveOptions = {}): Wait => {
    this.#steps.checkCanWait();
    checked(() => check.text("name", name, NAME_BYTES_MAX, 1));
    this.#steps.owner.checkpointGuard()?.noteSignal(name);
    const handles = this.#signals.get(name) ?? [];
    const [lost] = [...this.#lostSignalWaits]
      .filter(({ id }) => id.name === name)
      .sort((a, b) => (a.id.signalNumber ?? 0) - (b.id.signalNumber ?? 0));
    if (lost && this.#lostSignalWaits.delete(lost)) return handles[(lost.id.signalNumber ?? 0) - 1] as Wait;
    // A wait that could not be opened leaves its signal to the next one.
    while (this.#entries.get(handles.at(-1))?.failure) handles.length--;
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
        if (entry === needed[0] || entry.read) continue;
        if (entry.id.signalNumber) this.#lostSignalWaits.add(entry);
        const { name = "", event, eventKey } = this.#record(entry);
        if (event) this.#lostEventWaits.set(topicOf(event, eventKey), name);
      }
      const [value] = await this.#read(needed);
      return { name: needed[0]?.id.name ?? "", value };
    };
    return new LazyPromise(() => this.#whenCompleted(entries, "one", read));
  };

  #compareArguments(name: string, input: unknown): void {
    const { journal, owner } = this.#steps;
    const stored = journal.record({ name })?.argumentsDigest;
    try {
      if (!stored || stored === argumentsDigest(input, owner.scope.codec.keyring)) return;
    } catch {
      // The stored child was started with arguments that could be serialised.
    }
    const message =
      `Step "${name}" started its child with other arguments than this run passes, and keeps that child. ` +
      "Name steps after their items instead of their positions, and compute arguments from the results of steps";
    owner.warnInLog("ChildArgumentsChanged", message);
  }

  #named(name: string, type: StepTypeJson, describe: () => NewWait, output?: StandardSchemaV1): Wait {
    this.#steps.checkCanWait();
    const { journal, driver } = this.#steps;
    if (!driver.isOver) journal.claim(name, type);
    this.#steps.functions.noteNested(name);
    try {
      return this.#create({ name }, describe, output);
    } catch (error) {
      journal.release(name);
      throw error;
    }
  }

  /** A replay does not call `describe`, so the arguments of a wait matter only when it opens. */
  #create(id: StepIdJson, describe: () => NewWait, output?: StandardSchemaV1): Wait {
    const entry: Entry = { id, output };
    if (this.#steps.driver.isOver) this.#steps.driver.late.note();
    else this.#open(entry, describe);
    const handle = new LazyPromise(async () => (await this.#all([entry]))[0]);
    this.#entries.set(handle, entry);
    return Object.assign(handle, {
      name: id.name ?? "",
      opened: new LazyPromise(async () => void (await this.#opened(entry))),
    });
  }

  #open(entry: Entry, describe: () => NewWait): void {
    const { journal, opener, failures, driver, isOrdered } = this.#steps;
    const { id } = entry;
    const record = journal.record(id);
    driver.noteCall(id);
    if (!record) journal.endReplay();
    // A signal that arrived before its wait is opened too, so that the cluster records when the handler received it.
    if (!record || (id.signalNumber && !record.openedAt)) {
      const wait = checked(describe);
      if (isOrdered) wait.step.ordered = true;
      entry.unopened = true;
      opener.add(entry, wait);
    }
    // A branch that continues after the handler has thrown records no step.
    if (driver.closed) return;
    if (entry.unopened) failures.noteNewStep();
    else failures.noteReplayedStep(record?.openedPosition);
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

  #opened(entry: Entry): Promise<StepRecordJson> {
    return this.#when([entry], "none", () => this.#record(entry));
  }

  #all(entries: Entry[]): Promise<unknown[]> {
    return this.#whenCompleted(entries, "all", (needed) => this.#read(needed));
  }

  #whenCompleted<T>(entries: Entry[], need: "all" | "one", read: (needed: Entry[]) => Promise<T>): Promise<T> {
    const ids = this.#steps.driver.isOver ? [] : entries.map(({ id }) => id);
    return this.#receivers.during(ids, () => this.#when(entries, need, read));
  }

  /** On the caller's turn, calls `read` with the waits that it needs. Throws if any wait could not be opened. */
  async #when<T>(entries: Entry[], need: Need, read: (needed: Entry[]) => T | Promise<T>): Promise<T> {
    const { driver, functions, latch } = this.#steps;
    this.#steps.checkCanWait();
    for (const entry of entries) entry.observed = true;
    const isNested = functions.caller !== undefined;
    const failure = (): Entry["failure"] => entries.find((entry) => entry.failure)?.failure;
    let needed: Entry[] = [];
    const position = (): number | undefined => {
      needed = this.#needed(entries, need);
      if (isNested || failure()) return undefined;
      const opened = entries.map((entry) => this.#record(entry).openedPosition ?? 0);
      return Math.max(0, ...opened, ...needed.map((entry) => this.#record(entry).position ?? 0));
    };
    const name = entries[0]?.id.name ?? "";
    const isSignal = !isNested && need !== "none" && entries.some(({ id }) => id.signalNumber);
    return driver.receive({ name, isSignal, blockedOn: () => this.#blockedOn(entries, need), position }, () => {
      const failed = failure();
      if (failed?.error instanceof JobStopped) latch.observe();
      if (failed) throw failed.error;
      return read(needed);
    });
  }

  #needed(entries: Entry[], need: Need): Entry[] {
    if (need !== "one") return need === "all" ? entries : [];
    const position = (entry: Entry): number => this.#record(entry).position ?? 0;
    const completed = entries.filter((entry) => isCompleted(this.#record(entry)));
    return completed.sort((a, b) => position(a) - position(b)).slice(0, 1);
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
    for (const entry of entries) {
      entry.read = true;
      this.#lostSignalWaits.delete(entry);
    }
    for (const { event, eventKey, state } of records)
      if (event && state !== "STEP_STATE_TIMED_OUT") this.#lostEventWaits.delete(topicOf(event, eventKey));
    const unread = records.filter((record) => journal.markRead(record));
    for (const record of unread) traceWait(record, owner.job.metadata);
    const [failed, ...others] = records.filter((record) => record.state === "STEP_STATE_FAILED");
    if (failed) this.#steps.throwFailure(failed, others);
    const values = await Promise.all(entries.map((entry) => this.#value(entry)));
    for (const [index, { id }] of entries.entries()) if (id.signalNumber && values[index]) journal.readSignals?.add(id);
    return values;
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
