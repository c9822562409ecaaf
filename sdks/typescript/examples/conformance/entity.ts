// The kind `entity` of the conformance program, which applies signals until it is idle.

import { defineJob, type JobContext } from "muster-jobs";
import { emit } from "./shared.js";

const GENERATION_SIGNALS = 50;
const IDLE_MS = 300;

export const entity = defineJob<{ key: string }>("entity");

export async function applySignals(input: { key: string }, job: JobContext): Promise<void> {
  const fence = String(job.fence);
  const trace = (event: string, value: unknown): void =>
    emit(event, { job: job.id, generation: job.generation, fence, value });

  const outcomes: unknown[] = [];
  while (outcomes.length < GENERATION_SIGNALS) {
    const signal = await job.receive<string>("add", { timeout: IDLE_MS });
    if (!signal) break;
    const outcome = await job.step(`apply-${outcomes.length}`, () => {
      trace("applied", signal.payload);
      return [signal.payload, fence];
    });
    outcomes.push(outcome);
  }
  trace("stored", outcomes);
  if (outcomes.length === GENERATION_SIGNALS) await job.continueWith(input);
}
