//! `QueueService`: lists, pauses and resumes queues, and sets their weights.

pub(crate) mod defaults;
pub(crate) mod ordering_keys;

use muster_core::ranges::check_queue_weight;
use muster_core::{Command, QueueListing, Reply};
use muster_proto::v1;

use crate::api::{Api, unexpected};
use crate::bounds::{NOTE_BYTES_MAX, ROWS_PER_LOCK};
use crate::caller::Caller;
use crate::errors::{Error, Violation};
use crate::{convert, validate};

impl Api {
    pub(crate) async fn list_queues(
        &self,
        caller: Caller,
        request: v1::ListQueuesRequest,
    ) -> Result<v1::ListQueuesResponse, Error> {
        let read = self.begin_read(request.consistency, caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let mut listing = QueueListing::default();
        while !self
            .raft()
            .read(|core| core.list_queues(tenant, &mut listing, ROWS_PER_LOCK))
        {
            tokio::task::yield_now().await;
        }
        let (queues, now) = (listing.queues, self.raft().read(|core| core.meta().now));
        Ok(v1::ListQueuesResponse {
            queues: queues.iter().map(|queue| convert::queue(queue, now)).collect(),
            freshness: read.freshness(),
        })
    }

    pub(crate) async fn pause_queue(
        &self,
        caller: Caller,
        request: v1::PauseQueueRequest,
    ) -> Result<v1::PauseQueueResponse, Error> {
        self.set_paused(caller, &request.queue, true, &request.note).await?;
        Ok(v1::PauseQueueResponse {})
    }

    pub(crate) async fn resume_queue(
        &self,
        caller: Caller,
        request: v1::ResumeQueueRequest,
    ) -> Result<v1::ResumeQueueResponse, Error> {
        self.set_paused(caller, &request.queue, false, "").await?;
        Ok(v1::ResumeQueueResponse {})
    }

    pub(crate) async fn set_queue_weight(
        &self,
        caller: Caller,
        request: v1::SetQueueWeightRequest,
    ) -> Result<v1::SetQueueWeightResponse, Error> {
        check_queue_weight(request.weight).map_err(Violation::from)?;
        let command = Command::SetQueueWeight {
            queue: validate::name("queue", &request.queue)?,
            weight: request.weight,
            tenant: caller.tenant,
        };
        match self.propose_once(caller.request, command, caller.deadline).await? {
            Reply::Done => Ok(v1::SetQueueWeightResponse {}),
            other => Err(unexpected(&other)),
        }
    }

    async fn set_paused(&self, caller: Caller, queue: &str, paused: bool, note: &str) -> Result<(), Error> {
        let queue = validate::name("queue", queue)?;
        let note = validate::text("note", note, NOTE_BYTES_MAX)?;
        let command = Command::PauseQueue {
            tenant: caller.tenant,
            queue,
            paused,
            note,
        };
        match self.propose_once(caller.request, command, caller.deadline).await? {
            Reply::Done => Ok(()),
            other => Err(unexpected(&other)),
        }
    }
}
