// The forms that create and edit an alert rule.

import { act, ask, type Field } from './actions';
import { readFresh, write } from './api';
import { count, counted, millis, readList, span } from './format';
import type { AlertDestination, AlertGrouping, AlertRule, Duration, ListAlertsResponse } from './types';

type Values = Record<string, string>;

interface Condition {
  /** The field of `AlertRule` that holds the condition. */
  key: keyof AlertRule;
  label: string;
  describe: (rule: AlertRule) => string;
  fields: (rule: AlertRule) => Field[];
  parse: (values: Values) => Partial<AlertRule>;
}

const windowOf = (rule: AlertRule): number => millis(rule.window) || 300_000;
const windowField = (rule: AlertRule): Field => ({ name: 'window', label: 'Window (minutes)', least: 1, most: 360, step: 'any', value: String(windowOf(rule) / 60_000), required: true });
const parseWindow = ({ window }: Values): Duration => `${Math.round(Number(window) * 60)}s`;
const threshold = (label: string, value: string | number, least: number, most?: number): Field => ({ name: 'threshold', label, value: String(value), least, most, required: true });

const CONDITIONS: Condition[] = [
  {
    key: 'failureRate',
    label: 'Failure rate',
    describe: (rule) => `More than ${count(rule.failureRate?.percent)}% of attempts fail within ${span(windowOf(rule))}`,
    fields: (rule) => [
      threshold('Failed attempts above (%)', rule.failureRate ? (rule.failureRate.percent ?? 0) : 10, 0, 99),
      { name: 'minAttempts', label: 'Minimum number of attempts in the window', least: 1, value: String(rule.failureRate?.minAttempts ?? 5) },
      windowField(rule),
    ],
    parse: (values) => ({ failureRate: { percent: Number(values.threshold), minAttempts: Number(values.minAttempts) }, window: parseWindow(values) }),
  },
  {
    key: 'deadJobs',
    label: 'New dead jobs',
    describe: (rule) => `At least ${counted(rule.deadJobs, 'new dead job')} within ${span(windowOf(rule))}`,
    fields: (rule) => [threshold('New dead jobs, at least', rule.deadJobs ?? 1, 1), windowField(rule)],
    parse: (values) => ({ deadJobs: values.threshold, window: parseWindow(values) }),
  },
  {
    key: 'expiredJobs',
    label: 'Expired jobs',
    describe: (rule) => `At least ${counted(rule.expiredJobs, 'expired job')} within ${span(windowOf(rule))}`,
    fields: (rule) => [threshold('Expired jobs, at least', rule.expiredJobs ?? 1, 1), windowField(rule)],
    parse: (values) => ({ expiredJobs: values.threshold, window: parseWindow(values) }),
  },
  {
    key: 'blockedKeys',
    label: 'Blocked ordering keys',
    describe: (rule) => `Jobs wait behind a dead job in at least ${counted(rule.blockedKeys, 'ordering key')}`,
    fields: (rule) => [threshold('Ordering keys with jobs behind a dead job, at least', rule.blockedKeys ?? 1, 1)],
    parse: (values) => ({ blockedKeys: values.threshold }),
  },
  {
    key: 'latency',
    label: 'Queue latency',
    describe: (rule) => `A job has waited for more than ${span(millis(rule.latency))}`,
    fields: (rule) => [threshold('Longest wait above (seconds)', millis(rule.latency ?? '300s') / 1000, 0.001)],
    parse: (values) => ({ latency: `${values.threshold}s` }),
  },
  {
    key: 'backlog',
    label: 'Backlog',
    describe: (rule) => `The backlog exceeds ${counted(rule.backlog, 'job')}`,
    fields: (rule) => [threshold('Waiting jobs above', rule.backlog ?? 1000, 0)],
    parse: (values) => ({ backlog: values.threshold }),
  },
  {
    key: 'noWorkers',
    label: 'No workers',
    describe: (rule) => `A job has had no matching worker for ${span(millis(rule.noWorkers))}`,
    fields: (rule) => [threshold('Time without a matching worker (seconds)', millis(rule.noWorkers ?? '60s') / 1000, 0.001)],
    parse: (values) => ({ noWorkers: `${values.threshold}s` }),
  },
  {
    key: 'schedule',
    label: 'Missed or failed schedule',
    describe: (rule) => `${rule.schedule?.name ? `The schedule ${rule.schedule.name}` : 'A schedule'} misses a run, skips two in a row, or its run fails`,
    fields: (rule) => [{ name: 'schedule', label: 'Schedule', value: rule.schedule?.name, hint: 'Leave empty for all schedules.' }],
    parse: (values) => ({ schedule: { name: values.schedule?.trim() } }),
  },
];

const conditionOf = (rule: AlertRule): Condition | undefined => CONDITIONS.find(({ key }) => rule[key] !== undefined);

export const describeCondition = (rule: AlertRule): string => `${conditionOf(rule)?.describe(rule) ?? ''}${rule.minDuration ? `, lasting ${span(millis(rule.minDuration))}` : ''}`;

const GROUPINGS: [string, AlertGrouping][] = [['each kind', 'ALERT_GROUPING_KIND'], ['each queue', 'ALERT_GROUPING_QUEUE'], ['all selected jobs together', 'ALERT_GROUPING_TOTAL']];

export const describeGrouping = (rule: AlertRule): string => GROUPINGS.find(([, grouping]) => grouping === rule.grouping)?.[0] ?? 'each kind';

/** A job destination as `KIND` or `QUEUE/KIND`. Names cannot contain a slash. */
export const jobDestination = ({ kind, queue }: AlertDestination): string => (queue ? `${queue}/${kind}` : (kind ?? ''));

const parseJobDestination = (text: string): AlertDestination => {
  const slash = text.indexOf('/');
  return { queue: text.slice(0, Math.max(slash, 0)), kind: text.slice(slash + 1) };
};

const formFields = (condition: Condition, rule: AlertRule, webhooks: string[]): Field[] => [
  ...condition.fields(rule),
  { name: 'minDuration', label: 'Minimum duration (seconds)', least: 0, most: 86_400, step: 'any', value: String(millis(rule.minDuration) / 1000), hint: 'The alert fires only after the condition has held for this long.' },
  ...(condition.key === 'schedule' ? [] : [
    { name: 'kind', label: 'Only this kind (optional)', value: rule.kind },
    { name: 'queue', label: 'Only this queue (optional)', value: rule.queue },
    { name: 'grouping', label: 'Fire one alert for', options: GROUPINGS.map(([label]) => label), value: describeGrouping(rule) },
  ]),
  {
    name: 'webhooks',
    label: 'Notify webhooks',
    value: rule.notify?.flatMap(({ webhook }) => webhook ?? []).join(', '),
    hint: webhooks.length ? `Separate names with commas. Available: ${webhooks.join(', ')}` : 'The cluster’s configuration defines no webhook for this tenant.',
  },
  {
    name: 'jobs',
    label: 'Notify by enqueueing jobs',
    value: rule.notify?.filter(({ kind }) => kind).map(jobDestination).join(', '),
    hint: 'Enter each job as KIND or QUEUE/KIND, separated by commas. The default queue is alerts.',
  },
];

const parseRule = (condition: Condition, name: string, values: Values): AlertRule => ({
  name,
  ...condition.parse(values),
  minDuration: Number(values.minDuration) ? `${Number(values.minDuration).toFixed(3)}s` : undefined,
  kind: values.kind?.trim(),
  queue: values.queue?.trim(),
  grouping: GROUPINGS.find(([label]) => label === values.grouping)?.[1],
  notify: [...readList(values.webhooks).map((webhook) => ({ webhook })), ...readList(values.jobs).map(parseJobDestination)],
});

const findRule = async (name: string): Promise<AlertRule | undefined> =>
  (await readFresh<ListAlertsResponse>('AlertService/ListAlerts')).rules?.find(({ rule }) => rule.name === name)?.rule;

const askForSettings = (condition: Condition, webhooks: string[]): void =>
  ask({
    title: `Create an alert rule: ${condition.label.toLowerCase()}`,
    button: 'Create rule',
    fields: [{ name: 'name', label: 'Rule name', required: true }, ...formFields(condition, { name: '' }, webhooks)],
    run: ({ name = '', ...values }) =>
      act(async () => {
        if (await findRule(name)) throw new Error(`a rule named ${name} already exists; edit that rule or choose another name`);
        await write('AlertService/SetAlertRule', { rule: parseRule(condition, name, values) });
        return `Rule ${name} created.`;
      }),
  });

/** Asks for the condition first, because the other fields depend on it. */
export const createRule = (webhooks: string[]): void =>
  ask({
    title: 'Create an alert rule',
    button: 'Continue',
    fields: [{ name: 'condition', label: 'Condition', options: CONDITIONS.map(({ label }) => label) }],
    run: async (values) => {
      const condition = CONDITIONS.find(({ label }) => label === values.condition);
      if (condition) askForSettings(condition, webhooks);
      return false;
    },
  });

export const editRule = (rule: AlertRule, webhooks: string[]): void => {
  const condition = conditionOf(rule);
  if (!condition) return;
  ask({
    title: `Edit rule ${rule.name}: ${condition.label.toLowerCase()}`,
    button: 'Save rule',
    fields: formFields(condition, rule, webhooks),
    run: (_, edits) =>
      act(async () => {
        // SetAlertRule replaces the whole rule, so the edits are applied to its current state.
        const current = await findRule(rule.name);
        if (!current || conditionOf(current) !== condition) throw new Error('this rule was deleted or replaced after you opened the form');
        const values = Object.fromEntries(formFields(condition, current, webhooks).map(({ name, value = '' }) => [name, value]));
        await write('AlertService/SetAlertRule', { rule: { ...parseRule(condition, rule.name, { ...values, ...edits }), tenants: current.tenants } });
        return `Rule ${rule.name} saved.`;
      }),
  });
};
