// Group handlers. Each attempt waits in an ordinary handler until its group has given it an outcome.

import { clearTimeout, setTimeout } from "node:timers";
import * as check from "../core/check.js";
import { SECOND } from "../core/time.js";
import type { Attempt } from "./attempt.js";
import { withoutCapture } from "./console.js";
import type { Handler, JobContext } from "./context.js";
import type { Host } from "./messages.js";
import type { HandleOptions } from "./options.js";
import { Retry, workerError } from "./outcome.js";

/** One job of a group. The first call of `succeed` or `fail` is reported immediately, and later calls are ignored. */
export interface GroupedJob<Input = unknown, Output = unknown, State = undefined> {
  readonly input: Input;
  readonly context: JobContext<State>;
  readonly succeed: (result: Output) => void;
  /** Ends the attempt as if a handler had thrown this error. */
  readonly fail: (error: unknown) => void;
}

export type GroupHandler<Input = unknown, Output = unknown, State = undefined> = (
  jobs: GroupedJob<Input, Output, State>[],
) => unknown;

export interface GroupOptions extends Pick<HandleOptions, "versions"> {
  /** The largest number of jobs in a group, 1 to 10,000. */
  size: number;
  /** How long the first job of a group waits for others, up to 1 minute. */
  wait: check.Duration;
}

async function runGroup<Input, Output, State>(
  handler: GroupHandler<Input, Output, State>,
  jobs: GroupedJob<Input, Output, State>[],
): Promise<void> {
  const active = jobs.filter((job) => {
    try {
      job.context.throwIfStopped();
      return true;
    } catch (stopped) {
      job.fail(stopped);
      return false;
    }
  });
  let error: unknown;
  try {
    if (active.length > 0) await handler(active);
    error = workerError(Retry, "NoOutcome", "The group handler returned without an outcome for this job");
  } catch (thrown) {
    error = thrown;
  }
  for (const job of jobs) job.fail(error);
}

/** Returns a handler that collects jobs into groups. The jobs of a group have the same tenant and worker. */
export function grouping<Input, Output, State>(
  handler: GroupHandler<Input, Output, State>,
  options: GroupOptions,
): Handler<Input, Output, State> {
  check.options("options", options, ["size", "wait", "versions"]);
  check.callable("handler", handler);
  const size = check.integer("size", options.size, 1, 10_000);
  const wait = check.milliseconds("wait", options.wait, 0, 60 * SECOND);
  type Group = { jobs: GroupedJob<Input, Output, State>[]; timer: NodeJS.Timeout };
  // The copies of a worker that run against test servers share this handler.
  const openGroups = new WeakMap<Host, Map<string, Group>>();
  return (input, context) =>
    new Promise((succeed, fail) => {
      const attempt = context as Attempt<State>;
      const { host, tenant } = attempt;
      attempt.grouped = true;
      const open = openGroups.get(host) ?? new Map<string, Group>();
      const close = (): void => {
        open.delete(tenant);
        clearTimeout(group.timer);
        void withoutCapture(() => runGroup(handler, group.jobs));
      };
      const group: Group = open.get(tenant) ?? { jobs: [], timer: setTimeout(close, wait) };
      openGroups.set(host, open.set(tenant, group));
      if (group.jobs.push({ input, context, succeed, fail }) === size) close();
    });
}
