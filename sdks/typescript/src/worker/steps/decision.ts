// The driver's decision. All SDKs test it against sdks/conformance/driver-decisions.json, which defines the inputs.

export interface Situation {
  stopFindsWaits: boolean;
  outcomeStored: boolean;
  behindGap: boolean;
  gapExpired: boolean;
  inFlight: boolean;
  exited: boolean;
  awaitsStep: boolean;
  idle: boolean;
  lingered: boolean;
}

export type Decision = "interrupt" | "deliver" | "wait" | "report" | "suspend" | "suspend_provisionally";

export function decide(run: Situation): Decision {
  if (run.stopFindsWaits) return "interrupt";
  if (run.outcomeStored && (!run.behindGap || run.idle || run.gapExpired)) return "deliver";
  if (run.inFlight) return "wait";
  if (run.exited) return "report";
  if (run.outcomeStored || !run.awaitsStep) return "wait";
  if (run.idle) return "suspend";
  return run.lingered ? "suspend_provisionally" : "wait";
}
