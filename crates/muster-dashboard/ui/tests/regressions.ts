// Browser tests for actions that race with other changes, for hostile text, and for the accuracy of what the pages report.

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { Page } from 'playwright-core';
import type { EventRule, Job, JobPage, Limit, NewStep, Redrive, Tenant } from '../src/types';
import { barriers, launch, open, visit } from './chromium';
import { start } from './cluster';

const cluster = await start(process.argv[2] ?? 'muster', { unused: (_, response) => response.end() });
const { call } = cluster;
const browser = await launch();

after(async () => {
  await browser.close();
  await cluster.stop();
});

/** Runs a test in a new browser context. On failure, the error includes the text of the page. */
const scenario = (name, run: (page: Page) => Promise<void>) =>
  test(name, async () => {
    const page = await open(browser);
    try {
      await run(page);
    } catch (error) {
      throw new Error(`${error}\n${await page.locator('main, dialog, .notice').allInnerTexts()}`, { cause: error });
    } finally {
      await page.context().close();
    }
  });

const click = (page, name) => page.getByRole('button', { name, exact: true }).click();
const clickInRow = (page, row, name) => page.locator('tr').filter({ hasText: row }).getByRole('button', { name, exact: true }).click();
const notice = (page) => page.locator('.notice, dialog [role=alert]').innerText();

const until = async (condition) => {
  const deadline = Date.now() + 30_000;
  while (!(await condition())) {
    assert(Date.now() < deadline, `timed out waiting for ${condition}`);
    await delay(100);
  }
};

const enqueue = async (job, tenant = 'default') => (await call<{ job: Job }>('JobService/Enqueue', { job }, tenant)).job.id;
const enqueueMany = (count, job) => call('JobService/EnqueueMany', { jobs: Array.from({ length: count }, () => job) });
const listJobs = async (filter) => (await call<JobPage>('JobService/ListJobs', { pageSize: 1000, ...filter })).jobs ?? [];

const fetchJob = async (kind) => {
  const { jobs } = await call<{ jobs: [{ id: string; fence: string }] }>('WorkerService/FetchJobs', { kinds: [{ kind }] });
  return { jobId: jobs[0].id, fence: jobs[0].fence };
};

const failJob = async (kind, error = {}) =>
  call('WorkerService/ReportAttempt', { report: { ...(await fetchJob(kind)), failed: { error: { message: 'broken', ...error }, retryAfter: '0.001s' } } });

const addDeadJobs = async (count, kind) => {
  await enqueueMany(count, { kind, maxAttempts: 1 });
  for (let failed = 0; failed < count; failed += 1) await failJob(kind);
};

const findLimit = async (names) => (await call<{ limits: Limit[] }>('LimitService/ListLimits')).limits.find((limit) => limit.names === names);
const findRule = async (name) => (await call<{ rules: EventRule[] }>('EventService/ListEventRules')).rules.find((rule) => rule.name === name);

const openDeleteDialog = async (page, kind, count) => {
  await visit(page, `${cluster.url}/dead`);
  await page.getByRole('link', { name: kind }).click();
  await click(page, 'Delete…');
  await page.getByRole('button', { name: `Delete ${count} jobs` }).waitFor();
};

scenario('deleting a dead-job group spares jobs that died after the count', async (page) => {
  await addDeadJobs(3, 'purge');
  await openDeleteDialog(page, 'purge', 3);
  await addDeadJobs(4, 'purge');
  await click(page, 'Delete 3 jobs');
  assert.match(await notice(page), /^3 jobs deleted/);
  assert.equal((await listJobs({ kind: 'purge' })).length, 4);
});

scenario('deleting a dead-job group reports the number actually deleted', async (page) => {
  await addDeadJobs(3, 'shrink');
  await openDeleteDialog(page, 'shrink', 3);
  await call('JobService/RedriveJob', { id: (await listJobs({ kind: 'shrink' }))[0].id });
  await click(page, 'Delete 3 jobs');
  assert.match(await notice(page), /^2 jobs deleted/);
});

scenario('redriving a dead-job group spares jobs that died after the count', async (page) => {
  await addDeadJobs(2, 'again');
  await visit(page, `${cluster.url}/dead`);
  await clickInRow(page, 'again', 'Redrive');
  await addDeadJobs(3, 'again');
  await click(page, 'Start redrive');
  await until(async () => (await call<{ redrives?: Redrive[] }>('DeadJobService/ListRedrives')).redrives?.at(-1)?.endedAt);
  assert.equal((await listJobs({ kind: 'again', states: ['JOB_STATE_AVAILABLE'] })).length, 2);
});

scenario('redriving selected jobs keeps the order of their ordering key', async (page) => {
  await enqueueMany(5, { kind: 'ordered', orderingKey: 'account' });
  const ids = (await listJobs({ kind: 'ordered' })).map((job) => job.id);
  await call('JobService/CancelJobs', { ids });
  await visit(page, `${cluster.url}/jobs?kind=ordered`);
  await click(page, 'Select 5 jobs');
  await click(page, 'Redrive (5)');
  await click(page, 'Redrive 5 jobs');
  assert.match(await notice(page), /^5 jobs redriven/);
  const redriven = (await listJobs({ kind: 'ordered' })).filter((job) => job.redrivenFrom);
  assert.deepEqual(redriven.map((job) => job.redrivenFrom), ids);
});

scenario('cancelling a batch reports the number of jobs it had at that time', async (page) => {
  const { id } = await call<{ id: string }>('BatchService/OpenBatch', { name: 'growing' });
  await enqueueMany(2, { kind: 'member', batch: id });
  await visit(page, `${cluster.url}/batch?id=${id}`);
  await click(page, 'Cancel');
  await enqueueMany(3, { kind: 'member', batch: id });
  const confirm = page.getByRole('dialog').locator('[type=submit]');
  assert.equal(await confirm.innerText(), 'Cancel batch');
  await confirm.click();
  assert.match(await notice(page), /5 unfinished jobs/);
});

scenario('a bulk action that fails midway reports the completed part', async (page) => {
  await enqueueMany(1001, { kind: 'bulk', delay: '3600s' });
  await visit(page, `${cluster.url}/jobs?kind=bulk`);
  let calls = 0;
  const denied = { status: 403, json: { code: 'permission_denied', message: 'denied' } };
  await page.route('**/CancelJobs', (route) => (calls++ ? route.fulfill(denied) : route.continue()));
  await click(page, 'Select all matching jobs');
  await click(page, 'Cancel (1,001)');
  await click(page, 'Cancel 1,001 jobs');
  assert.match(await notice(page), /1,000 jobs/);
});

scenario('adding a concurrency limit keeps the existing rate limit', async (page) => {
  await call('LimitService/SetLimit', { limit: { level: 'LIMIT_LEVEL_KEY', names: 'stripe', rate: { count: 7, period: '60s' }, note: 'contract' } });
  await visit(page, `${cluster.url}/limits`);
  await click(page, 'Set a limit');
  await page.locator('[name=names]').fill('stripe');
  await page.getByLabel('Maximum concurrent jobs').fill('2');
  await click(page, 'Save limit');
  assert.match(await notice(page), /^Limit saved/);
  const limit = await findLimit('stripe');
  assert.deepEqual([limit?.concurrency, limit?.rate?.count, limit?.rate?.period, limit?.note], [2, 7, '60s', 'contract']);
});

scenario('editing a limit keeps a change made after the form opened', async (page) => {
  const original = { level: 'LIMIT_LEVEL_QUEUE', names: 'mail', concurrency: 1 };
  await call('LimitService/SetLimit', { limit: original });
  await visit(page, `${cluster.url}/limits`);
  await clickInRow(page, 'mail', 'Edit');
  await call('LimitService/SetLimit', { limit: { ...original, rate: { count: 9 } } });
  await page.getByLabel('Maximum concurrent jobs').fill('4');
  await click(page, 'Save limit');
  assert.match(await notice(page), /^Limit saved/);
  const limit = await findLimit('mail');
  assert.deepEqual([limit?.concurrency, limit?.rate?.count], [4, 9]);
});

scenario('editing a tenant keeps a quota set after the form opened', async (page) => {
  await call('TenantService/CreateTenant', { tenant: { name: 'acme' } });
  await visit(page, `${cluster.url}/tenants`);
  await clickInRow(page, 'acme', 'Edit');
  await call('TenantService/UpdateTenant', { name: 'acme', jobsMax: 500 });
  await page.locator('[name=weight]').fill('300');
  await click(page, 'Save');
  await notice(page);
  const { tenant } = await call<{ tenant: Tenant }>('TenantService/GetTenant', { name: 'acme' });
  assert.deepEqual([tenant.weight, tenant.quota?.jobsMax], [300, '500']);
});

scenario('editing an event rule keeps a change made after the form opened', async (page) => {
  const original = { name: 'thank', event: 'paid', job: { kind: 'mail' } };
  await call('EventService/SetEventRule', { rule: original });
  await visit(page, `${cluster.url}/events`);
  await clickInRow(page, 'thank', 'Edit');
  await call('EventService/SetEventRule', { rule: { ...original, filter: { plan: 'pro' }, job: { kind: 'mail', maxAttempts: 3 } } });
  await page.getByLabel('Job kind').fill('letter');
  await click(page, 'Save rule');
  await notice(page);
  const rule = await findRule('thank');
  assert.deepEqual([rule?.job.kind, rule?.job.maxAttempts, rule?.filter], ['letter', 3, { plan: 'pro' }]);
});

scenario('creating an event rule does not replace an existing rule', async (page) => {
  await call('EventService/SetEventRule', { rule: { name: 'restock', event: 'sold', job: { kind: 'order' } } });
  await visit(page, `${cluster.url}/events`);
  await click(page, 'Create a rule');
  await page.getByLabel('Rule name').fill('restock');
  await page.getByLabel('Event name').fill('returned');
  await page.getByLabel('Job kind').fill('count');
  await click(page, 'Save rule');
  assert.match(await notice(page), /already exists/);
  assert.equal((await findRule('restock'))?.event, 'sold');
});

scenario('control and bidirectional characters are shown as escapes', async (page) => {
  const text = 'a\u202eb\u001bc\u2066d';
  const id = await enqueue({ kind: 'hostile', maxAttempts: 1, orderingKey: 'key\u202e1', metadata: { note: text }, payload: { json: { text } } });
  await failJob('hostile', { message: text });
  for (const path of [`job?id=${id}`, 'jobs?kind=hostile', 'dead', `find?text=${encodeURIComponent('x\u202ey')}`]) {
    await visit(page, `${cluster.url}/${path}`);
    const html = await page.locator('#app').innerHTML();
    for (const character of ['\u202e', '\u001b', '\u2066']) assert(!html.includes(character), `${path} contains ${encodeURI(character)}`);
    assert(html.includes('\\u202e'), `${path} does not show the escape`);
  }
});

const runWorkflow = async (jobs: object[]): Promise<string> => (await call<{ id: string }>('WorkflowService/RunWorkflow', { jobs })).id;
const deleteJobsOfKind = async (kind: string): Promise<unknown> => call('JobService/DeleteJobs', { ids: (await listJobs({ kind })).map((job) => job.id) });

scenario('a group of dead workflow steps leads to the workflow instead of a redrive', async (page) => {
  const id = await runWorkflow(['load', 'store'].map((name) => ({ name, job: { kind: 'step', maxAttempts: 1 } })));
  await failJob('step');
  await failJob('step');
  await visit(page, `${cluster.url}/dead`);
  await clickInRow(page, 'step', 'Redrive');
  await click(page, 'View workflow');
  await page.locator('h1').getByText(id).waitFor();
  await page.getByRole('button', { name: 'Retry failed steps' }).waitFor();
});

scenario('a workflow with a deleted step explains why it cannot be retried', async (page) => {
  const id = await runWorkflow([{ name: 'load', job: { kind: 'erased', maxAttempts: 1 } }]);
  await failJob('erased');
  await visit(page, `${cluster.url}/workflow?id=${id}`);
  const retry = page.getByRole('button', { name: 'Retry failed steps' });
  await retry.waitFor();
  await deleteJobsOfKind('erased');
  await page.getByText(/^This workflow cannot be retried: .* no longer retained/).waitFor();
  assert.equal(await retry.count(), 0);
});

scenario('a workflow that is stalled by a strict ordering key can be retried', async (page) => {
  const job = { kind: 'stalled', maxAttempts: 1, orderingKey: 'stalled', orderingPolicy: 'ORDERING_POLICY_STRICT' };
  const id = await runWorkflow([{ name: 'first', job }, { name: 'second', job }]);
  await failJob('stalled');
  await visit(page, `${cluster.url}/workflow?id=${id}`);
  await click(page, 'Retry failed steps');
  await click(page, 'Retry workflow');
  assert.match(await notice(page), /^Retrying 2 steps/);
});

scenario('a batch whose failed jobs were deleted explains why it cannot be retried', async (page) => {
  const { id } = await call<{ id: string }>('BatchService/OpenBatch', {});
  await enqueue({ kind: 'discarded', maxAttempts: 1, batch: id });
  await failJob('discarded');
  await visit(page, `${cluster.url}/batch?id=${id}`);
  const retry = page.getByRole('button', { name: 'Retry failed jobs' });
  await retry.waitFor();
  await deleteJobsOfKind('discarded');
  await page.getByText(/^This batch cannot be retried: .* no longer retained/).waitFor();
  assert.equal(await retry.count(), 0);
});

scenario('the overview does not hide the backlog of other tenants', async (page) => {
  for (const name of ['idle', 'busy']) await call('TenantService/CreateTenant', { tenant: { name } });
  await enqueue({ kind: 'backlog' }, 'busy');
  await visit(page, `${cluster.url}/?tenant=idle&figures=all`);
  const text = await page.locator('main').innerText();
  assert.doesNotMatch(text, /All queues are empty/);
  assert.match(text, /Other tenants have [\d,]+ waiting job/);
});

scenario('a payload is displayed and copied without changes', async (page) => {
  const [json, contentType] = ['{"b": "é\\"]", "10": [1.50, {}], "2": null}', 'application/vnd.shop+json'];
  const id = await enqueue({ kind: 'copy', metadata: { json: '{' }, payload: { data: Buffer.from(json).toString('base64'), contentType } });
  await call('JobService/CancelJob', { id });
  await visit(page, `${cluster.url}/job?id=${id}`);
  const shown = await page.locator('pre').innerText();
  await click(page, 'Enqueue a copy');
  await click(page, 'Enqueue');
  await notice(page);
  const body = JSON.stringify({ id: new URL(page.url()).searchParams.get('id') });
  const copy = await (await fetch(`${cluster.url}/muster.v1.JobService/GetJob`, { method: 'POST', headers: { 'content-type': 'application/json' }, body })).text();
  assert(copy.includes(json) && copy.includes(contentType), copy);
  assert.equal(shown, '{\n  "b": "é\\"]",\n  "10": [\n    1.50,\n    {}\n  ],\n  "2": null\n}');
});

scenario('progress beyond the total is not shown as a fraction above one', async (page) => {
  const id = await enqueue({ kind: 'overshoot' });
  await call('WorkerService/Heartbeat', { note: { ...(await fetchJob('overshoot')), progress: { done: 150, total: 100, unit: 'rows' } } });
  await visit(page, `${cluster.url}/job?id=${id}`);
  assert.match(await page.locator('.why').innerText(), /150 rows, 100 expected \(100%\)/);
});

scenario('stack traces of the job and each attempt are collapsed until opened', async (page) => {
  const id = await enqueue({ kind: 'trace', maxAttempts: 2 });
  const traces = ['Traceback:\n  File "first.py", line 1, in <module>', 'Traceback:\n  File "second.py", line 2, in <module>'];
  for (const message of ['first', 'second']) await failJob('trace', { message });
  await page.route('**/GetJob', async (route) => {
    const { job } = await (await route.fetch()).json();
    for (const error of [job.error, ...job.attemptHistory.map((attempt) => attempt.error)]) error.details = traces.find((trace) => trace.includes(error.message));
    await route.fulfill({ json: { job } });
  });
  await visit(page, `${cluster.url}/job?id=${id}`);
  await page.locator('h1').getByText('dead').waitFor();
  const visible = page.locator('.story pre:visible');
  assert.equal(await visible.count(), 0);
  for (const summary of await page.getByText('Stack trace').all()) await summary.click();
  assert.deepEqual(await visible.allInnerTexts(), [traces[0], traces[1], traces[1]]);
});

scenario('buttons do not cover table columns on a phone', async (page) => {
  await call('TenantService/CreateTenant', { tenant: { name: 'tenant-with-a-rather-long-name' } });
  await page.setViewportSize({ width: 360, height: 720 });
  await visit(page, `${cluster.url}/tenants`);
  const overlaps = await page.locator('td:last-child:has(button)').evaluateAll((cells) =>
    cells.map((cell) => Math.max(...[...cell.parentElement.children].slice(0, -1).map((other) => other.getBoundingClientRect().right)) - cell.getBoundingClientRect().left),
  );
  assert(overlaps.length > 0 && overlaps.every((pixels) => pixels < 1), `overlaps: ${overlaps}`);
});

const card = (page, title) => page.locator('.card').filter({ has: page.getByRole('heading', { name: title }) });

scenario('an attempt links to its worker, whose page lists it as recent', async (page) => {
  const id = await enqueue({ kind: 'unused' });
  await until(async () => (await call<{ job: Job }>('JobService/GetJob', { id })).job.state === 'JOB_STATE_SUCCEEDED');
  await visit(page, `${cluster.url}/job?id=${id}`);
  await page.locator('.story a[href^="worker?"]').last().click();
  await card(page, 'Recent attempts').locator('tr').filter({ hasText: id }).getByText('Succeeded').waitFor();
});

scenario('the page of a worker shows its current and abandoned attempts', async (page) => {
  const id = await enqueue({ kind: 'inspected' });
  await call('WorkerService/FetchJobs', { name: 'inspector', kinds: [{ kind: 'inspected' }] });
  const stuck = '0190a5d2-0000-7000-8000-000000000001';
  // Only a gRPC stream can report abandoned attempts, so they are added to the response.
  await page.route('**/GetWorker', async (route) => {
    const json = await (await route.fetch()).json();
    json.worker.abandoned = [{ jobId: stuck, tenant: 'default', kind: 'hang', slots: 1 }, { slots: 2 }];
    await route.fulfill({ json });
  });
  await visit(page, `${cluster.url}/workers`);
  await page.getByRole('link', { name: 'inspector' }).click();
  await card(page, 'Current attempts').getByRole('link', { name: id }).waitFor();
  await card(page, 'Abandoned attempts').getByRole('link', { name: stuck }).waitFor();
  await card(page, 'Abandoned attempts').getByText('A job of another tenant').waitFor();
  await page.unrouteAll({ behavior: 'ignoreErrors' });
});

scenario('the page of a disconnected worker says so', async (page) => {
  await visit(page, `${cluster.url}/worker?name=departed`);
  await page.getByText('This worker is not connected').waitFor();
});

const getJob = async (id: string): Promise<Job> => (await call<{ job: Job }>('JobService/GetJob', { id })).job;
const stepRow = (page: Page, name: string) => page.locator('.steps li').filter({ has: page.locator('b').getByText(name, { exact: true }) });
const keepStep = (lease: object, name: string, result: string) => call('WorkerService/KeepStep', { ...lease, step: { name, result: Buffer.from(result).toString('base64') } });

/** Opens waits for a leased job, and suspends it until `count` of them have completed, or all of them. */
const suspend = async (lease: object, steps: NewStep[], count = 0): Promise<void> => {
  await call('WorkerService/OpenSteps', { ...lease, steps });
  const awaited = steps.map(({ name, signal }) => ({ name, signalNumber: signal?.number }));
  await call('WorkerService/ReportAttempt', { report: { ...lease, suspended: { steps: awaited, count } } });
};

scenario('a durable function shows its steps as text, and what it waits for', async (page) => {
  const id = await enqueue({ kind: 'fulfil' });
  const lease = await fetchJob('fulfil');
  await keepStep(lease, '<i>ask</i>', '<img src=x>');
  await suspend(lease, [
    { name: 'pack', child: { job: { kind: 'pack' } } },
    { name: 'shipped', event: { name: 'order.shipped', key: '7', timeout: '86400s' } },
    { name: 'approval', signal: { number: 1 } },
  ]);
  await visit(page, `${cluster.url}/job?id=${id}`);
  assert.match(await page.locator('h1').innerText(), /suspended/);
  assert.match(await page.locator('.why').innerText(), /waiting for 3 steps[^]*shipped: Event order.shipped with key 7, times out in/);
  assert.equal(await page.locator('main .warn').count(), 0);
  assert.match(await stepRow(page, '<i>ask</i>').innerText(), /<img src=x>/);
  assert.match(await card(page, 'Timeline').innerText(), /Suspended to wait for steps/);
  assert.equal(await page.getByRole('button', { name: 'Run now' }).count(), 0);
  assert.deepEqual(await barriers(page), []);

  // The page follows a step that completes while the job stays suspended.
  await call('WorkerService/ReportAttempt', { report: { ...(await fetchJob('pack')), succeeded: { resultJson: { boxes: 2 } } } });
  await stepRow(page, 'pack').getByText('{"boxes":2}').waitFor();
  await stepRow(page, 'pack').getByRole('link').click();
  await card(page, 'Details').getByText('step pack').getByRole('link', { name: id }).waitFor();
});

scenario('a durable function gets one signal, as typed, if the form is submitted twice', async (page) => {
  const id = await enqueue({ kind: 'approve' });
  await suspend(await fetchJob('approve'), [{ name: 'approval', signal: { number: 1 } }]);
  await visit(page, `${cluster.url}/job?id=${id}`);
  await click(page, 'Send signal');
  await page.getByLabel('Payload').fill('{');
  await click(page, 'Send');
  assert.match(await notice(page), /not valid JSON/);
  const typed = '{"b": 12345678901234567890, "1": 1.50}';
  await page.getByLabel('Payload').fill(typed);
  await page.route('**/SignalJob', async (route) => {
    await route.fetch();
    await route.fulfill({ status: 500, json: { code: 'internal', message: 'response lost' } });
  }, { times: 1 });
  await click(page, 'Send');
  await page.getByText('response lost').waitFor();
  await click(page, 'Send');
  await page.getByText('Signal sent.').waitFor();
  await stepRow(page, 'approval').getByText(typed).waitFor();
  assert.deepEqual((await getJob(id)).timeline?.map((step) => [step.name, step.state]), [['approval', 'STEP_STATE_SUCCEEDED']]);
});

scenario('a durable function offers no actions to a caller who can only read', async (page) => {
  const id = await enqueue({ kind: 'watched' });
  await suspend(await fetchJob('watched'), [{ name: 'nap', timer: { delay: '3600s' } }]);
  await page.route('**/GetCaller', (route) => route.fulfill({ json: { tenant: 'default', rights: ['RIGHT_FIND', 'RIGHT_READ'] } }));
  await visit(page, `${cluster.url}/job?id=${id}`);
  await stepRow(page, 'nap').waitFor();
  assert.deepEqual(await page.locator('main button').allInnerTexts(), []);
});

scenario('running a durable function now completes only the timer that was confirmed', async (page) => {
  const id = await enqueue({ kind: 'sleeper' });
  await suspend(await fetchJob('sleeper'), [{ name: 'first', timer: { delay: '3600s' } }, { name: 'second', timer: { delay: '7200s' } }]);
  await visit(page, `${cluster.url}/job?id=${id}`);
  await click(page, 'Run now');
  await call('JobService/RunJobsNow', { ids: [id] });
  await click(page, 'Complete timer');
  assert.match(await notice(page), /no longer waiting for this timer/);
  assert.equal((await getJob(id)).suspended, true);
  await visit(page, `${cluster.url}/job?id=${id}`);
  await click(page, 'Run now');
  await click(page, 'Complete timer');
  await page.locator('h1').getByText('available').waitFor();
});

scenario('a durable function with 1,000 steps can be filtered and redriven from a step', async (page) => {
  const id = await enqueue({ kind: 'long' });
  await suspend(await fetchJob('long'), Array.from({ length: 1000 }, (_, index) => ({ name: `nap-${index}`, timer: { delay: '3600s' } })));
  await call('JobService/CancelJob', { id });
  await visit(page, `${cluster.url}/job?id=${id}`);
  assert.equal(await page.locator('.steps li').count(), 100);
  await page.getByLabel('Filter by name').fill('nap-900');
  assert.deepEqual(await barriers(page), []);
  await click(page, 'Redrive from here: nap-900');
  await click(page, 'Redrive from this step');
  assert.match(await notice(page), /^Job redriven/);
  const redriven = await getJob(new URL(page.url()).searchParams.get('id') ?? '');
  assert.deepEqual([redriven.redrivenFrom, redriven.timeline?.length], [id, 900]);
});

scenario('the dead child of a durable function leads to its parent', async (page) => {
  const id = await enqueue({ kind: 'caller' });
  await suspend(await fetchJob('caller'), [{ name: 'charge', child: { job: { kind: 'callee', maxAttempts: 1 } } }]);
  await failJob('callee');
  await visit(page, `${cluster.url}/dead`);
  await clickInRow(page, 'callee', 'Latest parent');
  await page.locator('h1').getByText(id).waitFor();
  assert.match(await stepRow(page, 'charge').innerText(), /dead[^]*broken/);
});

/** Replaces fields in every response of an RPC. */
const overrideResponse = (page: Page, rpc: string, fields: object) =>
  page.route(`**/${rpc}`, async (route) => route.fulfill({ json: { ...(await (await route.fetch()).json()), ...fields } }));

scenario('a backlog above 70% of its limit needs attention', async (page) => {
  await overrideResponse(page, 'GetStatus', { backlog: { usedBytes: '710', limitBytes: '1000', residentJobs: '2', coldJobs: '1500', coldBytes: '600' } });
  await visit(page, `${cluster.url}/`);
  await page.getByText('close to the backlog limit').waitFor();
  await visit(page, `${cluster.url}/cluster`);
  assert.match(await card(page, 'Resources').innerText(), /710 B of 1,?000 B[^]*2 \(110 B\)[^]*1,500 \(600 B\)/);
  await page.unrouteAll({ behavior: 'ignoreErrors' });
});

scenario('a small, unlimited or unreported backlog causes no warning', async (page) => {
  for (const backlog of [{ usedBytes: '690', limitBytes: '1000' }, { usedBytes: '690' }, undefined]) {
    await overrideResponse(page, 'GetStatus', { backlog });
    await visit(page, `${cluster.url}/cluster`);
    assert.equal((await card(page, 'Resources').innerText()).includes('Backlog size'), backlog !== undefined);
    assert.equal(await page.getByText('close to the backlog limit').count(), 0);
  }
  await page.unrouteAll({ behavior: 'ignoreErrors' });
});

scenario('positions in a cold backlog are shown as lower bounds', async (page) => {
  const id = await enqueue({ kind: 'cold' });
  await overrideResponse(page, 'ExplainJob', { position: { before: '512', atLeast: true }, reasons: [{ ordering: { orderingKey: 'account', before: '3', atLeast: true } }] });
  await visit(page, `${cluster.url}/job?id=${id}`);
  await page.getByText('behind at least 512 similar jobs').waitFor();
  await page.getByText('At least 3 earlier jobs').waitFor();
  await page.unrouteAll({ behavior: 'ignoreErrors' });
});

/** Creates tenants in which one job of `kind` has died with the same error. */
const addFailingTenants = async (kind: string, tenants: string[]): Promise<void> => {
  for (const name of tenants) {
    await call('TenantService/CreateTenant', { tenant: { name } });
    await enqueue({ kind, maxAttempts: 1 }, name);
    const { jobs: [job] } = await call<{ jobs: [{ id: string; fence: string }] }>('WorkerService/FetchJobs', { kinds: [{ kind }] }, name);
    await call('WorkerService/ReportAttempt', { report: { jobId: job.id, fence: job.fence, failed: { error: { message: '<b>bad</b> deployment' } } } }, name);
  }
};

const countAvailable = async (kind: string, tenant: string): Promise<number> =>
  (await call<JobPage>('JobService/ListJobs', { kind, states: ['JOB_STATE_AVAILABLE'] }, tenant)).jobs?.length ?? 0;

scenario('a failure in several tenants is listed once, and redriven in the matching tenants', async (page) => {
  const customers = ['eu-1', 'eu-2', 'eu-3', 'eu-4'];
  await addFailingTenants('invoice', [...customers, 'us-1']);
  await visit(page, `${cluster.url}/`);
  await page.locator('.attention').getByText('5 dead', { exact: true }).waitFor();
  await page.locator('.attention').getByText('invoice is failing in 5 tenants').waitFor();
  assert.equal(await page.locator('.attention li').filter({ hasText: 'invoice' }).count(), 1);
  await visit(page, `${cluster.url}/dead?tenants=eu-*`);
  const row = page.locator('tr').filter({ hasText: 'invoice' });
  assert.match(await row.innerText(), /^4\s+invoice[^]*eu-1 \(1\)[^]*1 more tenant[^]*<b>bad<\/b> deployment/);
  assert.match((await row.getByRole('link', { name: 'eu-2' }).getAttribute('href')) ?? '', /tenant=eu-2&group=/);
  assert.match((await row.getByRole('link', { name: 'Latest job' }).getAttribute('href')) ?? '', /tenant=eu-4&id=/);
  assert.deepEqual(await barriers(page), []);
  await clickInRow(page, 'invoice', 'Redrive');
  await page.getByText('Redrive 4 dead jobs of kind invoice in 4 tenants?').waitFor();
  await click(page, 'Start redrive');
  await card(page, 'Redrives').locator('tr').filter({ hasText: 'eu-*' }).getByText('done').waitFor();
  assert.deepEqual(await Promise.all([...customers, 'us-1'].map((name) => countAvailable('invoice', name))), [1, 1, 1, 1, 0]);
});

scenario('a stopped redrive in several tenants names the remaining tenants', async (page) => {
  await addFailingTenants('remind', ['slow-1', 'slow-2', 'slow-3']);
  const { id } = await call<{ id: string }>('DeadJobService/StartRedrive', { tenants: 'slow-*', jobs: { kind: 'remind' }, rate: { count: 1, period: '3600s' } });
  await call('DeadJobService/StopRedrive', { id });
  await visit(page, `${cluster.url}/dead`);
  assert.match(await page.locator('tr').filter({ hasText: 'slow-*' }).innerText(), /[23] remaining: slow-\d, slow-\d/);
});

scenario('dead jobs are not combined across tenants below feature level 6, or for a single tenant', async (page) => {
  await addFailingTenants('legacy', ['old-1', 'old-2']);
  for (const [rpc, fields] of [['GetStatus', { featureLevel: 5 }], ['ListTenants', { tenants: [{ name: 'old-1' }] }]] as const) {
    await overrideResponse(page, rpc, fields);
    await visit(page, `${cluster.url}/dead?tenant=old-1&scope=all`);
    await page.getByText('1 dead job in 1 group').waitFor();
    assert.doesNotMatch(await page.locator('main').innerText(), /All tenants|failed|Could not refresh/);
    await page.unrouteAll({ behavior: 'ignoreErrors' });
  }
});

scenario('a limit that tenants share is labelled, and is changed without affecting the ordinary rule', async (page) => {
  const rule = { level: 'LIMIT_LEVEL_KIND', tenants: '*', names: 'llm' };
  await call('LimitService/SetLimit', { limit: { ...rule, concurrency: 9 } });
  await call('LimitService/SetLimit', { limit: { ...rule, concurrency: 1, shared: true } });
  await enqueue({ kind: 'llm' });
  await fetchJob('llm');
  await visit(page, `${cluster.url}/job?id=${await enqueue({ kind: 'llm' })}`);
  await page.getByText('The shared concurrency limit for kind llm').getByRole('link').click();
  await page.getByRole('heading', { name: /Concurrency limit reached.*shared by \*/ }).waitFor();
  await visit(page, `${cluster.url}/limits`);
  await clickInRow(page, 'llm shared', 'Edit');
  await page.getByLabel('Maximum concurrent jobs').fill('2');
  await click(page, 'Save limit');
  await page.locator('tr').filter({ hasText: 'llm shared' }).getByText('2 concurrent jobs').waitFor();
  await clickInRow(page, 'llm shared', 'Delete');
  await click(page, 'Delete limit');
  await page.locator('tr').filter({ hasText: 'llm shared' }).waitFor({ state: 'detached' });
  assert.equal((await findLimit('llm'))?.concurrency, 9);
});

scenario('a pause for several tenants names its pattern, and is resumed separately from the own pause', async (page) => {
  await call('TenantService/CreateTenant', { tenant: { name: 'held-1' } });
  await call('TenantPatternService/PauseByPattern', { target: { level: 'LIMIT_LEVEL_KIND', name: 'sync', tenants: 'held-*' } });
  await call('KindService/PauseKind', { kind: 'sync' }, 'held-1');
  await visit(page, `${cluster.url}/kind?name=sync&tenant=held-1`);
  await page.getByText('Paused in all tenants that match held-*').waitFor();
  await click(page, 'End this tenant’s pause');
  assert.match(await notice(page), /a pattern still pauses the kind/);
  assert.equal(await page.getByRole('button', { name: 'Resume', exact: true }).count(), 0);
  await click(page, 'Resume in held-*');
  await click(page, 'Resume in these tenants');
  await page.getByRole('button', { name: 'Pause', exact: true }).waitFor();
});

scenario('editing an alert rule keeps its tenants', async (page) => {
  await call('AlertService/SetAlertRule', { rule: { name: 'fleet', deadJobs: '500', tenants: '*' } });
  await visit(page, `${cluster.url}/alerts`);
  await clickInRow(page, 'fleet', 'Edit');
  await page.getByLabel('New dead jobs, at least').fill('600');
  await click(page, 'Save rule');
  assert.match(await page.locator('tr').filter({ hasText: '600 new dead jobs' }).innerText(), /In all tenants that match \*/);
});

scenario('failing on a timeout is shown, and survives editing other defaults and copying a job', async (page) => {
  await call('KindService/SetKindDefaults', { kind: 'strict', set: { failOnTimeout: true } });
  await visit(page, `${cluster.url}/kind?name=strict`);
  await click(page, 'Edit');
  await page.getByLabel('Maximum attempts').fill('7');
  await click(page, 'Save');
  await card(page, 'Job defaults').getByText('7', { exact: true }).waitFor();
  assert.match(await card(page, 'Job defaults').innerText(), /Fails without a retry/);
  const id = await enqueue({ kind: 'once', failOnTimeout: true });
  await call('JobService/CancelJob', { id });
  await visit(page, `${cluster.url}/job?id=${id}`);
  await page.getByText('Fails without a retry').waitFor();
  await click(page, 'Enqueue a copy');
  await click(page, 'Enqueue');
  assert.match(await notice(page), /^Job enqueued/);
  assert.deepEqual((await listJobs({ kind: 'once' })).map((job) => job.failOnTimeout), [true, true]);
});
