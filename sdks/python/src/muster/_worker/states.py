"""The state machines of attempts and sessions, as docs/reference/worker-protocol.md describes them."""

from __future__ import annotations

from typing import Literal, TypeAlias

AttemptState: TypeAlias = Literal["waiting", "confirming", "running", "reporting", "abandoning", "abandoned", "done"]
AttemptEvent: TypeAlias = Literal["confirm", "start", "stop", "finish", "give_up", "lose", "acknowledge"]
AttemptEffect: TypeAlias = Literal[
    "confirm_start", "run_handler", "signal_handler", "abandon_handler", "free_slots", "report", "end_lease"
]

SessionState: TypeAlias = Literal["opening", "active", "retiring", "closing", "disconnected", "closed"]
SessionEvent: TypeAlias = Literal["welcome", "retire", "bye", "disconnect", "expire", "interrupt", "supersede"]
SessionEffect: TypeAlias = Literal["resend", "avoid_node", "close_stream", "lose_leases", "start_grace", "move_leases"]

UNSTARTED: tuple[AttemptState, ...] = ("waiting", "confirming")
UNREPORTED: tuple[AttemptState, ...] = (*UNSTARTED, "running")
UNACKNOWLEDGED: tuple[AttemptState, ...] = ("reporting", "abandoning")
LEASED = UNREPORTED + UNACKNOWLEDGED

SENDING: tuple[SessionState, ...] = ("active", "retiring")
CONNECTED: tuple[SessionState, ...] = (*SENDING, "closing")


def attempt_transition(state: AttemptState, event: AttemptEvent) -> tuple[AttemptState, tuple[AttemptEffect, ...]]:
    match state, event:
        case "waiting" | "confirming", "start":
            return "running", ("run_handler",)
        case "running", "finish":
            return "reporting", ("free_slots", "report")
        case "reporting", "acknowledge":
            return "done", ("end_lease",)
        case "waiting", "confirm":
            return "confirming", ("confirm_start",)
        case "waiting" | "confirming", "stop" | "finish" | "give_up":
            return "reporting", ("free_slots", "report")
        case "waiting" | "confirming", "lose":
            return "done", ("free_slots", "end_lease")
        case "running", "stop":
            return "running", ("signal_handler",)
        case "running", "give_up":
            return "abandoning", ("abandon_handler", "report")
        case "running", "lose":
            return "abandoned", ("abandon_handler", "end_lease")
        case "abandoning", "finish":
            return "reporting", ("free_slots",)
        case "abandoning", "acknowledge":
            return "abandoned", ("end_lease",)
        case "abandoned", "finish":
            return "done", ("free_slots",)
    return state, ()


def session_transition(state: SessionState, event: SessionEvent) -> tuple[SessionState, tuple[SessionEffect, ...]]:
    match state, event:
        case "opening", "welcome":
            return "active", ("resend",)
        case "opening", "disconnect" | "expire" | "interrupt":
            return "closed", ("close_stream",)
        case "active", "retire":
            return "retiring", ("avoid_node",)
        case "active" | "retiring", "bye":
            return "closing", ()
        case "active" | "retiring" | "closing", "disconnect":
            return "disconnected", ("close_stream",)
        case "active" | "retiring" | "closing", "expire":
            return "closed", ("close_stream", "lose_leases")
        case "disconnected", "expire":
            return "closed", ("lose_leases",)
        case "active" | "retiring" | "closing", "interrupt":
            return "disconnected", ("close_stream", "start_grace")
        case "active" | "retiring" | "closing", "supersede":
            return "closed", ("close_stream", "move_leases")
        case "disconnected", "supersede":
            return "closed", ("move_leases",)
    return state, ()
