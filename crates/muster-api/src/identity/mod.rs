//! Who calls, and what they may do: keys are checked here, before anything of a call is read.

mod access;
mod browser;
mod door;
mod failures;
mod guard;
mod key;
#[cfg(test)]
mod manual;
mod options;
mod peer;
mod socket;
mod uses;
mod vouched;

#[cfg(test)]
pub(crate) use access::right;
pub(crate) use access::{Access, right_name};
pub(crate) use browser::logins;
pub(crate) use door::Door;
pub(crate) use guard::Guard;
pub(crate) use key::{Key, id as key_id, id_text};
pub use options::{IdentityOptions, ProviderOptions, RoleOf};
pub(crate) use peer::Peer;
pub(crate) use socket::listen;
