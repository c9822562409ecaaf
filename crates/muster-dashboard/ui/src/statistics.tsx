// Charts of the activity of a tenant, queue or kind during a period of up to 30 days.

import type { ComponentChildren, JSX } from 'preact';
import { read } from './api';
import { Chart, type Series } from './chart';
import { ago, count, millis, number, percent, span } from './format';
import { useLive } from './live';
import { Card, Empty, Shown, To } from './parts';
import { TimeRange } from './range';
import { param, refine } from './route';
import type { Activity, QueryStatsRequest, QueryStatsResponse, RecentFailure } from './types';

/** The predefined periods, in seconds. */
const PERIODS = new Map([['1 h', 3600], ['6 h', 21_600], ['24 h', 86_400], ['7 d', 604_800], ['30 d', 2_592_000]]);

/** The selected predefined period, or an empty string for a custom range. */
const selectedPeriod = (): string => (param('from') ? '' : PERIODS.has(param('period')) ? param('period') : '1 h');

/** The period that the URL selects. */
export const periodRequest = (): QueryStatsRequest => ({
  ...(param('from') ? { from: param('from') } : { since: `${PERIODS.get(selectedPeriod())}s` }),
  to: param('to') || undefined,
});

export const queryStats = (request: QueryStatsRequest): Promise<QueryStatsResponse> => read('MonitoringService/QueryStats', request);

/** Longer periods cost more to compute and change more slowly, so they are refreshed less often. */
export const refreshInterval = (): number => (selectedPeriod() === '1 h' ? 5000 : 30_000);

export const PeriodChoice = (): JSX.Element => (
  <div class="period">
    <span class="choice" role="group" aria-label="Period">
      {[...PERIODS.keys()].map((period) => (
        <button key={period} type="button" aria-pressed={period === selectedPeriod()} onClick={() => refine({ period, from: '', to: '' })}>{period}</button>
      ))}
    </span>
    <TimeRange label="From" />
  </div>
);

const COUNTERS = [['succeeded', 'good'], ['enqueued', 'run'], ['failed', 'warn'], ['dead', 'bad'], ['expired', 'calm']] as const;
const PERCENTILES = [['p50', 'run'], ['p95', 'warn'], ['p99', 'bad']] as const;

const STEP_NAMES = new Map([[60_000, 'minute'], [3_600_000, 'hour']]);

const Charts = ({ points, total, step, lastFailure }: { points: Activity[]; total: Activity; step: number; lastFailure?: RecentFailure }): JSX.Element => {
  const chart = (title: string, note: ComponentChildren, series: Series[], show: (value: number) => string, most?: number): JSX.Element => (
    <Card title={title} note={note}>
      <Chart times={points.map((point) => point.from)} series={series} show={show} most={most} past={Boolean(param('to'))} />
    </Card>
  );
  const counters = COUNTERS.map(([name, tone]) => ({ name, tone, values: points.map((point) => number(point[name])), whole: count(total[name]) }));
  const failures = { name: 'failed', tone: 'bad', values: points.map((point) => number(point.failureRate) * 100), whole: percent(number(total.failureRate)) };
  const durations = (field: 'wait' | 'run'): Series[] =>
    PERCENTILES.map(([name, tone]) => ({ name, tone, values: points.map((point) => millis(point[field]?.[name])), whole: total[field] ? span(millis(total[field][name])) : '–' }));
  const latest = lastFailure && <To page="job" query={{ id: lastFailure.jobId }}>Latest failure: {lastFailure.class || 'no error class'}, {ago(lastFailure.at)}</To>;
  return (
    <div class="two even level">
      {chart('Throughput', `Jobs per ${STEP_NAMES.get(step) ?? span(step)}`, counters, count)}
      {chart('Failure rate', latest ?? 'Share of finished attempts', [failures], (value) => percent(value / 100), 100)}
      {chart('Start latency', 'From available to started', durations('wait'), span)}
      {chart('Run time', 'Per attempt', durations('run'), span)}
    </div>
  );
};

/** The charts of the selected jobs, for the period in the URL. */
export const ActivityCharts = (selection: Pick<QueryStatsRequest, 'queue' | 'kind' | 'allTenants'>): JSX.Element => {
  const request = { ...selection, ...periodRequest(), withPoints: true };
  const live = useLive(`charts ${JSON.stringify(request)}`, () => queryStats(request), { pause: refreshInterval() });
  return (
    <Shown live={live}>
      {({ groups, step, incomplete }) => (
        <>
          {incomplete && (selection.queue || selection.kind) && <p class="aside warn">These figures may be too low, because too many combinations of queue and kind were active to count each separately.</p>}
          {groups?.[0]?.total && groups[0].points ? (
            <Charts points={groups[0].points} total={groups[0].total} step={millis(step)} lastFailure={selection.allTenants ? undefined : groups[0].lastFailure} />
          ) : (
            <Card><Empty title="No activity in this period" /></Card>
          )}
        </>
      )}
    </Shown>
  );
};
