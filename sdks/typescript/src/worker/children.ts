import { CALL_JOBS_MAX } from "../client/enqueue.js";
import type { JobRequest } from "../client/job.js";
import { type Scope, SpecBuilder } from "../client/scope.js";
import { newId } from "../core/id.js";
import { type Carrier, inject, traceChild } from "../core/tracing.js";
import type { JobSpecJson } from "../gen/muster/v1/jobs_pb.js";
import { Permanent, workerError } from "./outcome.js";
import type { Execution } from "./steps/functions.js";

const BYTES_MAX = 16 << 20;

/** The report is binary, so base64 shrinks by a quarter. */
function sizeOf(spec: JobSpecJson): number {
  return Buffer.byteLength(JSON.stringify(spec)) - Math.floor((spec.payload?.data?.length ?? 0) / 4);
}

function checkLimits(count: number, bytes: number): void {
  if (count <= CALL_JOBS_MAX && bytes <= BYTES_MAX) return;
  const message = `${count} children with ${bytes} bytes exceed the limit of ${CALL_JOBS_MAX} children with ${BYTES_MAX} bytes`;
  throw workerError(Permanent, "ChildRefused", message);
}

/** The jobs that are enqueued with an attempt's success. */
export class Children {
  readonly #builder: SpecBuilder;
  #children: { spec: JobSpecJson; trace: Carrier; size: number; caller: Execution | undefined }[] = [];
  #bytes = 0;

  constructor(
    scope: Scope,
    private readonly inherited: Carrier,
  ) {
    this.#builder = new SpecBuilder(scope);
  }

  get count(): number {
    return this.#children.length;
  }

  /** `caller` is the step function that adds the job, if any. */
  add(request: JobRequest, caller: Execution | undefined): void {
    const spec = this.#builder.nested(request, "a child job", newId());
    const size = sizeOf(spec);
    const bytes = this.#bytes + size;
    checkLimits(this.#children.length + 1, bytes);
    this.#children.push({ spec, trace: traceChild(spec, this.inherited), size, caller });
    this.#bytes = bytes;
  }

  drop(matches: (caller: Execution | undefined) => boolean): void {
    this.#children = this.#children.filter(({ caller }) => !matches(caller));
    this.#bytes = this.#children.reduce((sum, { size }) => sum + size, 0);
  }

  /** Completes the specs. Trace contexts are added last, so that they use only the space that remains. */
  async finish(): Promise<JobSpecJson[]> {
    const specs = this.#children.map(({ spec }) => spec);
    const { pending } = this.#builder;
    if (pending) {
      await pending;
      // The size of a compressed payload is known only now.
      this.#bytes = specs.reduce((sum, spec) => sum + sizeOf(spec), 0);
      checkLimits(specs.length, this.#bytes);
    }
    for (const { spec, trace } of this.#children) this.#bytes += inject(spec, trace, BYTES_MAX - this.#bytes);
    return specs;
  }
}
