//! Client library of Muster, the replicated background-job cluster.
//!
//! ```no_run
//! use std::time::Duration;
//! use muster_client::{Client, Context, Job, JobError, Worker};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Serialize, Deserialize)]
//! struct Count {
//!     text: String,
//! }
//!
//! impl Job for Count {
//!     const KIND: &'static str = "count";
//!     type Output = usize;
//! }
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::connect(["http://127.0.0.1:7001"]).await?;
//! let job = client.enqueue(Count { text: "one two".into() }).await?;
//!
//! // Usually in another program:
//! let worker = Worker::builder(&client)
//!     .handler(|job: Count, _: Context| async move { Ok::<_, JobError>(job.text.split(' ').count()) })
//!     .build()?;
//! tokio::spawn(worker.run_until(muster_client::shutdown_signal()));
//!
//! assert_eq!(job.wait(Duration::from_secs(10)).await?, 2);
//! # Ok(()) }
//! ```
//!
//! # How a call ends
//! *Done* (`Ok`: synced to disk on a majority of nodes), *not done* ([`Error::NotDone`]: certainly no effect) or *unknown*
//! ([`Error::Unknown`]: sent, not answered in time). The client repeats unanswered calls by itself until the deadline
//! (30 s), with the same id, so a job is accepted once however often it was sent. To settle an unknown enqueue later,
//! repeat it with [`Enqueue::id`].
//!
//! # How a job runs
//! At least once. [`Context::fence`] grows with every attempt of any job; services that refuse lower values than they have
//! seen make a job's side effects exactly-once.
//!
//! # Features
//! `worker` (on by default): the worker runtime. Without it the crate only enqueues and asks.
//! `log-layer` (on by default): `LogLayer`, which keeps the `tracing` events of handlers with their attempts.
//! `secrets` (on by default): `Keyring`, with which payloads are encrypted.
//! `tls` (on by default): `https://` addresses. Producers that only speak to their own machine do without.

mod address;
mod attempts;
mod audit;
mod backup;
mod batches;
mod call;
mod caller;
mod cancel;
mod client;
mod clock;
mod cluster;
mod codec;
mod connector;
mod dead;
mod defaults;
mod error;
mod event_rules;
mod events;
mod explain;
mod history;
mod id;
mod job;
mod jobs;
#[cfg_attr(not(feature = "secrets"), path = "no_keyring.rs")]
mod keyring;
mod keys;
mod kinds;
mod limits;
mod members;
mod new_job;
mod operate;
mod origin;
mod outage;
mod priority;
mod private;
mod producer;
mod queues;
mod refusal;
mod rpc;
mod schedule_views;
mod schedules;
mod sealed;
mod span;
mod stale;
mod states;
mod stats;
mod tenancy;
mod tenants;
#[cfg_attr(not(feature = "tls"), path = "no_tls.rs")]
mod tls;
mod unique;
mod upgrade;
mod views;
#[cfg(feature = "worker")]
mod worker;
mod workers;
mod workflows;

pub use attempts::{AttemptEnd, AttemptInfo, LogLine};
pub use audit::{AuditChecked, AuditInfo, AuditPage, AuditRecord, AuditSearch};
pub use backup::{ArchiveInfo, BackupInfo, BackupProgress, BackupStatus};
pub use batches::{Batch, BatchCallback, BatchInfo, BatchState};
pub use cancel::{CancelGrace, CancelOutcome, Cancelled};
pub use client::{Client, ClientBuilder, DEFAULT_ATTEMPT_TIMEOUT, DEFAULT_DEADLINE};
pub use cluster::{
    ClusterStatus, JobsMemory, JoinToken, JoinTokenInfo, MemberInfo, MembershipChange, NewNode, StorageInfo,
};
pub use dead::{DeadGroup, DeadGroups, NewRedrive, RedriveInfo};
pub use defaults::{JobDefaults, JobOption};
pub use error::{Error, Reason, Result};
pub use event_rules::{EventRule, EventRuleInfo};
pub use events::{Event, Published, ReceivedEvent, WaitFor};
pub use explain::{
    AttemptHolder, Backlog, JobExplanation, LanePosition, LimitCause, LimitWait, OrderingWait, TenantShare,
    UniqueKeyWait, WaitReason, WorkerMatch,
};
pub use history::{HistoryChange, HistoryInfo, JobSearch, Retention};
pub use id::JobId;
pub use job::{Backoff, Enqueue, Job, OrderingPolicy, RawJob};
pub use jobs::{Enqueued, JobHandle, ListJobs};
#[cfg(feature = "secrets")]
pub use keyring::Keyring;
pub use keys::{Grant, KeyInfo, Role};
pub use kinds::{KindInfo, UnroutableJobs};
pub use limits::{HeldOrder, Limit, LimitInfo, LimitLevel, LimitSelector, LimiterInfo, LimiterState, RateLimit};
pub use new_job::NewJob;
pub use operate::{ChangedJobs, JobEvent, RefusedJob};
pub use origin::Origin;
pub use priority::{PriorityChange, PriorityOrder};
pub use queues::QueueInfo;
pub use schedule_views::{PreviewedInstant, ScheduleChange, ScheduleInfo, TickInfo};
pub use schedules::{CatchUp, Overlap, Schedule};
pub use stale::{Stale, StaleReads};
pub use states::{JobState, Priority};
pub use stats::{Stats, StatsPoint};
pub use tenancy::PurgeReceipt;
pub use tenants::{NewTenant, Quota, TenantChange, TenantInfo, TenantTotals};
pub use tonic::Code;
pub use unique::{OnConflict, Unique, UniqueUntil};
pub use upgrade::{MemberLevel, UpgradeInfo};
pub use views::{JobFailure, JobInfo, JobPage, NextJob, Progress};
#[cfg(feature = "log-layer")]
pub use worker::LogLayer;
#[cfg(feature = "worker")]
pub use worker::{
    Context, FetchJobs, FetchedJob, GroupedJob, JobError, RawPayload, Run, StopReason, Worker, WorkerBuilder,
    WorkerStats, shutdown_signal,
};
pub use workers::WorkerInfo;
pub use workflows::{MemberJob, Need, ParentJob, ParentResult, Workflow, WorkflowInfo, WorkflowRun, WorkflowState};
