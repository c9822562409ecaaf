//! Workers that run inside the node: HTTP workers and embedded Rust handlers. They use ordinary worker sessions,
//! without a network stream.

mod address;
mod call;
mod connections;
mod handler;
mod headers;
mod http;
mod notification;
mod outcome;
mod signature;
mod supervisor;
mod webhook;
mod worker;

pub use handler::{EmbeddedWorker, HandlerError, HandlerRegistry, JobContext};
pub use http::{HttpWorkerOptions, Secret};
pub use notification::{WebhookDelivery, slack_message};
pub use signature::signature;
pub use webhook::{WebhookBody, WebhookOptions};

pub(crate) use outcome::retry_after;
pub(crate) use supervisor::LocalWorkers;
#[cfg(test)]
pub(crate) use supervisor::LocalWorkersMsg;
#[cfg(test)]
pub(crate) use worker::WorkerMsg;
