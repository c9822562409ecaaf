//! Who calls, and what they may do: keys are checked here, before anything of a call is read.

mod browser;
#[cfg(test)]
mod manual;
pub(crate) mod middleware;
mod socket;

pub(crate) use crate::server::auth::middleware::Door;
pub(crate) use browser::logins;
pub(crate) use socket::listen;
