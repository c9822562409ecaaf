import * as check from "../core/check.js";
import { newId } from "../core/id.js";
import { traceSend } from "../core/tracing.js";
import {
  type WorkflowJobJson,
  type WorkflowJson,
  type WorkflowParentJson,
  WorkflowService,
} from "../gen/muster/v1/workflows_pb.js";
import { CALL_JOBS_MAX } from "./enqueue.js";
import { date, enumName, failure, type JobFailure, type JobState, jobState } from "./info.js";
import type { JobRequest } from "./job.js";
import { type Scope, SpecBuilder } from "./scope.js";
import { type CancelOptions, graceOf, waitFor, type WaitOptions } from "./wait.js";
import { createWatchToken, type WatchToken, type WatchTokenOptions } from "./watch-token.js";

/** A job that must finish first. By default it must succeed; otherwise the dependent job is cancelled. */
export type Dependency<Name extends string = string> = Name | { name: Name; need: "succeeded" | "ended" | "failed" };

/** The jobs of a workflow by name. */
export type WorkflowJobs<Name extends string = string> = Record<
  Name,
  JobRequest | { run: JobRequest; after: readonly Dependency<NoInfer<Name>>[] }
>;

export interface WorkflowInfo {
  id: string;
  name: string;
  state: "running" | "succeeded" | "failed" | "cancelled";
  createdAt: Date | undefined;
  endedAt: Date | undefined;
  /** By name. `state` is undefined once a job has left the history. */
  jobs: Record<string, { id: string; kind: string; state: JobState | undefined; error: JobFailure | undefined }>;
}

const NEEDS = { succeeded: "PARENT_NEED_SUCCEEDED", ended: "PARENT_NEED_ENDED", failed: "PARENT_NEED_FAILED" } as const;

function parent(field: string, dependency: Dependency, jobs: WorkflowJobs): WorkflowParentJson {
  const { name, need } =
    typeof dependency === "string"
      ? { name: dependency, need: "succeeded" }
      : check.options(field, dependency, ["name", "need"]);
  if (!Object.hasOwn(jobs, name)) check.invalid(field, name, "the name of a job in the workflow");
  return { name, need: check.choice(`${field}.need`, need, NEEDS) };
}

/** A reference to a workflow. */
export class WorkflowHandle {
  readonly #scope: Scope;
  readonly id: string;

  /** @internal */
  constructor(scope: Scope, id: string) {
    this.#scope = scope;
    this.id = id;
  }

  get(): Promise<WorkflowInfo> {
    return this.#get();
  }

  /** Waits until all jobs have finished. */
  wait(options: WaitOptions = {}): Promise<WorkflowInfo> {
    return waitFor(`Workflow ${this.id}`, options, async (signal) => {
      const info = await this.#get(signal);
      return info.state === "running" ? undefined : info;
    });
  }

  async cancel(options: CancelOptions = {}): Promise<void> {
    await this.#scope.call(WorkflowService.method.cancelWorkflow, { id: this.id, grace: graceOf(options) });
  }

  /** Runs the failed jobs and their dependents again, and returns their number. */
  async retry(): Promise<number> {
    return (await this.#scope.call(WorkflowService.method.retryWorkflow, { id: this.id })).jobs ?? 0;
  }

  /** Creates a token with which a browser can watch this workflow through `muster-jobs/browser`. */
  watchToken(options: WatchTokenOptions = {}): Promise<WatchToken> {
    return createWatchToken(this.#scope, { workflowId: this.id }, options);
  }

  async #get(signal?: AbortSignal): Promise<WorkflowInfo> {
    const response = await this.#scope.call(WorkflowService.method.getWorkflow, { id: this.id }, { signal });
    const workflow: WorkflowJson = response.workflow ?? {};
    const { codec, tenant = "default" } = this.#scope;
    const jobs = (workflow.members ?? []).map(({ name = "", jobId = "", kind = "", state, error }) => [
      name,
      { id: jobId, kind, state: jobState(state), error: failure(codec, { tenant, kind }, error) },
    ]);
    return {
      id: this.id,
      name: workflow.name ?? "",
      state: enumName<WorkflowInfo["state"]>("WORKFLOW_STATE_", workflow.state) ?? "running",
      createdAt: date(workflow.createdAt),
      endedAt: date(workflow.endedAt),
      jobs: Object.fromEntries(jobs),
    };
  }
}

export interface WorkflowOptions {
  /** A UUID. Default: a new one. Running the same id again finds the existing workflow. */
  id?: string;
  name?: string;
}

export async function runWorkflow(scope: Scope, jobs: WorkflowJobs, options: WorkflowOptions): Promise<WorkflowHandle> {
  check.options("options", options, ["id", "name"]);
  const id = check.uuid("id", options.id ?? newId());
  const builder = new SpecBuilder(scope);
  const members = check
    .list("jobs", Object.entries(check.object("jobs", jobs)), CALL_JOBS_MAX, 1)
    .map(([name, entry]): WorkflowJobJson => {
      const field = `jobs.${check.name("jobs", name)}`;
      const { run, after = [] } =
        "run" in check.object(field, entry)
          ? check.options(field, entry as { run: JobRequest; after?: Dependency[] }, ["run", "after"])
          : { run: entry as JobRequest };
      return {
        name,
        job: builder.nested(run, "a workflow", `${id}/${name}`),
        after: check
          .list(`${field}.after`, after, CALL_JOBS_MAX)
          .map((dependency) => parent(`${field}.after`, dependency, jobs)),
      };
    });
  const name = check.optional(check.text, "name", options.name, 128);
  await builder.pending;
  const request = { id, name, jobs: members };
  const specs = members.flatMap(({ job }) => job ?? []);
  await traceSend(specs, () => scope.call(WorkflowService.method.runWorkflow, request, { id }), { request });
  return new WorkflowHandle(scope, id);
}
