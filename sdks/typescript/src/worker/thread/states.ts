// The state machines of attempts and sessions. docs/reference/worker-protocol.md defines their terms.

export type AttemptState = "waiting" | "confirming" | "running" | "reporting" | "abandoning" | "abandoned" | "done";
export type AttemptEvent = "confirm" | "start" | "stop" | "finish" | "give_up" | "lose" | "acknowledge";
export type AttemptEffect =
  "confirm_start" | "run_handler" | "signal_handler" | "abandon_handler" | "free_slots" | "report" | "end_lease";

export type SessionState = "opening" | "active" | "retiring" | "closing" | "disconnected" | "closed";
export type SessionEvent = "welcome" | "retire" | "bye" | "disconnect" | "expire" | "interrupt" | "supersede";
export type SessionEffect = "resend" | "avoid_node" | "close_stream" | "lose_leases" | "start_grace" | "move_leases";

interface Transition<State, Effect> {
  readonly next: State;
  readonly effects: readonly Effect[];
}

type AttemptTransition = Transition<AttemptState, AttemptEffect>;
type SessionTransition = Transition<SessionState, SessionEffect>;
/** The transitions from one state. An event that is not listed has no effect. */
type AttemptRules = Partial<Record<AttemptEvent, AttemptTransition>>;
type SessionRules = Partial<Record<SessionEvent, SessionTransition>>;

const REPORT: AttemptTransition = { next: "reporting", effects: ["free_slots", "report"] };

const BEFORE_START: AttemptRules = {
  start: { next: "running", effects: ["run_handler"] },
  stop: REPORT,
  finish: REPORT,
  give_up: REPORT,
  lose: { next: "done", effects: ["free_slots", "end_lease"] },
};

const ATTEMPT: Record<AttemptState, AttemptRules> = {
  waiting: { ...BEFORE_START, confirm: { next: "confirming", effects: ["confirm_start"] } },
  confirming: BEFORE_START,
  running: {
    stop: { next: "running", effects: ["signal_handler"] },
    finish: REPORT,
    give_up: { next: "abandoning", effects: ["abandon_handler", "report"] },
    lose: { next: "abandoned", effects: ["abandon_handler", "end_lease"] },
  },
  reporting: { acknowledge: { next: "done", effects: ["end_lease"] } },
  abandoning: {
    finish: { next: "reporting", effects: ["free_slots"] },
    acknowledge: { next: "abandoned", effects: ["end_lease"] },
  },
  abandoned: { finish: { next: "done", effects: ["free_slots"] } },
  done: {},
};

const FAIL_TO_OPEN: SessionTransition = { next: "closed", effects: ["close_stream"] };
const BYE: SessionTransition = { next: "closing", effects: [] };

const CONNECTED: SessionRules = {
  disconnect: { next: "disconnected", effects: ["close_stream"] },
  expire: { next: "closed", effects: ["close_stream", "lose_leases"] },
  interrupt: { next: "disconnected", effects: ["close_stream", "start_grace"] },
  supersede: { next: "closed", effects: ["close_stream", "move_leases"] },
};

const SESSION: Record<SessionState, SessionRules> = {
  opening: {
    welcome: { next: "active", effects: ["resend"] },
    disconnect: FAIL_TO_OPEN,
    expire: FAIL_TO_OPEN,
    interrupt: FAIL_TO_OPEN,
  },
  active: { ...CONNECTED, bye: BYE, retire: { next: "retiring", effects: ["avoid_node"] } },
  retiring: { ...CONNECTED, bye: BYE },
  closing: CONNECTED,
  disconnected: {
    expire: { next: "closed", effects: ["lose_leases"] },
    supersede: { next: "closed", effects: ["move_leases"] },
  },
  closed: {},
};

export function attemptTransition(state: AttemptState, event: AttemptEvent): AttemptTransition {
  return ATTEMPT[state][event] ?? { next: state, effects: [] };
}

export function sessionTransition(state: SessionState, event: SessionEvent): SessionTransition {
  return SESSION[state][event] ?? { next: state, effects: [] };
}

export function isUnstarted(state: AttemptState): boolean {
  return state === "waiting" || state === "confirming";
}

export function holdsLease(state: AttemptState): boolean {
  return state !== "abandoned" && state !== "done";
}

/** Whether the session has been welcomed and its stream has not ended. */
export function isConnected(state: SessionState): boolean {
  return state === "active" || state === "retiring" || state === "closing";
}
