/** Calls the listener if pm2 started this process and exits before it. Otherwise nothing would ever stop the worker. */
export function onPm2Exit(listener: () => void): void {
  if (process.env.pm_id === undefined) return;
  const onDisconnect = (): void => {
    // pm2 injects a module that reports metrics with this function, and exits the process if that fails.
    process.send = undefined;
    listener();
  };
  if (process.connected === false) queueMicrotask(onDisconnect);
  else process.once("disconnect", onDisconnect);
}
