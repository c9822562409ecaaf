// The steps that an attempt knows: those of its lease, and those that the cluster has returned since.

import { enumName } from "../../client/info.js";
import * as check from "../../core/check.js";
import type { StepIdJson, StepRecordJson, StepTypeJson } from "../../gen/muster/v1/jobs_pb.js";
import type { StartedJob } from "../start.js";
import { checked, StepMismatch } from "./errors.js";

export const NAME_BYTES_MAX = 128;

export function keyOf({ name, signalNumber = 0 }: StepIdJson): string {
  return `${signalNumber}:${name}`;
}

export function isCompleted(record: StepRecordJson | undefined): boolean {
  return record !== undefined && record.state !== "STEP_STATE_PENDING";
}

type StoredResult = StartedJob["steps"][number];

export class Journal {
  readonly #results: Map<string, StoredResult>;
  readonly #records = new Map<string, StepRecordJson>();
  /** The completed records that no earlier run of the handler has read. */
  readonly #unread = new Set<StepRecordJson>();
  readonly #usedNames = new Set<string>();
  /** The greatest position of any record. The journal has every wait that completed up to that position. */
  position = 0;
  /** Whether a resumed handler is still repeating the code that it ran before it was suspended. */
  replaying: boolean;

  constructor({ steps, timeline = [] }: Pick<StartedJob, "steps" | "timeline">) {
    this.#results = new Map(steps.map((step) => [step.name, step]));
    this.replaying = timeline.some((record) => record.awaited);
    for (const record of timeline) this.#add(record, record.awaited ?? false);
  }

  /** The stored result of a function that succeeded. */
  result(name: string): StoredResult | undefined {
    return this.#results.get(name);
  }

  record(id: StepIdJson): StepRecordJson | undefined {
    return this.#records.get(keyOf(id));
  }

  /** Adds the records of a response. */
  merge(records: readonly StepRecordJson[]): void {
    for (const record of records) if (!isCompleted(this.record(record))) this.#add(record, true);
  }

  /** Notes that the handler has read a completed record. Returns true if it has not done so before. */
  markRead(record: StepRecordJson): boolean {
    const isFirst = this.#unread.delete(record);
    if (isFirst) this.replaying = false;
    return isFirst;
  }

  /** Reserves the name of a step other than a signal. Throws if it is invalid, in use, or stored with another type. */
  claim(name: string, type: StepTypeJson): void {
    checked(() => {
      if (this.#usedNames.has(check.text("step", name, NAME_BYTES_MAX, 1)))
        check.invalid("step", name, "a name that this attempt has not used");
    });
    const stored = this.#results.has(name) ? "STEP_TYPE_FUNCTION" : (this.record({ name })?.type ?? type);
    if (stored !== type) {
      const [found, expected] = [stored, type].map((value) => enumName("STEP_TYPE_", value));
      throw new StepMismatch(
        `Step "${name}" of this job has the type ${found}, not ${expected}; use a new name for the changed step`,
      );
    }
    this.#usedNames.add(name);
  }

  /** Frees the name of a step that was not stored, so that the handler can try it again. */
  release(name: string): void {
    this.#usedNames.delete(name);
  }

  #add(record: StepRecordJson, unread: boolean): void {
    this.#records.set(keyOf(record), record);
    this.position = Math.max(this.position, record.position ?? 0);
    if (unread && isCompleted(record)) this.#unread.add(record);
  }
}
