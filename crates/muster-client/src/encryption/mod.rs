//! Client-side encryption of payloads, results and errors.

pub(crate) mod codec;
#[cfg_attr(not(feature = "secrets"), path = "no_keyring.rs")]
pub(crate) mod keyring;
pub(crate) mod marker;
#[cfg(all(test, feature = "secrets"))]
mod vector_tests;
