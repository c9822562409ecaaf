//! Worker sessions on this node. They turn a worker's messages into Raft proposals, and applied log entries into
//! messages for the worker.

mod actor;
mod handle;
mod inbox;
mod open;
mod outages;
mod outbox;
mod parents;
mod payloads;
mod reconcile;
mod reconnect;
mod shared;
mod size;
mod types;

pub use handle::{SessionHandle, SessionOver, SessionReceiver, SessionSender};
pub use payloads::{PayloadFault, PayloadSource};
pub use reconnect::Reconnect;
pub use size::message_bytes;
pub use types::{ReportAck, SessionEnd, SessionHello, SessionInput, SessionOutput, Stop, StopReason};

#[cfg(test)]
pub(crate) use actor::SessionMsg;
pub(crate) use actor::{SessionActor, SessionArgs, close_without_actor};
pub(crate) use open::{open_local_session, open_session};
pub(crate) use outages::Outages;
pub(crate) use outbox::Delivery;
pub(crate) use parents::with_omitted_results;
pub(crate) use payloads::with_payload;
pub(crate) use reconcile::reconcile;
pub(crate) use reconnect::silence_max;
pub(crate) use shared::SharedSession;
