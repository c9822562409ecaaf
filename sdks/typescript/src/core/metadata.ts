// Metadata entries that have a meaning to the cluster.

type Metadata = Readonly<Record<string, string>>;

/** The entry that puts a job into debug mode. */
export const DEBUG_ENTRY = { "muster-debug": "true" } as const;

export function isDebug(metadata: Metadata): boolean {
  return metadata["muster-debug"] === "true";
}

/** The id of the original job, if this job is a replay. */
export function replayOf(metadata: Metadata): string | undefined {
  return metadata["muster-replay-of"];
}
