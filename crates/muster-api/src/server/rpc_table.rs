//! The table that maps each RPC of `muster.v1` to its handler. The required right is declared in `proto/`.

use muster_proto::v1;
use muster_proto::v1::alert_service_server::AlertService;
use muster_proto::v1::audit_service_server::AuditService;
use muster_proto::v1::backup_service_server::BackupService;
use muster_proto::v1::batch_service_server::BatchService;
use muster_proto::v1::cluster_service_server::ClusterService;
use muster_proto::v1::dead_job_service_server::DeadJobService;
use muster_proto::v1::event_service_server::EventService;
use muster_proto::v1::history_service_server::HistoryService;
use muster_proto::v1::job_service_server::JobService;
use muster_proto::v1::key_service_server::KeyService;
use muster_proto::v1::kind_service_server::KindService;
use muster_proto::v1::limit_service_server::LimitService;
use muster_proto::v1::monitoring_service_server::MonitoringService;
use muster_proto::v1::queue_service_server::QueueService;
use muster_proto::v1::replay_service_server::ReplayService;
use muster_proto::v1::rollout_service_server::RolloutService;
use muster_proto::v1::schedule_service_server::ScheduleService;
use muster_proto::v1::stats_service_server::StatsService;
use muster_proto::v1::tenant_service_server::TenantService;
use muster_proto::v1::usage_service_server::UsageService;
use muster_proto::v1::watch_token_service_server::WatchTokenService;
use muster_proto::v1::worker_service_server::WorkerService;
use muster_proto::v1::workflow_service_server::WorkflowService;
use tonic::{Request, Response, Status, Streaming};

use crate::api::Api;
use crate::caller::Answers;
use crate::caller::access::Access;

/// Implements the services with the methods of [`Api`] that have the names of the calls.
///
/// First the ordinary calls of a service, each with the method that admits it: [`Api::call`], or [`Api::call_with_jobs`] for one that
/// brings jobs. In brackets those that last: they admit themselves.
macro_rules! verbs {
    ($($service:ident {
        $($admit:ident $verb:ident($request:ident) -> $answer:ident;)*
        $([$($lasting:ident($asked:ty) -> $answers:ty $(as $stream:ident)?;)*])?
    })*) => {
        $(
            #[tonic::async_trait]
            impl $service for Api {
                $(
                    async fn $verb(&self, request: Request<v1::$request>) -> Result<Response<v1::$answer>, Status> {
                        self.$admit(stringify!($verb), request, async |caller, body| {
                            Self::$verb(self, caller, body).await
                        })
                        .await
                    }
                )*
                $($(
                    $(type $stream = $answers;)?

                    async fn $lasting(&self, request: Request<$asked>) -> Result<Response<$answers>, Status> {
                        let access = request.extensions().get::<Access>().cloned();
                        let answer = Self::$lasting(self, request).await;
                        self.notes().begun(access, &answer);
                        answer
                    }
                )*)?
            }
        )*

        /// The calls whose time is taken, by the names that `muster_api_call_seconds` has for them: the ordinary ones, and the frames
        /// of `EnqueueStream`.
        pub const CALLS: &[&str] = &[$($(stringify!($verb),)*)* "enqueue_frame"];
    };
}

verbs! {
    JobService {
        call_with_jobs enqueue(EnqueueRequest) -> EnqueueResponse;
        call_with_jobs enqueue_many(EnqueueManyRequest) -> EnqueueManyResponse;
        call get_job(GetJobRequest) -> GetJobResponse;
        call explain_job(ExplainJobRequest) -> ExplainJobResponse;
        call list_unroutable(ListUnroutableRequest) -> ListUnroutableResponse;
        call list_jobs(ListJobsRequest) -> ListJobsResponse;
        call cancel_job(CancelJobRequest) -> CancelJobResponse;
        call cancel_jobs(CancelJobsRequest) -> CancelJobsResponse;
        call set_cancel_grace(SetCancelGraceRequest) -> SetCancelGraceResponse;
        call list_cancel_graces(ListCancelGracesRequest) -> ListCancelGracesResponse;
        call set_priority(SetPriorityRequest) -> SetPriorityResponse;
        call_with_jobs redrive_job(RedriveJobRequest) -> RedriveJobResponse;
        call run_jobs_now(RunJobsNowRequest) -> RunJobsNowResponse;
        call delete_jobs(DeleteJobsRequest) -> DeleteJobsResponse;
        [
            enqueue_stream(Streaming<v1::EnqueueStreamRequest>) -> Answers<v1::EnqueueStreamResponse> as EnqueueStreamStream;
            wait_job(v1::WaitJobRequest) -> v1::WaitJobResponse;
            watch_job(v1::WatchJobRequest) -> Answers<v1::WatchJobResponse> as WatchJobStream;
            watch_jobs(v1::WatchJobsRequest) -> Answers<v1::WatchJobsResponse> as WatchJobsStream;
        ]
    }
    WorkerService {
        call heartbeat(HeartbeatRequest) -> HeartbeatResponse;
        call list_workers(ListWorkersRequest) -> ListWorkersResponse;
        call keep_step(KeepStepRequest) -> KeepStepResponse;
        call confirm_start(ConfirmStartRequest) -> ConfirmStartResponse;
        call report_attempt(ReportAttemptRequest) -> ReportAttemptResponse;
        call drain_worker(DrainWorkerRequest) -> DrainWorkerResponse;
        [
            fetch_jobs(v1::FetchJobsRequest) -> v1::FetchJobsResponse;
            work(Streaming<v1::WorkRequest>) -> Answers<v1::WorkResponse> as WorkStream;
        ]
    }
    QueueService {
        call list_queues(ListQueuesRequest) -> ListQueuesResponse;
        call pause_queue(PauseQueueRequest) -> PauseQueueResponse;
        call resume_queue(ResumeQueueRequest) -> ResumeQueueResponse;
        call set_queue_weight(SetQueueWeightRequest) -> SetQueueWeightResponse;
        call get_queue(GetQueueRequest) -> GetQueueResponse;
        call set_queue_defaults(SetQueueDefaultsRequest) -> SetQueueDefaultsResponse;
        call list_held_orders(ListHeldOrdersRequest) -> ListHeldOrdersResponse;
        call release_order(ReleaseOrderRequest) -> ReleaseOrderResponse;
    }
    KindService {
        call list_kinds(ListKindsRequest) -> ListKindsResponse;
        call pause_kind(PauseKindRequest) -> PauseKindResponse;
        call resume_kind(ResumeKindRequest) -> ResumeKindResponse;
        call get_kind(GetKindRequest) -> GetKindResponse;
        call set_kind_defaults(SetKindDefaultsRequest) -> SetKindDefaultsResponse;
    }
    LimitService {
        call set_limit(SetLimitRequest) -> SetLimitResponse;
        call delete_limit(DeleteLimitRequest) -> DeleteLimitResponse;
        call list_limits(ListLimitsRequest) -> ListLimitsResponse;
        call explain_limit(ExplainLimitRequest) -> ExplainLimitResponse;
        call open_limit_key(OpenLimitKeyRequest) -> OpenLimitKeyResponse;
    }
    HistoryService {
        call get_history(GetHistoryRequest) -> GetHistoryResponse;
        call set_history(SetHistoryRequest) -> SetHistoryResponse;
        call purge_history(PurgeHistoryRequest) -> PurgeHistoryResponse;
        call count_history(CountHistoryRequest) -> CountHistoryResponse;
    }
    DeadJobService {
        call list_dead_groups(ListDeadGroupsRequest) -> ListDeadGroupsResponse;
        call start_redrive(StartRedriveRequest) -> StartRedriveResponse;
        call list_redrives(ListRedrivesRequest) -> ListRedrivesResponse;
        call stop_redrive(StopRedriveRequest) -> StopRedriveResponse;
    }
    TenantService {
        call create_tenant(CreateTenantRequest) -> CreateTenantResponse;
        call update_tenant(UpdateTenantRequest) -> UpdateTenantResponse;
        call get_tenant(GetTenantRequest) -> GetTenantResponse;
        call list_tenants(ListTenantsRequest) -> ListTenantsResponse;
        call suspend_tenant(SuspendTenantRequest) -> SuspendTenantResponse;
        call resume_tenant(ResumeTenantRequest) -> ResumeTenantResponse;
        call purge_tenant(PurgeTenantRequest) -> PurgeTenantResponse;
    }
    KeyService {
        call create_key(CreateKeyRequest) -> CreateKeyResponse;
        call list_keys(ListKeysRequest) -> ListKeysResponse;
        call revoke_key(RevokeKeyRequest) -> RevokeKeyResponse;
        call get_caller(GetCallerRequest) -> GetCallerResponse;
    }
    ClusterService {
        call get_status(GetStatusRequest) -> GetStatusResponse;
        call get_leader(GetLeaderRequest) -> GetLeaderResponse;
        call create_join_token(CreateJoinTokenRequest) -> CreateJoinTokenResponse;
        call list_join_tokens(ListJoinTokensRequest) -> ListJoinTokensResponse;
        call revoke_join_token(RevokeJoinTokenRequest) -> RevokeJoinTokenResponse;
        call remove_node(RemoveNodeRequest) -> RemoveNodeResponse;
        call promote_node(PromoteNodeRequest) -> PromoteNodeResponse;
        call demote_node(DemoteNodeRequest) -> DemoteNodeResponse;
        call set_node_address(SetNodeAddressRequest) -> SetNodeAddressResponse;
        call abort_change(AbortChangeRequest) -> AbortChangeResponse;
        call drain_node(DrainNodeRequest) -> DrainNodeResponse;
        call undrain_node(UndrainNodeRequest) -> UndrainNodeResponse;
        call transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse;
        call get_upgrade(GetUpgradeRequest) -> GetUpgradeResponse;
        call upgrade(UpgradeRequest) -> UpgradeResponse;
        call reset_clock(ResetClockRequest) -> ResetClockResponse;
    }
    ScheduleService {
        call_with_jobs create_schedule(CreateScheduleRequest) -> CreateScheduleResponse;
        call_with_jobs update_schedule(UpdateScheduleRequest) -> UpdateScheduleResponse;
        call delete_schedule(DeleteScheduleRequest) -> DeleteScheduleResponse;
        call get_schedule(GetScheduleRequest) -> GetScheduleResponse;
        call list_schedules(ListSchedulesRequest) -> ListSchedulesResponse;
        call pause_schedule(PauseScheduleRequest) -> PauseScheduleResponse;
        call resume_schedule(ResumeScheduleRequest) -> ResumeScheduleResponse;
        call_with_jobs trigger_schedule(TriggerScheduleRequest) -> TriggerScheduleResponse;
        call_with_jobs backfill_schedule(BackfillScheduleRequest) -> BackfillScheduleResponse;
        call stop_backfill(StopBackfillRequest) -> StopBackfillResponse;
        call preview_schedule(PreviewScheduleRequest) -> PreviewScheduleResponse;
        call set_calendar(SetCalendarRequest) -> SetCalendarResponse;
        call delete_calendar(DeleteCalendarRequest) -> DeleteCalendarResponse;
        call list_calendars(ListCalendarsRequest) -> ListCalendarsResponse;
    }
    BackupService {
        call get_backup_status(GetBackupStatusRequest) -> GetBackupStatusResponse;
        [
            create_backup(v1::CreateBackupRequest) -> Answers<v1::CreateBackupResponse> as CreateBackupStream;
        ]
    }
    AuditService {
        call list_audit(ListAuditRequest) -> ListAuditResponse;
        call verify_audit(VerifyAuditRequest) -> VerifyAuditResponse;
        call get_audit(GetAuditRequest) -> GetAuditResponse;
        call set_audit(SetAuditRequest) -> SetAuditResponse;
    }
    WorkflowService {
        call_with_jobs run_workflow(RunWorkflowRequest) -> RunWorkflowResponse;
        call get_workflow(GetWorkflowRequest) -> GetWorkflowResponse;
        call list_workflows(ListWorkflowsRequest) -> ListWorkflowsResponse;
        call cancel_workflow(CancelWorkflowRequest) -> CancelWorkflowResponse;
        call_with_jobs retry_workflow(RetryWorkflowRequest) -> RetryWorkflowResponse;
    }
    BatchService {
        call_with_jobs open_batch(OpenBatchRequest) -> OpenBatchResponse;
        call seal_batch(SealBatchRequest) -> SealBatchResponse;
        call_with_jobs extend_batch(ExtendBatchRequest) -> ExtendBatchResponse;
        call get_batch(GetBatchRequest) -> GetBatchResponse;
        call list_batches(ListBatchesRequest) -> ListBatchesResponse;
        call cancel_batch(CancelBatchRequest) -> CancelBatchResponse;
        call retry_batch(RetryBatchRequest) -> RetryBatchResponse;
    }
    EventService {
        call_with_jobs publish_event(PublishEventRequest) -> PublishEventResponse;
        call set_event_rule(SetEventRuleRequest) -> SetEventRuleResponse;
        call delete_event_rule(DeleteEventRuleRequest) -> DeleteEventRuleResponse;
        call list_event_rules(ListEventRulesRequest) -> ListEventRulesResponse;
    }
    StatsService {
        call get_stats(GetStatsRequest) -> GetStatsResponse;
    }
    MonitoringService {
        call query_stats(QueryStatsRequest) -> QueryStatsResponse;
        call get_scaling_advice(GetScalingAdviceRequest) -> GetScalingAdviceResponse;
        call find_jobs(FindJobsRequest) -> FindJobsResponse;
        call list_pauses(ListPausesRequest) -> ListPausesResponse;
        call set_debug(SetDebugRequest) -> SetDebugResponse;
        call list_debug_kinds(ListDebugKindsRequest) -> ListDebugKindsResponse;
    }
    AlertService {
        call set_alert_rule(SetAlertRuleRequest) -> SetAlertRuleResponse;
        call delete_alert_rule(DeleteAlertRuleRequest) -> DeleteAlertRuleResponse;
        call list_alerts(ListAlertsRequest) -> ListAlertsResponse;
        call silence_alert_rule(SilenceAlertRuleRequest) -> SilenceAlertRuleResponse;
        call test_alert_rule(TestAlertRuleRequest) -> TestAlertRuleResponse;
    }
    UsageService {
        call get_usage(GetUsageRequest) -> GetUsageResponse;
        call get_prices(GetPricesRequest) -> GetPricesResponse;
        call set_prices(SetPricesRequest) -> SetPricesResponse;
        call get_history_quota(GetHistoryQuotaRequest) -> GetHistoryQuotaResponse;
        call set_history_quota(SetHistoryQuotaRequest) -> SetHistoryQuotaResponse;
    }
    RolloutService {
        call set_rollout(SetRolloutRequest) -> SetRolloutResponse;
        call promote_rollout(PromoteRolloutRequest) -> PromoteRolloutResponse;
        call roll_back_rollout(RollBackRolloutRequest) -> RollBackRolloutResponse;
        call delete_rollout(DeleteRolloutRequest) -> DeleteRolloutResponse;
        call list_rollouts(ListRolloutsRequest) -> ListRolloutsResponse;
    }
    WatchTokenService {
        call create_watch_token(CreateWatchTokenRequest) -> CreateWatchTokenResponse;
    }
    ReplayService {
        call_with_jobs replay_jobs(ReplayJobsRequest) -> ReplayJobsResponse;
        call start_replay(StartReplayRequest) -> StartReplayResponse;
    }
}
