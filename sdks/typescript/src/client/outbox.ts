import * as check from "../core/check.js";
import { InvalidArgumentError } from "../core/errors.js";
import { traceSend } from "../core/tracing.js";
import type { JobSpecJson } from "../gen/muster/v1/jobs_pb.js";
import { buildAll, CALL_JOBS_MAX } from "./enqueue.js";
import { JobHandle } from "./handle.js";
import type { EnqueueOptions, JobDefinition, JobRequest } from "./job.js";
import { type Scope, SpecBuilder } from "./scope.js";

/** A PostgreSQL connection, such as a `Client` or `PoolClient` of node-postgres. */
export interface OutboxConnection {
  query(text: string, values: string[]): PromiseLike<unknown>;
}

export interface OutboxOptions {
  /** The table's name, optionally with its schema. Default: `muster_outbox`. */
  table?: string;
}

const TABLE = /^([a-z_][a-z\d_]{0,49}\.)?[a-z_][a-z\d_]{0,49}$/;
/** The JSON escape of U+0000, unless its backslash is itself escaped. */
const NUL = /(?<!\\)(?:\\\\)*\\u0000/;

/** PostgreSQL cannot store U+0000 in `jsonb`, and its error would abort the caller's transaction. */
function toJsonb(options: JobSpecJson): string {
  const json = JSON.stringify(options);
  if (!json.includes("\\u0000") || !NUL.test(json)) return json;
  throw new InvalidArgumentError("options", "a key, tag, label or metadata in an outbox cannot contain U+0000");
}

/** Inserts jobs into an outbox table, inside the connection's transaction. Create one with `Muster.outbox`. */
export class Outbox {
  readonly #scope: Scope;
  readonly #connection: OutboxConnection;
  readonly #table: string;

  /** @internal */
  constructor(scope: Scope, connection: OutboxConnection, options: OutboxOptions) {
    const { table = "muster_outbox" } = check.options("options", options, ["table"]);
    check.matching("table", table, TABLE, "[schema.]name, each 1 to 50 characters of a-z 0-9 _ with no leading digit");
    if (typeof connection?.query !== "function") check.invalid("connection", connection, "a node-postgres client");
    if ("idleCount" in connection) {
      throw new InvalidArgumentError(
        "connection",
        "a Pool would insert the job outside your transaction; pass the client from pool.connect()",
      );
    }
    this.#scope = scope;
    this.#connection = connection;
    this.#table = `"${table.replace(".", '"."')}"`;
  }

  /** Inserts a job. It exists in the cluster once the transaction has committed and the relay has sent it. */
  async enqueue<Input, Result>(
    job: JobDefinition<Input, unknown, unknown, Result>,
    input: NoInfer<Input>,
    options: EnqueueOptions = {},
  ): Promise<JobHandle<Result>> {
    const builder = new SpecBuilder(this.#scope);
    const spec = builder.standalone({ job, input, options });
    await builder.pending;
    await traceSend([spec], () => this.#insert([spec]));
    return this.#handle(spec, job.output);
  }

  /** Inserts up to 10,000 jobs in order, with one statement. */
  async enqueueMany<Result>(jobs: readonly JobRequest<Result>[]): Promise<JobHandle<Result>[]> {
    const specs = await buildAll(this.#scope, jobs, CALL_JOBS_MAX);
    if (specs.length > 0) await traceSend(specs, () => this.#insert(specs));
    return specs.map((spec, index) => this.#handle(spec, jobs[index]?.job.output));
  }

  #handle<Result>(spec: JobSpecJson, output: JobRequest<Result>["job"]["output"]): JobHandle<Result> {
    return new JobHandle(this.#scope.withTenant(spec.tenant), spec.id ?? "", output);
  }

  async #insert(specs: JobSpecJson[]): Promise<unknown> {
    const { backend } = this.#scope;
    if (backend.replaceOutbox) return backend.replaceOutbox(specs);
    const values: string[] = [];
    const parameter = (value: string): string => `$${values.push(value)}`;
    const rows = specs.map(({ id = "", kind = "", tenant, ...options }) => {
      const columns = `${parameter(id)}::uuid, ${parameter(kind)}, ${parameter(toJsonb(options))}::jsonb`;
      return `(${columns}, ${tenant === undefined ? "DEFAULT" : parameter(tenant)})`;
    });
    return this.#connection.query(
      `INSERT INTO ${this.#table} (id, kind, options, tenant) VALUES ${rows.join()}`,
      values,
    );
  }
}
