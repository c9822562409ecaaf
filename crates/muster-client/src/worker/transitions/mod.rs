//! The state machines of attempts and sessions, which all SDKs share. `docs/reference/worker-protocol.md` defines their
//! states, events and effects.

pub(super) mod attempt;
pub(super) mod session;

#[cfg(test)]
mod tests;
