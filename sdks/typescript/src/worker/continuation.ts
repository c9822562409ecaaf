import type { AnyJob } from "../client/job.js";
import { type Codec, compressPayload, fromPayload, type Payload, toPayload } from "../core/codec.js";
import { needsRelease5 } from "../core/errors.js";
import { validate } from "../core/json.js";
import type { NextGeneration } from "./messages.js";
import { Permanent, Retry, workerError } from "./outcome.js";
import type { StartedJob } from "./start.js";
import { notKept } from "./steps/errors.js";
import { hasLevel6 } from "./steps/owner.js";

/** The metadata entries that describe the previous payload. An empty value removes them. */
const PAYLOAD_ENTRIES = ["muster-event", "muster-unset"];

/** The input of a job's next generation. */
export class Continuation {
  readonly #payload: Payload | Error;

  /** Serialises the input now. An error is thrown by `seal`, so that the handler cannot catch it. */
  constructor(input: unknown) {
    try {
      this.#payload = toPayload("input", input instanceof Uint8Array ? new Uint8Array(input) : input);
    } catch (error) {
      this.#payload = workerError(Permanent, "Encode", error);
    }
  }

  /** Validates, compresses and encrypts the input as an enqueue of `definition` would. */
  async seal(codec: Codec, job: StartedJob, definition: AnyJob | undefined): Promise<NextGeneration> {
    if (!hasLevel6(job)) throw notKept(Retry, needsRelease5("continueWith"));
    let payload = this.#payload;
    if (payload instanceof Error) throw payload;
    await validate("input", definition?.input, codec.deliver(fromPayload("input", payload)));
    if (definition?.options.compress) payload = await compressPayload("input", payload);
    return {
      payload: codec.sealPayload(job, `${job.id}/${job.fence}`, payload),
      schemaVersion: definition?.version ?? 0,
      metadata: Object.fromEntries(PAYLOAD_ENTRIES.filter((key) => key in job.metadata).map((key) => [key, ""])),
    };
  }
}
