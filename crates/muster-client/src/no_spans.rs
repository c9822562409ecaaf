//! No-op tracing functions, which replace those of `spans.rs` when the `opentelemetry` feature is disabled.

use muster_proto::v1;

use crate::error::Result;

pub(crate) struct Sending;

impl Sending {
    #[allow(clippy::unused_self, reason = "the signature matches spans.rs")]
    pub(crate) fn record<T>(&self, _: &Result<T>) {}
}

pub(crate) fn send<'a>(_: impl IntoIterator<Item = &'a mut v1::JobSpec>) -> Sending {
    Sending
}

pub(crate) fn publish(_: &mut v1::PublishEventRequest) -> Sending {
    Sending
}

#[cfg(feature = "worker")]
pub(crate) fn process<F>(_: &crate::Context, attempt: F) -> F {
    attempt
}

#[cfg(feature = "worker")]
pub(crate) fn wait(_: &str, _: &v1::StepRecord) {}

#[cfg(feature = "worker")]
pub(crate) fn bind<F>(function: F) -> F {
    function
}
