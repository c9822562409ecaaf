// The `muster test-server` process and its control endpoint.

import { type ChildProcess, spawn } from "node:child_process";
import { rm } from "node:fs/promises";
import { type IncomingMessage, request } from "node:http";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { clearTimeout, setTimeout } from "node:timers";
import { InvalidArgumentError, messageOf, MusterError, WaitTimeoutError } from "../core/errors.js";
import { SECOND } from "../core/time.js";

const START_TIME = 60 * SECOND;
const STOP_TIME = 5 * SECOND;
/** Added to a call's own time limit, so that the server's explanation of a timeout arrives. */
const GRACE = 5 * SECOND;
const STDERR_LENGTH_MAX = 4096;

/** The line that the server prints when it is ready. */
interface Announcement {
  addresses: string[];
  control: string;
  data: string;
}

export interface StatusJson {
  now: string;
  next_timer: string | null;
  leader: number;
  workers: number;
  running: number;
  available: number;
  faults: { type: string; kind: string | null; step: string | null; remaining: number; jobs: string[] }[];
}

export class ServerProcess {
  private constructor(
    private readonly child: ChildProcess,
    private readonly exited: Promise<unknown>,
    readonly announcement: Announcement,
  ) {}

  static async start(binary: string, args: string[]): Promise<ServerProcess> {
    const child = spawn(binary, ["test-server", ...args], { stdio: ["ignore", "pipe", "pipe"] });
    const exited = new Promise((resolve) => child.on("close", resolve));
    let stderr = "";
    const collect = (data: Buffer): void => void (stderr = (stderr + data.toString()).slice(-STDERR_LENGTH_MAX));
    child.stderr.on("data", collect);
    let timer: NodeJS.Timeout | undefined;
    try {
      const line = await new Promise<string>((resolve, reject) => {
        createInterface(child.stdout).once("line", resolve);
        child.on("error", (error) => reject(`${error.message}. Set MUSTER_BIN, or put muster on the PATH`));
        child.on("close", (code, signal) => reject(`it exited with ${signal ?? `code ${code}`}: ${stderr.trim()}`));
        timer = setTimeout(() => reject(`it was not ready after ${START_TIME} ms: ${stderr.trim()}`), START_TIME);
      });
      child.stderr.off("data", collect).on("data", (data: Buffer) => process.stderr.write(data));
      return new ServerProcess(child, exited, JSON.parse(line));
    } catch (error) {
      child.kill("SIGKILL");
      throw new MusterError(`Cannot start ${binary} test-server: ${messageOf(error)}`);
    } finally {
      clearTimeout(timer);
    }
  }

  /** It uses `node:http`, because tests often replace `fetch`, which also gives up after five minutes. */
  async call(method: string, route: string, body?: object, timeout = 60 * SECOND): Promise<StatusJson> {
    const headers = { "content-type": "application/json" };
    let response: IncomingMessage;
    let answer: StatusJson & { error?: { code: string; message: string } };
    try {
      response = await new Promise((resolve, reject) => {
        const options = { method, headers, agent: false, timeout: timeout + GRACE };
        const sent = request(this.announcement.control + route, options, resolve);
        sent.on("timeout", () => sent.destroy(new Error(`no response within ${options.timeout} ms`)));
        sent.on("error", reject).end(body && JSON.stringify(body));
      });
      answer = JSON.parse(await text(response));
    } catch (cause) {
      throw new MusterError(`${method} ${route} on the test server failed: ${messageOf(cause)}`, { cause });
    }
    if (response.statusCode === 200) return answer;
    const { code, message = `HTTP ${response.statusCode}` } = answer.error ?? {};
    if (code === "invalid_argument") throw new InvalidArgumentError("options", message);
    throw code === "timeout" ? new WaitTimeoutError(message) : new MusterError(message);
  }

  async stop(): Promise<void> {
    this.child.kill("SIGTERM");
    const timer = setTimeout(() => this.child.kill("SIGKILL"), STOP_TIME);
    await this.exited;
    clearTimeout(timer);
    // A server that exits normally removes its own data.
    if (this.child.exitCode !== 0) await rm(this.announcement.data, { recursive: true, force: true });
  }
}
