//! Sending a signal to the holder of a unique key, which is enqueued if it does not exist.

use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;
use tonic::Code;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::{Error, Result, needs_level_6};
use crate::jobs::definition::{Job, RawJob};
use crate::jobs::id::JobId;
use crate::jobs::new_job::NewJob;
use crate::jobs::options::Enqueue;
use crate::jobs::signals::{Signal, receiver_id};
use crate::jobs::states::JobState;
use crate::jobs::{Enqueued, JobHandle};

/// The result of [`Client::signal_with_start`]. The signal has been synced to disk on a majority of nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SignalledJob<H> {
    /// The handle or ID of the job that received the signal.
    pub job: H,
    /// ID of the signal.
    pub signal_id: String,
    /// True if this call enqueued the job. False for a duplicate.
    pub started: bool,
    /// True if the signal had already been stored, possibly by an earlier try of this call whose response was lost.
    pub existed: bool,
}

impl Client {
    /// Sends a signal to the job that holds the unique key in `options`, or atomically enqueues `job` with the signal.
    ///
    /// If the job succeeds with unread signals, the cluster enqueues a successor that receives them. The call waits until
    /// its deadline while the holder is being cancelled or its mailbox is full. The options cannot include an ID, an
    /// idempotency key or a batch. Requires a cluster of release 0.5 or later.
    ///
    /// ```no_run
    /// # use muster_client::{Client, Enqueue, Job, Signal};
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Account { balance: i64 }
    /// # impl Job for Account { const KIND: &'static str = "account"; type Output = (); }
    /// # async fn example(client: Client) -> muster_client::Result<()> {
    /// let (options, deposit) = (Enqueue::new().unique("account:17"), Signal::new("deposit").json(&950)?);
    /// let sent = client.signal_with_start(Account { balance: 0 }, options, deposit).await?;
    /// println!("job {} was started: {}", sent.job.id(), sent.started);
    /// # Ok(()) }
    /// ```
    pub async fn signal_with_start<J: Job>(
        &self,
        job: J,
        options: Enqueue,
        signal: Signal,
    ) -> Result<SignalledJob<JobHandle<J>>> {
        let deadline = self.deadline_for_call(options.call_deadline());
        let job = NewJob::typed(&job, options)?;
        let owner = self.tenant_client(&job.spec)?;
        let sent = owner.send_with_start(job, signal, deadline).await?;
        let enqueued = Enqueued {
            id: sent.job,
            state: JobState::Unknown,
            existed: !sent.started,
        };
        Ok(SignalledJob {
            job: JobHandle::new(owner, enqueued),
            signal_id: sent.signal_id,
            started: sent.started,
            existed: sent.existed,
        })
    }

    /// Like [`Self::signal_with_start`], but for a job without a Rust type.
    pub async fn signal_with_start_raw(
        &self,
        job: RawJob,
        options: Enqueue,
        signal: Signal,
    ) -> Result<SignalledJob<JobId>> {
        let deadline = self.deadline_for_call(options.call_deadline());
        let job = NewJob::raw(job, options)?;
        self.tenant_client(&job.spec)?
            .send_with_start(job, signal, deadline)
            .await
    }

    async fn send_with_start(
        &self,
        job: NewJob,
        signal: Signal,
        deadline: tokio::time::Instant,
    ) -> Result<SignalledJob<JobId>> {
        let signal = self.sealed_signal(String::new(), signal)?;
        let request = v1::SignalWithStartRequest {
            job: Some(job.into_sealed_spec(self.codec(), self.tenant(), &signal.signal_id)?),
            name: signal.name,
            payload: signal.payload,
            signal_id: signal.signal_id.clone(),
        };
        let attempt = self.members().timing().attempt;
        let sent = self.call_until(deadline, attempt, rpc!(JobServiceClient::signal_with_start), request);
        let (response, _) = sent.await.map_err(|error| match error {
            Error::NotDone(reason) if reason.code == Code::Unimplemented => needs_level_6("signals that start a job"),
            other => other,
        })?;
        Ok(SignalledJob {
            job: receiver_id(&response.job_id)?,
            signal_id: signal.signal_id,
            started: response.started,
            existed: response.existed,
        })
    }
}
