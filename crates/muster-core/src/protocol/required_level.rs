//! Determines which feature level the cluster must have activated before a node proposes a command.

use crate::{
    AuditCommand, Backoff, BatchCommand, Command, DeadCommand, EventCommand, Feature, IdentityCommand, JobSpec,
    LeaseCommand, RolloutAction, ScheduleCommand, SettingsCommand, StepCommand, TenancyCommand, WorkflowCommand,
    WorkflowJob,
};

/// The feature that the cluster must have activated before it can accept a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequiredLevel {
    /// The required feature, which determines the minimum feature level of the cluster.
    pub feature: Feature,
    /// The part of the request to name in the error if the feature is not active. It is `None` if every node can decode
    /// the command, so that the state machine can reject it instead.
    pub field: Option<&'static str>,
}

impl RequiredLevel {
    /// Creates a requirement for a request that must be rejected before it is proposed if the feature is not active,
    /// because older nodes could not decode its command. The error names `field`.
    pub const fn for_field(feature: Feature, field: &'static str) -> Self {
        Self {
            feature,
            field: Some(field),
        }
    }
}

impl Command {
    /// Returns the newest feature that the cluster must have activated to accept this command. A command that only acts
    /// on an existing object, such as sealing a batch, needs none, because the object cannot exist before its feature
    /// is active.
    pub fn required_level(&self) -> Option<RequiredLevel> {
        let field = |feature, field| Some(RequiredLevel::for_field(feature, field));
        let in_apply = |feature| Some(RequiredLevel { feature, field: None });
        let jobs = |jobs: &[JobSpec]| jobs.iter().find_map(JobSpec::required_level);
        match self {
            Self::Once { command, .. } | Self::Audited { command, .. } => command.required_level(),
            Self::Enqueue(job) => job.required_level(),
            Self::EnqueueMany { jobs: all, .. } => jobs(all),
            Self::Alert(command) if command.has_tenant_pattern() => field(Feature::TenantPatterns, "rule.tenants"),
            Self::Alert(command) => match command.extended_field() {
                Some(name) => field(Feature::ExtendedAlertRules, name),
                None => field(Feature::Alerts, "alert"),
            },
            Self::Audit(command) => match **command {
                AuditCommand::Set(_) => in_apply(Feature::AuditLog),
                AuditCommand::Note { .. } => None,
            },
            Self::Batch(command) => match &**command {
                BatchCommand::Open(batch) => jobs(&batch.callbacks).or(in_apply(Feature::Batches)),
                _ => None,
            },
            Self::Cancelling(_) => in_apply(Feature::CancelGrace),
            Self::Dead(command) => match &**command {
                DeadCommand::Redrive(redrive) if redrive.tenants.is_some() => field(Feature::TenantPatterns, "tenants"),
                DeadCommand::Redrive(redrive) if redrive.skip_superseded => {
                    field(Feature::SupersededErrors, "skip_superseded")
                }
                DeadCommand::Redrive(redrive) if redrive.include_older => {
                    field(Feature::ReplayOlderJobs, "include_older")
                }
                DeadCommand::Redrive(redrive) if redrive.keep_steps => field(Feature::FailureHooks, "keep_steps"),
                DeadCommand::Redrive(redrive) if redrive.replay => field(Feature::Replays, "replay"),
                DeadCommand::Redrive(_) => in_apply(Feature::DeadGroups),
                _ => None,
            },
            Self::Debug(_) => field(Feature::DebugMode, "debug"),
            Self::Event(command) => match &**command {
                EventCommand::Publish(_) => in_apply(Feature::Events),
                EventCommand::SetRule(rule) => rule.job.required_level().or_else(|| {
                    if rule.uses_event_key() {
                        field(Feature::EventKeyInRules, "{key} in rule.job")
                    } else {
                        in_apply(Feature::Events)
                    }
                }),
                EventCommand::DeleteRule { .. } => None,
            },
            Self::History(_) => in_apply(Feature::HistoryManagement),
            Self::KeepStep(report) if report.step.error.is_some() => field(Feature::DurableFunctions, "error"),
            Self::KeepStep(_) => in_apply(Feature::Steps),
            Self::Step(command) => match **command {
                StepCommand::Open(_) => field(Feature::DurableFunctions, "OpenSteps"),
                StepCommand::Signal(_) => field(Feature::DurableFunctions, "SignalJob"),
                StepCommand::Amend { .. } => field(Feature::Rechecks, "AmendSuspensions"),
                StepCommand::SignalWithStart { .. } => field(Feature::Mailboxes, "SignalWithStart"),
            },
            Self::Lease(command) => match **command {
                LeaseCommand::ConfirmStart { .. } => field(Feature::Suspects, "job_id"),
                LeaseCommand::Resume { .. } | LeaseCommand::Release { .. } => {
                    field(Feature::ResumableSessions, "hello.resume")
                }
                LeaseCommand::SetEnd { .. } => field(Feature::SetLeaseEnd, "SetLeaseEnd"),
                _ => None,
            },
            Self::Operate(_) => in_apply(Feature::ManualOperations),
            Self::Rollout(command) => match &command.action {
                RolloutAction::Set(settings) if settings.stable_fallback.is_some() => {
                    field(Feature::SafeRollouts, "stable_fallback")
                }
                _ => field(Feature::Rollouts, "rollout"),
            },
            Self::Schedule(command) => match &**command {
                ScheduleCommand::Set { spec, .. } => spec.job.required_level().or(in_apply(Feature::Schedules)),
                ScheduleCommand::SetCalendar { .. } => in_apply(Feature::Schedules),
                ScheduleCommand::StopBackfill { .. } => field(Feature::StopBackfill, "StopBackfill"),
                _ => None,
            },
            Self::SetDefaults(command) => match command.set.backoff {
                _ if command.set.retain_steps.is_some() => field(Feature::RetainedSteps, "set.retain_steps"),
                _ if command.set.fail_on_timeout.is_some() => field(Feature::FailOnTimeout, "set.fail_on_timeout"),
                Some(Backoff::List { .. }) => field(Feature::BackoffList, "set.backoff.list"),
                _ => in_apply(Feature::JobDefaults),
            },
            Self::Settings(command) => {
                let name = match **command {
                    SettingsCommand::SetPrices(_) => "prices",
                    SettingsCommand::InitTokenKey(_) => "watch token",
                    SettingsCommand::SetHistoryQuota { .. } => "history quota",
                };
                field(command.feature(), name)
            }
            Self::Sqs(_) | Self::SqsHandles(_) => field(Feature::SqsQueues, "an SQS request"),
            Self::WriteRecord(_) => field(Feature::Records, "record"),
            Self::StoreRecords(_) => field(Feature::Records, "records"),
            Self::Pattern(_) => field(Feature::TenantPatterns, "tenants"),
            Self::SetLimit(rule) if rule.selector.shared => field(Feature::SharedLimits, "limit.shared"),
            Self::DeleteLimit(selector) if selector.shared => field(Feature::SharedLimits, "shared"),
            Self::Identity(command) => match **command {
                IdentityCommand::CreateKey {
                    provisioning: Some(_), ..
                } => field(Feature::Provisioning, "provisioning"),
                _ => None,
            },
            Self::Tenancy(command) => match **command {
                TenancyCommand::Suspend { .. } => in_apply(Feature::TenantLifecycle),
                _ => None,
            },
            Self::Workflow(command) => match &**command {
                WorkflowCommand::Run { jobs: all, .. } => jobs(all).or(in_apply(Feature::Workflows)),
                WorkflowCommand::Stage(_) => field(Feature::StagedWorkflowRetries, "a retry of more than 20 MiB"),
                _ => None,
            },
            Self::Bootstrap { .. }
            | Self::Cancel { .. }
            | Self::Redrive { .. }
            | Self::OpenSession(_)
            | Self::Report { .. }
            | Self::QuietSession { .. }
            | Self::CloseSession { .. }
            | Self::LoseSession { .. }
            | Self::Vouch { .. }
            | Self::SetTenant { .. }
            | Self::PauseQueue { .. }
            | Self::Tick
            | Self::SetLimit(_)
            | Self::DeleteLimit(_)
            | Self::OpenKey { .. }
            | Self::ReleaseOrder { .. }
            | Self::Cluster(_)
            | Self::SetLevel { .. }
            | Self::PauseKind { .. }
            | Self::SetPriority { .. }
            | Self::SetQueueWeight { .. }
            | Self::ChangeTenant { .. }
            | Self::Notes { .. }
            | Self::Detach(_) => None,
        }
    }
}

impl JobSpec {
    /// Returns the feature that the cluster must have activated to accept the job, and the first option of the job, or
    /// of its `on_cancel` job, that needs it.
    pub fn required_level(&self) -> Option<RequiredLevel> {
        let (feature, field) = if self.on_failure().is_some() {
            (Feature::FailureHooks, "on_failure")
        } else if self.options.fail_on_timeout {
            (Feature::FailOnTimeout, "fail_on_timeout")
        } else if self.unique().is_some_and(|unique| unique.max_wait != 0) {
            (Feature::UniqueMaxWait, "unique.max_wait")
        } else if self.member().and_then(WorkflowJob::condition).is_some() {
            (Feature::WorkflowConditions, "when")
        } else if matches!(self.options.backoff, Backoff::List { .. }) {
            (Feature::BackoffList, "backoff.list")
        } else {
            return self.extras.as_ref()?.on_cancel.as_deref()?.required_level();
        };
        Some(RequiredLevel::for_field(feature, field))
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::*;
    use crate::*;

    #[test]
    fn apply_accepts_a_command_from_its_required_level() {
        let tenant = || Name::from("default");
        let commands: [Command; 5] = [
            TenancyCommand::Suspend {
                name: tenant(),
                note: "".into(),
            }
            .into(),
            ScheduleCommand::SetCalendar {
                tenant: tenant(),
                name: "holidays".into(),
                days: vec![].into(),
            }
            .into(),
            CancelCommand::Jobs {
                tenant: tenant(),
                jobs: vec![],
                grace: None,
            }
            .into(),
            DebugCommand::Kind {
                tenant: tenant(),
                kind: "mail".into(),
                duration: 60_000,
            }
            .into(),
            SettingsCommand::SetHistoryQuota {
                tenant: tenant(),
                bytes_max: 1 << 30,
            }
            .into(),
        ];
        for command in commands {
            let level = command.required_level().unwrap().feature.level();
            let is_rejected = |level| matches!(Harness::at_level(level).one(command.clone()), Reply::Refused(_));
            assert!(is_rejected(level - 1) && !is_rejected(level), "{command:?}");
        }
    }

    #[test]
    fn the_requirement_of_a_nested_job_reaches_the_outer_command() {
        let mut callback = job(1);
        callback.options.backoff = Backoff::List { delays: [1_000].into() };
        let open = BatchCommand::Open(NewBatch {
            tenant: "default".into(),
            id: JobId(2),
            name: "".into(),
            parent: None,
            occasions: Vec::new(),
            callbacks: vec![job(3), callback],
        });
        let once = Command::Once {
            request: RequestId(1),
            fingerprint: 0,
            proposed_after: 0,
            command: Box::new(open.into()),
        };
        let expected = RequiredLevel::for_field(Feature::BackoffList, "backoff.list");
        assert_eq!(once.required_level(), Some(expected));
        assert_eq!(Command::Enqueue(Box::new(job(1))).required_level(), None);
    }
}
