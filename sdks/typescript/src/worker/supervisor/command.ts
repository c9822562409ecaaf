// The main process of `muster-jobs work`: signals, reloading and the exit status.

import { STDERR_LOGGER } from "../options.js";
import { onPm2Exit } from "../pm2.js";
import { watchSources } from "./reload.js";
import { type ProcessLimits, Supervisor } from "./supervisor.js";

const PARENT_CHECK_INTERVAL = 500;

/** Runs a supervisor until it shuts down, and returns the exit status. A change in the `watched` directories restarts it. */
export async function supervise(limits: ProcessLimits, watched: string[] | undefined): Promise<number> {
  let supervisor: Supervisor | undefined;
  let stopping = false;
  let signals = 0;
  let changed = false;
  let wake: (() => void) | undefined;
  const stop = (immediate = false): void => {
    supervisor?.shutdown(immediate);
    stopping = true;
    wake?.();
  };
  for (const signal of ["SIGTERM", "SIGINT"] as const) {
    process.on(signal, () => {
      stop(++signals > 1);
      supervisor?.forward(signal);
    });
  }
  // SIGHUP never skips the drain, because a closed terminal can send it twice, and systemd can send it with SIGTERM.
  process.on("SIGHUP", () => (supervisor?.handlesHangup ? supervisor.forward("SIGHUP") : stop()));
  process.on("SIGUSR2", () => (supervisor ? supervisor.forward("SIGUSR2") : stop()));
  onPm2Exit(stop);
  // npx passes SIGTERM to a shell, which exits without passing it on.
  if (process.env.npm_command === "exec") {
    const parent = process.ppid;
    setInterval(() => process.ppid !== parent && !stopping && stop(), PARENT_CHECK_INTERVAL);
  }
  if (process.pid === 1) {
    STDERR_LOGGER.warn("Node.js cannot reap orphaned subprocesses as PID 1; use an init, such as docker run --init");
  }
  if (watched) {
    watchSources(watched, () => {
      STDERR_LOGGER.info("A source file has changed; reloading");
      changed = true;
      supervisor?.shutdown(true);
      wake?.();
    });
  }
  for (;;) {
    changed = false;
    supervisor = new Supervisor(limits);
    const status = await supervisor.done;
    supervisor = undefined;
    if (!watched || stopping || (status === 0 && !changed)) return status;
    if (!changed) {
      STDERR_LOGGER.warn("The worker has stopped; waiting for a source file to change");
      await new Promise<void>((resolve) => (wake = resolve));
      if (stopping) return status;
    }
  }
}
