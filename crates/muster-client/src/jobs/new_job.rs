//! Jobs that are enqueued indirectly, as batch callbacks or child jobs.

use muster_proto::v1;

use crate::encryption::codec::Codec;
use crate::error::Result;
use crate::jobs::definition::{Job, RawJob};
use crate::jobs::options::Enqueue;

/// A job and its options, to be enqueued indirectly as a batch callback or as the child of another job.
#[derive(Clone, Debug)]
#[must_use]
pub struct NewJob {
    pub(crate) spec: v1::JobSpec,
    /// True if the caller chose the job's ID, and false if the client generated it.
    id_given: bool,
}

impl NewJob {
    /// Creates a job from a value that implements [`Job`].
    pub fn typed<J: Job>(job: &J, options: Enqueue) -> Result<Self> {
        Ok(Self {
            id_given: options.has_id(),
            spec: options.typed(job)?.1,
        })
    }

    /// Creates a job without a Rust type.
    pub fn raw(job: RawJob, options: Enqueue) -> Result<Self> {
        Ok(Self {
            id_given: options.has_id(),
            spec: options.raw(job)?.1,
        })
    }

    /// Compresses the payload, as [`Enqueue::compress`] does.
    pub fn compress(mut self) -> Self {
        if let Some(payload) = &mut self.spec.payload {
            crate::compression::compress(payload);
        }
        self
    }

    /// Returns the job's specification, with an encrypted payload, for a request in which the cluster assigns the job's
    /// ID. A generated ID is removed, but an ID that the caller set is sent, so that the cluster rejects it.
    ///
    /// `call` takes the place of the job's ID as an input to the encryption, and must be stable across retries.
    pub(crate) fn into_sealed_spec(self, codec: &Codec, tenant: &str, call: &str) -> Result<v1::JobSpec> {
        let mut spec = self.spec;
        let _sending = crate::spans::send([&mut spec]);
        let id = std::mem::replace(&mut spec.id, call.to_owned());
        codec.seal_job(tenant, &mut spec)?;
        spec.id = if self.id_given { id } else { String::new() };
        Ok(spec)
    }
}
