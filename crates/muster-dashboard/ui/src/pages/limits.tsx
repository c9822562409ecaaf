// The rule book, and what one limit lets through.

import { ask, change } from '../actions';
import { may, read, readFresh } from '../api';
import { ago, count, counted, number, perTime, plain } from '../format';
import { useLive } from '../live';
import { Act, Card, Empty, Filter, May, Pill, Shown, Table, Title, To } from '../parts';
import { param } from '../route';
import type { Explanation, Job, Limit, LimitState } from '../types';
import { COLUMNS } from './jobs';

const HAVE_NAMES = ['key', 'kind', 'queue'];
const LEVELS = [...HAVE_NAMES, 'tenant', 'cluster'];

const level = (name: string): string => `LIMIT_LEVEL_${name.toUpperCase()}`;

export const allows = (limit: Limit): string =>
  [limit.unlimited && 'all', limit.rate && perTime(limit.rate), limit.concurrency && `${count(limit.concurrency)} running at once`].filter(Boolean).join(', ');

const named = (limit: Limit): string => [plain(limit.level), limit.names].filter(Boolean).join(' ');

/** The cluster fills in the count where none was given. That one must follow a new count. */
const ownBurst = (limit?: Limit): string => (limit?.rate?.burst === limit?.rate?.count ? '' : String(limit?.rate?.burst ?? ''));

const edit = (limit?: Limit) =>
  ask({
    title: limit ? `The limit of ${named(limit)}` : 'A new limit',
    text: 'It applies at once. What runs goes on.',
    button: 'Set the limit',
    fields: [
      ...(limit
        ? []
        : [
            { name: 'level', label: 'For each', options: LEVELS, value: 'key' },
            { name: 'names', label: 'Name', hint: 'A queue, kind or key, or its beginning and *' },
          ]),
      { name: 'concurrency', least: 1, label: 'Most that run at once', value: String(limit?.concurrency ?? ''), hint: 'Empty: any number' },
      { name: 'rate', least: 1, label: 'Most that start in a time', value: String(limit?.rate?.count ?? ''), hint: 'Empty: any number' },
      { name: 'period', least: 0.001, label: 'That time, in seconds', value: String(Number.parseFloat(limit?.rate?.period ?? '1')) },
      { name: 'burst', least: 1, label: 'Most that start at once', value: ownBurst(limit), hint: 'Empty: all of that time' },
      { name: 'note', label: 'Why, for the next one who looks', value: limit?.note },
    ],
    run: ({ level: chosen, names, concurrency, rate, period, burst, note }) =>
      change(
        'LimitService/SetLimit',
        {
          limit: {
            level: limit?.level ?? level(chosen ?? 'key'),
            tenants: limit?.tenants,
            names: limit?.names ?? names,
            concurrency: Number(concurrency) || 0,
            rate: Number(rate) ? { count: Number(rate), period: `${Number(period) || 1}s`, burst: Number(burst) || undefined } : undefined,
            note,
          },
        },
        'The limit is in force.',
      ),
  });

const remove = (limit: Limit) =>
  ask({
    title: `Delete the limit of ${named(limit)}?`,
    text: `It allows ${allows(limit)}. The next most specific rule applies, if there is one.`,
    button: 'Delete it',
    run: () => change('LimitService/DeleteLimit', { level: limit.level, tenants: limit.tenants, names: limit.names }, 'The limit is gone.'),
  });

export const LimitsPage = () => {
  const live = useLive('limits', () => readFresh<{ limits?: Limit[] }>('LimitService/ListLimits'));
  return (
    <>
      <Title side={<May right="LIMIT"><button type="button" onClick={() => edit()}>Set a limit</button></May>}>Limits</Title>
      <Card>
        <Shown live={live}>
          {({ limits = [] }) =>
            limits.length ? (
              <Table
                rows={limits}
                id={(limit) => `${limit.level} ${limit.tenants} ${limit.names}`}
                columns={[
                  {
                    head: 'For each',
                    cell: (limit) =>
                      <To page="limit" query={{ level: plain(limit.level), name: HAVE_NAMES.includes(plain(limit.level)) ? limit.names : '' }}>{named(limit)}</To>,
                  },
                  { head: 'Tenants', cell: (limit) => limit.tenants || '*', wide: true },
                  { head: 'Allows', cell: allows },
                  { head: 'Running', cell: (limit) => count(limit.use?.running), n: true },
                  { head: 'Waiting', cell: (limit) => count(limit.use?.waiting), n: true },
                  {
                    head: 'Closed',
                    cell: (limit) => (number(limit.use?.closed) ? `${count(limit.use?.closed)} of ${count(limit.use?.names)}` : 'none'),
                    n: true,
                    wide: true,
                  },
                  { head: 'Note', cell: (limit) => limit.note, wide: true },
                  {
                    head: '',
                    n: true,
                    cell: (limit) => may('LIMIT') && (
                      <span class="buttons">
                        {!limit.unlimited && <button type="button" onClick={() => edit(limit)}>Change</button>}
                        <button type="button" onClick={() => remove(limit)}>Delete</button>
                      </span>
                    ),
                  },
                ]}
              />
            ) : (
              <Empty title="No limits">Jobs start as fast as workers take them.</Empty>
            )
          }
        </Shown>
      </Card>
    </>
  );
};

const STATES: Record<string, string> = {
  STATE_OPEN: 'lets jobs start',
  STATE_FULL: 'is full: the next job starts when one of them ends',
  STATE_SHUT: 'has no tokens left for now',
  STATE_THROTTLED: 'is closed, since the service behind it asked for a break',
  STATE_PAUSED: 'is paused',
};

/** Jobs of one sort that are named. Each takes a call. */
const NAMED = 6;

/** The first of these. `ExplainJob` leaves out payloads, so looking leaves no records. */
const findJobs = (ids: string[] = []): Promise<Job[]> =>
  Promise.all(ids.slice(0, NAMED).map(async (id) => (await read<Explanation>('JobService/ExplainJob', { id }).catch(() => undefined))?.job ?? [])).then((jobs) => jobs.flat());

const Jobs = ({ title, ids }: { title: string; ids?: string[] }) => {
  const jobs = useLive(`${title} ${Boolean(ids)}`, () => findJobs(ids), { pause: 4000 }).value;
  return jobs?.length ? (
    <Card title={title} note={jobs.length === NAMED && `the first ${NAMED}`}>
      <Table rows={jobs} id={(job) => job.id} columns={COLUMNS.filter((column) => !column.wide)} />
    </Card>
  ) : null;
};

/** A rule with a pattern is a limit for each name that fits. */
const Which = () => (
  <>
    <Title>{param('level')} {param('name')}</Title>
    <Card title={`Each ${param('level')} that fits has a limit of its own. Which one?`}>
      <div class="filters"><Filter name="name" label="Its whole name" /></div>
    </Card>
  </>
);

export const LimitPage = () => (HAVE_NAMES.includes(param('level')) && /^$|\*/.test(param('name')) ? <Which /> : <One />);

const One = () => {
  const wanted = param('level') || 'key';
  const name = param('name');
  const request = { level: level(wanted), name };
  const live = useLive(`limit ${wanted} ${name}`, () => readFresh<LimitState>('LimitService/ExplainLimit', request));
  return (
    <>
      <div class="crumbs">
        <To page="limits">Limits</To>
      </div>
      <Title
        side={
          live.value?.state === 'STATE_THROTTLED' && may('OPERATE') && (
            <Act first run={() => change('LimitService/OpenLimitKey', { key: name }, `The key ${name} is open.`)}>
              Open it now
            </Act>
          )
        }
      >
        {wanted} {name}
      </Title>
      <Shown live={live}>
        {(limit) => (
          <>
            <Card title={`It ${STATES[limit.state ?? ''] ?? 'is not limited'}`} note={['STATE_SHUT', 'STATE_THROTTLED'].includes(limit.state ?? '') && limit.opensAt && `opens ${ago(limit.opensAt)}`}>
              <dl>
                <div><dt>Running</dt><dd>{count(limit.running)}</dd></div>
                <div><dt>Waiting</dt><dd>{counted(limit.waiting, 'job')}</dd></div>
                {limit.tokens !== undefined && <div><dt>Starts left now</dt><dd>{count(limit.tokens)}</dd></div>}
                {(limit.rules ?? []).map((rule, at) => (
                  <div key={`${rule.tenants} ${rule.names}`}>
                    <dt>{at ? 'Would apply without it' : 'Rule in force'}</dt>
                    <dd>{named(rule)}: {allows(rule)} {rule.note && <Pill tone="calm">{rule.note}</Pill>}</dd>
                  </div>
                ))}
              </dl>
            </Card>
            <div class="two even">
              <Jobs title="Running" ids={limit.holders} />
              <Jobs title="Waiting for this limit" ids={limit.waiters} />
              <Jobs title="Cost more than it ever allows" ids={limit.tooCostly} />
            </div>
          </>
        )}
      </Shown>
    </>
  );
};
