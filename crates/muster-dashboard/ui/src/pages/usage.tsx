// Reports usage, cost and waste, and edits the prices.

import type { JSX } from 'preact';
import { act, ask, complain } from '../actions';
import { read, write } from '../api';
import { downloadCsv } from '../csv';
import { Figure } from '../day';
import { bytes, capital, count, counted, number, sum } from '../format';
import { useLive } from '../live';
import { Act, Card, Choice, type Column, Empty, type Fact, Facts, Long, May, Shown, Table, Title } from '../parts';
import { coversAllTenants, DateInput, ScopeChoice } from '../range';
import { param, refine } from '../route';
import type { Count, GetUsageRequest, GetUsageResponse, Prices, UsageDimension, UsageRow, Waste } from '../types';

type Dimension = 'tenant' | 'kind' | 'day';

const GROUPINGS = new Map<string, Dimension[]>([['', ['tenant', 'kind']], ['tenant', ['tenant']], ['kind', ['kind']], ['day', ['day']]]);

const PAGE_SIZE = 10_000;

const PRICES = [
  ['millionJobs', 'Per million jobs'],
  ['millionAttempts', 'Per million attempts'],
  ['slotHour', 'Per slot-hour'],
  ['payloadGib', 'Per GiB of payloads'],
  ['storedGibDay', 'Per GiB-day stored'],
] as const;

const WASTE_CAUSES: Record<string, string> = {
  WASTE_CAUSE_FAILED_ATTEMPTS: 'Failed attempts',
  WASTE_CAUSE_REPEATED_ATTEMPTS: 'Repeated attempts',
  WASTE_CAUSE_OVERSIZED_PAYLOADS: 'Oversized payloads',
  WASTE_CAUSE_IDLE_SLOTS: 'Idle slots',
};

/** Two decimal places, or two significant digits for amounts that would round to zero. */
const decimal = (value: Count | undefined): string => {
  const amount = number(value);
  return amount.toLocaleString('en', amount && amount < 0.01 ? { maximumSignificantDigits: 2 } : { minimumFractionDigits: 2, maximumFractionDigits: 2 });
};

const money = (value: Count | undefined, { currency }: Prices): string => `${decimal(value)}${currency ? ` ${currency}` : ''}`;

const slotHours = (seconds: Count | undefined): string => decimal(number(seconds) / 3600);

const getUsage = (request: GetUsageRequest): Promise<GetUsageResponse> => read('UsageService/GetUsage', request);

const CSV_FIGURES = ['jobs', 'attempts', 'slotSeconds', 'payloadBytes', 'storedByteDays', 'cost', 'costPerJob', 'projectedCost'] as const;
/** The decimal places of the costs in the CSV file, as in `muster usage --csv`. */
const CSV_DECIMALS: Record<string, number | undefined> = { cost: 6, costPerJob: 12, projectedCost: 6 };

const rounded = (name: string, value: number): number => (name in CSV_DECIMALS ? Number(value.toFixed(CSV_DECIMALS[name])) : value);

/** Downloads every row of the report, including the rows beyond the first page. */
const download = async (request: GetUsageRequest, dimensions: Dimension[]): Promise<void> => {
  let page = await getUsage(request);
  const rows = page.rows ?? [];
  while (number(page.moreRows) && page.rows) {
    page = await getUsage({ ...request, from: page.from, to: page.to, offset: rows.length });
    rows.push(...(page.rows ?? []));
  }
  const header = [...dimensions, ...CSV_FIGURES.map((name) => name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)), 'currency'];
  const figures = (row: UsageRow): (number | undefined)[] => CSV_FIGURES.map((name) => (name === 'projectedCost' && row[name] === undefined ? undefined : rounded(name, number(row[name]))));
  downloadCsv(`muster-usage-${page.from}-${page.to}.csv`, [header, ...rows.map((row) => [...dimensions.map((name) => row[name]), ...figures(row), page.prices?.currency])]);
};

const editPrices = (prices: Prices): void =>
  ask({
    title: 'Edit prices',
    text: 'Prices apply to all tenants, and to past days as well as future ones.',
    button: 'Save prices',
    fields: [
      { name: 'currency', label: 'Currency', value: prices.currency, hint: 'Example: USD' },
      ...PRICES.map(([name, label]) => ({ name, label, value: String(prices[name] ?? 0), least: 0, step: 'any' as const })),
    ],
    run: (_, edits) =>
      act(async () => {
        const changes = Object.entries(edits).map(([name, value]) => [name, name === 'currency' ? value : Number(value)]);
        if (!changes.length) return 'No changes to save.';
        await write('UsageService/SetPrices', { prices: Object.fromEntries(changes) });
        return 'Prices saved.';
      }),
  });

const usageColumns = (dimensions: Dimension[], prices: Prices, isProjected: boolean): Column<UsageRow>[] => [
  ...dimensions.map((name) => ({ head: capital(name), cell: (row: UsageRow) => row[name] })),
  { head: 'Jobs', cell: (row) => count(row.jobs), n: true },
  { head: 'Attempts', cell: (row) => count(row.attempts), n: true, wide: true },
  { head: 'Slot-hours', cell: (row) => slotHours(row.slotSeconds), n: true, wide: true },
  { head: 'Payloads', cell: (row) => bytes(row.payloadBytes), n: true, wide: true },
  { head: 'Stored × days', cell: (row) => bytes(row.storedByteDays), n: true, wide: true },
  { head: 'Cost per job', cell: (row) => money(row.costPerJob, prices), n: true, wide: true },
  { head: 'Cost', cell: (row) => <b>{money(row.cost, prices)}</b>, n: true },
  ...(isProjected ? [{ head: 'Projected', cell: (row: UsageRow) => money(row.projectedCost, prices), n: true, wide: true }] : []),
];

const wastedAmount = (waste: Waste): string => {
  if (waste.cause === 'WASTE_CAUSE_OVERSIZED_PAYLOADS') return `${counted(waste.count, 'payload')}, ${bytes(waste.bytes)} in excess`;
  return `${waste.count ? `${counted(waste.count, 'attempt')}, ` : ''}${slotHours(waste.slotSeconds)} slot-hours`;
};

const WasteCard = ({ waste, prices }: { waste: Waste[]; prices: Prices }): JSX.Element => (
  <Card title="Waste" note="Most expensive first">
    {waste.length ? (
      <Table
        rows={waste}
        id={({ cause, tenant, kind }) => `${cause} ${tenant} ${kind}`}
        columns={[
          { head: 'Cause', cell: (row) => <>{WASTE_CAUSES[row.cause ?? '']}<small>{wastedAmount(row)}</small></> },
          { head: 'Tenant', cell: (row) => (row.tenant === '_system' && !row.kind ? 'shared workers' : row.tenant), wide: true },
          { head: 'Kind', cell: (row) => row.kind },
          { head: 'Cost', cell: (row) => money(row.cost, prices), n: true },
        ]}
      />
    ) : (
      <Empty title="No waste in this period" />
    )}
  </Card>
);

const Report = ({ report, dimensions }: { report: GetUsageResponse; dimensions: Dimension[] }): JSX.Element => {
  const { rows = [], total = {}, prices = {}, waste = [], moreRows } = report;
  const isProjected = total.projectedCost !== undefined;
  const isByDay = dimensions.includes('day');
  const sorted = isByDay ? rows : rows.toSorted((a, b) => number(b.cost) - number(a.cost) || number(b.slotSeconds) - number(a.slotSeconds));
  const rowName = (row: UsageRow): string => dimensions.map((name) => row[name]).join(' ');
  return (
    <>
      {!PRICES.some(([name]) => prices[name]) && <p class="aside warn">All costs are zero because no prices are set.</p>}
      <section class="figures">
        <Figure name="Cost" value={money(total.cost, prices)} unit={`${report.from} to ${report.to}`} />
        <Figure name="Projected cost" value={isProjected ? money(total.projectedCost, prices) : undefined} unit={isProjected ? 'for the whole month' : 'only for this month, and not by day'} />
        <Figure name="Cost per job" value={money(total.costPerJob, prices)} unit={counted(total.jobs, 'job')} />
        <Figure name="Waste" value={money(sum(waste, (row) => row.cost), prices)} unit="includes idle slots, which Cost omits" />
      </section>
      <Card title={isByDay ? 'Usage by day' : 'Usage, most expensive first'} note={<Choice name="by" options={{ '': 'Tenant and kind', tenant: 'Tenant', kind: 'Kind', day: 'Day' }} />}>
        {rows.length ? (
          <Long rows={sorted} first={31} name={rowName}>{(shown) => <Table rows={shown} id={rowName} columns={usageColumns(dimensions, prices, isProjected)} />}</Long>
        ) : (
          <Empty title="No usage in this period" />
        )}
        {moreRows && <p class="foot">Only the first {count(rows.length)} rows by name are ranked here. The CSV file also contains the other {count(moreRows)}.</p>}
      </Card>
      <div class="two">
        <WasteCard waste={waste} prices={prices} />
        <Card title="Prices" note={<May right="MANAGE_TENANTS"><Act run={() => editPrices(prices)}>Edit prices</Act></May>}>
          <Facts of={PRICES.map(([name, label]): Fact => [label, `${number(prices[name]).toLocaleString('en', { maximumFractionDigits: 6 })} ${prices.currency ?? ''}`])} />
        </Card>
      </div>
    </>
  );
};

/** The last day of the previous month in UTC. A report starts on the first day of the month of its last day by default. */
const endOfLastMonth = (): string => new Date(new Date().setUTCDate(0)).toISOString().slice(0, 10);

export const UsagePage = (): JSX.Element => {
  const dimensions = GROUPINGS.get(param('by')) ?? ['tenant', 'kind'];
  const groupBy = dimensions.map((name) => `USAGE_DIMENSION_${name.toUpperCase()}` as UsageDimension);
  const request = { from: param('from'), to: param('to'), allTenants: coversAllTenants(), groupBy, pageSize: PAGE_SIZE };
  const live = useLive(`usage ${JSON.stringify(request)}`, () => getUsage(request), { pause: 30_000 });
  const month = (label: string, to: string): JSX.Element => (
    <button type="button" aria-pressed={!request.from && request.to === to} onClick={() => refine({ from: '', to })}>{label}</button>
  );
  return (
    <>
      <Title side={<><ScopeChoice /><Act run={() => download(request, dimensions).catch(complain)}>Download CSV</Act></>}>Usage</Title>
      <div class="period">
        <span class="choice">{month('This month', '')}{month('Last month', endOfLastMonth())}</span>
        <span class="range">
          <DateInput label="First day" type="date" value={request.from || (live.value?.from ?? '')} onChange={(from) => refine({ from })} />
          <DateInput label="Last day" type="date" value={request.to || (live.value?.to ?? '')} onChange={(to) => refine({ to })} />
          <span>UTC</span>
        </span>
      </div>
      <Shown live={live}>{(report) => <Report report={report} dimensions={dimensions} />}</Shown>
    </>
  );
};
