// Lists firing alerts and manages alert rules.

import type { ComponentChildren, JSX } from 'preact';
import { act, ask, change } from '../actions';
import { createRule, describeCondition, describeGrouping, editRule, jobDestination } from '../alert-form';
import { read, write } from '../api';
import { ago, counted } from '../format';
import { AlertSummary } from '../incidents';
import { useLive } from '../live';
import { Act, Card, Empty, May, Pill, Shown, Table, Title, To } from '../parts';
import { address, go, tenant } from '../route';
import { formatTime } from '../time';
import type { AlertRule, AlertRuleStatus, ListAlertsResponse, TestAlertRuleResponse } from '../types';

const silence = (name: string): void =>
  ask({
    title: `Silence rule ${name}?`,
    text: 'The rule fires no new alerts during the silence. Alerts that are already firing remain listed until they resolve.',
    button: 'Silence rule',
    fields: [
      { name: 'minutes', label: 'Duration (minutes)', least: 1, most: 31 * 1440, value: '60', required: true },
      { name: 'note', label: 'Reason (optional)' },
    ],
    run: ({ minutes, note }) => change('AlertService/SilenceAlertRule', { name, duration: `${Number(minutes) * 60}s`, note }, `Rule ${name} silenced.`),
  });

const endSilence = (name: string): Promise<boolean> => change('AlertService/SilenceAlertRule', { name, duration: '0s' }, `Rule ${name} is no longer silenced.`);

const sendTest = ({ name, notify = [] }: AlertRule): void =>
  ask({
    title: `Test rule ${name}?`,
    text: `This sends a test notification to ${counted(notify.length, 'destination')}. Each notification is a job, which shows whether it was delivered.`,
    button: 'Send test',
    run: () =>
      act(async () => {
        const { jobIds = [] } = await write<TestAlertRuleResponse>('AlertService/TestAlertRule', { name });
        go(jobIds.length === 1 ? address('job', { id: jobIds[0] }) : address('jobs', { origin: 'alert' }));
        return `${counted(jobIds.length, 'test notification')} enqueued.`;
      }),
  });

const remove = (name: string): void =>
  ask({
    title: `Delete rule ${name}?`,
    text: 'Its firing alerts are removed without a notification.',
    button: 'Delete rule',
    run: () => change('AlertService/DeleteAlertRule', { name }, `Rule ${name} deleted.`),
  });

const subjectLink = (rule: AlertRule, name: string | undefined): ComponentChildren => {
  const page = rule.schedule ? 'schedule' : rule.grouping === 'ALERT_GROUPING_QUEUE' ? 'queue' : 'kind';
  return name ? <span class="nowrap">{page} <To page={page} query={{ name }} class="inline">{name}</To></span> : 'all selected jobs';
};

const Firing = ({ rules }: { rules: AlertRuleStatus[] }): JSX.Element => {
  const alerts = rules.flatMap(({ rule, firing = [] }) => firing.map((alert) => ({ rule, ...alert })));
  return (
    <Card title="Firing now" note={<To page="jobs" query={{ origin: 'alert' }}>View notifications</To>}>
      {alerts.length ? (
        <Table
          rows={alerts}
          id={({ rule, subject }) => `${rule.name} ${subject}`}
          columns={[
            { head: 'Rule', cell: ({ rule }) => <Pill tone="bad">{rule.name}</Pill> },
            { head: 'Applies to', cell: ({ rule, subject }) => subjectLink(rule, subject) },
            { head: 'Problem when the alert fired', cell: ({ rule, summary }) => (rule.tenants ? summary : <AlertSummary text={summary} owner={tenant.value} />) },
            { head: 'Since', cell: ({ since }) => <>{formatTime(since)}<span class="line faint">{ago(since)}</span></>, n: true },
          ]}
        />
      ) : (
        <Empty title={`No alerts are firing in tenant ${tenant.value}`} />
      )}
    </Card>
  );
};

const ruleState = ({ firing, silencedUntil, silenceNote }: AlertRuleStatus): JSX.Element => (
  <>
    {firing && <Pill tone="bad">firing</Pill>} {silencedUntil && <Pill tone="calm">silenced</Pill>}
    {!firing && !silencedUntil && <Pill tone="good">ok</Pill>}
    {silencedUntil && <small>Until {formatTime(silencedUntil, 'minute')}{silenceNote && `: “${silenceNote}”`}</small>}
  </>
);

const selection = (rule: AlertRule): string =>
  `${rule.kind ? `Kind ${rule.kind}` : 'All kinds'} in ${rule.queue ? `queue ${rule.queue}` : 'all queues'}; one alert for ${describeGrouping(rule)}`;

const destinations = ({ notify }: AlertRule): ComponentChildren =>
  notify?.map((to) => <span class="line nowrap">{to.webhook ? `webhook ${to.webhook}` : `job ${jobDestination(to)}`}</span>) ?? 'dashboard only';

const RuleButtons = ({ of: { rule, silencedUntil }, webhooks }: { of: AlertRuleStatus; webhooks: string[] }): JSX.Element => (
  <span class="buttons">
    <May right="OPERATE">
      {silencedUntil ? <Act run={() => endSilence(rule.name)}>End silence</Act> : <Act run={() => silence(rule.name)}>Silence</Act>}
      {rule.notify && <Act run={() => sendTest(rule)}>Test</Act>}
    </May>
    <May right="AUTOMATE">
      <Act run={() => editRule(rule, webhooks)}>Edit</Act>
      <Act run={() => remove(rule.name)}>Delete</Act>
    </May>
  </span>
);

export const AlertsPage = (): JSX.Element => {
  const live = useLive('alerts', () => read<ListAlertsResponse>('AlertService/ListAlerts'));
  const { rules = [], webhooks = [] } = live.value ?? {};
  return (
    <>
      <Title side={live.value && <May right="AUTOMATE"><Act run={() => createRule(webhooks)}>Create a rule</Act></May>}>Alerts</Title>
      <Shown live={live}>
        {() => (
          <>
            <Firing rules={rules} />
            <Card title="Rules">
              {rules.length ? (
                <Table
                  rows={rules}
                  id={({ rule }) => rule.name}
                  columns={[
                    { head: 'Rule', cell: ({ rule }) => <b class="nowrap">{rule.name}</b> },
                    { head: 'State', cell: ruleState },
                    { head: 'Fires when', cell: ({ rule }) => <>{describeCondition(rule)}{!rule.schedule && <small>{selection(rule)}</small>}{rule.tenants && <small>In all tenants that match {rule.tenants}</small>}</> },
                    { head: 'Notifies', cell: ({ rule }) => destinations(rule), wide: true },
                    { head: '', cell: (status) => <RuleButtons of={status} webhooks={webhooks} />, n: true },
                  ]}
                />
              ) : (
                <Empty title="No alert rules">A rule notifies you when jobs fail, expire, wait too long or have no worker, or when a schedule misses a run.</Empty>
              )}
            </Card>
          </>
        )}
      </Shown>
    </>
  );
};
