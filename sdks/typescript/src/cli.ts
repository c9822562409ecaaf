#!/usr/bin/env node
import { existsSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { Worker as Thread } from "node:worker_threads";
import { InvalidArgumentError, messageOf, MusterError } from "./core/errors.js";
import { CHILD_VARIABLE } from "./worker/supervisor/child.js";
import { type RunOptions, SUPERVISED } from "./worker/options.js";
import { onPm2Exit } from "./worker/pm2.js";
import type { ProcessLimits } from "./worker/supervisor/supervisor.js";
import type { Worker } from "./worker/worker.js";

const USAGE = `Usage: muster-jobs work MODULE [OPTION]...

Runs the worker that MODULE exports by default, until SIGTERM, SIGINT or SIGHUP.
The export is a worker from muster.worker(), or a function that returns one.
Handlers run in a child process, which is replaced if it crashes or stays blocked.

  --concurrency N                Override the worker's number of slots
  --queue NAME                   Override the worker's queues; repeat it for several
  --build ID                     Override the worker's build id (default: MUSTER_BUILD)
  --health-address HOST:PORT     Serve GET /live and GET /ready on this address
  --max-jobs-per-process N       Replace a handler process after this many jobs
  --max-memory-per-process SIZE  Replace a handler process above this resident size, such as 512MiB
  --reload                       Restart when a source file changes; for development
  --in-process                   Run handlers in this process, for example under a debugger
`;

const SUPERVISOR_FLAGS = ["max-jobs-per-process", "max-memory-per-process", "reload"] as const;

interface Command {
  path: string;
  options: RunOptions;
  limits: ProcessLimits;
  reload: boolean;
  inProcess: boolean;
}

function exit(code: number, message: string): never {
  process.stderr.write(`error: ${message}\n`);
  process.exit(code);
}

function parseJobLimit(text: string | undefined): number {
  if (text === undefined) return Infinity;
  if (/^[1-9]\d*$/.test(text)) return Number(text);
  throw new Error(`--max-jobs-per-process must be an integer of at least 1, got ${text}`);
}

function parseMemoryLimit(text: string | undefined): number {
  if (text === undefined) return Infinity;
  const [, count, prefix = "", binary] = /^(\d+(?:\.\d+)?) ?(?:([KMGT])(i)?)?B?$/i.exec(text) ?? [];
  const bytes = Number(count) * (binary ? 1024 : 1000) ** (prefix ? 1 + "KMGT".indexOf(prefix.toUpperCase()) : 0);
  if (bytes >= 1 << 20) return bytes;
  throw new Error(`--max-memory-per-process must be a size of at least 1MiB, such as 512MiB or 2GiB, got ${text}`);
}

function parse(): Command {
  try {
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: {
        concurrency: { type: "string" },
        queue: { type: "string", multiple: true },
        build: { type: "string" },
        "health-address": { type: "string" },
        "max-jobs-per-process": { type: "string" },
        "max-memory-per-process": { type: "string" },
        reload: { type: "boolean" },
        "in-process": { type: "boolean" },
        help: { type: "boolean", short: "h" },
      },
    });
    if (values.help) {
      process.stdout.write(USAGE);
      process.exit(0);
    }
    const [command, path] = positionals;
    if (command !== "work" || path === undefined || positionals.length > 2)
      throw new Error("Expected the command `work` and one module");
    if (!/^\d+$/.test(values.concurrency ?? "1"))
      throw new Error(`--concurrency must be an integer, got ${values.concurrency}`);
    const conflict = values["in-process"] && SUPERVISOR_FLAGS.find((flag) => values[flag] !== undefined);
    if (conflict) throw new Error(`--${conflict} cannot be combined with --in-process`);
    return {
      path,
      options: {
        concurrency: values.concurrency === undefined ? undefined : Number(values.concurrency),
        queues: values.queue,
        build: values.build,
        healthAddress: values["health-address"],
      },
      limits: {
        jobs: parseJobLimit(values["max-jobs-per-process"]),
        memory: parseMemoryLimit(values["max-memory-per-process"]),
      },
      reload: values.reload ?? false,
      inProcess: values["in-process"] ?? false,
    };
  } catch (error) {
    return exit(2, `${messageOf(error)}\n\n${USAGE}`);
  }
}

async function load(path: string): Promise<Worker> {
  if (!existsSync(path)) exit(2, `${path} does not exist`);
  const module = await import(pathToFileURL(resolve(path)).href);
  // A module that was compiled to CommonJS nests its default export.
  const exported = module.default?.default ?? module.default;
  const worker = await (typeof exported === "function" ? exported() : exported);
  if (typeof worker?.run !== "function") exit(2, `The default export of ${path} is not a worker`);
  return worker;
}

/** Loads the worker in a handler process, which is killed if the process `supervisor` dies in the meantime. */
async function loadSupervised(path: string, supervisor: number): Promise<Worker> {
  const entry = new URL("./worker/supervisor/load-guard.js", import.meta.url);
  const guard = new Thread(entry, { workerData: supervisor, execArgv: [] });
  guard.unref();
  const worker = await load(path);
  void guard.terminate();
  return worker;
}

/** Listens for SIGHUP, unless the application does, for example to reload its configuration. */
function onUnhandledHangup(listener: () => void): void {
  if (process.listenerCount("SIGHUP") === 0) process.on("SIGHUP", listener);
}

/** Returns the exit status. */
async function work({ path, options, limits, reload, inProcess }: Command): Promise<number> {
  // The terminal or the process manager may be gone. Failing to log must not interrupt the jobs.
  for (const output of [process.stdout, process.stderr]) output.on("error", () => {});
  const supervisor = process.env[CHILD_VARIABLE];
  if (supervisor) {
    delete process.env[CHILD_VARIABLE];
    // A process manager may signal every process of the service. The supervisor decides when this one exits.
    for (const signal of ["SIGTERM", "SIGINT"]) process.on(signal, () => {});
    const done = (await loadSupervised(path, Number(supervisor))).run(Object.assign(options, { [SUPERVISED]: true }));
    // This listener is added after `run` has checked whether the application has its own.
    onUnhandledHangup(() => {});
    await done;
  } else if (inProcess) {
    const worker = await load(path);
    onUnhandledHangup(() => void worker.stop());
    onPm2Exit(() => void worker.stop());
    await worker.run(options);
  } else if (process.versions.bun) {
    exit(2, "Handler processes need Node.js; to run the handlers in Bun, add --in-process");
  } else {
    // Handler processes start faster without the supervisor's modules.
    const { supervise } = await import("./worker/supervisor/command.js");
    return supervise(limits, reload ? [process.cwd(), dirname(resolve(path))] : undefined);
  }
  return 0;
}

try {
  // Handlers that ignored their signal, and the application's open connections, must not keep the process alive.
  process.exit(await work(parse()));
} catch (error) {
  if (!(error instanceof MusterError)) throw error;
  exit(error instanceof InvalidArgumentError ? 2 : 1, error.message);
}
