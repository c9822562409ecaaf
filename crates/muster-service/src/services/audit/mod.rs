//! Writes and reads the audit log.
//!
//! Every call passes through `Service`, which knows the caller and the request. Proposed commands carry that context,
//! and the state machine creates the record in the same log entry. Calls without a command, payload reads and denied
//! calls are recorded separately within a second.

mod calls;
mod search;
