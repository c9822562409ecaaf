//! The Rust client library for Muster, a replicated background-job cluster.
//!
//! Use a [`Client`] to enqueue and manage jobs, and a `Worker` to run them.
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
//! // The worker usually runs in a separate process.
//! let worker = Worker::builder(&client)
//!     .handler(|job: Count, _: Context| async move { Ok::<_, JobError>(job.text.split(' ').count()) })
//!     .build()?;
//! tokio::spawn(worker.run_until(muster_client::shutdown_signal()));
//!
//! assert_eq!(job.wait(Duration::from_secs(10)).await?, 2);
//! # Ok(()) }
//! ```
//!
//! # Call outcomes
//!
//! A call has one of three outcomes:
//!
//! - `Ok`: the change has been synced to disk on a majority of nodes.
//! - [`Error::NotDone`]: the call had no effect.
//! - [`Error::Unknown`]: the request was sent, but no response arrived in time.
//!
//! The client automatically retries unanswered calls until their deadline, which defaults to 30 seconds. Retries use
//! the same ID, so a job is enqueued only once, however many times it is sent. To resolve an enqueue with an unknown
//! outcome later, retry it with the same [`Enqueue::id`].
//!
//! # Delivery guarantee
//!
//! Jobs run at least once. Each attempt has a fencing token, [`Context::fence`], which is greater than that of every
//! earlier attempt of any job. Services that reject tokens lower than the highest they have seen can make a job's side
//! effects exactly-once.
//!
//! # Feature flags
//!
//! All features except `opentelemetry` are enabled by default.
//!
//! - `worker`: the worker runtime and the `testing` module. Without it, the crate can only enqueue and manage jobs.
//! - `log-layer`: `LogLayer`, which stores a handler's `tracing` events in the log of its attempt.
//! - `secrets`: `Keyring`, for client-side payload encryption.
//! - `tls`: support for `https://` addresses. A producer that connects only to its own machine does not need it.
//! - `opentelemetry`: producer and consumer spans from the global tracer provider, and W3C trace context in job metadata.

mod audit;
mod backup;
mod batches;
mod client;
mod cluster;
mod compression;
mod connection;
mod dead;
#[cfg(feature = "tls")]
#[doc(hidden)]
pub mod direct;
mod duration;
mod encryption;
mod error;
mod events;
mod history;
mod jobs;
mod keys;
mod kinds;
mod limits;
mod operations;
mod producer;
mod queues;
mod schedules;
mod secret_file;
#[cfg_attr(not(feature = "opentelemetry"), path = "no_spans.rs")]
mod spans;
mod stats;
mod tenants;
#[cfg(feature = "worker")]
pub mod testing;
mod truncate;
#[cfg(feature = "worker")]
mod worker;
mod workers;
mod workflows;

pub use crate::cluster::upgrade::{MemberLevel, UpgradeInfo};
#[cfg(feature = "secrets")]
pub use crate::encryption::keyring::Keyring;
pub use crate::events::rules::{EventRule, EventRuleInfo};
pub use crate::jobs::attempts::{AttemptEnd, AttemptInfo, LogLine};
pub use crate::jobs::backoff::Backoff;
pub use crate::jobs::cancel::{CancelGrace, CancelOutcome, Cancelled};
pub use crate::jobs::definition::{Job, RawJob};
pub use crate::jobs::details::JobDetails;
pub use crate::jobs::explain::{
    AttemptHolder, Backlog, JobDiagnosis, JobExplanation, LanePosition, LimitCause, LimitWait, LowerBounds,
    OrderingWait, StepsWait, TenantShare, UniqueKeyWait, WaitReason, WorkerMatch,
};
pub use crate::jobs::id::JobId;
pub use crate::jobs::new_job::NewJob;
pub use crate::jobs::operate::{ChangedJobs, JobEvent, RefusedJob};
pub use crate::jobs::options::{Enqueue, OrderingPolicy};
pub use crate::jobs::origin::Origin;
pub use crate::jobs::priority::{PriorityChange, PriorityOrder};
pub use crate::jobs::redrive::RedriveWarning;
pub use crate::jobs::signal_with_start::SignalledJob;
pub use crate::jobs::signals::{Signal, Signalled};
pub use crate::jobs::stale_reads::{Stale, StaleReads};
pub use crate::jobs::states::{JobState, Priority};
pub use crate::jobs::steps::{StepInfo, StepState, StepType};
pub use crate::jobs::unique::{OnConflict, Unique, UniqueUntil};
pub use crate::jobs::views::{JobFailure, JobInfo, JobPage, NextJob, Progress};
pub use crate::queues::defaults::{JobDefaults, JobOption};
pub use crate::queues::extended_defaults::ExtendedDefaults;
pub use crate::schedules::views::{FinishedRun, PreviewedInstant, ScheduleChange, ScheduleInfo, TickInfo};
pub use crate::tenants::lifecycle::PurgeReceipt;
pub use crate::tenants::patterns::PatternSettings;
pub use audit::{AuditChecked, AuditInfo, AuditPage, AuditRecord, AuditSearch};
pub use backup::{ArchiveInfo, BackupInfo, BackupProgress, BackupStatus};
pub use batches::{Batch, BatchCallback, BatchInfo, BatchState};
pub use client::{Client, ClientBuilder, DEFAULT_ATTEMPT_TIMEOUT, DEFAULT_DEADLINE};
pub use cluster::{
    ClusterDetails, ClusterStatus, JobsMemory, JoinToken, JoinTokenInfo, MemberInfo, MembershipChange, NewNode,
    StorageInfo,
};
pub use dead::{DeadGroup, DeadGroups, NewRedrive, RedriveInfo, RedriveOptions, SkippedJobs};
pub use error::{Error, Reason, Result};
pub use events::{Event, Published, ReceivedEvent, WaitFor};
pub use history::{HistoryChange, HistoryInfo, JobSearch, Retention};
pub use jobs::{Enqueued, JobHandle, ListJobs};
pub use keys::{Grant, KeyInfo, NewKey, Provisioning, Role, SqsCredentials};
pub use kinds::{KindInfo, UnroutableJobs};
pub use limits::{HeldOrder, Limit, LimitInfo, LimitLevel, LimitSelector, LimiterInfo, LimiterState, RateLimit};
pub use muster_proto::v1 as proto;
pub use operations::{JobKeys, ReplayPlan};
pub use queues::QueueInfo;
pub use schedules::{CatchUp, Overlap, Schedule};
pub use stats::{Stats, StatsPoint};
pub use tenants::{NewTenant, Quota, TenantChange, TenantDetails, TenantInfo, TenantLoad, TenantTotals};
pub use tonic::Code;
#[cfg(feature = "worker")]
pub use worker::{
    AnyStep, ChildFailed, ChildJob, Context, FailedJob, FetchJobs, FetchedJob, GroupedJob, JobError, RawPayload, Run,
    StepFailed, StepHandle, StepOptions, StopReason, Worker, WorkerBuilder, WorkerStats, shutdown_signal,
};
#[cfg(feature = "log-layer")]
pub use worker::{JobLogFilter, LogLayer};
pub use workers::{WorkerDetails, WorkerInfo};
pub use workflows::{
    MemberJob, Need, ParentJob, ParentResult, Workflow, WorkflowCondition, WorkflowInfo, WorkflowRun, WorkflowState,
};
