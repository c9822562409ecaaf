// Prints src/types.ts: the JSON types that protoc-gen-es generates for `muster.v1`, without its comments and runtime declarations.

import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Messages that the pages refer to by a shorter name. */
const ALIASES: Record<string, string> = {
  BackupStatus: 'GetBackupStatusResponse',
  Callback: 'BatchCallback',
  Caller: 'GetCallerResponse',
  DeadGroups: 'ListDeadGroupsResponse',
  Explanation: 'ExplainJobResponse',
  JobPage: 'ListJobsResponse',
  LimitState: 'ExplainLimitResponse',
  Rate: 'RateLimit',
  Status: 'GetStatusResponse',
  Unroutable: 'UnroutableJobs',
  Worker: 'WorkerInfo',
};

/** Fields that every response sets. In proto3 JSON all other fields are optional. */
const REQUIRED: Record<string, string[]> = {
  Activity: ['from'],
  AlertRule: ['name'],
  AlertRuleStatus: ['tenant', 'rule'],
  Attempt: ['number'],
  AuditRecord: ['number', 'at', 'action'],
  Batch: ['id', 'state'],
  DeadGroup: ['id', 'kind'],
  EventMissing: ['wait'],
  EventRule: ['name', 'event', 'job'],
  ExplainJobResponse: ['job'],
  FinishedRun: ['jobId', 'state'],
  GetBatchResponse: ['batch'],
  GetWorkerResponse: ['worker'],
  GetWorkflowResponse: ['workflow'],
  HeldOrder: ['orderingKey'],
  Job: ['id', 'tenant', 'queue', 'kind', 'state'],
  Kind: ['name'],
  LimitWait: ['level'],
  Paused: ['level'],
  Queue: ['name'],
  Redrive: ['id'],
  Rollout: ['target', 'build', 'state'],
  Schedule: ['name'],
  ScheduleTick: ['instant'],
  Tenant: ['name'],
  UnroutableJobs: ['queue', 'kind'],
  WaitedJob: ['id'],
  WorkerAttempt: ['jobId', 'attempt'],
  WorkerInfo: ['sessionId'],
  WorkerKind: ['kind'],
  Workflow: ['id', 'state'],
  WorkflowMember: ['name', 'jobId'],
  WorkflowParent: ['name'],
};

const HEADER = `// Generated from proto/muster/v1 by scripts/dashboard. Do not edit.

export type Count = string | number;
export type Time = string;
export type Timestamp = string;
export type Duration = string;
export type Value = unknown;
`;

const generate = (protos: string): string => {
  const out = mkdtempSync(join(tmpdir(), 'muster-types-'));
  try {
    const template = { version: 'v2', plugins: [{ local: 'protoc-gen-es', out, opt: ['target=dts', 'json_types=true'] }] };
    execFileSync('npx', ['buf', 'generate', protos, '--path', join(protos, 'muster/v1'), '--template', JSON.stringify(template)]);
    const folder = join(out, 'muster/v1');
    return readdirSync(folder).toSorted().map((name) => readFileSync(join(folder, name), 'utf8')).join('');
  } finally {
    rmSync(out, { recursive: true });
  }
};

const declare = ([, name = '', body = '']: RegExpMatchArray): string => {
  const type = body
    .replaceAll(/\n\s*\n/g, '\n')
    .replaceAll(/\b([A-Z]\w*)Json\b/g, '$1')
    .replaceAll(/(\w+)\?:/g, (optional, field: string) => (REQUIRED[name]?.includes(field) ? `${field}:` : optional));
  return `export type ${name} = ${type};\n`;
};

const source = generate(process.argv[2] ?? 'proto').replaceAll(/^ *\/\*\*$.*?^ *\*\/$/gms, '');
const types = [...source.matchAll(/^export declare type (\w+)Json = (\{.*?^\}|"[^;]*);/gms)].map(declare);
const aliases = Object.entries(ALIASES).map(([alias, message]) => `export type ${alias} = ${message};\n`);
process.stdout.write([HEADER, aliases.join(''), ...types].join('\n'));
