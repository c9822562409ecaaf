//! OpenID Connect: provider keys, token verification and login flows.
//!
//! This crate is internal to Muster and has no stable API.

mod browser;
mod client;
mod discovery;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzz;
mod keys;
mod login;
mod provider;
mod token;
mod web;

pub use browser::{Departure, LoginError, LoginGrant, Tokens};
pub use client::OAuthClient;
pub use login::{Login, Session};
pub use provider::{Issuer, Provider};
pub use token::{Refusal, Token};
