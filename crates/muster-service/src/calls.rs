//! The table that maps each RPC of `muster.v1` to its handler. The required right is declared in `proto/`.

/// Passes the table of RPCs that neither stream nor wait to the macro `$consumer`. Long-running calls are declared with
/// [`Service`](crate::Service), because each has its own stream types.
///
/// An entry consists of the admission rule (`call`, or `call_with_jobs` if the request contains new jobs or a
/// signal), the handler, and the message types.
///
/// A call belongs under `per_job` if an application may make it for every job. Only those calls are
/// compiled in this crate; `muster-admin-calls` compiles the others.
#[macro_export]
macro_rules! call_table {
    ($consumer:ident) => {
        $consumer! {
            per_job {
                call_with_jobs enqueue(EnqueueRequest) -> EnqueueResponse;
                call_with_jobs enqueue_many(EnqueueManyRequest) -> EnqueueManyResponse;
                call get_job(GetJobRequest) -> GetJobResponse;
                call cancel_job(CancelJobRequest) -> CancelJobResponse;
                call_with_jobs signal_job(SignalJobRequest) -> SignalJobResponse;
                call_with_jobs signal_with_start(SignalWithStartRequest) -> SignalWithStartResponse;
                call heartbeat(HeartbeatRequest) -> HeartbeatResponse;
                call keep_step(KeepStepRequest) -> KeepStepResponse;
                call open_steps(OpenStepsRequest) -> OpenStepsResponse;
                call amend_suspensions(AmendSuspensionsRequest) -> AmendSuspensionsResponse;
                call confirm_start(ConfirmStartRequest) -> ConfirmStartResponse;
                call set_lease_end(SetLeaseEndRequest) -> SetLeaseEndResponse;
                call report_attempt(ReportAttemptRequest) -> ReportAttemptResponse;
                call_with_jobs run_workflow(RunWorkflowRequest) -> RunWorkflowResponse;
                call_with_jobs open_batch(OpenBatchRequest) -> OpenBatchResponse;
                call seal_batch(SealBatchRequest) -> SealBatchResponse;
                call_with_jobs extend_batch(ExtendBatchRequest) -> ExtendBatchResponse;
                call_with_jobs publish_event(PublishEventRequest) -> PublishEventResponse;
            }
            administrative {
                // JobService
                call explain_job(ExplainJobRequest) -> ExplainJobResponse;
                call list_unroutable(ListUnroutableRequest) -> ListUnroutableResponse;
                call list_jobs(ListJobsRequest) -> ListJobsResponse;
                call cancel_jobs(CancelJobsRequest) -> CancelJobsResponse;
                call set_cancel_grace(SetCancelGraceRequest) -> SetCancelGraceResponse;
                call list_cancel_graces(ListCancelGracesRequest) -> ListCancelGracesResponse;
                call set_priority(SetPriorityRequest) -> SetPriorityResponse;
                call_with_jobs redrive_job(RedriveJobRequest) -> RedriveJobResponse;
                call run_jobs_now(RunJobsNowRequest) -> RunJobsNowResponse;
                call delete_jobs(DeleteJobsRequest) -> DeleteJobsResponse;
                // WorkerService
                call list_workers(ListWorkersRequest) -> ListWorkersResponse;
                call get_worker(GetWorkerRequest) -> GetWorkerResponse;
                call drain_worker(DrainWorkerRequest) -> DrainWorkerResponse;
                // QueueService
                call list_queues(ListQueuesRequest) -> ListQueuesResponse;
                call pause_queue(PauseQueueRequest) -> PauseQueueResponse;
                call resume_queue(ResumeQueueRequest) -> ResumeQueueResponse;
                call set_queue_weight(SetQueueWeightRequest) -> SetQueueWeightResponse;
                call get_queue(GetQueueRequest) -> GetQueueResponse;
                call set_queue_defaults(SetQueueDefaultsRequest) -> SetQueueDefaultsResponse;
                call list_held_orders(ListHeldOrdersRequest) -> ListHeldOrdersResponse;
                call release_order(ReleaseOrderRequest) -> ReleaseOrderResponse;
                // KindService
                call list_kinds(ListKindsRequest) -> ListKindsResponse;
                call pause_kind(PauseKindRequest) -> PauseKindResponse;
                call resume_kind(ResumeKindRequest) -> ResumeKindResponse;
                call get_kind(GetKindRequest) -> GetKindResponse;
                call set_kind_defaults(SetKindDefaultsRequest) -> SetKindDefaultsResponse;
                // LimitService
                call set_limit(SetLimitRequest) -> SetLimitResponse;
                call delete_limit(DeleteLimitRequest) -> DeleteLimitResponse;
                call list_limits(ListLimitsRequest) -> ListLimitsResponse;
                call explain_limit(ExplainLimitRequest) -> ExplainLimitResponse;
                call open_limit_key(OpenLimitKeyRequest) -> OpenLimitKeyResponse;
                // HistoryService
                call get_history(GetHistoryRequest) -> GetHistoryResponse;
                call set_history(SetHistoryRequest) -> SetHistoryResponse;
                call purge_history(PurgeHistoryRequest) -> PurgeHistoryResponse;
                call count_history(CountHistoryRequest) -> CountHistoryResponse;
                call_with_jobs write_record(WriteRecordRequest) -> WriteRecordResponse;
                call_with_jobs store_records(StoreRecordsRequest) -> StoreRecordsResponse;
                // DeadJobService
                call list_dead_groups(ListDeadGroupsRequest) -> ListDeadGroupsResponse;
                call start_redrive(StartRedriveRequest) -> StartRedriveResponse;
                call list_redrives(ListRedrivesRequest) -> ListRedrivesResponse;
                call stop_redrive(StopRedriveRequest) -> StopRedriveResponse;
                // TenantService
                call create_tenant(CreateTenantRequest) -> CreateTenantResponse;
                call update_tenant(UpdateTenantRequest) -> UpdateTenantResponse;
                call get_tenant(GetTenantRequest) -> GetTenantResponse;
                call list_tenants(ListTenantsRequest) -> ListTenantsResponse;
                call suspend_tenant(SuspendTenantRequest) -> SuspendTenantResponse;
                call resume_tenant(ResumeTenantRequest) -> ResumeTenantResponse;
                call purge_tenant(PurgeTenantRequest) -> PurgeTenantResponse;
                // TenantPatternService
                call pause_by_pattern(PauseByPatternRequest) -> PauseByPatternResponse;
                call resume_by_pattern(ResumeByPatternRequest) -> ResumeByPatternResponse;
                call set_defaults_by_pattern(SetDefaultsByPatternRequest) -> SetDefaultsByPatternResponse;
                call list_pattern_settings(ListPatternSettingsRequest) -> ListPatternSettingsResponse;
                // KeyService
                call create_key(CreateKeyRequest) -> CreateKeyResponse;
                call list_keys(ListKeysRequest) -> ListKeysResponse;
                call revoke_key(RevokeKeyRequest) -> RevokeKeyResponse;
                call get_caller(GetCallerRequest) -> GetCallerResponse;
                // ClusterService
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
                // ScheduleService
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
                // BackupService
                call get_backup_status(GetBackupStatusRequest) -> GetBackupStatusResponse;
                // AuditService
                call list_audit(ListAuditRequest) -> ListAuditResponse;
                call verify_audit(VerifyAuditRequest) -> VerifyAuditResponse;
                call get_audit(GetAuditRequest) -> GetAuditResponse;
                call set_audit(SetAuditRequest) -> SetAuditResponse;
                // WorkflowService
                call get_workflow(GetWorkflowRequest) -> GetWorkflowResponse;
                call list_workflows(ListWorkflowsRequest) -> ListWorkflowsResponse;
                call cancel_workflow(CancelWorkflowRequest) -> CancelWorkflowResponse;
                call_with_jobs retry_workflow(RetryWorkflowRequest) -> RetryWorkflowResponse;
                // BatchService
                call get_batch(GetBatchRequest) -> GetBatchResponse;
                call list_batches(ListBatchesRequest) -> ListBatchesResponse;
                call cancel_batch(CancelBatchRequest) -> CancelBatchResponse;
                call retry_batch(RetryBatchRequest) -> RetryBatchResponse;
                // EventService
                call set_event_rule(SetEventRuleRequest) -> SetEventRuleResponse;
                call delete_event_rule(DeleteEventRuleRequest) -> DeleteEventRuleResponse;
                call list_event_rules(ListEventRulesRequest) -> ListEventRulesResponse;
                // StatsService
                call get_stats(GetStatsRequest) -> GetStatsResponse;
                // MonitoringService
                call query_stats(QueryStatsRequest) -> QueryStatsResponse;
                call get_scaling_advice(GetScalingAdviceRequest) -> GetScalingAdviceResponse;
                call find_jobs(FindJobsRequest) -> FindJobsResponse;
                call list_pauses(ListPausesRequest) -> ListPausesResponse;
                call set_debug(SetDebugRequest) -> SetDebugResponse;
                call list_debug_kinds(ListDebugKindsRequest) -> ListDebugKindsResponse;
                // AlertService
                call set_alert_rule(SetAlertRuleRequest) -> SetAlertRuleResponse;
                call delete_alert_rule(DeleteAlertRuleRequest) -> DeleteAlertRuleResponse;
                call list_alerts(ListAlertsRequest) -> ListAlertsResponse;
                call silence_alert_rule(SilenceAlertRuleRequest) -> SilenceAlertRuleResponse;
                call test_alert_rule(TestAlertRuleRequest) -> TestAlertRuleResponse;
                // UsageService
                call get_usage(GetUsageRequest) -> GetUsageResponse;
                call get_prices(GetPricesRequest) -> GetPricesResponse;
                call set_prices(SetPricesRequest) -> SetPricesResponse;
                call get_history_quota(GetHistoryQuotaRequest) -> GetHistoryQuotaResponse;
                call set_history_quota(SetHistoryQuotaRequest) -> SetHistoryQuotaResponse;
                // RolloutService
                call set_rollout(SetRolloutRequest) -> SetRolloutResponse;
                call promote_rollout(PromoteRolloutRequest) -> PromoteRolloutResponse;
                call roll_back_rollout(RollBackRolloutRequest) -> RollBackRolloutResponse;
                call delete_rollout(DeleteRolloutRequest) -> DeleteRolloutResponse;
                call list_rollouts(ListRolloutsRequest) -> ListRolloutsResponse;
                // WatchTokenService
                call create_watch_token(CreateWatchTokenRequest) -> CreateWatchTokenResponse;
                // ReplayService
                call_with_jobs replay_jobs(ReplayJobsRequest) -> ReplayJobsResponse;
                call start_replay(StartReplayRequest) -> StartReplayResponse;
                call_with_jobs copy_job(CopyJobRequest) -> CopyJobResponse;
            }
        }
    };
}
