//! An uninhabited placeholder for the keyring in builds without the `secrets` feature.

use crate::encryption::codec::{Binding, Encrypted};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Keyring {}

#[allow(dead_code, reason = "nothing is ever sealed")]
pub(crate) struct Sealed {
    pub digest: u64,
    pub bytes: Vec<u8>,
}

impl Keyring {
    pub(crate) fn current(self) -> &'static str {
        match self {}
    }

    pub(crate) fn seal(self, _: Binding<'_>, _: &str, _: Vec<u8>) -> Option<Sealed> {
        match self {}
    }

    #[cfg(feature = "worker")]
    pub(crate) fn digest(self, _: &[u8]) -> Option<[u8; 32]> {
        match self {}
    }

    pub(crate) fn open(self, _: Binding<'_>, _: &str, _: &[u8]) -> Result<Vec<u8>, Encrypted> {
        match self {}
    }
}
