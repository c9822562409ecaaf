//! Redriving one job, which runs it again as a new job.

use muster_proto::v1;
use muster_proto::v1::job_service_client::JobServiceClient;
use tonic::Code;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::{Error, Result, final_error, local, needs_level_6, needs_upgrade};
use crate::jobs::Enqueued;
use crate::jobs::fields::text;
use crate::jobs::hooks::LEVEL_6;
use crate::jobs::id::{JobId, id_text};

/// The feature level at which every node supports `RedriveJobRequest.from_step`.
const FROM_STEP_LEVEL: u32 = 5;

/// Reports jobs for which a redrive could not restore everything.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct RedriveWarning {
    /// The reason, such as `SIGNALS_DISCARDED`.
    pub reason: String,
    /// The number of jobs with this warning.
    pub jobs: u64,
    /// ID of the first of these jobs, before its redrive.
    pub job_id: String,
    /// The message for that job.
    pub message: String,
}

impl RedriveWarning {
    pub(crate) fn from_protos(warnings: Vec<v1::RedriveWarning>) -> Vec<Self> {
        let convert = |warning: v1::RedriveWarning| Self {
            reason: warning.reason,
            jobs: warning.jobs,
            job_id: warning.job_id,
            message: warning.message,
        };
        warnings.into_iter().map(convert).collect()
    }
}

/// Logs the warnings of a redrive, and returns the new job.
fn logged(response: Result<(Enqueued, Vec<RedriveWarning>)>) -> Result<Enqueued> {
    let (job, warnings) = response?;
    for warning in warnings {
        tracing::warn!(reason = warning.reason, jobs = warning.jobs, "{}", warning.message);
    }
    Ok(job)
}

impl Client {
    /// Creates a new job from a dead job, with its attempt and crash counts reset.
    ///
    /// The call is idempotent: calling it again returns the same new job, with `existed` set. Any
    /// [`RedriveWarning`] is logged.
    pub async fn redrive(&self, id: JobId) -> Result<Enqueued> {
        logged(self.redrive_with_warnings(id, None, None, false).await)
    }

    /// Like [`Self::redrive`], but with an explicit ID for the new job. Each distinct ID creates another job.
    pub async fn redrive_as(&self, id: JobId, new_id: JobId) -> Result<Enqueued> {
        logged(self.redrive_with_warnings(id, Some(new_id), None, false).await)
    }

    /// Like [`Self::redrive`], but confirms that the new job inherits the completed steps, although the job's
    /// `on_failure` job may have undone them. Other redrives of such a job fail with `FAILURE_HANDLED`.
    ///
    /// To redrive a job that has already been redriven, pass a `new_id` as for [`Self::redrive_as`].
    pub async fn redrive_keeping_steps(&self, id: JobId, new_id: Option<JobId>) -> Result<Enqueued> {
        logged(self.redrive_with_warnings(id, new_id, None, true).await)
    }

    /// Like [`Self::redrive`], but the new job does not inherit the step with the given name, or the steps and signals
    /// that were recorded after it, so its handler runs those steps again.
    ///
    /// To redrive a job that has already been redriven, pass a `new_id` as for [`Self::redrive_as`]. Requires a cluster
    /// of release 0.4 or later.
    pub async fn redrive_from_step(&self, id: JobId, step: &str, new_id: Option<JobId>) -> Result<Enqueued> {
        logged(self.redrive_with_warnings(id, new_id, Some(step), false).await)
    }

    /// Like [`Self::redrive`], but the new job runs the failed step with the given name again, and keeps all other steps.
    ///
    /// To redrive a job that has already been redriven, pass a `new_id` as for [`Self::redrive_as`]. Requires a cluster
    /// of release 0.5 or later.
    pub async fn redrive_step(&self, id: JobId, step: &str, new_id: Option<JobId>) -> Result<Enqueued> {
        logged(self.redrive_with_warnings(id, new_id, Some(step), true).await)
    }

    /// Checks that the cluster supports `from_step`, because a node of release 0.3 would ignore the field and keep all
    /// steps.
    async fn check_from_step(&self, id: JobId, step: &str) -> Result<()> {
        let details = self.get_details(id).await?;
        let (timeline, names) = (details.timeline, details.job.steps);
        if timeline.is_empty() && names.is_empty() {
            return Err(Error::Invalid {
                field: "from_step",
                message: format!("{step:?} is not a step of job {id}, which has no steps"),
            });
        }
        // A step has a time only if it was recorded at the required level, and the level never falls.
        let mut times = timeline.iter().map(|step| step.opened_at.or(step.completed_at));
        let is_supported = if timeline.is_empty() {
            false
        } else if times.any(|at| at.is_some()) {
            true
        } else {
            match self.upgrade_info().await {
                Ok(upgrade) => upgrade.level >= FROM_STEP_LEVEL,
                // The caller may not read the level, but the timeline shows that the responding node is new enough.
                Err(error) if error.code() == Some(Code::PermissionDenied) => true,
                Err(error) => return Err(error),
            }
        };
        if is_supported {
            Ok(())
        } else {
            Err(needs_upgrade("redrives from a step"))
        }
    }

    /// Redrives a job, and returns the warnings instead of logging them. `from_step` acts as in
    /// [`Self::redrive_from_step`], `keep_steps` as in [`Self::redrive_keeping_steps`], and both together as in
    /// [`Self::redrive_step`].
    pub async fn redrive_with_warnings(
        &self,
        id: JobId,
        new_id: Option<JobId>,
        from_step: Option<&str>,
        keep_steps: bool,
    ) -> Result<(Enqueued, Vec<RedriveWarning>)> {
        let from_step = text("from_step", from_step.map(str::to_owned))?;
        if !from_step.is_empty() {
            if !keep_steps {
                self.check_from_step(id, &from_step).await?;
            } else if self.interceptor().is_none() && self.feature_level().await? < LEVEL_6 {
                // A node of release 0.4 would ignore `keep_steps`, and discard the later steps.
                return Err(needs_level_6("redrives of a single step"));
            }
        }
        let message = v1::RedriveJobRequest {
            id: id.to_string(),
            new_id: id_text(new_id),
            from_step,
            keep_steps,
        };
        let response = self.change(rpc!(JobServiceClient::redrive_job), message).await?;
        let job = response.job.unwrap_or_default();
        let new_id = job.id.parse().map_err(|_| {
            final_error(
                local(Code::Internal, "BAD_ANSWER", "the response contains no job"),
                true,
            )
        })?;
        Ok((
            Enqueued::from_proto(&job, new_id),
            RedriveWarning::from_protos(response.warnings),
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use futures_util::future::BoxFuture;

    use super::*;
    use crate::connection::interceptor::{Interceptor, Message};

    /// A cluster with one dead job, which records the `from_step` of each redrive.
    struct Cluster {
        job: v1::Job,
        /// `None` if the caller is not permitted to read the feature level.
        level: Option<u32>,
        redrives: Mutex<Vec<String>>,
    }

    impl Cluster {
        fn response(&self, request: Message) -> Result<Message> {
            if let Some(redrive) = request.downcast_ref::<v1::RedriveJobRequest>() {
                self.redrives.lock().unwrap().push(redrive.from_step.clone());
                let job = v1::Enqueued {
                    id: JobId::new().to_string(),
                    ..v1::Enqueued::default()
                };
                return Ok(Box::new(v1::RedriveJobResponse {
                    job: Some(job),
                    warnings: Vec::new(),
                }));
            }
            if request.is::<v1::GetJobRequest>() {
                return Ok(Box::new(v1::GetJobResponse {
                    job: Some(self.job.clone()),
                    ..v1::GetJobResponse::default()
                }));
            }
            let denied = || final_error(local(Code::PermissionDenied, "NOT_PERMITTED", ""), false);
            Ok(Box::new(v1::GetUpgradeResponse {
                level: self.level.ok_or_else(denied)?,
                ..v1::GetUpgradeResponse::default()
            }))
        }
    }

    impl Interceptor for Cluster {
        fn enqueue<'a>(&'a self, _: &'a str, _: v1::JobSpec) -> BoxFuture<'a, Result<Enqueued>> {
            panic!("unexpected enqueue")
        }

        fn respond<'a>(&'a self, _: &'a str, request: Message) -> BoxFuture<'a, Result<Option<Message>>> {
            Box::pin(std::future::ready(self.response(request).map(Some)))
        }
    }

    /// Redrives `job` from its step `charge`, and checks that the request was sent only if the call succeeded.
    async fn redrive(job: v1::Job, level: Option<u32>) -> Result<Enqueued> {
        let cluster = Arc::new(Cluster {
            job,
            level,
            redrives: Mutex::default(),
        });
        let interceptor = Arc::clone(&cluster);
        let builder = Client::builder().addresses(["http://127.0.0.1:1"]);
        let client = builder.build(Some(interceptor)).unwrap();
        let result = client.redrive_from_step(JobId::new(), "charge", None).await;
        let expected: &[&str] = if result.is_ok() { &["charge"] } else { &[] };
        assert_eq!(*cluster.redrives.lock().unwrap(), expected);
        result
    }

    #[tokio::test]
    async fn redrive_from_step_is_sent_only_to_cluster_that_supports_it() {
        let error = redrive(v1::Job::default(), Some(5)).await.unwrap_err();
        assert!(matches!(error, Error::Invalid { field: "from_step", .. }), "{error}");

        // A node of release 0.3 reports steps, but no timeline.
        let mut job = v1::Job::default();
        job.steps.push(v1::Step {
            name: "charge".into(),
            ..v1::Step::default()
        });
        let error = redrive(job.clone(), None).await.unwrap_err();
        assert!(error.to_string().contains("require release 0.4"), "{error}");

        // A step without a time may come from a cluster that still has older nodes.
        job.timeline.push(v1::StepRecord {
            name: "charge".into(),
            ..v1::StepRecord::default()
        });
        let error = redrive(job.clone(), Some(4)).await.unwrap_err();
        assert_eq!(error.code(), Some(Code::Unimplemented));
        redrive(job.clone(), Some(5)).await.unwrap();
        redrive(job, None).await.unwrap();
    }
}
