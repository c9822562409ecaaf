// A short browser test of the tasks of an on-call engineer, against three real nodes. Each scenario has its own tenant.

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { after, before, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { Locator, Page } from 'playwright-core';
import type { Job, JobPage, ListAlertsResponse, ListRolloutsResponse, NewStep, Schedule } from '../src/types';
import { barriers, launch, open, visit } from './chromium';
import { start } from './cluster';

/** Long timeouts keep a busy machine from causing an election, which would fail the calls in flight. */
const config = '[raft]\nheartbeat = "1s"\nelection_min = "5s"\nelection_max = "6s"\n';

const [cluster, browser] = await Promise.all([start(process.argv[2] ?? 'muster', { unused: (_, response) => response.end() }, { config }), launch()]);

after(async () => {
  await browser.close();
  await cluster.stop();
});

const MARKUP = '<img src="x" onerror="alert(1)">';

/** The browser's time zone. Its offset is not a whole number of hours and never changes. */
const [ZONE, OFFSET_MS, TIME] = ['Asia/Kolkata', 5.5 * 3_600_000, /\d\d:\d\d(:[\d.]+)? UTC\+5:30/];

let secret = '';

before(async () => {
  ({ secret } = await cluster.call<{ secret: string }>('KeyService/CreateKey', { name: 'night-shift', grants: [{ tenant: '*', role: 'ROLE_CLUSTER_ADMIN' }] }));
});

interface Lease {
  jobId: string;
  fence: string;
}

/** A browser tab, logged in as `night-shift`, and an API client for the same tenant. */
class Session {
  constructor(readonly page: Page, readonly tenant: string) {}

  call<T = object>(method: string, request: object = {}): Promise<T> {
    return cluster.call<T>(method, request, this.tenant);
  }

  async enqueue(job: object): Promise<string> {
    return (await this.call<{ job: Job }>('JobService/Enqueue', { job })).job.id;
  }

  async jobs(filter: object): Promise<Job[]> {
    return (await this.call<JobPage>('JobService/ListJobs', filter)).jobs ?? [];
  }

  /** Runs the next job of a kind as a worker of the given build, and reports the outcome. */
  async work(kind: string, outcome: object = { succeeded: {} }, build = 'v1'): Promise<void> {
    const { jobs } = await this.call<{ jobs: [{ id: string; fence: string }] }>('WorkerService/FetchJobs', { kinds: [{ kind }], labels: { 'muster.build': build } });
    await this.call('WorkerService/ReportAttempt', { report: { jobId: jobs[0].id, fence: jobs[0].fence, ...outcome } });
  }

  /** Leases the next job of a kind. */
  async lease(kind: string): Promise<Lease> {
    const { jobs } = await this.call<{ jobs: [{ id: string; fence: string }] }>('WorkerService/FetchJobs', { kinds: [{ kind }], reportsSignals: true, wait: '20s' });
    return { jobId: jobs[0].id, fence: jobs[0].fence };
  }

  async report(lease: Lease, outcome: object): Promise<void> {
    await this.call('WorkerService/ReportAttempt', { report: { ...lease, ...outcome } });
  }

  /** Stores the outcome of a function step. */
  async keep(lease: Lease, name: string, options: object = {}): Promise<void> {
    await this.call('WorkerService/KeepStep', { ...lease, step: { name, result: 'error' in options ? undefined : btoa(`result of ${name}`) }, ...options });
  }

  /** Opens a wait, and suspends the job until it has completed. */
  async suspend(lease: Lease, step: NewStep, options: object = {}): Promise<void> {
    await this.call('WorkerService/OpenSteps', { ...lease, steps: [step] });
    await this.report(lease, { suspended: { steps: [{ name: step.name }], ...options } });
  }

  visit(path: string): Promise<void> {
    return visit(this.page, `${cluster.url}/${path}${path.includes('?') ? '&' : '?'}tenant=${this.tenant}`);
  }

  click(name: string): Promise<void> {
    return this.page.getByRole('button', { name, exact: true }).click();
  }

  /** Fills in the fields of the open dialog by their labels, and submits it. */
  async submit(button: string, values: Record<string, string> = {}): Promise<void> {
    const dialog = this.page.getByRole('dialog');
    for (const [label, value] of Object.entries(values)) await dialog.getByLabel(label).fill(value);
    await dialog.getByRole('button', { name: button, exact: true }).click();
  }

  /** Waits for an element that contains all of the texts. */
  async see(selector: string, ...texts: (string | RegExp)[]): Promise<Locator> {
    const element = texts.reduce((locator, hasText) => locator.filter({ hasText }), this.page.locator(selector)).first();
    await element.waitFor();
    return element;
  }

  async search(text: string): Promise<void> {
    await this.page.locator('.find input').fill(text);
    await this.page.keyboard.press('Enter');
  }
}

/** Runs a scenario. It fails if a page throws an exception or violates the content security policy. */
const scenario = (name: string, tenant: string, run: (session: Session) => Promise<void>): void =>
  void test(name, async () => {
    await cluster.call('TenantService/CreateTenant', { tenant: { name: tenant } });
    const page = await open(browser, { timezoneId: ZONE });
    const errors: string[] = [];
    page.on('pageerror', (error) => errors.push(String(error)));
    page.on('console', (message) => message.text().startsWith('Failed to load resource') || errors.push(message.text()));
    await page.addInitScript((token) => sessionStorage.setItem(`proof ${location.origin}/`, JSON.stringify({ token })), secret);
    try {
      await run(new Session(page, tenant));
      assert.deepEqual(errors, []);
    } catch (error) {
      throw new Error(`${(error as Error).stack}\n${page.url()}\n${errors}\n${await page.locator('main, dialog, .notice').allInnerTexts()}`, { cause: error });
    } finally {
      await page.context().close();
    }
  });

const until = async (condition: () => Promise<unknown>): Promise<void> => {
  const deadline = Date.now() + 90_000;
  while (!(await condition())) {
    assert(Date.now() < deadline, `timed out waiting for ${condition}`);
    await delay(50);
  }
};

const failed = (message: string): object => ({ failed: { error: { class: 'Timeout', message, details: 'at charge (pay.js:7)' }, retryAfter: '3600s' } });

const inputTime = (time: number): string => new Date(time + OFFSET_MS).toISOString().slice(0, 16);

scenario('the overview leads from a failing kind to its error, charts and debug mode', 'failing', async (s) => {
  await s.enqueue({ kind: 'charge' });
  await s.work('charge', failed(MARKUP));
  await s.enqueue({ kind: 'remind', expiresIn: '0.001s' });
  await s.call('ScheduleService/CreateSchedule', { schedule: { name: 'nightly', cron: '0 2 1 1 *', job: { kind: 'export', maxAttempts: 1 } } });
  await s.call('ScheduleService/TriggerSchedule', { name: 'nightly' });
  await s.work('export', failed('disk full'));
  await until(async () => (await s.jobs({ states: ['JOB_STATE_EXPIRED'] })).length);

  await s.visit('');
  await s.see('.attention li', '1 job of kind remind expired');
  await s.see('.attention li', 'The last run of the schedule nightly failed');
  const line = await s.see('.attention li', '100% of the attempts of charge', MARKUP, TIME);
  await line.getByRole('link', { name: 'View failure' }).click();
  await s.see('.story li', 'build v1', TIME);
  assert.equal(await s.page.locator('.story pre:visible').count(), 0);
  await s.page.getByText('Stack trace').first().click();
  await s.see('.story pre:visible', 'pay.js:7');
  await s.click('Debug');
  await s.submit('Turn on debug mode');
  await s.see('h1', 'debug mode');

  await s.page.locator('dd').getByRole('link', { name: 'charge' }).click();
  await s.see('.card', 'Failure rate', 'failed 100%', TIME);
  await s.see('.card', 'Scaling advice', /Workers needed\d/);
  await s.click('30 d');
  await s.see('.card', 'Jobs per hour', 'failed 1');
  await s.click('Debug');
  await s.submit('Turn on debug mode', { Duration: '5' });
  await s.see('.title', 'debug mode until', TIME);
  await s.click('Stop debugging');
  await s.page.locator('.title', { hasText: 'debug mode until' }).waitFor({ state: 'detached' });
  assert.deepEqual(await s.call('MonitoringService/ListDebugKinds'), {});

  await s.page.locator('nav').getByRole('link', { name: 'Statistics' }).click();
  await s.see('tr', 'charge', '100%');
  await s.click('Queue');
  await s.see('tr', 'default', '100%');
  await s.page.getByLabel('From', { exact: true }).fill('2001-01-01T00:00');
  await s.see('[role=alert]', 'from', '30 days');
});

scenario('a job is found by its keys and by its short ID', 'search', async (s) => {
  const id = await s.enqueue({ kind: 'ship', idempotencyKey: 'order 17', unique: { key: 'parcel/9' }, tags: ['express', MARKUP] });
  await s.enqueue({ kind: 'ship', idempotencyKey: 'order 18' });
  await s.visit('jobs');
  const shortId = await (await s.see('tr', 'express', MARKUP)).locator('.id').innerText();
  for (const text of ['order 17', 'parcel/9', shortId]) {
    await s.page.locator('nav').getByRole('link', { name: 'Workers' }).click();
    await s.search(text);
    await s.see('h1', id);
  }
  await s.click('Cancel');
  await s.submit('Cancel 1 job');
  await s.click('Enqueue a copy');
  await s.submit('Enqueue');
  await s.see('dl > div', 'Enqueued by', 'night-shift');
});

scenario('a schedule is edited without losing other settings, and shows who paused it', 'schedules', async (s) => {
  const payload = { data: btoa('{"2":1.50,"1":12345678901234567890}'), contentType: 'application/json' };
  await s.call('ScheduleService/CreateSchedule', { schedule: { name: 'report', cron: '0 2 1 1 *', jitter: '5s', job: { kind: 'report', maxAttempts: 4, payload } } });
  await s.call('ScheduleService/TriggerSchedule', { name: 'report' });
  await s.work('report');
  await s.visit('schedules');
  await (await s.see('tr', 'report', 'succeeded')).getByRole('link', { name: 'report' }).click();
  await s.click('Edit');
  await s.submit('Save schedule', { 'Cron expression': '61 * * * *' });
  await s.see('dialog [role=alert]', 'cron');
  await s.submit('Save schedule', { 'Cron expression': '30 4 1 1 *' });
  await s.see('dd', '30 4 1 1 *');
  const { schedule } = await s.call<{ schedule: Schedule }>('ScheduleService/GetSchedule', { name: 'report' });
  assert.deepEqual([schedule.jitter, schedule.job?.maxAttempts], ['5s', 4]);
  await s.click('Pause');
  await s.submit('Pause schedule');
  await s.see('.aside', 'Paused by night-shift', TIME);
  await s.click('Run now');
  await s.see('pre', /"2": 1\.50,\s+"1": 12345678901234567890/);
});

scenario('an alert rule is created, fires, and is silenced, tested, edited and deleted', 'alerts', async (s) => {
  for (const kind of ['resize', 'resize']) await s.enqueue({ kind });
  await s.visit('alerts');
  await s.click('Create a rule');
  await s.page.getByLabel('Condition').selectOption('Backlog');
  await s.submit('Continue');
  await s.submit('Create rule', { 'Rule name': 'backlog', 'Waiting jobs above': '1', 'Only this kind': 'resize', 'Notify webhooks': 'unknown' });
  await s.see('dialog [role=alert]', 'webhook');
  await s.submit('Create rule', { 'Notify webhooks': '', 'Notify by enqueueing jobs': 'default/page' });
  await s.see('tr', 'firing', 'exceeds 1 job');
  await s.page.locator('nav').getByRole('link', { name: 'Overview' }).click();
  await (await s.see('.attention li', 'Alert backlog', TIME)).getByRole('link', { name: 'View alert' }).click();

  await s.click('Silence');
  await s.submit('Silence rule', { Reason: MARKUP });
  await s.see('tr', 'silenced', MARKUP, TIME);
  assert.deepEqual(await barriers(s.page), []);
  await s.click('End silence');
  await s.click('Edit');
  await s.submit('Save rule', { 'Waiting jobs above': '50', 'Minimum duration': '600' });
  await s.see('tr', 'exceeds 50 jobs, lasting 10');
  const [status] = (await s.call<ListAlertsResponse>('AlertService/ListAlerts')).rules ?? [];
  assert.deepEqual([status?.rule.kind, status?.rule.notify, status?.silencedUntil], ['resize', [{ kind: 'page', queue: 'default' }], undefined]);
  await s.click('Test');
  await s.submit('Send test');
  await s.page.getByRole('link', { name: 'an alert rule' }).click();
  await s.click('Delete');
  await s.submit('Delete rule');
  await s.see('.state', 'No alert rules');
});

scenario('the overview lists dead jobs, their failing kind and their alert as one problem', 'merged', async (s) => {
  await s.call('AlertService/SetAlertRule', { rule: { name: 'deaths', deadJobs: '1' } });
  await s.enqueue({ kind: 'charge', maxAttempts: 1 });
  await s.work('charge', failed('card declined'));
  await s.visit('');
  await s.see('.attention li', '1 dead', '100% of the attempts of charge', 'Alert deaths has been firing since');
  assert.equal(await s.page.locator('.attention li', { hasText: 'Alert deaths' }).count(), 1);
  assert.deepEqual(await barriers(s.page), []);
});

scenario('a redrive covers only the jobs that were counted in the time range', 'redrive', async (s) => {
  const addDeadJob = async (): Promise<string> => {
    const id = await s.enqueue({ kind: 'sync', maxAttempts: 1 });
    await s.work('sync', failed('offline'));
    return id;
  };
  const counted = await addDeadJob();
  await s.visit('dead');
  await s.page.getByRole('link', { name: 'Select a time range' }).click();
  await s.page.getByLabel('Finished from').fill(inputTime(Date.now() - 600_000));
  await s.page.getByLabel('until').fill(inputTime(Date.now() - 300_000));
  await s.click('Redrive matching jobs…');
  await s.see('dialog', 'Nothing to redrive');
  await s.submit('Close');
  await s.page.getByLabel('until').fill(inputTime(Date.now() + 600_000));
  await s.click('Redrive matching jobs…');
  await s.see('dialog', 'Redrive 1 job?', TIME);
  await addDeadJob();
  await s.submit('Start redrive');
  await s.see('tr', 'done');
  assert.deepEqual((await s.jobs({ origin: 'JOB_ORIGIN_REDRIVE' })).map((job) => job.redrivenFrom), [counted]);
});

scenario('a redrive shows its warnings', 'warnings', async (s) => {
  const addDeadJob = async (key: string): Promise<string> => {
    const id = await s.enqueue({ kind: 'index', maxAttempts: 1, unique: { key, onConflict: 'ON_CONFLICT_REPLACE' } });
    await s.work('index', failed('offline'));
    return id;
  };
  const [id] = [await addDeadJob('a'), await addDeadJob('b'), await addDeadJob('c')];
  await s.visit(`job?id=${id}`);
  await s.click('Redrive');
  await s.see('.notice', `Warning: job ${id} runs again, although a newer job`);
  await s.call('DeadJobService/StartRedrive', { jobs: { kind: 'index' } });
  await s.visit('dead');
  await s.see('tr', 'Warning for 2 jobs');
});

scenario('jobs are replayed by filter and by ID, and replays link to their originals', 'replay', async (s) => {
  const ids: string[] = [];
  for (const kind of ['mail', 'mail', 'other']) {
    ids.push(await s.enqueue({ kind }));
    await s.work(kind);
  }
  await s.visit('jobs?kind=mail');
  await s.click('Replay matching jobs…');
  await s.see('dialog', 'Replay 2 jobs?');
  await s.submit('Start replay', { 'Jobs per second': '100' });
  await s.see('.card', 'Replays', 'done', '100 per second');
  assert.deepEqual((await s.jobs({ origin: 'JOB_ORIGIN_REPLAY' })).map((job) => job.kind), ['mail', 'mail']);

  await s.search(ids[0] ?? '');
  await s.click('Replay');
  await s.submit('Replay 1 job');
  await (await s.see('.story li', 'Replay of')).getByRole('link', { name: ids[0] }).click();
  await s.page.getByRole('link', { name: 'View replays' }).click();
  await s.see('button', 'Select 2 jobs');
});

scenario('a rollout is started, compared, changed, promoted, rolled back and deleted', 'rollouts', async (s) => {
  await s.enqueue({ kind: 'hold' });
  // A polling worker stays connected while it runs a job.
  await s.call('WorkerService/FetchJobs', { kinds: [{ kind: 'hold' }, { kind: 'render' }], labels: { 'muster.build': 'v2' } });
  await s.visit('rollouts');
  await s.click('Start a rollout');
  await s.submit('Start rollout', { 'Name of the kind': 'render', 'ID of the new build': 'v9', 'Share of jobs': '100' });
  await s.see('dialog [role=alert]', 'v9');
  await s.submit('Start rollout', { 'ID of the new build': 'v2' });
  await s.see('.card', 'Build v2 for kind render', '100% of jobs');
  await s.enqueue({ kind: 'render' });
  await s.work('render', failed('regression'), 'v2');
  await s.click('Change');
  await s.submit('Save rollout', { 'Share of jobs': '0' });
  await s.see('dd', /^0% of jobs/);
  await s.enqueue({ kind: 'render' });
  await s.work('render');
  await s.see('tr:has(b:text-is("100%"))', 'v2');
  await s.see('tr:has(b:text-is("0%"))', 'v1');
  for (const [path, selector] of [['', '.attention li'], ['kind?name=render', '.aside'], ['queue?name=default', '.aside']] as const) {
    await s.visit(path);
    await s.see(selector, 'The new build v2 caused every failure');
    await s.see('.card', 'Active rollouts', 'Build v2 for kind render');
  }
  await s.visit('rollouts');
  assert.deepEqual(await barriers(s.page), []);
  for (const [action, state] of [['Promote', 'promoted'], ['Roll back', 'rolled back']] as const) {
    await s.click(action);
    await s.submit(`${action} build`);
    await s.see('.pill', state);
  }
  await s.click('Delete');
  await s.submit('Delete rollout');
  await s.see('.state', 'No rollouts');
  assert.deepEqual(await s.call<ListRolloutsResponse>('RolloutService/ListRollouts'), {});
});

scenario('jobs that a rollout or a mistyped queue leaves without a worker show the reason and the remedy', 'routing', async (s) => {
  await s.enqueue({ kind: 'hold', queue: 'mail' });
  await s.call('WorkerService/FetchJobs', { queues: ['mail'], kinds: [{ kind: 'hold' }, { kind: 'ping' }, { kind: 'send' }], labels: { 'muster.build': 'v2' } });
  await s.enqueue({ kind: 'other' });
  await s.work('other');
  await s.call('RolloutService/SetRollout', { target: { kind: 'send' }, build: 'v2', fallbackAfter: '0.001s' });
  const stranded = await s.enqueue({ kind: 'send', queue: 'mail' });
  await s.enqueue({ kind: 'ping', queue: 'mial' });
  await s.visit('');
  await s.see('.attention li', 'the workers for ping do not serve the queue mial', 'they serve: mail');
  await s.see('.attention li', 'only the new build v2 can run send', 'muster rollout promote --kind send');
  assert.deepEqual(await barriers(s.page), []);
  await s.visit(`job?id=${stranded}`);
  await s.page.getByRole('link', { name: 'View rollouts' }).click();
  await s.see('.aside', 'Jobs will wait indefinitely', '--stable-fallback');
  await s.click('Change');
  await s.page.getByLabel('Stable jobs').selectOption('fall back to the new build');
  await s.submit('Save rollout');
  await s.see('dd', 'Fall back to the new build');
  await s.call('WorkerService/FetchJobs', { kinds: [{ kind: 'send' }], labels: { 'muster.build': 'v2' }, wait: '20s' });
  assert.deepEqual((await s.jobs({ kind: 'send' })).map((job) => job.state), ['JOB_STATE_RUNNING']);
});

scenario('usage is priced, and names in its CSV file are not formulas', '-usage', async (s) => {
  for (const kind of ['-2-3', '-2-3']) await s.enqueue({ kind });
  await s.work('-2-3', failed('wasted'));
  // An explicit first day keeps the jobs in the report if the month changes during the test.
  await s.visit(`usage?from=${new Date(Date.now() - 86_400_000).toISOString().slice(0, 10)}`);
  await s.click('Edit prices');
  await s.submit('Save prices', { Currency: 'EUR', 'Per million jobs': '1500000.1234567' });
  await s.see('tr', '-2-3', '1.50 EUR', '3.00 EUR');
  await s.see('tr', 'Failed attempts', '1 attempt');
  const [download] = await Promise.all([s.page.waitForEvent('download'), s.click('Download CSV')]);
  const [header, row] = (await readFile(await download.path(), 'utf8')).split('\r\n');
  assert.match(header ?? '', /^"tenant","kind","jobs","attempts","slot_seconds",/);
  assert.match(row ?? '', /^"'-usage","'-2-3",2,1,.*,3,1\.500000123457,[\d.]*,"EUR"$/);
});

scenario('the runs, steps, tries and children of a durable function share a time axis', 'durable', async (s) => {
  const id = await s.enqueue({ kind: 'order', maxAttempts: 3 });
  await s.visit('kind?name=order');
  await (await s.see('.card', 'Job defaults')).getByRole('button', { name: 'Edit' }).click();
  await s.page.getByLabel('Retain step results').selectOption('yes');
  await s.submit('Save');
  await s.see('dd', 'Retained after success');
  await s.report(await s.lease('order'), { continued: {} });
  let lease = await s.lease('order');
  const firstTry = `charge~1~${id.slice(-8)}`;
  await s.keep(lease, 'reserve', { duration: '0.020s' });
  await s.keep(lease, firstTry, { duration: '0.005s', retried: true, error: { message: MARKUP } });
  await s.suspend(lease, { name: `${firstTry}~wait`, timer: { delay: '3600s' } }, { linger: '2s', recheckAfter: '600s', busy: MARKUP });
  await s.page.locator('nav').getByRole('link', { name: 'Overview' }).click();
  await s.see('.figure', '1 suspended or blocked');
  await s.search(id);
  await s.see('.why', 'charge: Try 2, due in', 'runs again in', 'lingers for 2 s', MARKUP);
  await s.see('.steps li', 'charge', 'retrying', 'next try in');
  await s.click('Run now');
  await s.submit('Complete timer');
  lease = await s.lease('order');
  await s.keep(lease, 'charge', { duration: '0.007s' });
  await s.suspend(lease, { name: 'ship', child: { job: { kind: 'ship' } } });
  await s.work('ship');
  await s.work('order');

  await s.see('.card', 'Results are retained', 'result of reserve', 'took 20 ms');
  assert.deepEqual(await s.page.locator('.steps b').allInnerTexts(), ['reserve', 'charge', 'ship']);
  await s.page.getByText('1 failed try').press('Enter');
  await s.see('.steps details', 'Try 1, took 5 ms, then waited', MARKUP);
  const starts = await s.page.locator('.steps li line:last-child').evaluateAll((bars) => bars.map((bar) => bar.getBoundingClientRect().left));
  assert.deepEqual([new Set(starts).size, starts], [3, starts.toSorted((a, b) => a - b)]);
  assert.equal(await s.page.locator('.runs line.run').count(), 3);
  await s.see('.story li', 'Run 1', 'Continued');
  await s.see('.story li', 'Run 4', 'Succeeded');
  await s.see('dl > div', 'Generation', 'continued 1 time');
  assert.deepEqual(await barriers(s.page), []);
});

scenario('a redrive after a failure hook starts from a step or keeps the steps', 'hooks', async (s) => {
  const addDeadJob = async (): Promise<string> => {
    const id = await s.enqueue({ kind: 'book', maxAttempts: 1, onFailure: { kind: 'refund' } });
    const lease = await s.lease('book');
    for (const name of ['hold', `pay  ${MARKUP}`]) await s.keep(lease, name);
    await s.report(lease, failed('sold out'));
    await s.work('refund');
    return id;
  };
  const stepsOfRedrive = async (original: string): Promise<number | undefined> => {
    const id = (await s.jobs({ kind: 'book' })).find((job) => job.redrivenFrom === original)?.id;
    return id ? (await s.call<{ job: Job }>('JobService/GetJob', { id })).job.timeline?.length : undefined;
  };
  const [restarted, kept, ...others] = [await addDeadJob(), await addDeadJob(), await addDeadJob(), await addDeadJob()] as const;
  await s.visit(`job?id=${restarted}`);
  await (await s.see('dl > div', 'On failure')).getByRole('link', { name: 'refund' }).click();
  await (await s.see('.story li', 'As a hook of')).getByRole('link', { name: restarted }).click();
  for (const [id, index, steps] of [[restarted, 1, 1], [kept, 2, 2]] as const) {
    await s.search(id);
    await s.see('h1', id);
    await s.click('Redrive');
    await s.page.getByRole('dialog').getByLabel('Steps').selectOption({ index });
    await s.submit('Redrive job');
    await s.see('.story li', `Redrive of ${id}`);
    assert.equal(await stepsOfRedrive(id), steps);
  }
  await s.page.locator('nav').getByRole('link', { name: 'Dead jobs' }).click();
  await (await s.see('tr', 'book', 'sold out')).getByRole('button', { name: 'Redrive' }).click();
  await s.page.getByLabel('failure hook').selectOption('Redrive them and keep their steps');
  await s.submit('Start redrive');
  for (const id of others) await until(async () => (await stepsOfRedrive(id)) === 2);
});

scenario('unread signals need attention, and dead children whose parents received the failure do not', 'mailbox', async (s) => {
  const parent = await s.enqueue({ kind: 'trip' });
  await s.suspend(await s.lease('trip'), { name: 'hotel', child: { job: { kind: 'hotel', maxAttempts: 1 } } });
  await s.work('hotel', failed('no rooms'));
  await s.call('JobService/SignalJob', { id: parent, name: 'upgrade', payload: { json: MARKUP } });
  await s.work('trip');
  const signal = { job: { kind: 'cart', unique: { key: 'cart/1' } }, name: 'add' };
  const { jobId: cart } = await s.call<{ jobId: string }>('JobService/SignalWithStart', signal);
  const lease = await s.lease('cart');
  await s.call('WorkerService/OpenSteps', { ...lease, steps: [{ name: 'add', signal: { number: 1 } }] });
  await s.call('JobService/SignalWithStart', signal);
  await s.report(lease, { succeeded: { readSignals: { signals: [{ name: 'add', signalNumber: 1 }] } } });

  // The filter is removed from the request, because a node of release 0.4 ignores it.
  await s.page.route('**/ListJobs', (route) => route.continue({ postData: { ...route.request().postDataJSON(), unreadSignals: undefined } }));
  await s.visit('');
  const entry = await s.see('.attention li', '1 job of kind trip finished with 1 unread signal');
  const more = s.page.getByRole('button', { name: 'Show more' });
  if (await more.count()) await more.click();
  assert.deepEqual(await s.page.locator('.attention li', { hasText: /hotel|kind cart finished/ }).allInnerTexts(), []);
  await entry.getByRole('link', { name: 'View job' }).click();
  await s.see('.signals li', 'upgrade', 'onerror');
  await s.page.locator('nav').getByRole('link', { name: 'Dead jobs' }).click();
  assert.deepEqual(await (await s.see('tr', 'hotel', 'children')).getByRole('button').allInnerTexts(), ['Latest parent']);
  await s.click('Latest parent');
  await s.see('h1', parent);

  await s.search(cart);
  await s.page.getByRole('link', { name: 'Passed to the successor' }).click();
  await s.see('.story li', `As the successor of ${cart}`);
  assert.doesNotMatch(await s.page.locator('main').innerText(), /reports-signals/);
});

scenario('a wait for a rollout, rechecks and missing support for signals are explained', 'reasons', async (s) => {
  const id = await s.enqueue({ kind: 'entity' });
  const job = { id, kind: 'entity', requiredLabels: { 'muster.reports-signals': 'true' } };
  const reasons = [{ rollout: { build: MARKUP } }, { steps: { pending: 1, remaining: 1, rechecks: 3 } }, { noWorker: {} }];
  await s.page.route('**/ExplainJob', (route) => route.fulfill({ json: { job, reasons, workers: { open: 1, tenant: 1, queue: 1, kind: 1, version: 1 } } }));
  await s.visit(`job?id=${id}`);
  await s.see('.why', `rollout of build ${MARKUP} to be promoted`, '3 rechecks in a row', 'supports jobs that are started by a signal');
});
