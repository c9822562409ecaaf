import type { StandardSchemaV1 } from "@standard-schema/spec";
import * as check from "../core/check.js";
import { encodeOptions, type InstanceOptions, JOB_OPTIONS, type JobOptions } from "./options.js";

export const VERSION_MAX = 2 ** 32 - 1;

export interface EnqueueOptions extends JobOptions, InstanceOptions {
  /** A job that is enqueued if this one is cancelled. */
  onCancel?: JobRequest;
  /** A job that is enqueued if this one is dead or expires, or is cancelled and has no `onCancel`. */
  onFailure?: JobRequest;
}

/** A job with its input and options, as returned by `JobDefinition.with`. */
export interface JobRequest<Result = unknown> {
  readonly job: JobDefinition<never, unknown, unknown, Result>;
  readonly input: unknown;
  readonly options: EnqueueOptions;
}

/**
 * A kind of job. Producers and workers share the definition.
 *
 * A producer passes `Input` and the handler receives `Parsed`. The handler returns `Output` and the producer receives
 * `Result`. The types of each pair differ only if a schema transforms its value.
 */
export interface JobDefinition<Input = unknown, Parsed = Input, Output = unknown, Result = Output> {
  readonly kind: string;
  readonly version: number;
  readonly input: StandardSchemaV1<unknown, Parsed> | undefined;
  readonly output: StandardSchemaV1<Output, Result> | undefined;
  readonly options: JobOptions;
  readonly onFailure?: AnyJob | undefined;
  /** Describes a job for a bulk enqueue, workflow, batch or schedule. */
  readonly with: (input: Input, options?: EnqueueOptions) => JobRequest<Result>;
}

export type AnyJob = JobDefinition<never, unknown, unknown, unknown>;

export interface DefinitionOptions<Input, Parsed, Output, Result> extends JobOptions {
  /** A Standard Schema for the payload. It is checked at the enqueue and again in the worker. */
  input?: StandardSchemaV1<Input, Parsed>;
  /** A Standard Schema for the handler's result. */
  output?: StandardSchemaV1<Output, Result>;
  /** The version of the payload's schema. Default: 1. */
  version?: number;
  /** The default `onFailure` job, which receives the same input. */
  onFailure?: JobDefinition<NoInfer<Input>, unknown, unknown, unknown>;
}

function checkSchema(field: string, schema: StandardSchemaV1 | undefined): void {
  if (schema !== undefined && typeof schema?.["~standard"]?.validate !== "function")
    check.invalid(field, schema, "a Standard Schema");
}

/** Defines a kind of job. Without schemas, give the types explicitly: `defineJob<{ order: number }, string>("charge")`. */
export function defineJob<Input = unknown, Output = unknown, Parsed = Input, Result = Output>(
  kind: string,
  definition: DefinitionOptions<Input, Parsed, Output, Result> = {},
): JobDefinition<Input, Parsed, Output, Result> {
  const {
    input,
    output,
    version = 1,
    onFailure,
    ...options
  } = check.options("options", definition, ["input", "output", "version", "onFailure", ...JOB_OPTIONS]);
  checkSchema("input", input);
  checkSchema("output", output);
  encodeOptions(options);
  const job: JobDefinition<Input, Parsed, Output, Result> = {
    kind: check.name("kind", kind),
    version: check.integer("version", version, 1, VERSION_MAX),
    input,
    output,
    options,
    onFailure: onFailure && checkDefinition(onFailure, "onFailure"),
    with: (value, overrides = {}) => ({ job, input: value, options: overrides }),
  };
  return job;
}

export function checkDefinition<T extends AnyJob>(job: T, field = "job"): T {
  return typeof job?.with === "function" ? job : check.invalid(field, job, "a definition from defineJob()");
}
