// Starts real `muster` processes and workers for the tests.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { freePort } from "./ports.js";

export { freePort };
export const MUSTER = process.env.MUSTER_BIN;
export const CHROMIUM = process.env.MUSTER_CHROMIUM;
export const POSTGRES_BIN = process.env.MUSTER_POSTGRES_BIN;
for (const name of Object.keys(process.env)) if (name.startsWith("MUSTER_")) delete process.env[name];

export const WAIT = { timeout: "90s" };
export const QUIET = { info() {}, warn() {} };
export const exec = promisify(execFile);
export const path = (relative) => fileURLToPath(new URL(relative, import.meta.url));

const children = new Set();
process.on("exit", () => children.forEach((child) => child.kill("SIGKILL")));
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

/** Polls until the condition returns a truthy value, and returns that value. */
export async function until(description, condition) {
  const deadline = Date.now() + 90_000;
  for (;;) {
    const value = await condition();
    if (value) return value;
    if (Date.now() > deadline) throw new Error(`Timed out waiting until ${description}`);
    await setTimeout(25);
  }
}

export function start(command, args, env = {}, options = {}) {
  const child = spawn(command, args, {
    env: { ...process.env, ...env },
    stdio: ["ignore", "pipe", "pipe"],
    ...options,
  });
  children.add(child);
  child.output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (data) => (child.output += data));
  child.exited = once(child, "close").then(([code]) => code);
  child.printed = (text, times = 1) =>
    until(`the process prints "${text}"`, () => child.output.split(text).length > times).catch((error) => {
      throw new Error(`${error.message}:\n${child.output}`);
    });
  child.destroy = () => {
    child.kill("SIGKILL");
    return child.exited;
  };
  return child;
}

/** Starts `muster-jobs work` for the duration of a test. */
export function startWorker(t, module, env, ...args) {
  const child = start(process.execPath, [path("../dist/cli.js"), "work", path(module), ...args], env);
  t.after(child.destroy);
  return child;
}

/** Runs a worker in this process for the duration of a test. */
export function run(t, worker) {
  const done = worker.run({ handleSignals: false });
  t.after(() => worker.stop({ immediate: true }));
  return done;
}

export class Cluster {
  directory = mkdtempSync(join(tmpdir(), "muster-sdk-"));
  config = join(this.directory, "cluster.toml");
  addresses = [];
  nodes = [];

  /** `secure` turns on TLS and API keys. `extra` is appended to the configuration. `wait` waits for a leader, without a key. */
  static async start({ size = 1, secure = false, clientCertificates = true, extra = "", wait = !secure } = {}) {
    const cluster = new Cluster();
    let config = 'cluster = "sdk"\n';
    if (secure) await cluster.cli("tls", "init");
    for (let id = 1; id <= size; id++) {
      const [api, peer, metrics] = [await freePort(), await freePort(), await freePort()].map(
        (port) => `127.0.0.1:${port}`,
      );
      config += `[[node]]\nid = ${id}\napi = "${api}"\npeer = "${peer}"\nmetrics = "${metrics}"\ndata = "${cluster.directory}/node-${id}"\n`;
      cluster.addresses.push(`${secure ? "https" : "http"}://${api}`);
      if (secure) await cluster.cli("tls", "issue", String(id), "--host", "127.0.0.1");
    }
    writeFileSync(
      cluster.config,
      config +
        extra +
        (secure ? `[tls]\nclient_certificates = ${clientCertificates}\n[identity]\nrequired = true\n` : ""),
    );
    for (let index = 0; index < size; index++) cluster.startNode(index);
    if (wait) await cluster.leader();
    return cluster;
  }

  get address() {
    return this.addresses[0];
  }

  startNode(index) {
    this.nodes[index] = start(MUSTER, ["server", "--config", this.config, "--node", String(index + 1)]);
  }

  async cli(...args) {
    return (
      await exec(MUSTER, args, {
        cwd: this.directory,
        env: { ...process.env, MUSTER_ADDRESS: this.addresses.join(",") || undefined, ...this.env },
      })
    ).stdout.trim();
  }

  /** Calls the JSON API directly. */
  async call(method, request = {}, address = this.address) {
    const init = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(request) };
    const response = await fetch(`${address}/muster.v1.${method}`, init);
    if (!response.ok) throw new Error(await response.text());
    return response.json();
  }

  /** Waits until all running nodes agree on a leader, and returns its index. */
  async leader() {
    const id = await until("the cluster has a leader", async () => {
      const running = this.addresses.filter((_, index) => !this.nodes[index].killed);
      const statuses = await Promise.all(
        running.map((address) => this.call("ClusterService/GetStatus", {}, address).catch(() => ({}))),
      );
      const { leaderId } = statuses[0];
      return statuses.every((status) => status.leaderId === leaderId) && !this.nodes[leaderId - 1]?.killed && leaderId;
    }).catch((error) => {
      throw new Error(`${error.message}:\n${this.nodes.map((node) => node.output).join("\n")}`);
    });
    return id - 1;
  }

  async stop() {
    await Promise.all(this.nodes.map((node) => node.destroy()));
    rmSync(this.directory, { recursive: true, force: true });
  }
}
