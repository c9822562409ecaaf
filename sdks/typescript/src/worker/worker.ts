import { checkDefinition, type JobDefinition, VERSION_MAX } from "../client/job.js";
import { Scope } from "../client/scope.js";
import * as check from "../core/check.js";
import commonjs from "../core/commonjs.cjs";
import { InvalidArgumentError, MusterError } from "../core/errors.js";
import type { Backend } from "../net/backend.js";
import { Attempt, type Registration } from "./attempt.js";
import { captureConsole } from "./console.js";
import type { Handler, Middleware } from "./context.js";
import { Executor, type Runner } from "./executor.js";
import { type GroupHandler, grouping, type GroupOptions } from "./group.js";
import type { KindRange, WorkerStats } from "./messages.js";
import {
  type HandleOptions,
  resolveOptions,
  type RunOptions,
  STDERR_LOGGER,
  SUPERVISED,
  type WorkerOptions,
} from "./options.js";

const SIGNALS = ["SIGTERM", "SIGINT"] as const;
const ANY_KIND = "*";

interface Route<State> extends Registration<State> {
  minVersion: number;
  maxVersion: number;
  isolate: boolean;
}

/** A worker announces one range of versions per kind, so its handlers must cover that range without gaps. */
function versionRange<State>(kind: string, routes: Route<State>[]): KindRange {
  const minVersion = Math.min(...routes.map((route) => route.minVersion));
  const maxVersion = Math.max(...routes.map((route) => route.maxVersion));
  const gap = routes.find(
    (route) => route.maxVersion < maxVersion && !routes.some((next) => next.minVersion === route.maxVersion + 1),
  );
  if (gap) {
    throw new InvalidArgumentError(
      "handlers",
      `kind ${kind} has handlers for versions ${minVersion} to ${maxVersion}, but none for version ${gap.maxVersion + 1}`,
    );
  }
  return { kind, minVersion, maxVersion };
}

/** Runs jobs. Create one with `Muster.worker`. */
export class Worker<State = undefined> {
  /** @internal */
  readonly scope: Scope;
  readonly #options: WorkerOptions<State>;
  readonly #routes = new Map<string, Route<State>[]>();
  readonly #middleware: Middleware<State>[] = [];
  #executor: Executor<State> | undefined;
  #isTestCopy = false;

  /** @internal */
  constructor(scope: Scope, options: WorkerOptions<State>) {
    resolveOptions(options);
    this.scope = scope;
    this.#options = { ...options };
  }

  /** Registers the handler of a kind. Different versions of a kind can have different handlers. */
  handle<Parsed, Output>(
    job: JobDefinition<never, Parsed, Output, unknown>,
    handler: Handler<NoInfer<Parsed>, NoInfer<Output>, State>,
    options: HandleOptions = {},
  ): this {
    const { kind, version } = checkDefinition(job);
    const [min, max] = check.list(
      "versions",
      check.options("options", options, ["versions", "isolate"]).versions ?? [version, version],
      2,
      2,
    );
    const minVersion = check.integer("versions", min, 1, VERSION_MAX);
    return this.#add(kind, {
      job,
      handler,
      minVersion,
      maxVersion: check.integer("versions", max, minVersion, VERSION_MAX),
      isolate: check.boolean("isolate", options.isolate ?? false),
    });
  }

  /** Registers a handler that receives several jobs of a kind at once. Each job has its own slot and outcome. */
  handleGroup<Parsed, Output>(
    job: JobDefinition<never, Parsed, Output, unknown>,
    handler: GroupHandler<NoInfer<Parsed>, NoInfer<Output>, State>,
    options: GroupOptions,
  ): this {
    return this.handle(job, grouping(handler, options), { versions: options.versions });
  }

  /** Registers a handler for all jobs that have no handler of their own. */
  handleAny(handler: Handler<unknown, unknown, State>, options: Pick<HandleOptions, "isolate"> = {}): this {
    const isolate = check.boolean("isolate", check.options("options", options, ["isolate"]).isolate ?? false);
    return this.#add(ANY_KIND, { job: undefined, handler, minVersion: 1, maxVersion: VERSION_MAX, isolate });
  }

  /** Adds middleware. The first one added is the outermost. */
  use(middleware: Middleware<State>): this {
    this.#requireStopped();
    this.#middleware.push(check.callable("middleware", middleware));
    return this;
  }

  /**
   * Runs jobs until SIGTERM, SIGINT or `stop`, and reconnects for as long as that takes.
   * It rejects with a `NotDoneError` if the cluster rejects the worker, for example because its key is invalid,
   * and with a `MusterError` if stuck handlers occupy half of the slots.
   */
  async run(options: RunOptions = {}): Promise<WorkerStats> {
    this.#requireStopped();
    const { settings } = this.scope.backend;
    if (!settings)
      throw new MusterError("A TestMuster has no cluster; use its drain() or runInline() instead of run()");
    check.options("options", options, ["concurrency", "queues", "build", "healthAddress", "handleSignals"]);
    const {
      concurrency = this.#options.concurrency,
      queues = this.#options.queues,
      build = this.#options.build,
      healthAddress = this.#options.healthAddress,
      handleSignals = true,
    } = options;
    const supervised = SUPERVISED in options;
    const signals = check.boolean("handleSignals", handleSignals) && !supervised ? SIGNALS : [];
    const kinds = [...this.#routes].map(([kind, routes]) => versionRange(kind, routes));
    if (kinds.length === 0)
      throw new InvalidArgumentError("handlers", "register at least one handler before calling run()");
    const routes = [...this.#routes].flatMap(([kind, list]) =>
      list.map(({ minVersion, maxVersion, isolate }) => ({ kind, minVersion, maxVersion, isolate })),
    );
    const isolated = routes.find((route) => route.isolate);
    if (isolated && !supervised) {
      throw new InvalidArgumentError(
        "isolate",
        `the handler of kind ${isolated.kind} needs a process of its own; start the worker with \`muster-jobs work\``,
      );
    }
    const config = {
      ...resolveOptions({ ...this.#options, concurrency, queues, build, healthAddress }, supervised),
      kinds,
      routes,
      detectsBlocking: !this.#isTestCopy && !commonjs.isDebugging(),
      rechecks: !this.#isTestCopy,
      handlesHangup: process.listenerCount("SIGHUP") > 0,
      settings,
      tenant: this.scope.tenant,
    };

    const executor = new Executor(config, this.runner(this.scope), this.#options.logger ?? STDERR_LOGGER, (address) =>
      this.scope.backend.addNode(address),
    );
    this.#executor = executor;
    let received = 0;
    const onSignal = (): void => executor.shutdown(++received > 1);
    for (const signal of signals) process.on(signal, onSignal);
    try {
      return await executor.done;
    } finally {
      for (const signal of signals) process.off(signal, onSignal);
      this.#executor = undefined;
    }
  }

  /** Shuts down as on SIGTERM, and resolves when `run` has finished. `immediate` hands running jobs back without waiting. */
  async stop(options: { immediate?: boolean } = {}): Promise<void> {
    const immediate = check.boolean("immediate", check.options("options", options, ["immediate"]).immediate ?? false);
    this.#executor?.shutdown(immediate);
    // `run` reports the error.
    await this.#executor?.done.catch(() => {});
  }

  /**
   * A stopped worker with the same handlers and middleware that uses another backend. It isolates no handler.
   * @internal
   */
  copy(backend: Backend, options: WorkerOptions<State>): Worker<State> {
    const { codec, middleware, tenant } = this.scope;
    const copy = new Worker(new Scope(backend, codec, middleware, tenant), {
      ...this.#options,
      healthAddress: undefined,
      ...options,
    });
    for (const [kind, routes] of this.#routes)
      copy.#routes.set(
        kind,
        routes.map((route) => ({ ...route, isolate: false })),
      );
    copy.#middleware.push(...this.#middleware);
    copy.#isTestCopy = true;
    return copy;
  }

  /** @internal */
  runner(scope: Scope): Runner<State> {
    const run = (attempt: Attempt<State>) => {
      const accepts = (route: Route<State>): boolean =>
        route.minVersion <= attempt.version && attempt.version <= route.maxVersion;
      return attempt.run(
        this.#routes.get(attempt.kind)?.find(accepts) ?? this.#routes.get(ANY_KIND)?.[0],
        this.#middleware,
      );
    };
    return {
      create: (job, host) => new Attempt(job, scope, host, this.#options.state as State),
      run: this.#options.captureConsole ? (attempt) => captureConsole(attempt, () => run(attempt)) : run,
    };
  }

  #add(kind: string, route: Route<State>): this {
    this.#requireStopped();
    check.callable("handler", route.handler);
    const routes = this.#routes.get(kind) ?? [];
    if (routes.some((other) => other.minVersion <= route.maxVersion && route.minVersion <= other.maxVersion)) {
      throw new InvalidArgumentError("job", `kind ${kind} already has a handler for these versions`);
    }
    this.#routes.set(kind, [...routes, route]);
    return this;
  }

  #requireStopped(): void {
    if (this.#executor) throw new MusterError("The worker is already running");
  }
}
