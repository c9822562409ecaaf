import type { MessageInitShape } from "@bufbuild/protobuf";
import { type Timestamp, timestampNow } from "@bufbuild/protobuf/wkt";
import type { Progress } from "../../client/info.js";
import type { JobNoteSchema } from "../../gen/muster/v1/workers_pb.js";
import type { Note } from "../messages.js";

export type WireNote = MessageInitShape<typeof JobNoteSchema>;

/** The cluster keeps this much of an attempt's log. A line counts as its text plus `LINE_OVERHEAD`. */
const LOG_BYTES_MAX = 16 << 10;
const LINE_OVERHEAD = 16;

/** The latest updates of one attempt. They are retained after sending, because a broken stream may lose them. */
export class Notes {
  /** The number of updates so far. Resending does not change it. */
  #sequence = 0;
  #progress: Progress | undefined;
  #checkpoint: Uint8Array | undefined;
  #checkpointSent = false;
  readonly #lines: { at: Timestamp; text: string }[] = [];
  #logBytes = 0;
  /** Lines are numbered, so that the cluster recognises duplicates. */
  #linesDropped = 0;
  #linesSent = 0;

  /** An upper bound for the size of the next note. */
  get bytes(): number {
    return 1024 + 2 * this.#logBytes + (this.#checkpointSent ? 0 : (this.#checkpoint?.length ?? 0));
  }

  get retainedBytes(): number {
    return this.#logBytes + (this.#checkpoint?.length ?? 0);
  }

  add({ progress, checkpoint, lines = [] }: Note): void {
    this.#sequence++;
    if (progress && progress.done >= (this.#progress?.done ?? 0)) this.#progress = progress;
    if (checkpoint) {
      this.#checkpoint = checkpoint;
      this.#checkpointSent = false;
    }
    for (const text of lines) {
      this.#lines.push({ at: timestampNow(), text });
      this.#logBytes += LINE_OVERHEAD + Buffer.byteLength(text);
    }
    while (this.#logBytes > LOG_BYTES_MAX) {
      this.#logBytes -= LINE_OVERHEAD + Buffer.byteLength(this.#lines.shift()?.text ?? "");
      this.#linesDropped++;
    }
  }

  /** A note without any content. */
  heartbeat(jobId: string, fence: bigint): WireNote {
    return { jobId, fence, sequence: BigInt(this.#sequence) };
  }

  take(jobId: string, fence: bigint): WireNote {
    const before = Math.max(this.#linesSent, this.#linesDropped);
    const lines = this.#lines.slice(before - this.#linesDropped);
    const progress = this.#progress && {
      ...this.#progress,
      done: BigInt(this.#progress.done),
      total: BigInt(this.#progress.total),
    };
    const checkpoint = this.#checkpointSent ? undefined : this.#checkpoint;
    this.#linesSent = before + lines.length;
    this.#checkpointSent = true;
    return {
      jobId,
      fence,
      sequence: BigInt(this.#sequence),
      progress,
      checkpoint,
      log: lines.length > 0 ? { before: BigInt(before), lines } : undefined,
    };
  }

  markUnsent(): void {
    this.#linesSent = 0;
    this.#checkpointSent = false;
  }
}
