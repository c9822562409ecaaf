//! Authentication and authorisation of incoming calls.

mod browser;
pub(crate) mod middleware;
mod socket;

pub(crate) use crate::server::auth::middleware::AuthMiddleware;
pub(crate) use browser::logins;
pub(crate) use socket::listen;
