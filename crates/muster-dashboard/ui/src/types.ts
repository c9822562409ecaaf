// The messages of `muster.v1` as JSON, as far as the pages read them. Fields with their default value are absent, 64-bit numbers are
// texts, and a duration is `90s`.

export type Count = string | number;
export type Time = string;
export type Duration = string;

export type JobState =
  | 'JOB_STATE_SCHEDULED'
  | 'JOB_STATE_BLOCKED'
  | 'JOB_STATE_AVAILABLE'
  | 'JOB_STATE_RUNNING'
  | 'JOB_STATE_RETRYING'
  | 'JOB_STATE_SUCCEEDED'
  | 'JOB_STATE_DEAD'
  | 'JOB_STATE_CANCELLED'
  | 'JOB_STATE_EXPIRED';

export interface Freshness {
  age?: Duration;
  appliedAt?: Time;
  nodeId?: Count;
}

export interface JobError {
  class?: string;
  message?: string;
}

export interface Payload {
  json?: unknown;
  data?: string;
  contentType?: string;
  encoding?: string;
  storedBytes?: Count;
}

export interface LimitKey {
  key: string;
  cost?: number;
}

export interface Job {
  id: string;
  tenant: string;
  queue: string;
  kind: string;
  schemaVersion?: number;
  payload?: Payload;
  priority?: string;
  state: JobState;
  enqueuedAt?: Time;
  availableAt?: Time;
  startedAt?: Time;
  endedAt?: Time;
  attempts?: number;
  maxAttempts?: number;
  crashes?: number;
  maxCrashes?: number;
  error?: JobError;
  attemptError?: JobError;
  result?: string;
  resultJson?: unknown;
  redrivenFrom?: string;
  redrivenAs?: string;
  idempotencyKey?: string;
  metadata?: Record<string, string>;
  changedIndex?: Count;
  limitKeys?: LimitKey[];
  cost?: number;
  orderingKey?: string;
  orderingPolicy?: string;
  requiredLabels?: Record<string, string>;
  preferredLabels?: Record<string, string>;
  slots?: number;
  returns?: number;
  schedule?: string;
  scheduledFor?: Time;
  group?: string;
  backoff?: Backoff;
  attemptTimeout?: Duration;
  expiresIn?: Duration;
  runAt?: Time;
  unique?: Unique;
  progress?: Progress;
  expectedEnd?: Time;
  attemptHistory?: Attempt[];
  attemptsLeftOut?: number;
  dataWithheld?: boolean;
  cancelAsked?: boolean;
  cancelUntil?: Time;
  cancelOutcome?: string;
  onCancel?: string;
  cancelledParent?: string;
  steps?: JobStep[];
  heartbeatTimeout?: Duration;
  deadline?: Time;
  suspectedStuck?: boolean;
  workflow?: string;
  workflowJob?: string;
  batch?: string;
  parent?: string;
  origin?: string;
  waitFor?: EventWait;
  event?: { name: string; payload?: Payload };
}

export interface Backoff {
  fixed?: { delay?: Duration };
  linear?: { base?: Duration; cap?: Duration };
  exponential?: { base?: Duration; cap?: Duration; jitterPercent?: number };
}

export interface Unique {
  key: string;
  until?: string;
  holdFor?: Duration;
  onConflict?: string;
}

export interface Progress {
  done?: Count;
  total?: Count;
  unit?: string;
  message?: string;
  at?: Time;
}

export interface Attempt {
  number: number;
  fence?: Count;
  worker?: string;
  nodeId?: Count;
  startedAt?: Time;
  endedAt?: Time;
  end?: string;
  error?: JobError;
  log?: { before?: Count; lines?: { at?: Time; text?: string }[] };
}

export interface JobStep {
  name: string;
  result?: string;
}

export interface JobPage {
  jobs?: Job[];
  nextPageToken?: string;
  freshness?: Freshness;
}

export interface WorkerMatch {
  open?: Count;
  tenant?: Count;
  queue?: Count;
  kind?: Count;
  version?: Count;
  labels?: Count;
  accept?: Count;
  quiet?: Count;
  running?: Count;
  free?: Count;
  mostFree?: Count;
}

export interface LimitWait {
  level: string;
  name?: string;
  cause?: string;
  opensAt?: Time;
  rule?: Limit;
  cost?: number;
  tokens?: number;
  running?: Count;
  waiting?: Count;
  holders?: string[];
}

export interface WaitReason {
  notDue?: { at?: Time; backoff?: boolean };
  ordering?: { orderingKey?: string; heldBy?: string; first?: string; firstState?: JobState; before?: Count };
  noWorker?: object;
  paused?: { level: string; name?: string; note?: string };
  limit?: LimitWait;
  noSlot?: object;
  event?: { wait: EventWait; until?: Time };
  parents?: { count?: number; first?: { id: string; state?: JobState }[] };
  uniqueKey?: { key?: string; holder?: string; holderState?: JobState; until?: Time };
}

export interface Holder {
  sessionId?: string;
  worker?: string;
  nodeId?: Count;
}

export interface Explanation {
  job: Job;
  reasons?: WaitReason[];
  holder?: Holder;
  gatherer?: Holder;
  position?: { before?: Count; available?: Count };
  share?: { weight?: number; tenants?: Count; weights?: Count; before?: Count };
  workers?: WorkerMatch;
  expectedStart?: Time;
  backlog?: { before?: Count; wait?: Duration };
}

export interface Unroutable {
  queue: string;
  kind: string;
  schemaVersion?: number;
  requiredLabels?: Record<string, string>;
  jobs?: Count;
  oldestWait?: Duration;
  workers?: WorkerMatch;
  slots?: number;
}

export interface JobDefaults extends Pick<Job, 'maxAttempts' | 'maxCrashes' | 'backoff' | 'attemptTimeout' | 'expiresIn' | 'priority' | 'slots' | 'requiredLabels' | 'preferredLabels'> {
  heartbeatTimeout?: Duration;
  deadline?: Duration;
  uniqueUntil?: string;
  uniqueHoldFor?: Duration;
  onConflict?: string;
}

export interface Queue {
  name: string;
  defaults?: JobDefaults;
  paused?: boolean;
  note?: string;
  scheduled?: Count;
  available?: Count;
  running?: Count;
  retrying?: Count;
  blocked?: Count;
  oldestWait?: Duration;
  unroutable?: Count;
  weight?: number;
}

export interface HeldOrder {
  orderingKey: string;
  heldBy?: string;
  next?: string;
  waiting?: Count;
}

export interface Kind {
  name: string;
  defaults?: JobDefaults;
  paused?: boolean;
  note?: string;
  available?: Count;
  running?: Count;
  meanRun?: Duration;
  workers?: Count;
}

export interface Rate {
  count: number;
  period?: Duration;
  burst?: number;
}

export interface Tenant {
  name: string;
  weight?: number;
  totals?: {
    enqueued?: Count;
    started?: Count;
    succeeded?: Count;
    dead?: Count;
    cancelled?: Count;
    expired?: Count;
    failures?: Count;
    crashes?: Count;
    runTime?: Duration;
  };
  scheduled?: Count;
  available?: Count;
  running?: Count;
  retrying?: Count;
  blocked?: Count;
  quota?: { jobsMax?: Count; bytesMax?: Count; enqueueRate?: Rate };
  bytes?: Count;
  concurrency?: number;
  guaranteedSlots?: number;
  runningSlots?: Count;
  /** Why nothing is accepted or started for it; absent: it goes on. */
  suspended?: string;
}

/** Who asks, and what it may do in the tenant of the call. */
export interface Caller {
  name?: string;
  tenant?: string;
  rights?: string[];
  dashboardReadOnly?: boolean;
}

export interface DeadGroup {
  id: string;
  jobs?: Count;
  firstAt?: Time;
  lastAt?: Time;
  kind: string;
  error?: JobError;
  lastJobId?: string;
  commonMessage?: string;
}

export interface DeadGroups {
  groups?: DeadGroup[];
  moreGroups?: Count;
  moreJobs?: Count;
  incomplete?: boolean;
}

export interface Redrive {
  id: string;
  jobs?: { group?: string; kind?: string; queue?: string };
  rate?: Rate;
  limit?: Count;
  revived?: Count;
  notRevived?: Count;
  waits?: string;
  begunAt?: Time;
  endedAt?: Time;
  stopped?: boolean;
}

export interface Schedule {
  name: string;
  cron?: string;
  every?: Duration;
  zone?: string;
  startsAt?: Time;
  endsAt?: Time;
  jitter?: Duration;
  except?: string[];
  overlap?: string;
  catchUp?: { policy?: string; within?: Duration; max?: number };
  job?: { kind: string; queue?: string; payload?: Payload; priority?: string };
  paused?: boolean;
  note?: string;
  createdAt?: Time;
  next?: Time;
  live?: string[];
  waiting?: number;
  ticks?: ScheduleTick[];
}

export interface ScheduleTick {
  instant: Time;
  last?: Time;
  count?: number;
  decidedAt?: Time;
  outcome?: string;
  cause?: string;
  reason?: string;
  jobId?: string;
  jobState?: JobState;
}

export interface AuditRecord {
  number: Count;
  at: Time;
  caller?: string;
  keyId?: string;
  address?: string;
  action: string;
  tenant?: string;
  object?: string;
  refused?: string;
  count?: number;
  request?: string;
}

export interface Limit {
  level: string;
  tenants?: string;
  names?: string;
  rate?: Rate;
  concurrency?: number;
  unlimited?: boolean;
  note?: string;
  use?: { names?: Count; running?: Count; waiting?: Count; closed?: Count };
}

export interface LimitState {
  rules?: Limit[];
  tokens?: number;
  running?: Count;
  waiting?: Count;
  state?: string;
  opensAt?: Time;
  holders?: string[];
  waiters?: string[];
  tooCostly?: string[];
}

export interface Worker {
  sessionId: string;
  name?: string;
  nodeId?: Count;
  tenants?: string[];
  queues?: string[];
  kinds?: { kind: string }[];
  labels?: Record<string, string>;
  openedAt?: Time;
  running?: number;
  credits?: number;
  quiet?: boolean;
  drained?: boolean;
  slots?: number;
}

export interface Member {
  nodeId: Count;
  apiAddress?: string;
  peerAddress?: string;
  role?: string;
  matchedIndex?: Count;
  reachable?: boolean;
  drained?: boolean;
  drainNote?: string;
  workerSessions?: number;
  clockAheadMs?: Count;
}

export interface MembershipChange {
  change?: string;
  begunAt?: Time;
  endedAt?: Time;
  outcome?: string;
  reason?: string;
  stage?: string;
}

export interface Status {
  clusterId?: string;
  nodeId?: Count;
  term?: Count;
  leaderId?: Count;
  lastLogIndex?: Count;
  committedIndex?: Count;
  appliedIndex?: Count;
  members?: Member[];
  version?: string;
  scheduled?: Count;
  available?: Count;
  running?: Count;
  retrying?: Count;
  blocked?: Count;
  durability?: string;
  joint?: boolean;
  change?: MembershipChange;
  lastChange?: MembershipChange;
  storage?: { refilling?: boolean; room?: string; diskFreeBytes?: Count; diskReserveBytes?: Count };
  memory?: { usedBytes?: Count; limitBytes?: Count };
  clockAheadMs?: Count;
}

export interface BackupStatus {
  nodeId?: Count;
  location?: string;
  signedBy?: string;
  running?: boolean;
  lastId?: string;
  lastFinished?: Time;
  lastBytes?: Count;
  lastNewBytes?: Count;
  lastTook?: Duration;
  error?: string;
  interval?: Duration;
  archive?: { active?: boolean; lagEntries?: Count; lag?: Duration; lastSent?: Time; gaps?: Count; error?: string };
}

export interface Workflow {
  id: string;
  name?: string;
  state: string;
  createdAt?: Time;
  endedAt?: Time;
  jobs?: number;
  succeeded?: number;
  dead?: number;
  cancelled?: number;
  expired?: number;
  skipped?: number;
  retries?: number;
  members?: WorkflowMember[];
}

export interface WorkflowMember {
  name: string;
  state?: JobState;
  jobId: string;
  kind?: string;
  after?: { name: string; need?: string }[];
  error?: JobError;
  startedAt?: Time;
  endedAt?: Time;
}

export interface Callback {
  kind: string;
  jobId?: string;
}

export interface Batch extends Partial<Record<'jobs' | 'pending' | 'succeeded' | 'dead' | 'cancelled' | 'expired' | 'retried', Count>> {
  id: string;
  name?: string;
  state: string;
  parent?: string;
  createdAt?: Time;
  endedAt?: Time;
  expectedEnd?: Time;
  pendingBatches?: number;
  onSuccess?: Callback;
  onComplete?: Callback;
  onFailure?: Callback;
}

export interface EventWait {
  name: string;
  key?: string;
  runOnTimeout?: boolean;
}

export interface EventRule {
  name: string;
  event: string;
  filter?: Record<string, string>;
  job: { kind: string; queue?: string };
  matched?: Count;
  matchedAt?: Time;
}
