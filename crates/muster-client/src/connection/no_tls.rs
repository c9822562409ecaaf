//! A placeholder for TLS in builds without the `tls` feature.

use std::io;

use tonic::transport::Uri;

const MISSING: &str = "muster-client was built without the tls feature; use http://";

/// A stub that fails every TLS connection.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tls;

impl Tls {
    pub(crate) fn or_environment(self) -> Self {
        self
    }

    pub(crate) fn has_certificate(self) -> bool {
        false
    }

    pub(crate) fn check(self) -> Result<(), String> {
        Err(MISSING.to_owned())
    }

    pub(crate) async fn connect<S>(self, _: &Uri, _: S) -> io::Result<S> {
        Err(io::Error::other(MISSING))
    }
}

pub(crate) fn reason(_: &io::Error, _: &str) -> Option<String> {
    None
}
