// Compares kinds, queues or tenants over a period.

import type { ComponentChildren, JSX } from 'preact';
import { capital, count, counted, millis, number, percent, span } from '../format';
import { useLive } from '../live';
import { Card, Choice, type Column, Empty, Long, Pill, Shown, Table, Title, To } from '../parts';
import { coversAllTenants, ScopeChoice } from '../range';
import { param } from '../route';
import { ActivityCharts, PeriodChoice, periodRequest, queryStats, refreshInterval } from '../statistics';
import { formatTime } from '../time';
import type { Percentiles, StatsDimension, StatsGroup } from '../types';

type Dimension = 'kind' | 'queue' | 'tenant';

const DIMENSIONS: Record<Dimension, StatsDimension> = { kind: 'STATS_DIMENSION_KIND', queue: 'STATS_DIMENSION_QUEUE', tenant: 'STATS_DIMENSION_TENANT' };

const MAX_GROUPS = 1000;

/** Links a group to its own charts for the same period. */
const groupLink = (group: StatsGroup, by: Dimension): ComponentChildren => {
  const query = { tenant: group.tenant, period: param('period'), from: param('from'), to: param('to') };
  if (!group[by]) return '(other)';
  return by === 'tenant' ? <To page="stats" query={{ ...query, scope: 'own' }}>{group.tenant}</To> : <To page={by} query={{ ...query, name: group[by] }}>{group[by]}</To>;
};

const failureRate = ({ total, failingSince }: StatsGroup): ComponentChildren => {
  const text = percent(number(total?.failureRate));
  return failingSince ? <span title={`Failing since ${formatTime(failingSince, 'minute')}`}><Pill tone="bad">{text}</Pill></span> : text;
};

const p95 = (durations: Percentiles | undefined): string => (durations ? span(millis(durations.p95)) : '');

const FIGURES: Column<StatsGroup>[] = [
  { head: 'Succeeded', cell: ({ total }) => count(total?.succeeded), n: true },
  { head: 'Failure rate', cell: failureRate, n: true },
  { head: 'Dead', cell: ({ total }) => count(total?.dead), n: true, wide: true },
  { head: 'Expired', cell: ({ total }) => count(total?.expired), n: true, wide: true },
  { head: 'Start latency p95', cell: ({ total }) => p95(total?.wait), n: true, wide: true },
  { head: 'Run time p95', cell: ({ total }) => p95(total?.run), n: true, wide: true },
  { head: 'Waiting now', cell: ({ depth }) => count(depth?.available), n: true },
  { head: 'Longest wait now', cell: ({ depth }) => depth?.oldestWait && span(millis(depth.oldestWait)), n: true, wide: true },
];

export const StatsPage = (): JSX.Element => {
  const allTenants = coversAllTenants();
  const by = (['queue', 'tenant'] as const).find((name) => name === param('by')) ?? 'kind';
  const request = { ...periodRequest(), allTenants, groupBy: [...new Set([DIMENSIONS.tenant, DIMENSIONS[by]])], limit: MAX_GROUPS };
  const live = useLive(`groups ${JSON.stringify(request)}`, () => queryStats(request), { pause: refreshInterval() });
  const columns: Column<StatsGroup>[] = [
    { head: capital(by), cell: (group) => groupLink(group, by) },
    ...(allTenants && by !== 'tenant' ? [{ head: 'Tenant', cell: (group: StatsGroup) => groupLink(group, 'tenant') }] : []),
    ...FIGURES,
  ];
  return (
    <>
      <Title side={<ScopeChoice />}>Statistics</Title>
      <PeriodChoice />
      <Card title={`By ${by}, most failures first`} note={<Choice name="by" chosen={by} options={{ kind: 'Kind', queue: 'Queue', tenant: 'Tenant' }} />}>
        <Shown live={live}>
          {({ groups, moreGroups }) =>
            groups ? (
              <>
                <Long rows={groups} first={10} name={(group) => `${group[by] ?? ''} ${group.tenant ?? ''}`}>
                  {(rows) => <Table rows={rows} id={(group) => `${group.tenant} ${group[by]} ${group.other}`} columns={columns} />}
                </Long>
                {moreGroups && <p class="foot">{counted(moreGroups, 'further row')} not shown</p>}
              </>
            ) : (
              <Empty title="No activity in this period" />
            )
          }
        </Shown>
      </Card>
      {live.value?.groups && <ActivityCharts allTenants={allTenants} />}
    </>
  );
};
