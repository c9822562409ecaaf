import { InvalidArgumentError, needsRelease5 } from "../core/errors.js";
import { traceSend } from "../core/tracing.js";
import { JobService } from "../gen/muster/v1/jobs_pb.js";
import { explainUpgrade, JobHandle, signalFields, type SignalOptions } from "./handle.js";
import type { JobRequest } from "./job.js";
import { type Scope, SpecBuilder } from "./scope.js";

/** The job that received a signal from `signalWithStart`. */
export interface SignalledJob<Result = unknown> extends JobHandle<Result> {
  readonly signalId: string;
  /** Whether this call enqueued the job. */
  readonly started: boolean;
  /** Whether the signal was sent before, possibly by a retry of this call. */
  readonly existed: boolean;
}

export async function signalWithStart<Result>(
  scope: Scope,
  request: JobRequest<Result>,
  name: string,
  payload: unknown,
  options: SignalOptions,
): Promise<SignalledJob<Result>> {
  const signal = signalFields(scope, name, payload, options);
  const { signalId } = signal;
  const builder = new SpecBuilder(scope);
  const job = builder.nested(request, "signalWithStart", signalId);
  if (!job.unique) throw new InvalidArgumentError("unique", "is required in signalWithStart");
  await builder.pending;
  const send = () => scope.call(JobService.method.signalWithStart, { job, ...signal }, { id: signalId });
  const sent = await traceSend([job], send).catch(explainUpgrade(needsRelease5("signalWithStart")));
  const { jobId = "", started = false, existed = false } = sent;
  return Object.assign(new JobHandle(scope, jobId, request.job.output), { signalId, started, existed });
}
