// Shows active rollouts, and new builds that fail more often than the others, outside the Rollouts page.

import type { JSX } from 'preact';
import { read } from './api';
import { ago, capital, count, counted, number, percent, plain } from './format';
import type { Incident } from './incidents';
import { useLive } from './live';
import { Card, type Column, Table, To } from './parts';
import { queryStats } from './statistics';
import type { BuildResults, ListRolloutsResponse, Rollout, RolloutTarget, RoutingProblem } from './types';

/** A new build is failing if at least this share of its attempts failed, and at least twice the share of the other builds. */
const FAILING_RATE = 0.1;

type Subject = { kind?: string; queue?: string };

export const targetName = ({ kind, queue, allTenants }: RolloutTarget): string => `${kind ? `kind ${kind}` : `queue ${queue}`}${allTenants ? ' in all tenants' : ''}`;

export const listRollouts = (): Promise<ListRolloutsResponse> => read('RolloutService/ListRollouts');

export const share = ({ percent: percentage, tenants }: Rollout): string => `${count(percentage)}% of jobs${tenants ? `, and all jobs of ${tenants.join(', ')}` : ''}`;

/** The remedy as a sentence. The server encloses commands in backticks. */
export const Remedy = ({ of: { remedy = '', fallbackAt } }: { of: RoutingProblem }): JSX.Element => (
  <>{capital(remedy).split('`').map((part, index) => (index % 2 ? <code key={part} class="text">{part}</code> : part))}{fallbackAt && ` (${ago(fallbackAt)})`}.</>
);

const activeRollouts = async (): Promise<Rollout[]> => (await listRollouts()).rollouts?.filter(({ state }) => plain(state) === 'active') ?? [];

/** The failures of the new build, or of all other builds together. */
const failures = ({ build, builds = [] }: Rollout, ofNewBuild: boolean): { failed: number; attempts: number; rate: number } => {
  const own = builds.filter((results) => (results.build === build) === ofNewBuild);
  const sum = (field: keyof Pick<BuildResults, 'failed' | 'succeeded'>): number => own.reduce((total, results) => total + number(results[field]), 0);
  const attempts = sum('failed') + sum('succeeded');
  return { failed: sum('failed'), attempts, rate: attempts && sum('failed') / attempts };
};

const failureRate = (rollout: Rollout, ofNewBuild: boolean): string => {
  const { attempts, rate } = failures(rollout, ofNewBuild);
  return attempts ? percent(rate) : '–';
};

const isFailing = (rollout: Rollout): boolean => failures(rollout, true).rate >= Math.max(FAILING_RATE, 2 * failures(rollout, false).rate);

const blame = (rollout: Rollout): string => {
  const [own, others] = [failures(rollout, true).failed, failures(rollout, false).failed];
  return `The new build ${rollout.build} caused ${others ? `${count(own)} of ${counted(own + others, 'failure')}` : 'every failure'} in the rollout for ${targetName(rollout.target)}`;
};

/** The entries of "Needs attention" for active rollouts whose new build is failing. */
export const failingBuilds = async (): Promise<Incident[]> =>
  (await activeRollouts()).filter(isFailing).map((rollout) => {
    const [own, others] = [failures(rollout, true), failures(rollout, false)];
    return {
      id: `rollout ${targetName(rollout.target)}`,
      label: 'rollout',
      title: <b>{blame(rollout)}</b>,
      more: `${count(own.failed)} of ${counted(own.attempts, 'attempt')} failed on the new build, and ${count(others.failed)} of ${count(others.attempts)} on other builds`,
      children: <To page="rollouts" class="button">View rollout</To>,
    };
  });

/** The active rollouts that cover jobs of a kind or queue, judging by its jobs of the last hour. Without either, all active rollouts. */
const rolloutsFor = async ({ kind, queue }: Subject): Promise<Rollout[]> => {
  const rollouts = await activeRollouts();
  if (!rollouts.length || !(kind || queue)) return rollouts;
  const { groups = [] } = await queryStats({ kind, queue, since: '3600s', groupBy: ['STATS_DIMENSION_QUEUE', 'STATS_DIMENSION_KIND'], limit: 200 });
  const subjects = [{ kind, queue }, ...groups];
  return rollouts.filter(({ target }) => subjects.some((subject) => (target.kind ? target.kind === subject.kind : target.queue === subject.queue)));
};

const COLUMNS: Column<Rollout>[] = [
  { head: 'Rollout', cell: ({ build, target }) => <To page="rollouts">Build {build} for {targetName(target)}</To> },
  { head: 'New build receives', cell: share },
  { head: 'Failure rate of new build', cell: (rollout) => failureRate(rollout, true), n: true },
  { head: 'Of other builds', cell: (rollout) => failureRate(rollout, false), n: true },
];

/** A card that appears only while a rollout is active. */
export const ActiveRollouts = ({ kind, queue }: Subject): JSX.Element | null => {
  const { value: rollouts = [] } = useLive(`active rollouts ${kind} ${queue}`, () => rolloutsFor({ kind, queue }), { pause: 5000 });
  if (!rollouts.length) return null;
  // The overview lists failing builds under "Needs attention".
  const failing = kind || queue ? rollouts.filter(isFailing) : [];
  return (
    <Card title="Active rollouts">
      <Table rows={rollouts} id={({ target }) => targetName(target)} columns={COLUMNS} />
      {failing.map((rollout) => <p key={targetName(rollout.target)} class="aside warn">{blame(rollout)}.</p>)}
    </Card>
  );
};
