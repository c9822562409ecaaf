//! The `[server]` table of `cluster.toml`.

use std::time::Duration;

use muster_text::duration;
use serde::Deserialize;

use crate::local::{HttpWorkerOptions, WebhookOptions};
use crate::{Error, TracingOptions};

/// Options of a node.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NodeOptions {
    /// This node's id. It is not read from the configuration's `[server]` table: the server sets it.
    #[serde(skip)]
    pub node: muster_core::NodeId,
    /// Maximum number of worker sessions on this node. Default 10,000.
    pub sessions_max: usize,
    /// Maximum number of job outcome reports per worker session whose acknowledgement has not yet been passed to the
    /// worker's stream. Further reports block the stream. Default 20,000.
    pub session_reports_max: usize,
    /// Maximum number of job outcome reports that a worker session proposes in one command. Default 2,000.
    pub report_batch_max: usize,
    /// The timeout after which a proposal is retried. Default `"5s"`; must not be 0.
    #[serde(with = "duration")]
    pub propose_timeout: Duration,
    /// How long the workers that run inside this node have to finish their running jobs at shutdown. Default `"500ms"`.
    #[serde(with = "duration")]
    pub local_drain: Duration,
    /// How long workers have to finish their running jobs and move to another node when this node is drained. After
    /// that, their sessions are closed and their jobs are released without counting the attempt. Default `"30s"`.
    #[serde(with = "duration")]
    pub session_drain: Duration,
    /// The restart policy for crashed actors.
    pub restart: RestartOptions,
    /// The timing of checkpoints of the in-memory state.
    pub checkpoint: CheckpointOptions,
    /// Workers that call a URL for each job.
    #[serde(rename = "http_worker")]
    pub http_workers: Vec<HttpWorkerOptions>,
    /// The destinations of alert notifications. The server adds an HTTP worker for each.
    #[serde(rename = "webhook")]
    pub webhooks: Vec<WebhookOptions>,
    /// Whether the cluster is a read-only copy, which needs no scheduler and no local workers. The server sets it.
    #[serde(skip)]
    pub is_read_only: bool,
    /// Where spans are exported. The server sets it from the `[tracing]` table.
    #[serde(skip)]
    pub tracing: Option<TracingOptions>,
}

impl Default for NodeOptions {
    fn default() -> Self {
        Self {
            node: 0,
            is_read_only: false,
            sessions_max: 10_000,
            session_reports_max: 20_000,
            report_batch_max: 2_000,
            propose_timeout: Duration::from_secs(5),
            local_drain: Duration::from_millis(500),
            session_drain: Duration::from_secs(30),
            restart: RestartOptions::default(),
            checkpoint: CheckpointOptions::default(),
            http_workers: Vec::new(),
            webhooks: Vec::new(),
            tracing: None,
        }
    }
}

/// How often an actor may crash, and the delay before it is restarted.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RestartOptions {
    /// Maximum number of restarts of one actor within `window`. One more crash stops the node, or closes the session in
    /// the case of a session actor. Default 5.
    pub max: u32,
    /// The period within which an actor may be restarted at most `max` times. Default `"30s"`; must not be 0.
    #[serde(with = "duration")]
    pub window: Duration,
    /// The delay before a crashed actor's first restart. It doubles with each restart within `window`. Default
    /// `"10ms"`.
    #[serde(with = "duration")]
    pub backoff_min: Duration,
    /// The maximum delay before a restart. Default `"2s"`.
    #[serde(with = "duration")]
    pub backoff_max: Duration,
}

impl Default for RestartOptions {
    fn default() -> Self {
        Self {
            max: 5,
            window: Duration::from_secs(30),
            backoff_min: Duration::from_millis(10),
            backoff_max: Duration::from_secs(2),
        }
    }
}

/// Controls when the in-memory state is written to disk. The pause between checkpoints adapts within these bounds.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CheckpointOptions {
    /// The minimum pause between two checkpoints. Default `"50ms"`; must not be 0.
    #[serde(with = "duration")]
    pub pause_min: Duration,
    /// The maximum pause between two checkpoints. Default `"1s"`.
    #[serde(with = "duration")]
    pub pause_max: Duration,
    /// The target for the total time that one checkpoint holds the state lock. Exceeding it shortens the pause before
    /// the next checkpoint. Default `"3ms"`; must not be 0.
    #[serde(with = "duration")]
    pub lock_target: Duration,
}

impl Default for CheckpointOptions {
    fn default() -> Self {
        Self {
            pause_min: Duration::from_millis(50),
            pause_max: Duration::from_secs(1),
            lock_target: Duration::from_millis(3),
        }
    }
}

impl NodeOptions {
    /// Checks the range of each option and the constraints between options.
    pub fn validate(&self) -> Result<(), Error> {
        at_least("sessions_max", self.sessions_max, 1)?;
        at_least("session_reports_max", self.session_reports_max, 1)?;
        at_least("report_batch_max", self.report_batch_max, 1)?;
        above_zero("propose_timeout", self.propose_timeout)?;
        above_zero("restart.window", self.restart.window)?;
        above_zero("checkpoint.pause_min", self.checkpoint.pause_min)?;
        above_zero("checkpoint.lock_target", self.checkpoint.lock_target)?;
        not_above(
            "restart.backoff_min",
            self.restart.backoff_min,
            "restart.backoff_max",
            self.restart.backoff_max,
        )?;
        not_above(
            "checkpoint.pause_min",
            self.checkpoint.pause_min,
            "checkpoint.pause_max",
            self.checkpoint.pause_max,
        )?;
        for worker in &self.http_workers {
            worker.validate()?;
        }
        for (position, webhook) in self.webhooks.iter().enumerate() {
            webhook.validate()?;
            if self.webhooks[..position].iter().any(|other| other.name == webhook.name) {
                return Err(Error::Option {
                    field: "webhook.name",
                    value: format!("{:?}", webhook.name),
                    reason: "must be unique".to_owned(),
                });
            }
        }
        Ok(())
    }
}

fn at_least(field: &'static str, value: usize, min: usize) -> Result<(), Error> {
    if value >= min {
        return Ok(());
    }
    Err(Error::Option {
        field,
        value: value.to_string(),
        reason: format!("must be at least {min}"),
    })
}

/// Rejects a zero duration.
pub(crate) fn above_zero(field: &'static str, value: Duration) -> Result<(), Error> {
    if !value.is_zero() {
        return Ok(());
    }
    Err(Error::Option {
        field,
        value: duration::show(value),
        reason: "must be greater than 0s".to_owned(),
    })
}

fn not_above(field: &'static str, value: Duration, other: &str, bound: Duration) -> Result<(), Error> {
    if value <= bound {
        return Ok(());
    }
    Err(Error::Option {
        field,
        value: duration::show(value),
        reason: format!("must not exceed {other}, which is {}", duration::show(bound)),
    })
}
