import type { DescMethod } from "@bufbuild/protobuf";
import * as check from "../core/check.js";
import { type Codec, compressPayload, fromPayload, type Payload, toPayload } from "../core/codec.js";
import { InvalidArgumentError, needsRelease5, NotDoneError } from "../core/errors.js";
import { newId, newNonce } from "../core/id.js";
import { validate } from "../core/json.js";
import type { JobSpecJson } from "../gen/muster/v1/jobs_pb.js";
import type { Backend, CallOptions, Request, Response } from "../net/backend.js";
import { checkDefinition, type EnqueueOptions, type JobRequest } from "./job.js";
import { encodeOptions } from "./options.js";

/** Runs for every job that a client describes, and may return changed options, for example with additional metadata. */
export type EnqueueMiddleware = (job: {
  kind: string;
  input: unknown;
  options: EnqueueOptions;
}) => EnqueueOptions | void;

/** Where a job is described. The cluster assigns the ids of such jobs, and some options do not apply to them. */
const UNSUPPORTED = {
  "a child job": ["id", "key", "tenant"],
  "a workflow": ["id", "key", "unique", "tenant"],
  "a schedule": ["id", "key", "runAt", "tenant"],
  "a batch callback": ["id", "key", "runAt", "onCancel", "unique", "batch", "waitFor", "tenant"],
  "an onCancel job": ["id", "key", "runAt", "onCancel", "onFailure", "tenant"],
  "an onFailure job": ["id", "key", "runAt", "onCancel", "onFailure", "tenant"],
  signalWithStart: ["id", "key", "batch", "tenant"],
} satisfies Record<string, (keyof EnqueueOptions)[]>;

type Place = keyof typeof UNSUPPORTED;

/** A client's view of one tenant. */
export class Scope {
  constructor(
    readonly backend: Backend,
    readonly codec: Codec,
    readonly middleware: readonly EnqueueMiddleware[],
    /** If undefined, the cluster chooses the API key's only tenant or `default`. */
    readonly tenant: string | undefined,
    /** False in an attempt whose lease shows that the cluster would ignore `onFailure` and `failOnTimeout`. */
    readonly hasLevel6 = true,
  ) {}

  forAttempt(tenant: string, hasLevel6: boolean): Scope {
    if (hasLevel6) return this.withTenant(tenant);
    return new Scope(this.backend, this.codec, this.middleware, tenant, hasLevel6);
  }

  withTenant(tenant: string | undefined): Scope {
    return tenant === undefined || tenant === this.tenant
      ? this
      : new Scope(this.backend, this.codec, this.middleware, tenant);
  }

  call<M extends DescMethod>(
    method: M,
    request: Request<M>,
    options?: Omit<CallOptions, "tenant">,
  ): Promise<Response<M>> {
    return this.backend.call(method, request, { ...options, tenant: this.tenant });
  }
}

/** Validates, serialises, compresses and encrypts the jobs of one request. Await `pending` before sending them. */
export class SpecBuilder {
  readonly #pending: Promise<unknown>[] = [];

  constructor(private readonly scope: Scope) {}

  /** Asynchronous schema checks and compressions, if there are any. */
  get pending(): Promise<unknown> | undefined {
    return this.#pending.length > 0 ? Promise.all(this.#pending) : undefined;
  }

  /** A job with an id and a nonce, which stay the same in all retries. */
  standalone(request: JobRequest): JobSpecJson {
    return this.#build(request, this.scope.tenant);
  }

  /** A job inside another object. `call` must be the same when the caller repeats the request. */
  nested(request: JobRequest, place: Place, call: string): JobSpecJson {
    return this.#build(request, this.scope.tenant, place, call);
  }

  #defer(work: Promise<unknown>): void {
    // Nothing awaits the work if a later job of the request is invalid.
    work.catch(() => {});
    this.#pending.push(work);
  }

  #requireLevel6(option: string): void {
    if (!this.scope.hasLevel6)
      throw new NotDoneError({ code: "unimplemented", reason: "CALL_UNSUPPORTED", message: needsRelease5(option) });
  }

  #options(request: JobRequest): EnqueueOptions {
    if (!request?.job) check.invalid("job", request, "a job from definition.with(input)");
    const { kind, options: defaults, onFailure } = checkDefinition(request.job);
    let options: EnqueueOptions = { ...defaults };
    if (onFailure) options.onFailure = { job: onFailure, input: request.input, options: {} };
    for (const [key, value] of Object.entries(check.object("options", request.options))) {
      if (value !== undefined) Object.assign(options, { [key]: value });
    }
    for (const middleware of this.scope.middleware) {
      options = middleware({ kind, input: request.input, options }) ?? options;
      if (options instanceof Promise) throw new InvalidArgumentError("middleware", "must be synchronous");
    }
    return options;
  }

  #build(request: JobRequest, tenant: string | undefined, place?: Place, call?: string): JobSpecJson {
    const all = this.#options(request);
    const unsupported = place && UNSUPPORTED[place].find((key) => all[key] !== undefined);
    if (unsupported) throw new InvalidArgumentError(unsupported, `is not supported in ${place}`);
    const { onCancel, onFailure, ...options } = all;
    const { kind, version, input: schema } = request.job;
    const spec = encodeOptions(options);
    if (spec.failOnTimeout) this.#requireLevel6("failOnTimeout");
    spec.kind = kind;
    if (version !== 1) spec.schemaVersion = version;
    if (!place) {
      spec.id ??= newId();
      spec.nonce = newNonce();
      spec.tenant ??= tenant;
    }

    const payload = toPayload("input", request.input, options.compress);
    // The schema sees the value as the worker will, so a Date that became a string fails here and not in the worker.
    const checked = schema && validate("input", schema, this.scope.codec.deliver(fromPayload("input", payload)));
    if (checked instanceof Promise) this.#defer(checked);
    const owner = { tenant: spec.tenant ?? tenant ?? "default", kind };
    const distinction = call ?? spec.idempotencyKey ?? spec.id ?? "";
    const seal = (plain: Payload): void => {
      spec.payload = this.scope.codec.sealPayload(owner, distinction, plain);
    };
    if (options.compress) this.#defer(compressPayload("input", payload).then(seal));
    else seal(payload);
    if (onCancel !== undefined) spec.onCancel = this.#build(onCancel, owner.tenant, "an onCancel job", call ?? spec.id);
    if (onFailure !== undefined) {
      this.#requireLevel6("onFailure");
      spec.onFailure = this.#build(onFailure, owner.tenant, "an onFailure job", call ?? spec.id);
    }
    this.scope.backend.described?.(spec, all);
    return spec;
  }
}
