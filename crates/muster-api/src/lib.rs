//! The public interface `muster.v1` over gRPC: admit, validate, convert, propose, map errors.
//!
//! One file per verb. Nothing unchecked goes further than `validate`; nothing becomes a status but in `errors`.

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
