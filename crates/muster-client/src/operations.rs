//! Monitoring, alerts, usage, rollouts, replays and watch tokens. Most of these methods take and return the messages of
//! [`crate::proto`], whose fields are documented in the `.proto` files.

use muster_proto::v1;
use muster_proto::v1::alert_service_client::AlertServiceClient;
use muster_proto::v1::key_service_client::KeyServiceClient;
use muster_proto::v1::monitoring_service_client::MonitoringServiceClient;
use muster_proto::v1::replay_service_client::ReplayServiceClient;
use muster_proto::v1::rollout_service_client::RolloutServiceClient;
use muster_proto::v1::usage_service_client::UsageServiceClient;
use muster_proto::v1::watch_token_service_client::WatchTokenServiceClient;
use muster_proto::v1::worker_service_client::WorkerServiceClient;

use crate::client::Client;
use crate::connection::rpc::rpc;
use crate::error::Result;
use crate::history::JobSearch;
use crate::jobs::fields::text;
use crate::jobs::stale_reads::{Consistency, Stale, StaleReads};
use crate::jobs::states::JobState;
use crate::jobs::views::JobPage;
use crate::limits::RateLimit;

macro_rules! methods {
    ($($(#[$doc:meta])* $how:ident $service:ident::$method:ident($request:ident) -> $response:ident;)*) => {
        impl Client {$(
            $(#[$doc])*
            pub async fn $method(&self, request: v1::$request) -> Result<v1::$response> {
                self.$how(rpc!($service::$method), request).await
            }
        )*}
    };
}

methods! {
    /// Returns the current numbers of waiting and running jobs, and the job activity during a period, grouped by
    /// tenant, queue or kind.
    query MonitoringServiceClient::query_stats(QueryStatsRequest) -> QueryStatsResponse;
    /// Returns the number of workers needed to keep the wait time of a queue or kind below a target.
    query MonitoringServiceClient::get_scaling_advice(GetScalingAdviceRequest) -> GetScalingAdviceResponse;
    /// Lists who paused the tenant's queues, kinds and schedules, and when.
    query MonitoringServiceClient::list_pauses(ListPausesRequest) -> ListPausesResponse;
    /// Turns on debug mode, in which workers capture debug-level logs, for a live job or for all jobs of a kind for a
    /// limited time.
    change MonitoringServiceClient::set_debug(SetDebugRequest) -> SetDebugResponse;
    /// Lists the tenant's kinds that are in debug mode.
    query MonitoringServiceClient::list_debug_kinds(ListDebugKindsRequest) -> ListDebugKindsResponse;
    /// Returns a worker with its running, abandoned and recent attempts. Requires a cluster of release 0.4 or later.
    query WorkerServiceClient::get_worker(GetWorkerRequest) -> GetWorkerResponse;
    /// Returns the caller's name, tenant and permissions.
    query KeyServiceClient::get_caller(GetCallerRequest) -> GetCallerResponse;
    /// Deletes an alert rule and its alerts.
    change AlertServiceClient::delete_alert_rule(DeleteAlertRuleRequest) -> DeleteAlertRuleResponse;
    /// Lists alert rules and their firing alerts.
    query AlertServiceClient::list_alerts(ListAlertsRequest) -> ListAlertsResponse;
    /// Suppresses new alerts from a rule for a period. A duration of 0 ends the silence.
    change AlertServiceClient::silence_alert_rule(SilenceAlertRuleRequest) -> SilenceAlertRuleResponse;
    /// Sends a test notification to each destination of an alert rule.
    change AlertServiceClient::test_alert_rule(TestAlertRuleRequest) -> TestAlertRuleResponse;
    /// Returns one page of a usage report (jobs, attempts, worker time and storage, with their cost), and the sources
    /// of wasted usage.
    query UsageServiceClient::get_usage(GetUsageRequest) -> GetUsageResponse;
    /// Returns the prices that are used in usage reports.
    query UsageServiceClient::get_prices(GetPricesRequest) -> GetPricesResponse;
    /// Changes the prices that usage reports apply. Prices that the request does not set are unchanged.
    change UsageServiceClient::set_prices(SetPricesRequest) -> SetPricesResponse;
    /// Returns the limit on the total size of the tenant's finished jobs.
    query UsageServiceClient::get_history_quota(GetHistoryQuotaRequest) -> GetHistoryQuotaResponse;
    /// Limits the total size of a tenant's finished jobs.
    change UsageServiceClient::set_history_quota(SetHistoryQuotaRequest) -> SetHistoryQuotaResponse;
    /// Starts a rollout, which sends a share of a kind's or queue's jobs to a new worker build, or changes the active
    /// rollout.
    change RolloutServiceClient::set_rollout(SetRolloutRequest) -> SetRolloutResponse;
    /// Completes a rollout by sending all of its jobs to the new worker build.
    change RolloutServiceClient::promote_rollout(PromoteRolloutRequest) -> PromoteRolloutResponse;
    /// Rolls back a rollout, so that none of its jobs are sent to the new worker build.
    change RolloutServiceClient::roll_back_rollout(RollBackRolloutRequest) -> RollBackRolloutResponse;
    /// Deletes a rollout, so that workers receive its jobs regardless of their build.
    change RolloutServiceClient::delete_rollout(DeleteRolloutRequest) -> DeleteRolloutResponse;
    /// Lists the rollouts of new worker builds, with the job results of each build.
    query RolloutServiceClient::list_rollouts(ListRolloutsRequest) -> ListRolloutsResponse;
    /// Runs up to 100 finished jobs again, each as a new job.
    change ReplayServiceClient::replay_jobs(ReplayJobsRequest) -> ReplayJobsResponse;
    /// Creates a token with which a browser can watch one job, batch or workflow.
    query WatchTokenServiceClient::create_watch_token(CreateWatchTokenRequest) -> CreateWatchTokenResponse;
}

impl StaleReads<'_> {
    /// Returns job statistics grouped by tenant, queue or kind, from a node's possibly outdated state. See
    /// [`Client::query_stats`].
    pub async fn query_stats(&self, mut request: v1::QueryStatsRequest) -> Result<Stale<v1::QueryStatsResponse>> {
        request.consistency = Consistency::Stale.to_proto();
        let read = self
            .client
            .read(Consistency::Stale, rpc!(MonitoringServiceClient::query_stats), request);
        let mut response = read.await?;
        let freshness = response.freshness.take();
        Ok(Stale::new((response, freshness)))
    }
}

/// The identifiers by which [`Client::find_jobs`] looks up jobs. At least one is required, and a job must match every
/// identifier that is set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobKeys {
    /// The idempotency key with which the job was enqueued.
    pub idempotency_key: Option<String>,
    /// The job's unique key.
    pub unique_key: Option<String>,
    /// The last 6 to 12 hexadecimal digits of the job's ID.
    pub id_suffix: Option<String>,
}

/// The finished jobs that a bulk replay would run again, as selected and counted by [`Client::plan_replay`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ReplayPlan {
    /// Number of matching jobs.
    pub jobs: u64,
    /// Set this to replay the older jobs of each unique key too. Defaults to `false`, which replays only the newest.
    pub include_older: bool,
    /// Set this to replay the matching jobs of all tenants that match a pattern. `jobs` counts only those of the client's
    /// tenant.
    pub tenants: Option<String>,
    selection: v1::EndedJobs,
}

impl Client {
    /// Creates or replaces an alert rule.
    pub async fn set_alert_rule(&self, request: v1::SetAlertRuleRequest) -> Result<v1::SetAlertRuleResponse> {
        if request.rule.as_ref().is_some_and(|rule| rule.tenants.is_some()) {
            self.require_level_6("tenant patterns").await?;
        }
        self.change(rpc!(AlertServiceClient::set_alert_rule), request).await
    }

    /// Like [`Client::search`], but also filters by idempotency key, unique key or ID suffix. A page may be empty even
    /// if more results follow.
    pub async fn find_jobs(&self, keys: &JobKeys, search: &JobSearch) -> Result<JobPage> {
        let request = v1::FindJobsRequest {
            idempotency_key: text("idempotency_key", keys.idempotency_key.clone())?,
            unique_key: text("unique_key", keys.unique_key.clone())?,
            id_suffix: text("id_suffix", keys.id_suffix.clone())?,
            list: Some(search.to_proto(Consistency::Linearizable)?),
        };
        let response = self.query(rpc!(MonitoringServiceClient::find_jobs), request).await?;
        Ok(JobPage {
            jobs: response.jobs.into_iter().map(|job| self.job_info(job)).collect(),
            next: (!response.next_page_token.is_empty()).then_some(response.next_page_token),
        })
    }

    /// Counts the finished jobs that a bulk replay would run again. If no states are given, succeeded jobs are selected.
    pub async fn plan_replay(&self, search: &JobSearch) -> Result<ReplayPlan> {
        let mut search = search.clone();
        if search.states.is_empty() {
            search.states.push(JobState::Succeeded);
        }
        let (jobs, as_of) = self.count_finished(&search, false).await?;
        let selection = v1::EndedJobs {
            as_of,
            ..search.ended()?
        };
        Ok(ReplayPlan {
            jobs,
            include_older: false,
            tenants: None,
            selection,
        })
    }

    /// Starts running the finished jobs in `plan` again as new jobs, and returns an ID for [`Client::redrives`] and
    /// [`Client::stop_redrive`]. Jobs that finished after the plan was made are not replayed. A `limit` of 0 replays
    /// all jobs in the plan.
    pub async fn start_replay(&self, plan: &ReplayPlan, rate: Option<RateLimit>, limit: u64) -> Result<String> {
        if plan.tenants.is_some() {
            self.require_level_6("tenant patterns").await?;
        }
        let request = v1::StartReplayRequest {
            tenants: plan.tenants.clone(),
            jobs: Some(plan.selection.clone()),
            rate: rate.map(RateLimit::to_proto).transpose()?,
            limit,
            include_older: plan.include_older,
        };
        Ok(self.change(rpc!(ReplayServiceClient::start_replay), request).await?.id)
    }
}
