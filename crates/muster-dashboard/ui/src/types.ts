// Generated from proto/muster/v1 by scripts/dashboard. Do not edit.

export type Count = string | number;
export type Time = string;
export type Timestamp = string;
export type Duration = string;
export type Value = unknown;

export type BackupStatus = GetBackupStatusResponse;
export type Callback = BatchCallback;
export type Caller = GetCallerResponse;
export type DeadGroups = ListDeadGroupsResponse;
export type Explanation = ExplainJobResponse;
export type JobPage = ListJobsResponse;
export type LimitState = ExplainLimitResponse;
export type Rate = RateLimit;
export type Status = GetStatusResponse;
export type Unroutable = UnroutableJobs;
export type Worker = WorkerInfo;

export type ListQueuesRequest = {
  consistency?: Consistency;
};

export type ListQueuesResponse = {
  queues?: Queue[];
  freshness?: Freshness;
};

export type Queue = {
  name: string;
  paused?: boolean;
  note?: string;
  scheduled?: string;
  available?: string;
  running?: string;
  retrying?: string;
  oldestWait?: Duration;
  unroutable?: string;
  blocked?: string;
  weight?: number;
  defaults?: JobDefaults;
};

export type PauseQueueRequest = {
  queue?: string;
  note?: string;
};

export type PauseQueueResponse = {
};

export type ResumeQueueRequest = {
  queue?: string;
};

export type ResumeQueueResponse = {
};

export type SetQueueWeightRequest = {
  queue?: string;
  weight?: number;
};

export type SetQueueWeightResponse = {
};

export type ListKindsRequest = {
  pageSize?: number;
  after?: string;
  consistency?: Consistency;
};

export type ListKindsResponse = {
  kinds?: Kind[];
  more?: boolean;
  freshness?: Freshness;
};

export type Kind = {
  name: string;
  paused?: boolean;
  note?: string;
  available?: string;
  running?: string;
  meanRun?: Duration;
  workers?: string;
  defaults?: JobDefaults;
};

export type PauseKindRequest = {
  kind?: string;
  note?: string;
};

export type PauseKindResponse = {
};

export type ResumeKindRequest = {
  kind?: string;
};

export type ResumeKindResponse = {
};

export type JobDefaults = {
  maxAttempts?: number;
  maxCrashes?: number;
  backoff?: Backoff;
  attemptTimeout?: Duration;
  expiresIn?: Duration;
  priority?: Priority;
  slots?: number;
  requiredLabels?: { [key: string]: string };
  preferredLabels?: { [key: string]: string };
  uniqueUntil?: UniqueUntil;
  uniqueHoldFor?: Duration;
  onConflict?: OnConflict;
  heartbeatTimeout?: Duration;
  deadline?: Duration;
  retainSteps?: boolean;
  failOnTimeout?: boolean;
};

export type GetQueueRequest = {
  queue?: string;
};

export type GetQueueResponse = {
  queue?: Queue;
};

export type SetQueueDefaultsRequest = {
  queue?: string;
  set?: JobDefaults;
  clear?: string[];
};

export type SetQueueDefaultsResponse = {
  defaults?: JobDefaults;
};

export type GetKindRequest = {
  kind?: string;
};

export type GetKindResponse = {
  kind?: Kind;
};

export type SetKindDefaultsRequest = {
  kind?: string;
  set?: JobDefaults;
  clear?: string[];
};

export type SetKindDefaultsResponse = {
  defaults?: JobDefaults;
};

export type ListHeldOrdersRequest = {
  queue?: string;
  pageSize?: number;
  after?: string;
};

export type ListHeldOrdersResponse = {
  orders?: HeldOrder[];
  more?: boolean;
};

export type HeldOrder = {
  orderingKey: string;
  heldBy?: string;
  next?: string;
  waiting?: string;
};

export type ReleaseOrderRequest = {
  queue?: string;
  orderingKey?: string;
};

export type ReleaseOrderResponse = {
};

export type Tenant = {
  name: string;
  weight?: number;
  totals?: TenantTotals;
  scheduled?: string;
  available?: string;
  running?: string;
  retrying?: string;
  payloadBytesMax?: number;
  blocked?: string;
  quota?: Quota;
  bytes?: string;
  enqueueTokens?: number;
  concurrency?: number;
  priorityOrder?: PriorityOrder;
  aging?: Duration;
  guaranteedSlots?: number;
  runningSlots?: string;
  retention?: Retention;
  suspended?: string;
  backlogBytes?: string;
  load?: TenantLoad;
};

export type TenantLoad = {
  memoryBytes?: string;
  memoryByCause?: MemoryUse[];
  pacedJobs?: string;
  heldOrderingKeys?: string;
};

export type MemoryUse = {
  cause?: string;
  bytes?: string;
};

export type Quota = {
  jobsMax?: string;
  bytesMax?: string;
  enqueueRate?: RateLimit;
  schedulesMax?: number;
};

export type TenantTotals = {
  enqueued?: string;
  started?: string;
  succeeded?: string;
  dead?: string;
  cancelled?: string;
  expired?: string;
  failures?: string;
  crashes?: string;
  runTime?: Duration;
};

export type CreateTenantRequest = {
  tenant?: Tenant;
};

export type CreateTenantResponse = {
  tenant?: Tenant;
};

export type SuspendTenantRequest = {
  name?: string;
  note?: string;
  cancelRunning?: boolean;
};

export type SuspendTenantResponse = {
  tenant?: Tenant;
};

export type ResumeTenantRequest = {
  name?: string;
};

export type ResumeTenantResponse = {
  tenant?: Tenant;
};

export type PurgeTenantRequest = {
  name?: string;
};

export type PurgeTenantResponse = {
  left?: string;
  receipt?: PurgeReceipt;
};

export type PurgeReceipt = {
  liveJobs?: string;
  endedJobs?: string;
  keys?: string;
  limits?: string;
  at?: Timestamp;
  record?: AuditRecord;
};

export type UpdateTenantRequest = {
  name?: string;
  weight?: number;
  payloadBytesMax?: number;
  jobsMax?: string;
  bytesMax?: string;
  enqueueRate?: RateLimit;
  priorityOrder?: PriorityOrder;
  aging?: Duration;
  guaranteedSlots?: number;
  retention?: Retention;
  schedulesMax?: number;
};

export type UpdateTenantResponse = {
  tenant?: Tenant;
};

export type ListTenantsRequest = {
  consistency?: Consistency;
  pageSize?: number;
  after?: string;
  nameContains?: string;
  order?: TenantOrder;
};

export type TenantSums = {
  tenants?: string;
  available?: string;
  runningSlots?: string;
};

export type ListTenantsResponse = {
  tenants?: Tenant[];
  freshness?: Freshness;
  more?: boolean;
  sums?: TenantSums;
};

export type GetTenantRequest = {
  name?: string;
  consistency?: Consistency;
};

export type GetTenantResponse = {
  tenant?: Tenant;
  freshness?: Freshness;
};

export type GetStatusRequest = {
};

export type GetStatusResponse = {
  clusterId?: string;
  nodeId?: string;
  term?: string;
  leaderId?: string;
  lastLogIndex?: string;
  committedIndex?: string;
  appliedIndex?: string;
  members?: Member[];
  version?: string;
  scheduled?: string;
  available?: string;
  running?: string;
  retrying?: string;
  stateHash?: string;
  durability?: string;
  blocked?: string;
  membershipIndex?: string;
  joint?: boolean;
  change?: MembershipChange;
  lastChange?: MembershipChange;
  nextNodeId?: string;
  storage?: NodeStorage;
  memory?: JobsMemory;
  timeAheadMs?: string;
  backlog?: BacklogUsage;
  featureLevel?: number;
};

export type BacklogUsage = {
  usedBytes?: string;
  limitBytes?: string;
  residentJobs?: string;
  coldJobs?: string;
  coldBytes?: string;
};

export type JobsMemory = {
  usedBytes?: string;
  limitBytes?: string;
};

export type MembershipChange = {
  id?: string;
  change?: string;
  nodeId?: string;
  begunAt?: Timestamp;
  endedAt?: Timestamp;
  outcome?: MembershipChange_Outcome;
  reason?: string;
  stage?: string;
};

export type MembershipChange_Outcome = "OUTCOME_UNSPECIFIED" | "OUTCOME_UNDER_WAY" | "OUTCOME_ABORTING" | "OUTCOME_DONE" | "OUTCOME_UNDONE";

export type NodeStorage = {
  refilling?: boolean;
  room?: NodeStorage_Room;
  diskFreeBytes?: string;
  diskReserveBytes?: string;
};

export type NodeStorage_Room = "ROOM_UNSPECIFIED" | "ROOM_ENOUGH" | "ROOM_LOW" | "ROOM_OUT";

export type Member = {
  nodeId?: string;
  apiAddress?: string;
  peerAddress?: string;
  role?: Member_Role;
  matchedIndex?: string;
  reachable?: boolean;
  drained?: boolean;
  drainNote?: string;
  workerSessions?: number;
  clockAheadMs?: string;
};

export type Member_Role = "ROLE_UNSPECIFIED" | "ROLE_LEARNER" | "ROLE_FOLLOWER" | "ROLE_LEADER";

export type GetUpgradeRequest = {
};

export type GetUpgradeResponse = {
  level?: number;
  levelPossible?: number;
  members?: MemberLevel[];
};

export type MemberLevel = {
  nodeId?: string;
  version?: string;
  levelMax?: number;
};

export type UpgradeRequest = {
  level?: number;
};

export type UpgradeResponse = {
  level?: number;
  levelBefore?: number;
};

export type ResetClockRequest = {
};

export type ResetClockResponse = {
  aheadMs?: string;
};

export type GetLeaderRequest = {
};

export type GetLeaderResponse = {
  nodeId?: string;
  apiAddress?: string;
};

export type CreateJoinTokenRequest = {
  nodeId?: string;
  ttl?: Duration;
  learner?: boolean;
  replacesNodeId?: string;
  peerAddress?: string;
  apiAddress?: string;
};

export type CreateJoinTokenResponse = {
  token?: string;
  expiresAt?: Timestamp;
};

export type ListJoinTokensRequest = {
};

export type ListJoinTokensResponse = {
  tokens?: JoinToken[];
};

export type JoinToken = {
  nodeId?: string;
  createdAt?: Timestamp;
  expiresAt?: Timestamp;
  learner?: boolean;
  replacesNodeId?: string;
  peerAddress?: string;
  apiAddress?: string;
};

export type RevokeJoinTokenRequest = {
  nodeId?: string;
};

export type RevokeJoinTokenResponse = {
};

export type RemoveNodeRequest = {
  nodeId?: string;
};

export type RemoveNodeResponse = {
  changeId?: string;
};

export type PromoteNodeRequest = {
  nodeId?: string;
};

export type PromoteNodeResponse = {
  changeId?: string;
};

export type DemoteNodeRequest = {
  nodeId?: string;
};

export type DemoteNodeResponse = {
  changeId?: string;
};

export type SetNodeAddressRequest = {
  nodeId?: string;
  peerAddress?: string;
  apiAddress?: string;
};

export type SetNodeAddressResponse = {
  changeId?: string;
};

export type AbortChangeRequest = {
  changeId?: string;
  reason?: string;
};

export type AbortChangeResponse = {
};

export type DrainNodeRequest = {
  nodeId?: string;
  note?: string;
};

export type DrainNodeResponse = {
};

export type UndrainNodeRequest = {
  nodeId?: string;
};

export type UndrainNodeResponse = {
};

export type TransferLeaderRequest = {
  nodeId?: string;
};

export type TransferLeaderResponse = {
};

export type PriorityOrder = "PRIORITY_ORDER_UNSPECIFIED" | "PRIORITY_ORDER_AGING" | "PRIORITY_ORDER_STRICT" | "PRIORITY_ORDER_FIFO";

export type TenantOrder = "TENANT_ORDER_UNSPECIFIED" | "TENANT_ORDER_BUSIEST" | "TENANT_ORDER_TROUBLED" | "TENANT_ORDER_MEMORY";

export type AlertRule = {
  name: string;
  failureRate?: FailureRateCondition;
  deadJobs?: string;
  latency?: Duration;
  backlog?: string;
  noWorkers?: Duration;
  schedule?: ScheduleCondition;
  expiredJobs?: string;
  blockedKeys?: string;
  window?: Duration;
  queue?: string;
  kind?: string;
  grouping?: AlertGrouping;
  notify?: AlertDestination[];
  minDuration?: Duration;
  tenants?: string;
};

export type FailureRateCondition = {
  percent?: number;
  minAttempts?: number;
};

export type ScheduleCondition = {
  name?: string;
};

export type AlertDestination = {
  webhook?: string;
  kind?: string;
  queue?: string;
};

export type AlertRuleStatus = {
  tenant: string;
  rule: AlertRule;
  firing?: FiringAlert[];
  silencedUntil?: Timestamp;
  silenceNote?: string;
};

export type FiringAlert = {
  subject?: string;
  since?: Timestamp;
  summary?: string;
};

export type SetAlertRuleRequest = {
  rule?: AlertRule;
};

export type SetAlertRuleResponse = {
};

export type DeleteAlertRuleRequest = {
  name?: string;
};

export type DeleteAlertRuleResponse = {
};

export type ListAlertsRequest = {
  allTenants?: boolean;
  firingOnly?: boolean;
  consistency?: Consistency;
};

export type ListAlertsResponse = {
  rules?: AlertRuleStatus[];
  more?: boolean;
  webhooks?: string[];
  freshness?: Freshness;
};

export type SilenceAlertRuleRequest = {
  name?: string;
  duration?: Duration;
  note?: string;
};

export type SilenceAlertRuleResponse = {
};

export type TestAlertRuleRequest = {
  name?: string;
};

export type TestAlertRuleResponse = {
  jobIds?: string[];
};

export type AlertGrouping = "ALERT_GROUPING_UNSPECIFIED" | "ALERT_GROUPING_KIND" | "ALERT_GROUPING_QUEUE" | "ALERT_GROUPING_TOTAL";

export type AuditRecord = {
  number: string;
  at: Timestamp;
  caller?: string;
  keyId?: string;
  address?: string;
  action: string;
  tenant?: string;
  object?: string;
  refused?: string;
  count?: number;
  request?: string;
  requestId?: string;
  logIndex?: string;
  hash?: string;
  issuer?: string;
  subject?: string;
  previousHash?: string;
};

export type ListAuditRequest = {
  tenant?: string;
  caller?: string;
  action?: string;
  object?: string;
  from?: Timestamp;
  before?: Timestamp;
  oldestFirst?: boolean;
  pageSize?: number;
  after?: string;
};

export type ListAuditResponse = {
  records?: AuditRecord[];
  next?: string;
};

export type VerifyAuditRequest = {
  number?: string;
  hash?: string;
};

export type VerifyAuditResponse = {
  number?: string;
  hash?: string;
  more?: boolean;
  fault?: string;
};

export type GetAuditRequest = {
};

export type GetAuditResponse = {
  audit?: Audit;
};

export type Audit = {
  first?: string;
  last?: string;
  hash?: string;
  keep?: Duration;
  bytesMax?: string;
  bytes?: string;
};

export type SetAuditRequest = {
  keep?: Duration;
  bytesMax?: string;
};

export type SetAuditResponse = {
  audit?: Audit;
};

export type CreateBackupRequest = {
};

export type CreateBackupResponse = {
  progress?: BackupProgress;
  backup?: Backup;
};

export type BackupProgress = {
  step?: string;
  done?: string;
  total?: string;
};

export type Backup = {
  id?: string;
  logIndex?: string;
  stateHash?: string;
  files?: string;
  bytes?: string;
  newFiles?: string;
  newBytes?: string;
  liveJobs?: string;
  took?: Duration;
  signedBy?: string;
};

export type GetBackupStatusRequest = {
};

export type GetBackupStatusResponse = {
  nodeId?: string;
  location?: string;
  signedBy?: string;
  running?: boolean;
  lastId?: string;
  lastFinished?: Timestamp;
  lastLogIndex?: string;
  lastBytes?: string;
  lastNewBytes?: string;
  lastTook?: Duration;
  error?: string;
  interval?: Duration;
  archive?: ArchiveStatus;
  encryptedTo?: string;
};

export type ArchiveStatus = {
  active?: boolean;
  archivedIndex?: string;
  lagEntries?: string;
  lag?: Duration;
  lastSent?: Timestamp;
  gaps?: string;
  error?: string;
};

export type OpenBatchRequest = {
  id?: string;
  name?: string;
  parent?: string;
  onSuccess?: JobSpec;
  onComplete?: JobSpec;
  onFailure?: JobSpec;
};

export type OpenBatchResponse = {
  id?: string;
};

export type SealBatchRequest = {
  id?: string;
};

export type SealBatchResponse = {
};

export type ExtendBatchRequest = {
  jobId?: string;
  fence?: string;
  jobs?: JobSpec[];
};

export type ExtendBatchResponse = {
  jobs?: Enqueued[];
};

export type GetBatchRequest = {
  id?: string;
  checkRetry?: boolean;
};

export type GetBatchResponse = {
  batch: Batch;
  retryObstacle?: string;
};

export type ListBatchesRequest = {
  pageSize?: number;
  after?: string;
  parent?: string;
};

export type ListBatchesResponse = {
  batches?: Batch[];
  more?: boolean;
};

export type CancelBatchRequest = {
  id?: string;
  grace?: Duration;
};

export type CancelBatchResponse = {
  jobs?: string;
};

export type RetryBatchRequest = {
  id?: string;
};

export type RetryBatchResponse = {
  jobs?: string;
  redrive?: string;
};

export type Batch = {
  id: string;
  name?: string;
  state: BatchState;
  parent?: string;
  createdAt?: Timestamp;
  endedAt?: Timestamp;
  expectedEnd?: Timestamp;
  jobs?: string;
  pending?: string;
  succeeded?: string;
  dead?: string;
  cancelled?: string;
  expired?: string;
  retried?: string;
  pendingBatches?: number;
  onSuccess?: BatchCallback;
  onComplete?: BatchCallback;
  onFailure?: BatchCallback;
};

export type BatchCallback = {
  kind?: string;
  jobId?: string;
};

export type BatchState = "BATCH_STATE_UNSPECIFIED" | "BATCH_STATE_OPEN" | "BATCH_STATE_RUNNING" | "BATCH_STATE_SUCCEEDED" | "BATCH_STATE_FAILED" | "BATCH_STATE_CANCELLED" | "BATCH_STATE_CANCELLING";

export type DeadGroup = {
  id: string;
  jobs?: string;
  firstAt?: Timestamp;
  lastAt?: Timestamp;
  kind: string;
  error?: JobError;
  lastJobId?: string;
  commonMessage?: string;
  children?: boolean;
  tenants?: TenantJobs[];
  tenantCount?: string;
  lastJobTenant?: string;
};

export type TenantJobs = {
  tenant?: string;
  jobs?: string;
};

export type ListDeadGroupsRequest = {
  consistency?: Consistency;
  tenants?: string;
};

export type ListDeadGroupsResponse = {
  groups?: DeadGroup[];
  moreGroups?: string;
  moreJobs?: string;
  incomplete?: boolean;
  freshness?: Freshness;
};

export type StartRedriveRequest = {
  jobs?: EndedJobs;
  rate?: RateLimit;
  limit?: string;
  payload?: Payload;
  mergeJson?: string;
  keepSteps?: boolean;
  tenants?: string;
  skipSuperseded?: boolean;
};

export type StartRedriveResponse = {
  id?: string;
};

export type Redrive = {
  id: string;
  jobs?: EndedJobs;
  rate?: RateLimit;
  limit?: string;
  revived?: string;
  notRevived?: string;
  waits?: string;
  begunAt?: Timestamp;
  endedAt?: Timestamp;
  stopped?: boolean;
  skipped?: SkippedJobs[];
  replay?: boolean;
  tenants?: string;
  remainingTenants?: string[];
  remainingTenantCount?: string;
  warnings?: RedriveWarning[];
};

export type SkippedJobs = {
  reason?: string;
  jobs?: string;
  jobId?: string;
  message?: string;
};

export type ListRedrivesRequest = {
};

export type ListRedrivesResponse = {
  redrives?: Redrive[];
};

export type StopRedriveRequest = {
  id?: string;
};

export type StopRedriveResponse = {
};

export type PublishEventRequest = {
  name?: string;
  id?: string;
  payload?: Payload;
  metadata?: { [key: string]: string };
  key?: string;
  keepFor?: Duration;
};

export type PublishEventResponse = {
  id?: string;
  existed?: boolean;
  jobs?: EventJob[];
  woken?: number;
};

export type EventJob = {
  rule?: string;
  job?: Enqueued;
};

export type EventRule = {
  name: string;
  event: string;
  filter?: { [key: string]: string };
  job: JobSpec;
  matched?: string;
  matchedAt?: Timestamp;
};

export type SetEventRuleRequest = {
  rule?: EventRule;
};

export type SetEventRuleResponse = {
};

export type DeleteEventRuleRequest = {
  name?: string;
};

export type DeleteEventRuleResponse = {
};

export type ListEventRulesRequest = {
  pageSize?: number;
  after?: string;
};

export type ListEventRulesResponse = {
  rules?: EventRule[];
  more?: boolean;
};

export type Retention = {
  rules?: RetentionRule[];
};

export type RetentionRule = {
  kind?: string;
  state?: JobState;
  time?: Duration;
  queue?: string;
};

export type GetHistoryRequest = {
};

export type GetHistoryResponse = {
  history?: History;
};

export type History = {
  retention?: Retention;
  diskPercent?: number;
  bytesMax?: string;
  stoppedAt?: Timestamp;
  bytes?: string;
};

export type SetHistoryRequest = {
  retention?: Retention;
  diskPercent?: number;
  bytesMax?: string;
};

export type SetHistoryResponse = {
  history?: History;
};

export type EndedJobs = {
  queue?: string;
  kind?: string;
  states?: JobState[];
  endedFrom?: Timestamp;
  endedBefore?: Timestamp;
  tag?: string;
  correlationId?: string;
  group?: string;
  notRedriven?: boolean;
  asOf?: string;
  batch?: string;
  parent?: string;
  origin?: JobOrigin;
};

export type PurgeHistoryRequest = {
  jobs?: EndedJobs;
};

export type PurgeHistoryResponse = {
};

export type CountHistoryRequest = {
  jobs?: EndedJobs;
  pageToken?: string;
  purgeable?: boolean;
};

export type CountHistoryResponse = {
  jobs?: string;
  nextPageToken?: string;
  asOf?: string;
};

export type Record = {
  kind?: string;
  key?: string;
  payload?: Payload;
  restricted?: boolean;
  nonce?: string;
};

export type WriteRecordRequest = {
  record?: Record;
};

export type WriteRecordResponse = {
};

export type StoreRecordsRequest = {
  records?: JobSpec[];
  minRetention?: Duration;
  outliveCorrelated?: boolean;
};

export type StoreRecordsResponse = {
};

export type ReadRecordsRequest = {
  kind?: string;
  key?: string;
  cursor?: string;
  since?: Duration;
  wait?: Duration;
};

export type ReadRecordsResponse = {
  records?: Record[];
  cursor?: string;
};

export type Provisioning = {
  prefix?: string;
  template?: string;
};

export type Grant = {
  tenant?: string;
  role?: Role;
};

export type Key = {
  id?: string;
  name?: string;
  grants?: Grant[];
  createdAt?: Timestamp;
  expiresAt?: Timestamp;
  usedAt?: Timestamp;
  provisioning?: Provisioning;
};

export type CreateKeyRequest = {
  name?: string;
  grants?: Grant[];
  ttl?: Duration;
  provisioning?: Provisioning;
};

export type CreateKeyResponse = {
  secret?: string;
  key?: Key;
  sqs?: SqsCredentials;
};

export type SqsCredentials = {
  accessKeyId?: string;
  secretAccessKey?: string;
};

export type ListKeysRequest = {
  allTenants?: boolean;
  pageSize?: number;
  after?: string;
};

export type ListKeysResponse = {
  keys?: Key[];
  more?: boolean;
};

export type RevokeKeyRequest = {
  id?: string;
};

export type RevokeKeyResponse = {
};

export type GetCallerRequest = {
};

export type GetCallerResponse = {
  name?: string;
  tenant?: string;
  rights?: Right[];
  dashboardReadOnly?: boolean;
};

export type Role = "ROLE_UNSPECIFIED" | "ROLE_VIEWER" | "ROLE_PRODUCER" | "ROLE_WORKER" | "ROLE_OPERATOR" | "ROLE_TENANT_ADMIN" | "ROLE_CLUSTER_ADMIN" | "ROLE_AUDITOR" | "ROLE_APPLICATION" | "ROLE_PROVISIONER";

export type LimitKey = {
  key?: string;
  cost?: number;
};

export type Payload = {
  data?: string;
  contentType?: string;
  encoding?: Encoding;
  json?: Value;
  digest?: string;
  storedBytes?: string;
};

export type Backoff = {
  fixed?: FixedBackoff;
  linear?: LinearBackoff;
  exponential?: ExponentialBackoff;
  list?: ListBackoff;
};

export type FixedBackoff = {
  delay?: Duration;
};

export type LinearBackoff = {
  base?: Duration;
  cap?: Duration;
};

export type ExponentialBackoff = {
  base?: Duration;
  cap?: Duration;
  jitterPercent?: number;
};

export type ListBackoff = {
  delays?: Duration[];
};

export type Unique = {
  key?: string;
  until?: UniqueUntil;
  holdFor?: Duration;
  onConflict?: OnConflict;
  maxWait?: Duration;
};

export type JobSpec = {
  id?: string;
  queue?: string;
  kind?: string;
  schemaVersion?: number;
  payload?: Payload;
  priority?: Priority;
  runAt?: Timestamp;
  delay?: Duration;
  idempotencyKey?: string;
  maxAttempts?: number;
  maxCrashes?: number;
  backoff?: Backoff;
  attemptTimeout?: Duration;
  expiresIn?: Duration;
  requiredLabels?: { [key: string]: string };
  metadata?: { [key: string]: string };
  limitKeys?: LimitKey[];
  cost?: number;
  orderingKey?: string;
  orderingPolicy?: OrderingPolicy;
  preferredLabels?: { [key: string]: string };
  slots?: number;
  tenant?: string;
  nonce?: string;
  onCancel?: JobSpec;
  unique?: Unique;
  onFailure?: JobSpec;
  failOnTimeout?: boolean;
  tags?: string[];
  heartbeatTimeout?: Duration;
  deadline?: Duration;
  batch?: string;
  waitFor?: EventWait;
};

export type EventWait = {
  name?: string;
  key?: string;
  timeout?: Duration;
  runOnTimeout?: boolean;
  onlyNew?: boolean;
};

export type ReceivedEvent = {
  name?: string;
  id?: string;
  payload?: Payload;
};

export type EnqueueRequest = {
  job?: JobSpec;
};

export type EnqueueResponse = {
  job?: Enqueued;
};

export type Enqueued = {
  id?: string;
  state?: JobState;
  existed?: boolean;
};

export type EnqueueManyRequest = {
  jobs?: JobSpec[];
  allOrNothing?: boolean;
};

export type EnqueueManyResponse = {
  results?: EnqueueResult[];
};

export type EnqueueResult = {
  job?: Enqueued;
  error?: ItemError;
};

export type ItemError = {
  code?: number;
  reason?: string;
  message?: string;
  field?: string;
  retryAfter?: Duration;
  facts?: { [key: string]: string };
};

export type EnqueueStreamRequest = {
  sequence?: string;
  jobs?: JobSpec[];
  timeout?: Duration;
};

export type EnqueueStreamResponse = {
  sequence?: string;
  results?: EnqueueResult[];
  leader?: string;
};

export type Job = {
  id: string;
  tenant: string;
  queue: string;
  kind: string;
  schemaVersion?: number;
  payload?: Payload;
  priority?: Priority;
  state: JobState;
  enqueuedAt?: Timestamp;
  availableAt?: Timestamp;
  startedAt?: Timestamp;
  endedAt?: Timestamp;
  attempts?: number;
  maxAttempts?: number;
  crashes?: number;
  error?: JobError;
  result?: string;
  redrivenFrom?: string;
  idempotencyKey?: string;
  metadata?: { [key: string]: string };
  changedIndex?: string;
  maxCrashes?: number;
  limitKeys?: LimitKey[];
  cost?: number;
  orderingKey?: string;
  orderingPolicy?: OrderingPolicy;
  sequence?: string;
  firstSequence?: string;
  requiredLabels?: { [key: string]: string };
  preferredLabels?: { [key: string]: string };
  slots?: number;
  attemptError?: JobError;
  returns?: number;
  dataWithheld?: boolean;
  resultJson?: Value;
  redrivenAs?: string;
  schedule?: string;
  scheduledFor?: Timestamp;
  group?: string;
  backoff?: Backoff;
  attemptTimeout?: Duration;
  expiresIn?: Duration;
  runAt?: Timestamp;
  unique?: Unique;
  progress?: Progress;
  expectedEnd?: Timestamp;
  attemptHistory?: Attempt[];
  attemptsLeftOut?: number;
  cancelAsked?: boolean;
  cancelUntil?: Timestamp;
  cancelOutcome?: CancelOutcome;
  onCancel?: string;
  cancelledParent?: string;
  steps?: Step[];
  tags?: string[];
  heartbeatTimeout?: Duration;
  deadline?: Timestamp;
  suspectedStuck?: boolean;
  leaseUntil?: Timestamp;
  onCancelJob?: JobSpec;
  workflow?: string;
  workflowJob?: string;
  batch?: string;
  waitFor?: EventWait;
  event?: ReceivedEvent;
  origin?: JobOrigin;
  parent?: string;
  enqueuedBy?: string;
  checkpoint?: string;
  timeline?: StepRecord[];
  suspended?: boolean;
  suspensions?: number;
  parentStep?: string;
  generation?: number;
  unreadSignals?: number;
  successor?: string;
  onFailure?: string;
  onFailureJob?: JobSpec;
  failOnTimeout?: boolean;
};

export type Progress = {
  done?: string;
  total?: string;
  unit?: string;
  message?: string;
  at?: Timestamp;
};

export type Step = {
  name?: string;
  result?: string;
  position?: number;
  ordered?: boolean;
};

export type StepId = {
  name?: string;
  signalNumber?: number;
};

export type StepRecord = {
  name?: string;
  signalNumber?: number;
  type?: StepType;
  state?: StepState;
  position?: number;
  openedAt?: Timestamp;
  completedAt?: Timestamp;
  until?: Timestamp;
  awaited?: boolean;
  result?: string;
  resultJson?: Value;
  payload?: Payload;
  error?: JobError;
  messageId?: string;
  event?: string;
  eventKey?: string;
  childId?: string;
  childKind?: string;
  childState?: JobState;
  detached?: boolean;
  openedPosition?: number;
  ordered?: boolean;
  duration?: Duration;
  retried?: boolean;
  argumentsDigest?: string;
  unread?: boolean;
};

export type Attempt = {
  number: number;
  fence?: string;
  worker?: string;
  nodeId?: string;
  startedAt?: Timestamp;
  endedAt?: Timestamp;
  end?: AttemptEnd;
  error?: JobError;
  log?: JobLog;
  build?: string;
  suspended?: boolean;
};

export type JobLog = {
  before?: string;
  lines?: LogLine[];
};

export type LogLine = {
  at?: Timestamp;
  text?: string;
};

export type JobError = {
  class?: string;
  message?: string;
  details?: string;
};

export type Freshness = {
  appliedIndex?: string;
  age?: Duration;
  appliedAt?: Timestamp;
  nodeId?: string;
};

export type GetJobRequest = {
  id?: string;
  consistency?: Consistency;
};

export type GetJobResponse = {
  job?: Job;
  freshness?: Freshness;
};

export type ExplainJobRequest = {
  id?: string;
  consistency?: Consistency;
};

export type ExplainJobResponse = {
  job: Job;
  reasons?: WaitReason[];
  holder?: AttemptHolder;
  position?: LanePosition;
  share?: TenantShare;
  workers?: WorkerMatch;
  expectedStart?: Timestamp;
  freshness?: Freshness;
  gatherer?: AttemptHolder;
  backlog?: Backlog;
  routing?: RoutingProblem;
  abandoned?: AbandonedAttempt[];
};

export type AbandonedAttempt = {
  jobId?: string;
  fence?: string;
  tenant?: string;
  kind?: string;
  slots?: number;
  holder?: AttemptHolder;
};

export type RoutingProblem = {
  cause?: RoutingProblem_Cause;
  kind?: string;
  build?: string;
  fallbackAt?: Timestamp;
  reason?: string;
  remedy?: string;
};

export type RoutingProblem_Cause = "CAUSE_UNSPECIFIED" | "CAUSE_OTHER_QUEUES" | "CAUSE_NO_STABLE_WORKER" | "CAUSE_ROLLED_BACK" | "CAUSE_AWAITING_FALLBACK";

export type Backlog = {
  before?: string;
  wait?: Duration;
  atLeast?: boolean;
};

export type WaitReason = {
  notDue?: NotDue;
  ordering?: OrderingWait;
  noWorker?: NoWorker;
  paused?: Paused;
  limit?: LimitWait;
  noSlot?: NoSlot;
  uniqueKey?: UniqueKeyWait;
  parents?: ParentsWait;
  event?: EventMissing;
  steps?: StepsWait;
  memory?: MemoryWait;
  backlog?: BacklogWait;
  rollout?: RolloutWait;
};

export type MemoryWait = {
};

export type BacklogWait = {
};

export type RolloutWait = {
  build?: string;
};

export type NotDue = {
  at?: Timestamp;
  backoff?: boolean;
};

export type OrderingWait = {
  orderingKey?: string;
  heldBy?: string;
  first?: string;
  firstState?: JobState;
  before?: string;
  atLeast?: boolean;
};

export type UniqueKeyWait = {
  key?: string;
  holder?: string;
  holderState?: JobState;
  until?: Timestamp;
};

export type ParentsWait = {
  count?: number;
  first?: WaitedJob[];
};

export type EventMissing = {
  wait: EventWait;
  until?: Timestamp;
};

export type StepsWait = {
  remaining?: number;
  pending?: number;
  first?: StepRecord[];
  recheckAt?: Timestamp;
  rechecks?: number;
  linger?: Duration;
  busy?: string;
};

export type WaitedJob = {
  id: string;
  state?: JobState;
};

export type NoWorker = {
};

export type Paused = {
  level: LimitLevel;
  name?: string;
  note?: string;
};

export type LimitWait = {
  level: LimitLevel;
  name?: string;
  cause?: LimitWait_Cause;
  opensAt?: Timestamp;
  rule?: Limit;
  cost?: number;
  tokens?: number;
  running?: string;
  waiting?: string;
  parked?: boolean;
  holders?: string[];
};

export type LimitWait_Cause = "CAUSE_UNSPECIFIED" | "CAUSE_FULL" | "CAUSE_RATE" | "CAUSE_THROTTLED" | "CAUSE_TOO_COSTLY";

export type NoSlot = {
};

export type AttemptHolder = {
  sessionId?: string;
  worker?: string;
  nodeId?: string;
};

export type LanePosition = {
  before?: string;
  approximate?: boolean;
  available?: string;
  atLeast?: boolean;
};

export type TenantShare = {
  weight?: number;
  tenants?: string;
  weights?: string;
  before?: string;
  queueWeight?: number;
  queueWeights?: string;
  beforeByGuarantee?: string;
  guaranteedSlots?: number;
  runningSlots?: string;
};

export type WorkerMatch = {
  open?: string;
  tenant?: string;
  queue?: string;
  kind?: string;
  version?: string;
  accept?: string;
  quiet?: string;
  running?: string;
  free?: string;
  labels?: string;
  mostFree?: string;
  otherBuild?: string;
};

export type ListUnroutableRequest = {
  consistency?: Consistency;
};

export type ListUnroutableResponse = {
  groups?: UnroutableJobs[];
  more?: boolean;
  freshness?: Freshness;
};

export type UnroutableJobs = {
  queue: string;
  kind: string;
  schemaVersion?: number;
  requiredLabels?: { [key: string]: string };
  jobs?: string;
  oldestWait?: Duration;
  workers?: WorkerMatch;
  slots?: number;
  routing?: RoutingProblem;
};

export type ListJobsRequest = {
  queue?: string;
  kind?: string;
  states?: JobState[];
  pageSize?: number;
  pageToken?: string;
  consistency?: Consistency;
  endedFrom?: Timestamp;
  endedBefore?: Timestamp;
  tag?: string;
  correlationId?: string;
  group?: string;
  notRedriven?: boolean;
  suspectedStuck?: boolean;
  batch?: string;
  parent?: string;
  origin?: JobOrigin;
  includeData?: boolean;
  unreadSignals?: boolean;
};

export type ListJobsResponse = {
  jobs?: Job[];
  nextPageToken?: string;
  freshness?: Freshness;
  dataIncluded?: boolean[];
};

export type SetPriorityRequest = {
  ids?: string[];
  filter?: JobFilter;
  priority?: Priority;
  pageToken?: string;
};

export type JobFilter = {
  queue?: string;
  kind?: string;
  states?: JobState[];
  tag?: string;
  correlationId?: string;
  batch?: string;
  parent?: string;
  origin?: JobOrigin;
};

export type SetPriorityResponse = {
  changed?: number;
  notLive?: string[];
  nextPageToken?: string;
};

export type CancelJobRequest = {
  id?: string;
  grace?: Duration;
};

export type CancelJobResponse = {
  state?: JobState;
};

export type CancelJobsRequest = {
  ids?: string[];
  filter?: JobFilter;
  grace?: Duration;
  dryRun?: boolean;
  pageToken?: string;
};

export type CancelJobsResponse = {
  cancelled?: number;
  running?: number;
  states?: JobState[];
  nextPageToken?: string;
  startedAt?: Timestamp;
};

export type SetCancelGraceRequest = {
  level?: LimitLevel;
  name?: string;
  grace?: Duration;
};

export type SetCancelGraceResponse = {
};

export type ListCancelGracesRequest = {
};

export type ListCancelGracesResponse = {
  graces?: CancelGrace[];
};

export type CancelGrace = {
  level?: LimitLevel;
  name?: string;
  grace?: Duration;
};

export type RedriveJobRequest = {
  id?: string;
  newId?: string;
  fromStep?: string;
  keepSteps?: boolean;
};

export type RedriveJobResponse = {
  job?: Enqueued;
  warnings?: RedriveWarning[];
};

export type RedriveWarning = {
  reason?: string;
  jobs?: string;
  jobId?: string;
  message?: string;
};

export type SignalJobRequest = {
  id?: string;
  name?: string;
  payload?: Payload;
  signalId?: string;
};

export type SignalJobResponse = {
  jobId?: string;
  signalNumber?: number;
  existed?: boolean;
};

export type SignalWithStartRequest = {
  job?: JobSpec;
  name?: string;
  payload?: Payload;
  signalId?: string;
};

export type SignalWithStartResponse = {
  jobId?: string;
  started?: boolean;
  existed?: boolean;
};

export type WaitJobRequest = {
  id?: string;
};

export type WaitJobResponse = {
  job?: Job;
};

export type WatchJobRequest = {
  id?: string;
};

export type WatchJobResponse = {
  job?: Job;
};

export type RunJobsNowRequest = {
  ids?: string[];
  filter?: JobFilter;
  dryRun?: boolean;
  pageToken?: string;
};

export type RunJobsNowResponse = {
  changed?: number;
  refused?: RefusedJob[];
  nextPageToken?: string;
};

export type RefusedJob = {
  id?: string;
  error?: ItemError;
};

export type DeleteJobsRequest = {
  ids?: string[];
};

export type DeleteJobsResponse = {
  deleted?: number;
  refused?: RefusedJob[];
};

export type WatchJobsRequest = {
  filter?: JobFilter;
};

export type WatchJobsResponse = {
  job?: Job;
  missed?: boolean;
};

export type JobState = "JOB_STATE_UNSPECIFIED" | "JOB_STATE_SCHEDULED" | "JOB_STATE_BLOCKED" | "JOB_STATE_AVAILABLE" | "JOB_STATE_RUNNING" | "JOB_STATE_RETRYING" | "JOB_STATE_SUCCEEDED" | "JOB_STATE_DEAD" | "JOB_STATE_CANCELLED" | "JOB_STATE_EXPIRED";

export type Priority = "PRIORITY_UNSPECIFIED" | "PRIORITY_CRITICAL" | "PRIORITY_HIGH" | "PRIORITY_NORMAL" | "PRIORITY_LOW" | "PRIORITY_BULK";

export type Encoding = "ENCODING_UNSPECIFIED" | "ENCODING_ZSTD";

export type OrderingPolicy = "ORDERING_POLICY_UNSPECIFIED" | "ORDERING_POLICY_SKIP_DEAD" | "ORDERING_POLICY_STRICT";

export type UniqueUntil = "UNIQUE_UNTIL_UNSPECIFIED" | "UNIQUE_UNTIL_FINISHED" | "UNIQUE_UNTIL_STARTED";

export type OnConflict = "ON_CONFLICT_UNSPECIFIED" | "ON_CONFLICT_REJECT" | "ON_CONFLICT_RETURN_EXISTING" | "ON_CONFLICT_REPLACE" | "ON_CONFLICT_DEBOUNCE" | "ON_CONFLICT_SUPERSEDE";

export type JobOrigin = "JOB_ORIGIN_UNSPECIFIED" | "JOB_ORIGIN_API" | "JOB_ORIGIN_REDRIVE" | "JOB_ORIGIN_CANCEL" | "JOB_ORIGIN_SCHEDULE" | "JOB_ORIGIN_PARENT" | "JOB_ORIGIN_CALLBACK" | "JOB_ORIGIN_EVENT" | "JOB_ORIGIN_REPLAY" | "JOB_ORIGIN_ALERT";

export type StepType = "STEP_TYPE_UNSPECIFIED" | "STEP_TYPE_FUNCTION" | "STEP_TYPE_TIMER" | "STEP_TYPE_EVENT" | "STEP_TYPE_CHILD" | "STEP_TYPE_SIGNAL";

export type StepState = "STEP_STATE_UNSPECIFIED" | "STEP_STATE_PENDING" | "STEP_STATE_SUCCEEDED" | "STEP_STATE_FAILED" | "STEP_STATE_TIMED_OUT";

export type AttemptEnd = "ATTEMPT_END_UNSPECIFIED" | "ATTEMPT_END_SUCCEEDED" | "ATTEMPT_END_FAILED" | "ATTEMPT_END_TIMED_OUT" | "ATTEMPT_END_CRASHED" | "ATTEMPT_END_HANDED_BACK" | "ATTEMPT_END_SNOOZED" | "ATTEMPT_END_THROTTLED" | "ATTEMPT_END_CANCELLED" | "ATTEMPT_END_GRACE_OVER" | "ATTEMPT_END_WORKER_LEFT";

export type CancelOutcome = "CANCEL_OUTCOME_UNSPECIFIED" | "CANCEL_OUTCOME_CANCELLED" | "CANCEL_OUTCOME_SUCCEEDED" | "CANCEL_OUTCOME_UNKNOWN";

export type Consistency = "CONSISTENCY_UNSPECIFIED" | "CONSISTENCY_STALE";

export type RateLimit = {
  count?: number;
  period?: Duration;
  burst?: number;
};

export type Limit = {
  level?: LimitLevel;
  tenants?: string;
  names?: string;
  rate?: RateLimit;
  concurrency?: number;
  unlimited?: boolean;
  note?: string;
  use?: LimitUse;
  shared?: boolean;
};

export type LimitUse = {
  names?: string;
  running?: string;
  waiting?: string;
  closed?: string;
};

export type SetLimitRequest = {
  limit?: Limit;
};

export type SetLimitResponse = {
  limit?: Limit;
};

export type DeleteLimitRequest = {
  level?: LimitLevel;
  tenants?: string;
  names?: string;
  shared?: boolean;
};

export type DeleteLimitResponse = {
};

export type ListLimitsRequest = {
  allTenants?: boolean;
};

export type ListLimitsResponse = {
  limits?: Limit[];
  sharedLimits?: Limit[];
};

export type ExplainLimitRequest = {
  level?: LimitLevel;
  name?: string;
};

export type ExplainLimitResponse = {
  rules?: Limit[];
  tokens?: number;
  running?: string;
  waiting?: string;
  state?: ExplainLimitResponse_State;
  opensAt?: Timestamp;
  holders?: string[];
  waiters?: string[];
  tooCostly?: string[];
  shared?: ExplainLimitResponse[];
};

export type ExplainLimitResponse_State = "STATE_UNSPECIFIED" | "STATE_OPEN" | "STATE_FULL" | "STATE_SHUT" | "STATE_THROTTLED" | "STATE_PAUSED";

export type OpenLimitKeyRequest = {
  key?: string;
};

export type OpenLimitKeyResponse = {
};

export type LimitLevel = "LIMIT_LEVEL_UNSPECIFIED" | "LIMIT_LEVEL_CLUSTER" | "LIMIT_LEVEL_TENANT" | "LIMIT_LEVEL_QUEUE" | "LIMIT_LEVEL_KIND" | "LIMIT_LEVEL_KEY";

export type QueryStatsRequest = {
  since?: Duration;
  from?: Timestamp;
  to?: Timestamp;
  queue?: string;
  kind?: string;
  allTenants?: boolean;
  groupBy?: StatsDimension[];
  withPoints?: boolean;
  limit?: number;
  consistency?: Consistency;
};

export type QueryStatsResponse = {
  from?: Timestamp;
  to?: Timestamp;
  step?: Duration;
  groups?: StatsGroup[];
  moreGroups?: string;
  incomplete?: boolean;
  freshness?: Freshness;
};

export type StatsGroup = {
  tenant?: string;
  queue?: string;
  kind?: string;
  other?: boolean;
  depth?: Depth;
  total?: Activity;
  points?: Activity[];
  lastFailure?: RecentFailure;
  failingSince?: Timestamp;
};

export type Depth = {
  available?: string;
  running?: string;
  delayed?: string;
  oldestWait?: Duration;
  unroutable?: string;
  paused?: string;
};

export type Activity = {
  from: Timestamp;
  enqueued?: string;
  started?: string;
  succeeded?: string;
  failed?: string;
  dead?: string;
  cancelled?: string;
  expired?: string;
  throughput?: number | "NaN" | "Infinity" | "-Infinity";
  failureRate?: number | "NaN" | "Infinity" | "-Infinity";
  wait?: Percentiles;
  run?: Percentiles;
};

export type Percentiles = {
  mean?: Duration;
  p50?: Duration;
  p95?: Duration;
  p99?: Duration;
  max?: Duration;
};

export type RecentFailure = {
  at?: Timestamp;
  jobId?: string;
  class?: string;
};

export type GetScalingAdviceRequest = {
  queue?: string;
  kind?: string;
  allTenants?: boolean;
  targetWait?: Duration;
  slotsPerWorker?: number;
};

export type GetScalingAdviceResponse = {
  workers?: number;
  slots?: number;
  slotsPerWorker?: number;
  arrivalRate?: number | "NaN" | "Infinity" | "-Infinity";
  meanRun?: Duration;
  backlog?: string;
  running?: string;
  limited?: boolean;
};

export type FindJobsRequest = {
  idempotencyKey?: string;
  uniqueKey?: string;
  idSuffix?: string;
  list?: ListJobsRequest;
};

export type FindJobsResponse = {
  jobs?: Job[];
  nextPageToken?: string;
};

export type ListPausesRequest = {
};

export type ListPausesResponse = {
  pauses?: Pause[];
};

export type Pause = {
  target?: string;
  name?: string;
  by?: string;
  at?: Timestamp;
};

export type SetDebugRequest = {
  jobId?: string;
  kind?: string;
  duration?: Duration;
};

export type SetDebugResponse = {
};

export type ListDebugKindsRequest = {
};

export type ListDebugKindsResponse = {
  kinds?: DebugKind[];
};

export type DebugKind = {
  kind?: string;
  until?: Timestamp;
};

export type StatsDimension = "STATS_DIMENSION_UNSPECIFIED" | "STATS_DIMENSION_TENANT" | "STATS_DIMENSION_QUEUE" | "STATS_DIMENSION_KIND";

export type PatternTarget = {
  level?: LimitLevel;
  name?: string;
  tenants?: string;
};

export type PauseByPatternRequest = {
  target?: PatternTarget;
  note?: string;
};

export type PauseByPatternResponse = {
  tenantCount?: string;
};

export type ResumeByPatternRequest = {
  target?: PatternTarget;
};

export type ResumeByPatternResponse = {
  tenantCount?: string;
};

export type SetDefaultsByPatternRequest = {
  target?: PatternTarget;
  set?: JobDefaults;
  clear?: string[];
};

export type SetDefaultsByPatternResponse = {
  defaults?: JobDefaults;
  tenantCount?: string;
};

export type ListPatternSettingsRequest = {
};

export type ListPatternSettingsResponse = {
  settings?: PatternSettings[];
};

export type PatternSettings = {
  target?: PatternTarget;
  pausedAt?: Timestamp;
  pausedBy?: string;
  note?: string;
  defaults?: JobDefaults;
};

export type CopyJobRequest = {
  id?: string;
  newId?: string;
  kind?: string;
  queue?: string;
  priority?: Priority;
  payload?: Payload;
};

export type CopyJobResponse = {
  job?: Enqueued;
};

export type ReplayJobsRequest = {
  ids?: string[];
};

export type ReplayJobsResponse = {
  jobs?: Replayed[];
};

export type Replayed = {
  originalId?: string;
  id?: string;
  reason?: string;
  message?: string;
};

export type StartReplayRequest = {
  jobs?: EndedJobs;
  rate?: RateLimit;
  limit?: string;
  includeOlder?: boolean;
  tenants?: string;
};

export type StartReplayResponse = {
  id?: string;
};

export type Right = "RIGHT_UNSPECIFIED" | "RIGHT_FIND" | "RIGHT_READ" | "RIGHT_ENQUEUE" | "RIGHT_CANCEL" | "RIGHT_WORK" | "RIGHT_OPERATE" | "RIGHT_LIMIT" | "RIGHT_READ_KEYS" | "RIGHT_MANAGE_KEYS" | "RIGHT_READ_CLUSTER" | "RIGHT_MANAGE_TENANTS" | "RIGHT_MANAGE_CLUSTER" | "RIGHT_AUDIT" | "RIGHT_AUTOMATE" | "RIGHT_READ_PAYLOADS" | "RIGHT_CREATE_TENANTS";

export type RolloutTarget = {
  kind?: string;
  queue?: string;
  allTenants?: boolean;
};

export type SetRolloutRequest = {
  target?: RolloutTarget;
  build?: string;
  percent?: number;
  tenants?: TenantList;
  fallbackAfter?: Duration;
  maxFailurePercent?: number;
  minAttempts?: number;
  stableFallback?: boolean;
};

export type TenantList = {
  names?: string[];
};

export type SetRolloutResponse = {
  rollout?: Rollout;
};

export type PromoteRolloutRequest = {
  target?: RolloutTarget;
};

export type PromoteRolloutResponse = {
  rollout?: Rollout;
};

export type RollBackRolloutRequest = {
  target?: RolloutTarget;
};

export type RollBackRolloutResponse = {
  rollout?: Rollout;
};

export type DeleteRolloutRequest = {
  target?: RolloutTarget;
};

export type DeleteRolloutResponse = {
};

export type ListRolloutsRequest = {
  consistency?: Consistency;
};

export type ListRolloutsResponse = {
  rollouts?: Rollout[];
  freshness?: Freshness;
};

export type Rollout = {
  target: RolloutTarget;
  build: string;
  state: RolloutState;
  percent?: number;
  tenants?: string[];
  fallbackAfter?: Duration;
  maxFailurePercent?: number;
  minAttempts?: number;
  startedAt?: Timestamp;
  endedAt?: Timestamp;
  automatic?: boolean;
  builds?: BuildResults[];
  rejectedBuilds?: string[];
  stableFallback?: boolean;
  problems?: RoutingProblem[];
};

export type BuildResults = {
  build?: string;
  workers?: string;
  succeeded?: string;
  failed?: string;
  failureRate?: number | "NaN" | "Infinity" | "-Infinity";
  run?: Percentiles;
};

export type RolloutState = "ROLLOUT_STATE_UNSPECIFIED" | "ROLLOUT_STATE_ACTIVE" | "ROLLOUT_STATE_PROMOTED" | "ROLLOUT_STATE_ROLLED_BACK";

export type CatchUp = {
  policy?: CatchUp_Policy;
  within?: Duration;
  max?: number;
};

export type CatchUp_Policy = "POLICY_UNSPECIFIED" | "POLICY_NONE" | "POLICY_LAST" | "POLICY_ALL";

export type Schedule = {
  name: string;
  cron?: string;
  every?: Duration;
  zone?: string;
  startsAt?: Timestamp;
  endsAt?: Timestamp;
  jitter?: Duration;
  except?: string[];
  overlap?: OverlapPolicy;
  catchUp?: CatchUp;
  job?: JobSpec;
  paused?: boolean;
  note?: string;
  createdAt?: Timestamp;
  next?: Timestamp;
  live?: string[];
  waiting?: number;
  lastRun?: FinishedRun;
  ticks?: ScheduleTick[];
};

export type ScheduleTick = {
  instant: Timestamp;
  last?: Timestamp;
  count?: number;
  decidedAt?: Timestamp;
  outcome?: ScheduleTick_Outcome;
  cause?: ScheduleTick_Cause;
  reason?: string;
  jobId?: string;
  jobState?: JobState;
};

export type ScheduleTick_Outcome = "OUTCOME_UNSPECIFIED" | "OUTCOME_FIRED" | "OUTCOME_MISSED" | "OUTCOME_OVERLAPPED" | "OUTCOME_REPLACED" | "OUTCOME_PAUSED" | "OUTCOME_REFUSED";

export type ScheduleTick_Cause = "CAUSE_UNSPECIFIED" | "CAUSE_TRIGGER" | "CAUSE_BACKFILL";

export type CreateScheduleRequest = {
  schedule?: Schedule;
};

export type CreateScheduleResponse = {
  schedule?: Schedule;
};

export type UpdateScheduleRequest = {
  schedule?: Schedule;
  createMissing?: boolean;
  dryRun?: boolean;
};

export type UpdateScheduleResponse = {
  schedule?: Schedule;
  created?: boolean;
  changed?: string[];
};

export type DeleteScheduleRequest = {
  name?: string;
};

export type DeleteScheduleResponse = {
};

export type GetScheduleRequest = {
  name?: string;
};

export type GetScheduleResponse = {
  schedule?: Schedule;
};

export type ListSchedulesRequest = {
  pageSize?: number;
  after?: string;
};

export type ListSchedulesResponse = {
  schedules?: Schedule[];
  more?: boolean;
};

export type PauseScheduleRequest = {
  name?: string;
  note?: string;
};

export type PauseScheduleResponse = {
};

export type ResumeScheduleRequest = {
  name?: string;
};

export type ResumeScheduleResponse = {
};

export type TriggerScheduleRequest = {
  name?: string;
};

export type TriggerScheduleResponse = {
  job?: Enqueued;
};

export type BackfillScheduleRequest = {
  name?: string;
  from?: Timestamp;
  until?: Timestamp;
};

export type BackfillScheduleResponse = {
  runs?: number;
};

export type StopBackfillRequest = {
  name?: string;
};

export type StopBackfillResponse = {
  runs?: number;
};

export type PreviewScheduleRequest = {
  name?: string;
  schedule?: Schedule;
  after?: Timestamp;
  count?: number;
};

export type PreviewScheduleResponse = {
  instants?: ScheduledInstant[];
  zoneRules?: string;
};

export type ScheduledInstant = {
  at?: Timestamp;
  local?: string;
};

export type Calendar = {
  name?: string;
  days?: string[];
};

export type SetCalendarRequest = {
  calendar?: Calendar;
};

export type SetCalendarResponse = {
};

export type DeleteCalendarRequest = {
  name?: string;
};

export type DeleteCalendarResponse = {
};

export type ListCalendarsRequest = {
};

export type ListCalendarsResponse = {
  calendars?: Calendar[];
};

export type FinishedRun = {
  jobId: string;
  state: JobState;
  at?: Timestamp;
};

export type OverlapPolicy = "OVERLAP_POLICY_UNSPECIFIED" | "OVERLAP_POLICY_SKIP" | "OVERLAP_POLICY_BUFFER_ONE" | "OVERLAP_POLICY_BUFFER_ALL" | "OVERLAP_POLICY_CANCEL_RUNNING" | "OVERLAP_POLICY_ALLOW";

export type GetStatsRequest = {
  since?: Duration;
  allTenants?: boolean;
  consistency?: Consistency;
};

export type GetStatsResponse = {
  step?: Duration;
  points?: StatsPoint[];
  freshness?: Freshness;
};

export type StatsPoint = {
  from?: Timestamp;
  enqueued?: string;
  started?: string;
  succeeded?: string;
  failed?: string;
  dead?: string;
  cancelled?: string;
  expired?: string;
  meanWait?: Duration;
  longestWait?: Duration;
  atLeast?: boolean;
};

export type Prices = {
  currency?: string;
  millionJobs?: number | "NaN" | "Infinity" | "-Infinity";
  millionAttempts?: number | "NaN" | "Infinity" | "-Infinity";
  slotHour?: number | "NaN" | "Infinity" | "-Infinity";
  payloadGib?: number | "NaN" | "Infinity" | "-Infinity";
  storedGibDay?: number | "NaN" | "Infinity" | "-Infinity";
};

export type GetUsageRequest = {
  from?: string;
  to?: string;
  allTenants?: boolean;
  kind?: string;
  groupBy?: UsageDimension[];
  pageSize?: number;
  offset?: number;
  consistency?: Consistency;
};

export type GetUsageResponse = {
  from?: string;
  to?: string;
  prices?: Prices;
  rows?: UsageRow[];
  moreRows?: string;
  total?: UsageRow;
  waste?: Waste[];
  asOf?: Timestamp;
  freshness?: Freshness;
};

export type UsageRow = {
  tenant?: string;
  kind?: string;
  day?: string;
  jobs?: string;
  attempts?: string;
  slotSeconds?: number | "NaN" | "Infinity" | "-Infinity";
  payloadBytes?: string;
  storedByteDays?: number | "NaN" | "Infinity" | "-Infinity";
  cost?: number | "NaN" | "Infinity" | "-Infinity";
  costPerJob?: number | "NaN" | "Infinity" | "-Infinity";
  projectedCost?: number | "NaN" | "Infinity" | "-Infinity";
};

export type Waste = {
  cause?: WasteCause;
  tenant?: string;
  kind?: string;
  count?: string;
  slotSeconds?: number | "NaN" | "Infinity" | "-Infinity";
  bytes?: string;
  cost?: number | "NaN" | "Infinity" | "-Infinity";
};

export type GetPricesRequest = {
};

export type GetPricesResponse = {
  prices?: Prices;
};

export type SetPricesRequest = {
  prices?: Prices;
};

export type SetPricesResponse = {
  prices?: Prices;
};

export type GetHistoryQuotaRequest = {
};

export type GetHistoryQuotaResponse = {
  bytesMax?: string;
};

export type SetHistoryQuotaRequest = {
  name?: string;
  bytesMax?: string;
};

export type SetHistoryQuotaResponse = {
};

export type UsageDimension = "USAGE_DIMENSION_UNSPECIFIED" | "USAGE_DIMENSION_TENANT" | "USAGE_DIMENSION_KIND" | "USAGE_DIMENSION_DAY";

export type WasteCause = "WASTE_CAUSE_UNSPECIFIED" | "WASTE_CAUSE_FAILED_ATTEMPTS" | "WASTE_CAUSE_REPEATED_ATTEMPTS" | "WASTE_CAUSE_OVERSIZED_PAYLOADS" | "WASTE_CAUSE_IDLE_SLOTS";

export type CreateWatchTokenRequest = {
  jobId?: string;
  batchId?: string;
  workflowId?: string;
  ttl?: Duration;
  allowCancel?: boolean;
};

export type CreateWatchTokenResponse = {
  token?: string;
  expiresAt?: Timestamp;
};

export type WorkRequest = {
  hello?: WorkerHello;
  work?: WorkerFrame;
};

export type WorkerHello = {
  name?: string;
  tenants?: string[];
  queues?: string[];
  kinds?: WorkerKind[];
  labels?: { [key: string]: string };
  sessionTtl?: Duration;
  slots?: number;
  messageBytesMax?: number;
  confirmsStarts?: boolean;
  reconnectGrace?: Duration;
  resume?: WorkerResume;
  reportsSignals?: boolean;
};

export type WorkerResume = {
  token?: string;
  sequence?: number;
  leases?: HeldLease[];
};

export type HeldLease = {
  jobId?: string;
  fence?: string;
};

export type WorkerKind = {
  kind: string;
  minVersion?: number;
  maxVersion?: number;
};

export type WorkerFrame = {
  reports?: AttemptReport[];
  credits?: number;
  quiet?: boolean;
  bye?: boolean;
  notes?: JobNote[];
  abandoned?: AbandonedAttempts;
};

export type AbandonedAttempts = {
  attempts?: AbandonedAttempt[];
};

export type JobNote = {
  jobId?: string;
  fence?: string;
  checkpoint?: string;
  progress?: Progress;
  checkpointJson?: Value;
  sequence?: string;
  log?: JobLog;
};

export type HeartbeatRequest = {
  note?: JobNote;
};

export type HeartbeatResponse = {
  cancelAsked?: boolean;
  timeLeft?: Duration;
};

export type AttemptReport = {
  jobId?: string;
  fence?: string;
  succeeded?: Succeeded;
  failed?: Failed;
  preempted?: Preempted;
  snoozed?: Snoozed;
  cancelled?: AttemptCancelled;
  throttled?: Throttled;
  suspended?: Suspended;
  continued?: Continued;
};

export type Succeeded = {
  result?: string;
  resultJson?: Value;
  children?: JobSpec[];
  readSignals?: ReadSignals;
};

export type ReadSignals = {
  signals?: StepId[];
};

export type Continued = {
  payload?: Payload;
  schemaVersion?: number;
  children?: JobSpec[];
  readSignals?: ReadSignals;
  metadata?: { [key: string]: string };
  unreadEvents?: string[];
};

export type Failed = {
  error?: JobError;
  notRetryable?: boolean;
  retryAfter?: Duration;
  crashed?: boolean;
  failedSteps?: string[];
};

export type Suspended = {
  steps?: StepId[];
  count?: number;
  linger?: Duration;
  recheckAfter?: Duration;
  busy?: string;
};

export type Preempted = {
};

export type Snoozed = {
  delay?: Duration;
  error?: JobError;
};

export type AttemptCancelled = {
};

export type Throttled = {
  key?: string;
  retryAfter?: Duration;
  error?: JobError;
};

export type WorkResponse = {
  welcome?: WorkerWelcome;
  work?: NodeFrame;
};

export type WorkerWelcome = {
  sessionId?: string;
  nodeId?: string;
  sessionTtl?: Duration;
  resumeToken?: string;
  resumed?: boolean;
};

export type NodeFrame = {
  jobs?: LeasedJob[];
  acks?: ReportAck[];
  stops?: StopAttempt[];
  goElsewhere?: boolean;
  drained?: boolean;
};

export type LeasedJob = {
  id?: string;
  tenant?: string;
  queue?: string;
  kind?: string;
  schemaVersion?: number;
  payload?: Payload;
  metadata?: { [key: string]: string };
  fence?: string;
  attempt?: number;
  deadline?: Timestamp;
  availableAt?: Timestamp;
  maxAttempts?: number;
  limitKeys?: string[];
  orderingKey?: string;
  sequence?: string;
  slots?: number;
  timeLeft?: Duration;
  checkpoint?: string;
  checkpointJson?: Value;
  steps?: Step[];
  heartbeatTimeout?: Duration;
  parents?: ParentResult[];
  batch?: string;
  event?: ReceivedEvent;
  suspect?: boolean;
  isolation?: Isolation;
  timeline?: StepRecord[];
  featureLevel?: number;
  linger?: Duration;
  rechecks?: number;
  generation?: number;
  failedJob?: FailedJob;
  holdsSharedLimit?: boolean;
};

export type FailedJob = {
  id?: string;
  kind?: string;
  state?: JobState;
  error?: JobError;
  steps?: Step[];
  timeline?: StepRecord[];
};

export type ReportAck = {
  jobId?: string;
  fence?: string;
  result?: ReportAck_Result;
  state?: JobState;
};

export type ReportAck_Result = "RESULT_UNSPECIFIED" | "RESULT_ACCEPTED" | "RESULT_LEASE_LOST";

export type StopAttempt = {
  jobId?: string;
  fence?: string;
  reason?: StopAttempt_Reason;
};

export type StopAttempt_Reason = "REASON_UNSPECIFIED" | "REASON_CANCEL" | "REASON_LEASE_LOST";

export type FetchJobsRequest = {
  kinds?: WorkerKind[];
  queues?: string[];
  labels?: { [key: string]: string };
  slots?: number;
  wait?: Duration;
  leaseFor?: Duration;
  name?: string;
  confirmsStarts?: boolean;
  reportsSignals?: boolean;
  reports?: AttemptReport[];
};

export type FetchJobsResponse = {
  jobs?: LeasedJob[];
  reports?: ReportResult[];
};

export type ReportResult = {
  state?: JobState;
  error?: ItemError;
};

export type ReportAttemptRequest = {
  report?: AttemptReport;
};

export type ReportAttemptResponse = {
  state?: JobState;
};

export type KeepStepRequest = {
  jobId?: string;
  fence?: string;
  step?: Step;
  error?: JobError;
  afterPosition?: number;
  duration?: Duration;
  retried?: boolean;
};

export type KeepStepResponse = {
  position?: number;
  steps?: StepRecord[];
};

export type OpenStepsRequest = {
  jobId?: string;
  fence?: string;
  steps?: NewStep[];
  afterPosition?: number;
  withFunctions?: boolean;
  wait?: Duration;
};

export type NewStep = {
  name?: string;
  timer?: TimerStep;
  event?: EventStep;
  child?: ChildStep;
  signal?: SignalStep;
  ordered?: boolean;
};

export type TimerStep = {
  delay?: Duration;
  at?: Timestamp;
};

export type EventStep = {
  name?: string;
  key?: string;
  timeout?: Duration;
  onlyNew?: boolean;
  continues?: string;
};

export type ChildStep = {
  job?: JobSpec;
  detach?: boolean;
  argumentsDigest?: string;
};

export type SignalStep = {
  number?: number;
  timeout?: Duration;
};

export type OpenStepsResponse = {
  steps?: StepRecord[];
};

export type AmendSuspensionsRequest = {
  amendments?: SuspensionAmendment[];
};

export type SuspensionAmendment = {
  jobId?: string;
  fence?: string;
  isFinal?: boolean;
  linger?: Duration;
  busy?: string;
};

export type AmendSuspensionsResponse = {
};

export type ConfirmStartRequest = {
  jobId?: string;
  fence?: string;
};

export type ConfirmStartResponse = {
  timeLeft?: Duration;
};

export type SetLeaseEndRequest = {
  jobId?: string;
  fence?: string;
  timeLeft?: Duration;
};

export type SetLeaseEndResponse = {
  timeLeft?: Duration;
};

export type ListWorkersRequest = {
  consistency?: Consistency;
};

export type ListWorkersResponse = {
  workers?: WorkerInfo[];
  freshness?: Freshness;
};

export type WorkerInfo = {
  sessionId: string;
  name?: string;
  nodeId?: string;
  tenants?: string[];
  queues?: string[];
  kinds?: WorkerKind[];
  labels?: { [key: string]: string };
  openedAt?: Timestamp;
  running?: number;
  credits?: number;
  quiet?: boolean;
  slots?: number;
  gathers?: number;
  drained?: boolean;
  abandoned?: AbandonedAttempt[];
};

export type GetWorkerRequest = {
  sessionId?: string;
  consistency?: Consistency;
};

export type GetWorkerResponse = {
  worker: WorkerInfo;
  running?: WorkerAttempt[];
  recent?: WorkerAttempt[];
  incomplete?: boolean;
  freshness?: Freshness;
};

export type WorkerAttempt = {
  jobId: string;
  kind?: string;
  attempt: Attempt;
};

export type DrainWorkerRequest = {
  sessionId?: string;
};

export type DrainWorkerResponse = {
  running?: number;
};

export type Isolation = "ISOLATION_UNSPECIFIED" | "ISOLATION_PROCESS" | "ISOLATION_WORKER";

export type WorkflowParent = {
  name: string;
  need?: ParentNeed;
};

export type WorkflowJob = {
  name?: string;
  job?: JobSpec;
  after?: WorkflowParent[];
  when?: WorkflowCondition;
};

export type RunWorkflowRequest = {
  id?: string;
  name?: string;
  jobs?: WorkflowJob[];
};

export type RunWorkflowResponse = {
  id?: string;
  existed?: boolean;
};

export type GetWorkflowRequest = {
  id?: string;
};

export type GetWorkflowResponse = {
  workflow: Workflow;
  retryObstacle?: string;
};

export type ListWorkflowsRequest = {
  pageSize?: number;
  after?: string;
};

export type ListWorkflowsResponse = {
  workflows?: Workflow[];
  more?: boolean;
};

export type CancelWorkflowRequest = {
  id?: string;
  grace?: Duration;
};

export type CancelWorkflowResponse = {
  cancelled?: number;
  running?: number;
};

export type RetryWorkflowRequest = {
  id?: string;
};

export type RetryWorkflowResponse = {
  jobs?: number;
};

export type Workflow = {
  id: string;
  name?: string;
  state: WorkflowState;
  createdAt?: Timestamp;
  endedAt?: Timestamp;
  jobs?: number;
  succeeded?: number;
  dead?: number;
  cancelled?: number;
  expired?: number;
  skipped?: number;
  retries?: number;
  members?: WorkflowMember[];
};

export type WorkflowMember = {
  name: string;
  state?: JobState;
  jobId: string;
  kind?: string;
  after?: WorkflowParent[];
  error?: JobError;
  startedAt?: Timestamp;
  endedAt?: Timestamp;
  when?: WorkflowCondition;
};

export type ParentResult = {
  name?: string;
  jobId?: string;
  kind?: string;
  state?: JobState;
  result?: string;
  leftOut?: boolean;
  error?: JobError;
  resultJson?: Value;
};

export type ParentNeed = "PARENT_NEED_UNSPECIFIED" | "PARENT_NEED_SUCCEEDED" | "PARENT_NEED_ENDED" | "PARENT_NEED_FAILED";

export type WorkflowCondition = "WORKFLOW_CONDITION_UNSPECIFIED" | "WORKFLOW_CONDITION_ANY_FAILED" | "WORKFLOW_CONDITION_FINALLY";

export type WorkflowState = "WORKFLOW_STATE_UNSPECIFIED" | "WORKFLOW_STATE_RUNNING" | "WORKFLOW_STATE_SUCCEEDED" | "WORKFLOW_STATE_FAILED" | "WORKFLOW_STATE_CANCELLED";
