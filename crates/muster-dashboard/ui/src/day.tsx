// What happens now and what happened in the last day, as the cluster itself counts it.

import type { ComponentChildren } from 'preact';
import { useRef } from 'preact/hooks';
import { read } from './api';
import { Chart, type Series } from './chart';
import { count, counted, millis, number, percent, rate, span, sum } from './format';
import { useLive } from './live';
import { Bar, Card, Choice, Shown, Trend } from './parts';
import { param, tenant } from './route';
import type { Count, Duration, Queue, Time, Worker } from './types';

type Counter = 'enqueued' | 'started' | 'succeeded' | 'failed' | 'dead';

interface Point extends Partial<Record<Counter, Count>> {
  from: Time;
  meanWait?: Duration;
  longestWait?: Duration;
  atLeast?: boolean;
}

/** Steps that are shown even if nothing happened in them. */
const STEPS_MIN = 8;

/** From the first step in which anything happened, so that a young cluster has more than a spike at the edge. */
const findPoints = async (since: Duration, allTenants: boolean): Promise<Point[]> => {
  const { points = [] } = await read<{ points?: Point[] }>('StatsService/GetStats', { since, allTenants });
  const first = points.findIndex((point) => Object.keys(point).length > 1);
  return points.slice(Math.max(0, Math.min(first, points.length - STEPS_MIN)));
};

const meanWait = (points: Point[]): number =>
  sum(points, (point) => millis(point.meanWait) * number(point.started)) / Math.max(1, sum(points, (point) => point.started));

const failedPart = (points: Point[]): number => {
  const failed = sum(points, (point) => point.failed);
  return failed && failed / (failed + sum(points, (point) => point.succeeded));
};

export const Figure = ({ name, value, unit, children }: { name: string; value?: string; unit: string; children?: ComponentChildren }) => (
  <div class="card figure">
    <span>{name}</span>
    <b>{value ?? '–'}</b>
    <small>{unit}</small>
    {children}
  </div>
);

/** Milliseconds over which the rate of now is taken. */
const WINDOW = 15_000;

/** `all`: of all tenants. `busy`: slots that are taken, by any tenant that the caller sees. */
export const Figures = ({ all, queues, busy }: { all: boolean; queues?: Queue[]; busy?: number }) => {
  const looks = useRef<{ at: number; point: Point }[]>([]);
  const hour = useLive('figures', async () => {
    const points = await findPoints('3600s', all);
    const at = performance.now();
    looks.current = [...looks.current.filter((look) => at - look.at < WINDOW), ...points.slice(-1).map((point) => ({ at, point }))];
    const [old] = looks.current;
    if (!old || at - old.at < 1000) return { points, finished: number(points.at(-2)?.succeeded) / 60 };
    const since = sum(points.filter((point) => point.from >= old.point.from), (point) => point.succeeded) - number(old.point.succeeded);
    return { points, finished: (Math.max(0, since) * 1000) / (at - old.at) };
  }).value;
  const workers = useLive('workers', () => read<{ workers?: Worker[] }>('WorkerService/ListWorkers'), { pause: 5000 }).value?.workers ?? [];
  const slots = Math.max(busy ?? 0, sum(workers, (worker) => worker.slots ?? 1));
  const [slowest] = [...(queues ?? [])].sort((one, other) => millis(other.oldestWait) - millis(one.oldestWait));
  const wait = millis(slowest?.oldestWait);
  const blocked = sum(queues ?? [], (queue) => queue.blocked);
  const whole = hour?.points.slice(0, -1) ?? [];
  const lately = hour?.points.slice(-5);
  return (
    <section class="figures">
      <Figure name="Throughput" value={hour && rate(hour.finished)} unit="jobs per second">
        <Trend values={whole.map((point) => number(point.succeeded))} tone="good" />
      </Figure>
      <Figure name="Failure rate" value={lately && percent(failedPart(lately))} unit="of attempts, last 5 min">
        <Trend values={whole.map((point) => failedPart([point]))} tone="bad" />
      </Figure>
      <Figure name="Start latency" value={lately && span(meanWait(lately))} unit="mean, last 5 min">
        <Trend values={whole.map((point) => millis(point.meanWait))} tone="run" />
      </Figure>
      <Figure name="Longest wait" value={queues && (wait ? span(wait) : 'none')} unit={wait ? `in ${tenant.value} / ${slowest?.name}` : `tenant ${tenant.value}`}>
        {queues && <small>{counted(sum(queues, (queue) => queue.available), 'job')} ready to start{blocked > 0 && `, ${count(blocked)} suspended or blocked`}</small>}
      </Figure>
      <Figure name="Busy slots" value={busy === undefined ? undefined : `${count(busy)} of ${count(slots)}`} unit={counted(workers.length, 'worker')}>
        <Bar part={slots && (busy ?? 0) / slots} label="busy slots" />
      </Figure>
    </section>
  );
};

const jobs = (points: Point[]): Series[] =>
  ([['succeeded', 'good'], ['enqueued', 'run'], ['failed', 'warn'], ['dead', 'bad']] as const).map(([name, tone]) => ({
    name,
    tone,
    values: points.map((point) => number(point[name])),
    whole: count(sum(points, (point) => point[name])),
  }));

const waits = (points: Point[]): Series[] => {
  const longest = points.map((point) => millis(point.longestWait));
  return [
    { name: 'mean', tone: 'run', values: points.map((point) => millis(point.meanWait)), whole: span(meanWait(points)) },
    { name: 'maximum', tone: 'warn', values: longest, whole: span(Math.max(...longest)) },
  ];
};

export const Day = ({ all }: { all: boolean }) => {
  const isDay = param('span') === 'day';
  const ofWaits = param('chart') === 'waits';
  const live = useLive(`stats ${isDay} ${all}`, () => findPoints(isDay ? '86400s' : '3600s', all), { pause: isDay ? 30_000 : 5000 });
  return (
    <Card
      title={ofWaits ? 'Start latency' : `Jobs per ${isDay ? '10 minutes' : 'minute'}`}
      note={<><Choice name="chart" options={{ '': 'Jobs', waits: 'Latency' }} /> <Choice name="span" options={{ '': 'Hour', day: 'Day' }} /></>}
    >
      <Shown live={live}>
        {(points) => (
          <>
            <Chart times={points.map((point) => point.from)} series={ofWaits ? waits(points) : jobs(points)} show={ofWaits ? span : count} />
            {points.some((point) => point.atLeast) && <p class="aside">These figures may be too low, because more than 1,000 tenants were active in the same interval.</p>}
          </>
        )}
      </Shown>
    </Card>
  );
};
