//! Identity providers, as OpenID Connect describes them: their keys, the tokens that they sign, and logins of people.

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

pub use browser::{Departure, LoginError, Tokens, Voucher};
pub use client::OAuthClient;
pub use login::{Login, Session};
pub use provider::{Issuer, Provider};
pub use token::{Refusal, Token};
