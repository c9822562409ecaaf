// Three real nodes on this machine, with handlers that an HTTP worker calls.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { freePort } from '../../../../sdks/typescript/test/ports.js';

/** Answers a job of a kind: as HTTP workers do. */
export type Handler = (payload: unknown, answer: ServerResponse) => void;

export interface Cluster {
  /** Of the first node. */
  url: string;
  /** The request may be the text of its JSON. */
  call: <T = object>(name: string, request?: object | string, tenant?: string) => Promise<T>;
  /** Gives a node the lead, as soon as it can take it. */
  lead: (id: number) => Promise<void>;
  /** With SIGKILL. */
  kill: (id: number) => Promise<void>;
  revive: (id: number) => void;
  stop: () => Promise<void>;
}

const serve = async (handlers: Record<string, Handler>): Promise<Server> => {
  const server = createServer(async (asked, answer) => {
    const payload = await text(asked);
    handlers[String(asked.headers['muster-kind'])]?.(payload ? JSON.parse(payload) : null, answer);
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  return server;
};

/** Tries until it works: until a deadline, not for a number of times. */
const eventually = async <T>(what: string, lost: () => boolean, attempt: () => Promise<T>): Promise<T> => {
  const end = Date.now() + 60_000;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (Date.now() > end || lost()) throw new Error(`${what}: ${error}`);
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
  }
};

/** Starts the program `muster` and waits until a leader answers. `config`: more of `cluster.toml`. `key`: what calls show. */
export const start = async (muster: string, handlers: Record<string, Handler>, { config = '', key = '' } = {}): Promise<Cluster> => {
  const dir = mkdtempSync(join(tmpdir(), 'muster-dashboard-'));
  const worker = await serve(handlers);
  const ports = await Promise.all(Array.from({ length: 6 }, freePort));
  const nodes = [1, 2, 3].map(
    (id) => `[[node]]\nid = ${id}\napi = "127.0.0.1:${ports[id - 1]}"\npeer = "127.0.0.1:${ports[id + 2]}"\ndata = "node-${id}"\n`,
  );
  const url = `http://127.0.0.1:${(worker.address() as AddressInfo).port}/`;
  const kinds = JSON.stringify(Object.keys(handlers));
  writeFileSync(
    join(dir, 'cluster.toml'),
    `cluster = "dashboard"\n${nodes.join('')}[[server.http_worker]]\nname = "app"\nkinds = ${kinds}\nurl = "${url}"\nsecret = "secret"\n` +
      `allow_private = true\n[backup]\nurl = "file://${dir}/backups"\nunsigned = true\n${config}`,
  );
  const log = join(dir, 'log');
  const out = openSync(log, 'a');
  const run = (id: number) => spawn(muster, ['server', '--config', 'cluster.toml', '--node', String(id)], { cwd: dir, stdio: ['ignore', out, out] });
  const processes = [1, 2, 3].map(run);
  // Also when this program ends by a mistake of its own.
  process.once('exit', () => processes.forEach((one) => one.kill('SIGKILL')));
  const node = `http://127.0.0.1:${ports[0]}`;
  const call: Cluster['call'] = async (name, request = {}, tenant = 'default') => {
    const headers = { 'content-type': 'application/json', 'muster-tenant': tenant, ...(key && { authorization: `Bearer ${key}` }) };
    const body = typeof request === 'string' ? request : JSON.stringify(request);
    const answer = await fetch(`${node}/muster.v1.${name}`, { method: 'POST', headers, body });
    const said = await answer.text();
    if (!answer.ok) throw new Error(`${name}: ${said}`);
    // Of a stream, the last answer.
    return JSON.parse(said.trim().split('\n').at(-1) ?? '');
  };
  const kill = async (id: number) => {
    const one = processes[id - 1];
    if (one?.kill('SIGKILL')) await once(one, 'exit');
  };
  const revive = (id: number) => {
    processes[id - 1] = run(id);
  };
  const hasEnded = () => processes.some((one) => one.exitCode !== null);
  const lead = (nodeId: number) =>
    eventually(`node ${nodeId} does not lead`, hasEnded, async () => {
      const leader = await call<{ nodeId?: string }>('ClusterService/GetLeader');
      if (Number(leader.nodeId) !== nodeId) await call('ClusterService/TransferLeader', { nodeId });
    });
  const stop = async () => {
    await Promise.all([1, 2, 3].map(kill));
    worker.closeAllConnections();
    worker.close();
    rmSync(dir, { recursive: true, force: true });
  };
  try {
    await eventually('no leader', hasEnded, () => call('TenantService/ListTenants'));
  } catch (error) {
    console.error(readFileSync(log, 'utf8'));
    await stop();
    throw error;
  }
  return { url: node, call, lead, kill, revive, stop };
};
