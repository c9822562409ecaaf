//! Commands for job leases outside a worker stream's normal reports: fetches by polling workers, lost sessions and
//! outages.

use serde::{Deserialize, Serialize};

use crate::protocol::command::{Command, SessionSpec};
use crate::protocol::ids::{JobId, LeaseId, LogIndex, Millis, Name, SessionId};

/// A command that grants, extends or ends job leases. Requires the feature level `THIRD_RELEASE`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseCommand {
    /// Leases jobs to a polling worker: opens a session, fills its slots, and detaches it so that its leases do not
    /// depend on a connection. Proposed by the node that serves `FetchJobs`. A duplicate changes nothing.
    Fetch {
        /// The new session that will hold the fetched jobs. The slots of its class are the worker's free slots.
        session: SessionSpec,
        /// How long the leases last without a heartbeat, or 0 if they last until the attempts time out.
        lease_for: Millis,
    },
    /// Returns the jobs of a fetch whose caller never received them, without counting the attempts.
    AbandonFetch {
        /// The session that was opened for the abandoned fetch.
        session: SessionId,
    },
    /// Extends job leases to give workers time to reach the cluster again. Proposed by the leader after an election or
    /// an outage, before any timer fires.
    ExtendAfterOutage,
    /// Ends a worker session because the node that served it failed. Proposed by that node after a restart, or by the
    /// leader.
    LoseWithNode {
        /// The worker session whose node failed.
        session: SessionId,
        /// The last log entry that the failed node had received. It never delivered later leases, so they do not count
        /// as crashes.
        received: LogIndex,
    },
    /// Ends a session because its worker disconnected or stopped responding. Proposed by the session's node.
    LoseWorker {
        /// The session of the worker that was lost.
        session: SessionId,
        /// The last log entry whose leases were sent to the worker. Later leases do not count as crashes.
        delivered: LogIndex,
    },
    /// Records that a worker is about to run a job that is suspected of crashing workers. Proposed by the API. A
    /// duplicate changes nothing. Rejected if the lease is no longer valid. Requires [`crate::Feature::Suspects`].
    ConfirmStart {
        /// The caller's tenant.
        tenant: Name,
        /// The suspected job that the worker is about to run.
        job: JobId,
        /// The lease of the attempt.
        lease: LeaseId,
    },
    /// Like `Fetch`, for an SQS consumer that may repeat its receive with the same session id. While the session has
    /// leases, a repetition restarts their visibility timeouts. Afterwards, it fetches again. Requires
    /// [`crate::Feature::SqsQueues`].
    RepeatableFetch {
        /// The session that holds the received messages.
        session: SessionSpec,
        /// The visibility timeout.
        lease_for: Millis,
    },
    /// Sets the time at which a lease ends unless a heartbeat extends it. Proposed by the API. Rejected if the lease is
    /// no longer valid. Requires [`crate::Feature::SetLeaseEnd`].
    SetEnd {
        /// The caller's tenant.
        tenant: Name,
        /// The running job.
        job: JobId,
        /// The lease of the attempt.
        lease: LeaseId,
        /// The time from now until the lease ends.
        time_left: Millis,
    },
    /// Opens a resumable session, moves the listed leases to it from the worker's earlier sessions, and closes those.
    /// Proposed by the new session's node. A duplicate changes nothing. Rejected if the worker has a later session.
    /// Requires [`crate::Feature::ResumableSessions`].
    Resume {
        /// The new session, whose id identifies the worker; see [`SessionId::with_sequence`].
        session: SessionSpec,
        /// The leases that the worker holds. Its other leases are handed back.
        leases: Vec<LeaseId>,
    },
    /// Stops assigning jobs to a session that its node no longer serves. The leases remain valid until the worker resumes
    /// or the leader expires the session. Requires [`crate::Feature::ResumableSessions`].
    Release {
        /// The session whose stream has ended.
        session: SessionId,
        /// The last log entry whose leases count as crashes if the session expires; 0 if the node ended the stream
        /// deliberately.
        received: LogIndex,
    },
}

impl From<LeaseCommand> for Command {
    fn from(command: LeaseCommand) -> Self {
        Self::Lease(Box::new(command))
    }
}
