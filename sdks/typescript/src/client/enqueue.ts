import { brand } from "../core/brand.js";
import * as check from "../core/check.js";
import { InvalidArgumentError, MusterError, type RequestError } from "../core/errors.js";
import { traceSend } from "../core/tracing.js";
import type { JobSpecJson } from "../gen/muster/v1/jobs_pb.js";
import { EnqueuedJob } from "./handle.js";
import type { JobRequest } from "./job.js";
import { type Scope, SpecBuilder } from "./scope.js";

export const CALL_JOBS_MAX = 10_000;
const BULK_JOBS_MAX = 1_000_000;

export interface BulkOptions {
  /** Enqueue all jobs or none, in one request. */
  atomic?: boolean;
}

/** At least one job of a bulk enqueue failed. */
export class BulkEnqueueError extends MusterError {
  override name = "BulkEnqueueError";

  /** `results` has the job or its error for each request, in order. */
  constructor(readonly results: (EnqueuedJob | RequestError)[]) {
    const errors = results.filter((result) => result instanceof Error);
    const cause = errors.find((error) => error.reason !== "OTHER_ITEM_REFUSED") ?? errors[0];
    super(`${errors.length} of ${results.length} enqueues failed: ${cause?.message}`, { cause });
  }
}

brand({ BulkEnqueueError });

export async function enqueue<Result>(scope: Scope, request: JobRequest<Result>): Promise<EnqueuedJob<Result>> {
  const builder = new SpecBuilder(scope);
  const spec = builder.standalone(request);
  const { pending } = builder;
  if (pending) await pending;
  const job = await traceSend([spec], () => scope.backend.enqueue(spec));
  return new EnqueuedJob(scope.withTenant(spec.tenant), job, request.job.output);
}

/** Builds the specs of a list of jobs. An error names the position of the invalid job. */
export function buildEach(builder: SpecBuilder, requests: readonly JobRequest[], max: number): JobSpecJson[] {
  return Array.from(check.list("jobs", requests, max), (request, index) => {
    try {
      return builder.standalone(request);
    } catch (error) {
      if (!(error instanceof InvalidArgumentError)) throw error;
      throw new InvalidArgumentError(`jobs[${index}].${error.field}`, error.message.slice(error.field.length + 2));
    }
  });
}

export async function buildAll(scope: Scope, requests: readonly JobRequest[], max: number): Promise<JobSpecJson[]> {
  const builder = new SpecBuilder(scope);
  const specs = buildEach(builder, requests, max);
  await builder.pending;
  return specs;
}

export async function enqueueMany<Result>(
  scope: Scope,
  requests: readonly JobRequest<Result>[],
  options: BulkOptions,
  batch?: string,
): Promise<EnqueuedJob<Result>[]> {
  const atomic = check.boolean("atomic", check.options("options", options, ["atomic"]).atomic ?? false);
  const specs = await buildAll(scope, requests, atomic ? CALL_JOBS_MAX : BULK_JOBS_MAX);
  if (batch !== undefined) for (const spec of specs) spec.batch = batch;
  const send = async (): Promise<EnqueuedJob<Result>[]> => {
    const results = (await scope.backend.enqueueMany(specs, atomic)).map((result, index) =>
      result.status === "fulfilled"
        ? new EnqueuedJob(scope.withTenant(specs[index]?.tenant), result.value, requests[index]?.job.output)
        : (result.reason as RequestError),
    );
    if (results.every((result) => result instanceof EnqueuedJob)) return results;
    throw new BulkEnqueueError(results);
  };
  return traceSend(specs, send, { request: atomic ? specs : undefined });
}
