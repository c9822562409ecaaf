//! The public API `muster.v1`, served over gRPC and as JSON over HTTP.
//!
//! This crate is internal to Muster and has no stable API.
//!
//! `server` handles transport and authentication, and `services` has one module per feature. All input passes through
//! `validate`, and only `errors` creates gRPC statuses.

mod admission;
mod api;
mod bounds;
mod caller;
mod convert;
mod errors;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzz;
mod ids;
mod json_fields;
mod options;
mod permits;
mod server;
mod services;
mod validate;

pub use crate::caller::options::{IdentityOptions, ProviderOptions, RoleOf};
pub use crate::caller::tenant::TENANT_KEY;
pub use crate::errors::{DOMAIN, Reason};
pub use crate::options::ApiOptions;
pub use crate::server::health::is_serving;
pub use crate::server::rpc_table::CALLS;
pub use crate::server::serve;
pub use crate::services::alerts::{ALERTS_QUEUE, WEBHOOK_LABEL, Webhook, WebhookFormat};
pub use crate::services::monitoring::exporter::{Exporter, Exposition};
