// Starts, compares and ends rollouts of worker builds.

import type { JSX } from 'preact';
import { act, ask, complain, type Field } from '../actions';
import { may, read, write } from '../api';
import { ago, count, counted, millis, number, percent, plain, readList, span } from '../format';
import { useLive } from '../live';
import { Act, Card, type Column, Empty, type Fact, Facts, May, Pill, Shown, Table, Title } from '../parts';
import { seesAllTenants } from '../range';
import { listRollouts, Remedy, share, targetName } from '../rollout-status';
import { tenant } from '../route';
import { formatTime } from '../time';
import type { BuildResults, Rollout, SetRolloutRequest, SetRolloutResponse, Worker } from '../types';

const ALL_TENANTS = 'all tenants';
const [WAIT, FALL_BACK] = ['wait for another build', 'fall back to the new build'];

const settingsFields = (withTenants: boolean, rollout?: Rollout): Field[] => [
  { name: 'percent', label: 'Share of jobs for the new build (%)', least: 0, most: 100, value: String(rollout ? (rollout.percent ?? 0) : 10), required: true },
  ...(withTenants ? [{ name: 'tenants', label: 'Tenants that always use the new build', value: rollout?.tenants?.join(', '), hint: 'Only for a rollout in all tenants. Separate names with commas.' }] : []),
  { name: 'maxFailurePercent', label: 'Roll back automatically above this failure rate (%)', least: 1, most: 99, value: String(rollout?.maxFailurePercent ?? ''), hint: 'Leave empty to roll back only manually.' },
  { name: 'minAttempts', label: 'Attempts before an automatic rollback', least: 1, value: String(rollout?.minAttempts ?? 20), required: true },
  { name: 'fallbackAfter', label: 'Fallback delay (seconds)', least: 0.001, value: String(millis(rollout?.fallbackAfter ?? '60s') / 1000), required: true, hint: 'If the new build has no undrained workers for this long, other builds run its jobs.' },
  { name: 'stableFallback', label: 'Stable jobs that only the new build can run', options: [WAIT, FALL_BACK], value: rollout?.stableFallback ? FALL_BACK : WAIT },
];

const optionalNumber = (text: string | undefined): number | undefined => (text === undefined ? undefined : Number(text));

/** The request fields for the given form values. Settings without a value stay unchanged. */
const parseSettings = (values: Record<string, string | undefined>): SetRolloutRequest => ({
  percent: optionalNumber(values.percent),
  tenants: values.tenants === undefined ? undefined : { names: readList(values.tenants) },
  maxFailurePercent: optionalNumber(values.maxFailurePercent),
  minAttempts: optionalNumber(values.minAttempts),
  fallbackAfter: values.fallbackAfter && `${values.fallbackAfter}s`,
  stableFallback: values.stableFallback === undefined ? undefined : values.stableFallback === FALL_BACK,
});

const start = async (): Promise<void> => {
  const { workers = [] } = await read<{ workers?: Worker[] }>('WorkerService/ListWorkers');
  const builds = [...new Set(workers.flatMap((worker) => worker.labels?.['muster.build'] ?? []))].toSorted();
  ask({
    title: 'Start a rollout',
    button: 'Start rollout',
    fields: [
      { name: 'type', label: 'Applies to a', options: ['kind', 'queue'] },
      { name: 'name', label: 'Name of the kind or queue', required: true },
      ...(seesAllTenants() ? [{ name: 'scope', label: 'Scope', options: [`tenant ${tenant.value}`, ALL_TENANTS] }] : []),
      { name: 'build', label: 'ID of the new build', required: true, hint: builds.length ? `Connected builds: ${builds.join(', ')}` : 'No connected worker reports a build ID. Start a worker of the new build first.' },
      ...settingsFields(seesAllTenants()),
    ],
    run: ({ type = 'kind', name, scope, build, tenants, ...values }) =>
      act(async () => {
        const target = { [type]: name?.trim(), allTenants: scope === ALL_TENANTS };
        // SetRollout would change an active rollout instead of starting one.
        const active = (await listRollouts()).rollouts?.find((other) => plain(other.state) === 'active' && targetName(other.target) === targetName(target));
        if (active) throw new Error(`build ${active.build} is already being rolled out to ${targetName(target)}`);
        const { rollout } = await write<SetRolloutResponse>('RolloutService/SetRollout', { target, build: build?.trim(), ...parseSettings({ ...values, tenants: tenants || undefined }) });
        return plain(rollout?.state) === 'promoted' ? `Build ${build} is already promoted.` : `Rollout of ${build} started.`;
      }),
  });
};

/** Changes the displayed rollout. Requests name only the target, so this first checks that another build has not replaced it. */
const apply = (method: string, { target, build }: Rollout, request: object, done: string): Promise<boolean> =>
  act(async () => {
    const current = (await listRollouts()).rollouts?.find((other) => targetName(other.target) === targetName(target));
    if (current?.build !== build) throw new Error(`the rollout of ${build} was deleted or replaced after you opened this dialog`);
    await write(`RolloutService/${method}`, { target, ...request });
    return done;
  });

const edit = (rollout: Rollout): void =>
  ask({
    title: `Change the rollout of ${rollout.build}`,
    text: 'Jobs that are already available stay with the build that they were assigned to.',
    button: 'Save rollout',
    fields: settingsFields(Boolean(rollout.target.allTenants), rollout),
    run: (_, edits) => apply('SetRollout', rollout, parseSettings(edits), 'Rollout saved.'),
  });

const promote = (rollout: Rollout): void =>
  ask({
    title: `Promote build ${rollout.build}?`,
    text: `All jobs of ${targetName(rollout.target)} go to this build, including those that are already waiting. It has ${counted(rollout.builds?.[0]?.workers, 'connected worker')}.`,
    button: 'Promote build',
    run: () => apply('PromoteRollout', rollout, {}, `Build ${rollout.build} promoted.`),
  });

const rollBack = (rollout: Rollout): void =>
  ask({
    title: `Roll back build ${rollout.build}?`,
    text: `This build receives no more jobs of ${targetName(rollout.target)}. Running attempts continue.`,
    button: 'Roll back build',
    run: () => apply('RollBackRollout', rollout, {}, `Build ${rollout.build} rolled back.`),
  });

const remove = (rollout: Rollout): void =>
  ask({
    title: `Delete the rollout of ${rollout.build}?`,
    text: `Workers of every build will receive the jobs of ${targetName(rollout.target)}, including builds that were rolled back.`,
    button: 'Delete rollout',
    run: () => apply('DeleteRollout', rollout, {}, 'Rollout deleted.'),
  });

const buildColumns = (newBuild: string): Column<BuildResults>[] => [
  { head: 'Build', cell: ({ build }) => <>{build || 'no build ID'} {build === newBuild && <Pill tone="run">new</Pill>}</> },
  { head: 'Workers', cell: ({ workers }) => (workers ? count(workers) : <Pill tone="warn">none</Pill>), n: true },
  { head: 'Succeeded', cell: ({ succeeded }) => count(succeeded), n: true },
  { head: 'Failed', cell: ({ failed }) => count(failed), n: true },
  { head: 'Failure rate', cell: ({ succeeded, failed, failureRate }) => (succeeded || failed ? <b>{percent(number(failureRate))}</b> : '–'), n: true },
  ...(['p50', 'p95', 'p99'] as const).map((name) => ({ head: `Run time ${name}`, cell: ({ run }: BuildResults) => (run ? span(millis(run[name])) : '–'), n: true, wide: true })),
];

const facts = (rollout: Rollout): Fact[] => {
  const state = plain(rollout.state);
  const threshold = rollout.maxFailurePercent ? `Above ${rollout.maxFailurePercent}% failures, after ${counted(rollout.minAttempts, 'attempt')}` : 'Off';
  return [
    ['New build receives', { active: share(rollout), promoted: 'All jobs' }[state] ?? 'No jobs'],
    ['Stable jobs', state === 'active' && (rollout.stableFallback ? 'Fall back to the new build if no other build can run them' : 'Never run on the new build')],
    ['Automatic rollback', rollout.automatic ? `Triggered: more than ${rollout.maxFailurePercent}% of the attempts failed` : state === 'active' && threshold],
    ['Started', `${formatTime(rollout.startedAt)} (${ago(rollout.startedAt)})`],
    [state === 'promoted' ? 'Promoted' : 'Rolled back', rollout.endedAt && `${formatTime(rollout.endedAt)} (${ago(rollout.endedAt)})`],
    ['Results', state !== 'active' && `Attempts after the ${state === 'promoted' ? 'promotion' : 'rollback'} are not counted`],
    ['Builds rolled back earlier', rollout.rejectedBuilds?.join(', ')],
  ];
};

const RolloutCard = ({ rollout }: { rollout: Rollout }): JSX.Element => {
  const state = plain(rollout.state);
  const buttons = may('OPERATE') && (!rollout.target.allTenants || seesAllTenants()) && (
    <span class="links">
      {state === 'active' && <Act run={() => edit(rollout)}>Change</Act>}
      {state === 'active' && <Act run={() => promote(rollout)}>Promote</Act>}
      {state !== 'rolled back' && <Act run={() => rollBack(rollout)}>Roll back</Act>}
      <Act run={() => remove(rollout)}>Delete</Act>
    </span>
  );
  return (
    <Card title={<>Build {rollout.build} for {targetName(rollout.target)} <Pill tone={state === 'active' ? 'run' : state === 'promoted' ? 'good' : 'bad'}>{state}</Pill></>} note={buttons}>
      {rollout.problems?.map((problem) => <p key={problem.kind} class="aside warn">Jobs will wait indefinitely: {problem.reason}. <Remedy of={problem} /></p>)}
      {rollout.builds && <Table rows={rollout.builds} id={({ build = '' }) => build} columns={buildColumns(rollout.build)} />}
      <Facts of={facts(rollout)} />
    </Card>
  );
};

export const RolloutsPage = (): JSX.Element => {
  const live = useLive('rollouts', listRollouts);
  return (
    <>
      <Title side={<May right="OPERATE"><Act run={() => start().catch(complain)}>Start a rollout</Act></May>}>Rollouts</Title>
      <Shown live={live}>
        {({ rollouts }) =>
          rollouts?.map((rollout) => <RolloutCard key={targetName(rollout.target)} rollout={rollout} />) ?? (
            <Card><Empty title="No rollouts">A rollout sends a share of a kind’s or queue’s jobs to a new worker build, so that you can compare the builds before you promote the new one.</Empty></Card>
          )
        }
      </Shown>
    </>
  );
};
