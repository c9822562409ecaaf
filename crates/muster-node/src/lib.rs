//! The runtime of a node: supervised actors, worker sessions, local workers and checkpoints.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! This crate delivers the state machine's decisions to workers and proposes their reports. Jobs pass from `apply`
//! through [`NodeHub`] directly to the session's outbox. Actors handle work that takes time or can fail:
//!
//! ```text
//! NodeSupervisor
//!  ├─ Scheduler      leader only: fires timers and expires silent sessions
//!  ├─ Sessions       one actor per worker stream: proposes reports, credits and the close
//!  ├─ LocalWorkers   one actor per in-process worker: HTTP or embedded handlers
//!  └─ Checkpointer   writes changed rows to disk
//! ```
//!
//! Notes from all running jobs are proposed together once per second (`notes.rs`).
//!
//! A crashed actor is restarted, so state that must survive is stored outside the actor. Repeated crashes stop the node
//! ([`Node::failed`]), or only the session for a session actor. No other crate uses ractor.

mod checkpointer;
#[cfg(test)]
mod clock;
mod consensus;
mod context;
mod error;
mod feed;
mod fetch;
mod hub;
mod local;
mod mailbox;
mod metrics;
mod node;
mod notes;
mod options;
mod propose;
mod roster;
mod scheduler;
mod scheduler_signals;
mod schedules;
mod session;
mod sessions;
mod supervision;
mod supervisor;
mod task;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod traces;
mod warning_limit;
mod watch;

pub use error::Error;
pub use feed::{FollowedJob, JobChanges, JobFeed};
pub use fetch::FetchIf;
pub use hub::NodeHub;
pub use local::{
    EmbeddedWorker, HandlerError, HandlerRegistry, HttpWorkerOptions, JobContext, Secret, WebhookBody, WebhookDelivery,
    WebhookOptions, signature, slack_message,
};
pub use node::Node;
pub use options::{CheckpointOptions, NodeOptions, RestartOptions};
pub use session::{
    PayloadFault, PayloadSource, Reconnect, ReportAck, SessionEnd, SessionHandle, SessionHello, SessionInput,
    SessionOutput, SessionOver, SessionReceiver, SessionSender, Stop, StopReason, message_bytes,
};
pub use traces::TracingOptions;
pub use watch::{JobChange, JobWatch};
