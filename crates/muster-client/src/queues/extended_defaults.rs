//! All default job options of a queue or kind, including the options that the exhaustive [`JobDefaults`] cannot hold.

use muster_proto::v1;
use muster_proto::v1::kind_service_client::KindServiceClient;
use muster_proto::v1::queue_service_client::QueueServiceClient;

use super::defaults::{JobDefaults, JobOption, names};
use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::{Error, Result};
use crate::limits::LimitLevel;

/// [`JobDefaults`], and the defaults that require a cluster of release 0.5 or later.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExtendedDefaults {
    /// The defaults that every release supports.
    pub options: JobDefaults,
    /// If true, a job retains the results of its steps after it has succeeded.
    pub retain_steps: bool,
    /// Whether a job becomes dead when an attempt times out, instead of being retried.
    pub fail_on_timeout: Option<bool>,
}

impl From<JobDefaults> for ExtendedDefaults {
    fn from(options: JobDefaults) -> Self {
        Self {
            options,
            ..Self::default()
        }
    }
}

impl ExtendedDefaults {
    pub(crate) fn to_proto(&self) -> Result<v1::JobDefaults> {
        Ok(v1::JobDefaults {
            retain_steps: self.retain_steps,
            fail_on_timeout: self.fail_on_timeout,
            ..self.options.to_proto()?
        })
    }

    pub(crate) fn from_proto(defaults: Option<v1::JobDefaults>) -> Self {
        Self {
            retain_steps: defaults.as_ref().is_some_and(|defaults| defaults.retain_steps),
            fail_on_timeout: defaults.as_ref().and_then(|defaults| defaults.fail_on_timeout),
            options: JobDefaults::from_proto(defaults),
        }
    }
}

fn is_queue(level: LimitLevel) -> Result<bool> {
    match level {
        LimitLevel::Queue | LimitLevel::Kind => Ok(level == LimitLevel::Queue),
        other => Err(Error::Invalid {
            field: "level",
            message: format!("is {other}, but must be queue or kind"),
        }),
    }
}

impl Client {
    /// Returns all defaults of a queue or kind. `level` is [`LimitLevel::Queue`] or [`LimitLevel::Kind`].
    pub async fn defaults(&self, level: LimitLevel, name: &str) -> Result<ExtendedDefaults> {
        let name = name.to_owned();
        let defaults = if is_queue(level)? {
            let response = self.query(rpc!(QueueServiceClient::get_queue), v1::GetQueueRequest { queue: name });
            response.await?.queue.and_then(|queue| queue.defaults)
        } else {
            let response = self.query(rpc!(KindServiceClient::get_kind), v1::GetKindRequest { kind: name });
            response.await?.kind.and_then(|kind| kind.defaults)
        };
        Ok(ExtendedDefaults::from_proto(defaults))
    }

    /// Like [`Self::set_queue_defaults`] and [`Self::set_kind_defaults`], but for all defaults.
    pub async fn change_defaults(
        &self,
        level: LimitLevel,
        name: &str,
        set: &ExtendedDefaults,
        clear: &[JobOption],
    ) -> Result<ExtendedDefaults> {
        if set.retain_steps {
            self.require_level_6("retained steps").await?;
        }
        self.check_option(set.fail_on_timeout.map(|_| "fail_on_timeout"))
            .await?;
        let (name, set, clear) = (name.to_owned(), Some(set.to_proto()?), names(clear));
        let defaults = if is_queue(level)? {
            let message = v1::SetQueueDefaultsRequest {
                queue: name,
                set,
                clear,
            };
            self.change(rpc!(QueueServiceClient::set_queue_defaults), message)
                .await?
                .defaults
        } else {
            let message = v1::SetKindDefaultsRequest { kind: name, set, clear };
            self.change(rpc!(KindServiceClient::set_kind_defaults), message)
                .await?
                .defaults
        };
        Ok(ExtendedDefaults::from_proto(defaults))
    }
}
