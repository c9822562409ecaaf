import type { DescMethod } from "@bufbuild/protobuf";
import { MusterError } from "../core/errors.js";
import {
  type EnqueuedJson,
  type JobJson,
  JobService,
  type JobSpecJson,
  type WatchJobResponseJson,
} from "../gen/muster/v1/jobs_pb.js";
import type { Backend, CallOptions, Request, Response } from "./backend.js";
import { Http } from "./http.js";
import { Producer } from "./producer.js";
import type { Settings } from "./settings.js";

export function isFinished(job: JobJson): boolean {
  return /_(SUCCEEDED|DEAD|CANCELLED|EXPIRED)$/.test(job.state ?? "");
}

/** Whether the job has a field that the nodes of release 0.4 do not know. */
function hasNewField(spec: JobSpecJson): boolean {
  return (spec.onFailure ?? spec.failOnTimeout ?? spec.onCancel?.failOnTimeout) !== undefined;
}

/** The backend that talks to a real cluster. */
export class Cluster implements Backend {
  #http: Http;
  #producer: Producer;
  #redirected = false;
  #knowsNewFields = false;

  constructor(
    settings: Settings,
    private readonly tenant: string | undefined,
  ) {
    this.#http = new Http(settings);
    this.#producer = new Producer(this.#http, tenant);
  }

  get settings(): Settings {
    return this.#http.settings;
  }

  /** Sends all further requests to a test server. Returns a function that restores the original cluster. */
  redirect(settings: Settings): () => Promise<void> {
    if (this.#redirected) {
      throw new MusterError(
        "The client is already redirected to a test server; concurrent tests need separate clients",
      );
    }
    const original = [this.#http, this.#producer] as const;
    const target = new Cluster(settings, this.tenant);
    [this.#http, this.#producer] = [target.#http, target.#producer];
    this.#redirected = true;
    return () => {
      [this.#http, this.#producer] = original;
      this.#redirected = false;
      return target.close();
    };
  }

  async call<M extends DescMethod>(method: M, request: Request<M>, options: CallOptions): Promise<Response<M>> {
    return (await this.#http.call(method, JSON.stringify(request), options)) as Response<M>;
  }

  enqueue(spec: JobSpecJson): Promise<EnqueuedJson> {
    return !this.#knowsNewFields && hasNewField(spec) ? this.#enqueueAlone(spec) : this.#producer.enqueue(spec);
  }

  /** An older node rejects a whole request that contains an unknown field, including the jobs of other callers. */
  async #enqueueAlone(spec: JobSpecJson): Promise<EnqueuedJson> {
    const [result] = await this.#producer.enqueueMany([spec], false);
    if (result?.status !== "fulfilled") throw result?.reason;
    this.#knowsNewFields = true;
    return result.value;
  }

  enqueueMany(specs: JobSpecJson[], atomic: boolean): Promise<PromiseSettledResult<EnqueuedJson>[]> {
    return this.#producer.enqueueMany(specs, atomic);
  }

  async *watch(id: string, options: CallOptions): AsyncGenerator<JobJson> {
    let seen = -1n;
    for await (const message of this.#http.stream(JobService.method.watchJob, JSON.stringify({ id }), options)) {
      const { job = {} } = message as WatchJobResponseJson;
      const index = BigInt(job.changedIndex ?? 0);
      // A reopened stream starts with the current state, which may have been yielded already.
      if (index > seen || isFinished(job)) yield job;
      if (isFinished(job)) return;
      if (index > seen) seen = index;
    }
  }

  addNode(address: string): void {
    this.#http.nodes.add(address);
  }

  async close(): Promise<void> {
    await this.#producer.settle();
    await this.#http.close();
  }
}
