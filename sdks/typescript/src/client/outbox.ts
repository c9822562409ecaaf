import * as check from "../core/check.js";
import { InvalidArgumentError, MusterError } from "../core/errors.js";
import { newId } from "../core/id.js";
import { traceSend } from "../core/tracing.js";
import type { JobSpecJson } from "../gen/muster/v1/jobs_pb.js";
import type { BatchHandle } from "./batches.js";
import { buildEach, CALL_JOBS_MAX } from "./enqueue.js";
import { JobHandle } from "./handle.js";
import type { EnqueueOptions, JobDefinition, JobRequest } from "./job.js";
import { type Scope, SpecBuilder } from "./scope.js";
import { type OutboxConnection, type QueryResult, withMark } from "./transaction.js";

export interface OutboxOptions {
  /** The table's name, optionally with its schema. Default: `muster_outbox`. */
  table?: string;
}

const TABLE = /^([a-z_][a-z\d_]{0,49}\.)?[a-z_][a-z\d_]{0,49}$/;
/** The JSON escape of U+0000, unless its backslash is itself escaped. */
const NUL = /(?<!\\)(?:\\\\)*\\u0000/;
/** The kind of a row that makes the relay seal a batch. */
const SEAL_KIND = "muster:seal";

const warnedClients = new WeakSet<Scope>();

/** The outbox makes no request to the cluster, so it cannot look up the tenant of a key or certificate. */
function warnOfUnknownTenant(scope: Scope, table: string): void {
  const { settings } = scope.backend;
  if (!(settings?.key || settings?.tls?.cert) || warnedClients.has(scope)) return;
  warnedClients.add(scope);
  process.emitWarning(
    `Jobs in the outbox ${table} get the table's default tenant, which may differ from the tenant of the client's ` +
      "credentials; set `tenant` or MUSTER_TENANT",
  );
}

/** PostgreSQL cannot store U+0000 in `jsonb`, and its error would abort the caller's transaction. */
function toJsonb(options: JobSpecJson): string {
  const json = JSON.stringify(options);
  if (!json.includes("\\u0000") || !NUL.test(json)) return json;
  throw new InvalidArgumentError("options", "a key, tag, label or metadata in an outbox cannot contain U+0000");
}

/** Splits the jobs into runs that either all have a tenant or all lack one. */
function splitByTenantColumn(specs: JobSpecJson[]): JobSpecJson[][] {
  const runs: JobSpecJson[][] = [];
  for (const spec of specs) {
    const run = runs.at(-1);
    if (run && !run[0]?.tenant === !spec.tenant) run.push(spec);
    else runs.push([spec]);
  }
  return runs;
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
    await this.#send([spec], builder.pending);
    return this.#handle(spec, job.output);
  }

  /** Inserts up to 10,000 jobs in order, atomically. */
  async enqueueMany<Result>(jobs: readonly JobRequest<Result>[]): Promise<JobHandle<Result>[]> {
    const builder = new SpecBuilder(this.#scope);
    const specs = buildEach(builder, jobs, CALL_JOBS_MAX);
    if (specs.length > 0) await this.#send(specs, builder.pending);
    return specs.map((spec, index) => this.#handle(spec, jobs[index]?.job.output));
  }

  /** Inserts a row that seals the batch once the relay has enqueued the batch's earlier rows. */
  async seal(batch: BatchHandle): Promise<void> {
    const { backend, tenant } = this.#scope;
    const row = {
      id: newId(),
      kind: SEAL_KIND,
      batch: check.uuid("batch.id", batch?.id),
      tenant: batch.tenant ?? tenant,
    };
    if (backend.replaceOutbox) await batch.seal();
    else await this.#connection.query(...this.#statement([row]));
  }

  #handle<Result>(spec: JobSpecJson, output: JobRequest<Result>["job"]["output"]): JobHandle<Result> {
    return new JobHandle(this.#scope.withTenant(spec.tenant), spec.id ?? "", output);
  }

  /** Submits its first statement synchronously, so that it precedes any rollback that follows the caller's enqueue. */
  async #send(specs: JobSpecJson[], pending: Promise<unknown> | undefined): Promise<void> {
    const { backend } = this.#scope;
    const insert = async (condition?: string): Promise<void> => {
      if (pending) await pending;
      await traceSend(specs, async () => {
        if (backend.replaceOutbox) await backend.replaceOutbox(specs);
        else if (condition) await this.#insertIf(specs, condition);
        else await this.#connection.query(...this.#statement(specs));
      });
    };
    // The promise can be rejected before `insert` awaits it.
    pending?.catch(() => {});
    return pending && !backend.replaceOutbox ? withMark(this.#connection, insert) : insert();
  }

  /** A conditional `INSERT` cannot contain `DEFAULT`, so jobs with and without a tenant need separate statements. */
  async #insertIf(specs: JobSpecJson[], condition: string): Promise<void> {
    const hasNoRows = async (text: string, values: string[]): Promise<boolean> =>
      ((await this.#connection.query(text, values)) as QueryResult)?.rowCount === 0;
    for (const statement of splitByTenantColumn(specs).map((run) => this.#statement(run, condition))) {
      // The count is also zero if a trigger moves the rows to another table.
      if ((await hasNoRows(...statement)) && (await hasNoRows(`SELECT 1 WHERE ${condition}`, [])))
        throw new MusterError("The transaction was rolled back before the job was inserted");
    }
  }

  #statement(specs: JobSpecJson[], condition?: string): [text: string, values: string[]] {
    const values: string[] = [];
    const parameter = (value: string): string => `$${values.push(value)}`;
    const hasTenants = !condition || specs[0]?.tenant !== undefined;
    const rows = specs.map(({ id = "", kind = "", tenant, ...options }) => {
      if (tenant === undefined) warnOfUnknownTenant(this.#scope, this.#table);
      const columns = `${parameter(id)}::uuid, ${parameter(kind)}, ${parameter(toJsonb(options))}::jsonb`;
      return hasTenants ? `(${columns}, ${tenant === undefined ? "DEFAULT" : parameter(tenant)})` : `(${columns})`;
    });
    const all = `VALUES ${rows.join()}`;
    const source = condition ? `SELECT * FROM (${all}) AS jobs WHERE ${condition}` : all;
    return [`INSERT INTO ${this.#table} (id, kind, options${hasTenants ? ", tenant" : ""}) ${source}`, values];
  }
}
