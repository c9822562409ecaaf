#!/usr/bin/env node
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { existsSync } from "node:fs";
import { InvalidArgumentError, messageOf, MusterError } from "./core/errors.js";
import type { RunOptions } from "./worker/options.js";
import type { Worker } from "./worker/worker.js";

const USAGE = `Usage: muster-jobs work MODULE [--concurrency N] [--queue NAME]... [--build ID]

Runs the worker that MODULE exports by default, until SIGTERM or SIGINT.
The export is a worker from muster.worker(), or a function that returns one.

  --concurrency N  Override the worker's number of slots
  --queue NAME     Override the worker's queues; repeat it for several
  --build ID       Override the worker's build id (default: MUSTER_BUILD)
`;

function exit(code: number, message: string): never {
  process.stderr.write(`error: ${message}\n`);
  process.exit(code);
}

function parse(): { path: string; options: RunOptions } {
  try {
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: {
        concurrency: { type: "string" },
        queue: { type: "string", multiple: true },
        build: { type: "string" },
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
    return {
      path,
      options: {
        concurrency: values.concurrency === undefined ? undefined : Number(values.concurrency),
        queues: values.queue,
        build: values.build,
      },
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

const { path, options } = parse();
try {
  await (await load(path)).run(options);
} catch (error) {
  if (!(error instanceof MusterError)) throw error;
  exit(error instanceof InvalidArgumentError ? 2 : 1, error.message);
}
// Handlers that ignored their signal, and the application's open connections, must not keep the process alive.
process.exit(0);
