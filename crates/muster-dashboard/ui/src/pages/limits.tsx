// The rule book, and what one limit lets through.

import { Fragment } from 'preact';
import { act, ask, change } from '../actions';
import { may, read, readFresh, write } from '../api';
import { ago, count, counted, number, perTime, plain } from '../format';
import { useLive } from '../live';
import { Act, Card, Empty, Filter, May, Pill, Shown, Table, Title, To } from '../parts';
import { matchesTenant } from '../patterns';
import { param, tenant } from '../route';
import type { Explanation, Job, Limit, LimitState, ListLimitsResponse } from '../types';
import { COLUMNS } from './jobs';

const HAVE_NAMES = ['key', 'kind', 'queue'];
const LEVELS = [...HAVE_NAMES, 'tenant', 'cluster'];

const level = (name: string): string => `LIMIT_LEVEL_${name.toUpperCase()}`;

export const allows = (limit: Limit): string =>
  [limit.unlimited && 'unlimited', limit.rate && perTime(limit.rate), limit.concurrency && counted(limit.concurrency, 'concurrent job')].filter(Boolean).join(', ');

const named = (limit: Limit): string => [plain(limit.level), limit.names].filter(Boolean).join(' ');

const sharing = (limit?: Limit): string => (limit?.shared ? `All tenants that match ${limit.tenants} share this limit. ` : '');

/** The shared limiters that apply to the selected tenant. */
export const sharedLimiters = (state?: LimitState): LimitState[] => state?.shared?.filter(({ rules }) => matchesTenant(rules?.[0]?.tenants)) ?? [];

/** The cluster fills in the count where none was given. That one must follow a new count. */
const ownBurst = (limit?: Limit): string => (limit?.rate?.burst === limit?.rate?.count ? '' : String(limit?.rate?.burst ?? ''));

/** The level and patterns that identify a new limit, in the form in which the cluster lists them. */
const selector = (scope = 'key', names = ''): Limit => ({
  level: level(scope) as Limit['level'],
  tenants: scope === 'cluster' ? '*' : tenant.value,
  names: names || (HAVE_NAMES.includes(scope) ? '' : '*'),
});

/** `SetLimit` replaces the whole limit, so the edits are applied to its current state. */
const save = async (opened: Limit | undefined, values: Record<string, string>, edits: Record<string, string>): Promise<string> => {
  const { level, tenants, names } = opened ?? selector(values.level, values.names);
  const shared = opened?.shared;
  const { limits = [], sharedLimits = [] } = await readFresh<ListLimitsResponse>('LimitService/ListLimits');
  const current = (shared ? sharedLimits : limits).find((limit) => limit.level === level && limit.tenants === tenants && limit.names === names);
  if (opened && !current) throw new Error('this limit was deleted after you opened the form');
  const concurrency = Number(edits.concurrency ?? current?.concurrency ?? 0);
  // A newly entered rate uses the period and burst size that the form shows, even if they were not edited.
  const { rate: starts = current?.rate?.count, period, burst = ownBurst(current) } = edits.rate && !opened?.rate ? values : edits;
  if (!Number(starts) && (edits.period || edits.burst)) throw new Error('a period or burst size requires the maximum starts per period');
  const seconds = period === undefined ? current?.rate?.period : `${Number(period) || 1}s`;
  const rate = Number(starts) ? { count: Number(starts), period: seconds, burst: Number(burst) || undefined } : undefined;
  const unlimited = current?.unlimited && !rate && !concurrency;
  await write('LimitService/SetLimit', { limit: { level, tenants, names, shared, concurrency, rate, unlimited, note: edits.note ?? current?.note } });
  return 'Limit saved.';
};

const edit = (limit?: Limit) =>
  ask({
    title: limit ? `Edit the ${limit.shared ? 'shared ' : ''}limit for ${named(limit)}` : 'Set a limit',
    text: `${sharing(limit)}The limit applies immediately and overrides less specific limits with the same scope. Running jobs continue.${limit ? '' : ' If this limit already exists, settings that you leave empty are kept.'}`,
    button: 'Save limit',
    fields: [
      ...(limit
        ? []
        : [
            { name: 'level', label: 'Scope', options: LEVELS, value: 'key' },
            { name: 'names', label: 'Name', hint: 'The name of a queue, kind or key. End the name with * to match a prefix.' },
          ]),
      { name: 'concurrency', least: 1, label: 'Maximum concurrent jobs', value: String(limit?.concurrency ?? ''), hint: 'Optional' },
      { name: 'rate', least: 1, label: 'Maximum starts per period', value: String(limit?.rate?.count ?? ''), hint: 'Optional' },
      { name: 'period', least: 0.001, label: 'Period (seconds)', value: String(Number.parseFloat(limit?.rate?.period ?? '1')) },
      { name: 'burst', least: 1, label: 'Burst size', value: ownBurst(limit), hint: 'The number of jobs that can start at once. Defaults to the maximum starts per period.' },
      { name: 'note', label: 'Reason (optional)', value: limit?.note },
    ],
    run: (values, edits) => act(() => save(limit, values, edits)),
  });

const remove = (limit: Limit) =>
  ask({
    title: `Delete the ${limit.shared ? 'shared ' : ''}limit for ${named(limit)}?`,
    text: `${sharing(limit)}Current setting: ${allows(limit)}. After deletion, the next most specific limit applies, if there is one.`,
    button: 'Delete limit',
    run: () => change('LimitService/DeleteLimit', { level: limit.level, tenants: limit.tenants, names: limit.names, shared: limit.shared }, 'Limit deleted.'),
  });

export const LimitsPage = () => {
  const live = useLive('limits', () => readFresh<ListLimitsResponse>('LimitService/ListLimits'));
  return (
    <>
      <Title side={<May right="LIMIT"><button type="button" onClick={() => edit()}>Set a limit</button></May>}>Limits</Title>
      <Card>
        <Shown live={live}>
          {({ limits = [], sharedLimits = [] }) =>
            limits.length + sharedLimits.length ? (
              <Table
                rows={[...sharedLimits, ...limits]}
                id={(limit) => `${limit.level} ${limit.tenants} ${limit.names} ${limit.shared}`}
                columns={[
                  {
                    head: 'Scope',
                    cell: (limit) =>
                      <><To page="limit" query={{ level: plain(limit.level), name: HAVE_NAMES.includes(plain(limit.level)) ? limit.names : '' }}>{named(limit)}</To> {limit.shared && <Pill tone="run">shared</Pill>}</>,
                  },
                  { head: 'Tenants', cell: (limit) => limit.tenants || '*', wide: true },
                  { head: 'Limit', cell: allows },
                  { head: 'Running', cell: (limit) => count(limit.use?.running), n: true },
                  { head: 'Waiting', cell: (limit) => count(limit.use?.waiting), n: true },
                  {
                    head: 'At limit',
                    cell: (limit) => (number(limit.use?.closed) ? `${count(limit.use?.closed)} of ${count(limit.use?.names)}` : 'none'),
                    n: true,
                    wide: true,
                  },
                  { head: 'Note', cell: (limit) => limit.note, wide: true },
                  {
                    head: '',
                    n: true,
                    cell: (limit) => may(limit.shared ? 'MANAGE_TENANTS' : 'LIMIT') && (
                      <span class="buttons">
                        {!limit.unlimited && <button type="button" onClick={() => edit(limit)}>Edit</button>}
                        <button type="button" onClick={() => remove(limit)}>Delete</button>
                      </span>
                    ),
                  },
                ]}
              />
            ) : (
              <Empty title="No limits">Jobs start as soon as a worker is available.</Empty>
            )
          }
        </Shown>
      </Card>
    </>
  );
};

const STATES: Record<string, string> = {
  STATE_OPEN: 'Jobs can start',
  STATE_FULL: 'Concurrency limit reached: the next job starts when a running job finishes',
  STATE_SHUT: 'Rate limit reached',
  STATE_THROTTLED: 'Throttled by a downstream service',
  STATE_PAUSED: 'Paused',
};

/** Jobs of one sort that are named. Each takes a call. */
const NAMED = 6;

/** The first of these. `ExplainJob` leaves out payloads, so looking leaves no records. */
const findJobs = (ids: string[] = []): Promise<Job[]> =>
  Promise.all(ids.slice(0, NAMED).map(async (id) => (await read<Explanation>('JobService/ExplainJob', { id }).catch(() => undefined))?.job ?? [])).then((jobs) => jobs.flat());

const Jobs = ({ title, ids }: { title: string; ids?: string[] }) => {
  const jobs = useLive(`${title} ${Boolean(ids)}`, () => findJobs(ids), { pause: 4000 }).value;
  return jobs?.length ? (
    <Card title={title} note={jobs.length === NAMED && `First ${NAMED} jobs`}>
      <Table rows={jobs} id={(job) => job.id} columns={COLUMNS.filter((column) => !column.wide)} />
    </Card>
  ) : null;
};

/** A rule with a pattern is a limit for each name that fits. */
const Which = () => (
  <>
    <Title>{param('level')} {param('name')}</Title>
    <Card title={`This limit applies separately to each matching ${param('level')}. Enter a name to see its usage.`}>
      <div class="filters"><Filter name="name" label="Full name" /></div>
    </Card>
  </>
);

export const LimitPage = () => (HAVE_NAMES.includes(param('level')) && /^$|\*/.test(param('name')) ? <Which /> : <One />);

/** The tenant's own limiter is omitted if only shared limits restrict the name. */
const limiters = (own: LimitState): LimitState[] =>
  sharedLimiters(own).length && !own.rules && own.state === 'STATE_OPEN' ? (own.shared ?? []) : [own, ...(own.shared ?? [])];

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
          (live.value?.state === 'STATE_THROTTLED' || (may('READ_CLUSTER') && live.value?.shared?.some(({ state }) => state === 'STATE_THROTTLED'))) && may('OPERATE') && (
            <Act first run={() => change('LimitService/OpenLimitKey', { key: name }, `Key ${name} is no longer throttled.`)}>
              End throttling
            </Act>
          )
        }
      >
        {wanted} {name}
      </Title>
      <Shown live={live}>
        {(own) => limiters(own).map((limit) => (
          <Fragment key={sharing(limit.rules?.[0])}>
            <Card title={<>{STATES[limit.state ?? ''] ?? 'No limit applies'} {limit !== own && <Pill tone="run">shared by {limit.rules?.[0]?.tenants}</Pill>}</>} note={['STATE_SHUT', 'STATE_THROTTLED'].includes(limit.state ?? '') && limit.opensAt && `Jobs can start again ${ago(limit.opensAt)}`}>
              <dl>
                <div><dt>Running</dt><dd>{count(limit.running)}</dd></div>
                <div><dt>Waiting</dt><dd>{counted(limit.waiting, 'job')}</dd></div>
                {limit.tokens !== undefined && <div><dt>Available tokens</dt><dd>{count(limit.tokens)}</dd></div>}
                {(limit.rules ?? []).map((rule, at) => (
                  <div key={`${rule.tenants} ${rule.names}`}>
                    <dt>{at ? 'Overridden limit' : 'Active limit'}</dt>
                    <dd>{named(rule)}: {allows(rule)} {rule.note && <Pill tone="calm">{rule.note}</Pill>}</dd>
                  </div>
                ))}
              </dl>
            </Card>
            <div class="two even">
              <Jobs title="Running" ids={limit.holders} />
              <Jobs title="Waiting for this limit" ids={limit.waiters} />
              <Jobs title="Cost exceeds the burst size" ids={limit.tooCostly} />
            </div>
          </Fragment>
        ))}
      </Shown>
    </>
  );
};
