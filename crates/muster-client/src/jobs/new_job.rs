//! Jobs that come with something else.

use muster_proto::v1;

use crate::encryption::codec::Codec;
use crate::error::Result;
use crate::jobs::definition::{Enqueue, Job, RawJob};

/// A job with its options that is not enqueued by itself: the callback of a batch, or the child of a job.
#[derive(Clone, Debug)]
#[must_use]
pub struct NewJob {
    pub(crate) spec: v1::JobSpec,
    /// Else its id was minted here.
    id_given: bool,
}

impl NewJob {
    /// One of a Rust type.
    pub fn typed<J: Job>(job: &J, options: Enqueue) -> Result<Self> {
        Ok(Self {
            id_given: options.has_id(),
            spec: options.typed(job)?.1,
        })
    }

    /// One without a Rust type.
    pub fn raw(job: RawJob, options: Enqueue) -> Result<Self> {
        Ok(Self {
            id_given: options.has_id(),
            spec: options.raw(job)?.1,
        })
    }

    /// As it is sent where the cluster gives it an id, and refuses one of the caller. `call`: what a repeat has in common with the first call.
    pub(crate) fn sealed_in(self, codec: &Codec, tenant: &str, call: &str) -> Result<v1::JobSpec> {
        let mut spec = self.spec;
        let id = std::mem::replace(&mut spec.id, call.to_owned());
        codec.seal_job(tenant, &mut spec)?;
        spec.id = if self.id_given { id } else { String::new() };
        Ok(spec)
    }
}
