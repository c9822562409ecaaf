// Uses the pages in Chromium as people do: finds a job, reads why it does not run, cancels it, redrives a dead one, looks at every page.
// Nothing may be refused by the content policy, the console stays empty, and axe-core has no complaint.

import assert from 'node:assert/strict';
import type { Page } from 'playwright-core';
import type { Job } from '../src/types';
import { barriers, launch, open, visit } from './chromium';
import { start } from './cluster';
import { answerLost, leaderKilled, majorityLost } from './failover';
import { halfDone } from './load';
import { logins } from './logins';

const muster = process.argv[2] ?? 'muster';

/** Text that would show itself if it were taken for more than text. */
const MARKUP = '<img src="x" onerror="document.title=1"><b>bold</b>';

let mended = false;
let broken = true;
const cluster = await start(muster, {
  greet: (payload, answer) => {
    if (mended) answer.end(JSON.stringify({ greeted: payload }));
    else answer.writeHead(422).end(`no such person ${MARKUP}`);
  },
  ship: (_, answer) => {
    if (broken) answer.writeHead(422).end('no such harbour');
    else answer.end('{}');
  },
});

/** Pages of single things, which steps leave behind. */
const made = ['schedule?name=nightly', 'limit?level=queue&name=slow', 'queue?name=slow', 'limit?level=key&name=a*', 'limit?level=cluster', 'find?text=s'];

const keep = (page: Page) => made.push(page.url().slice(cluster.url.length + 1));

const press = (page: Page, name: string) => page.getByRole('button', { name, exact: true }).click();

const search = async (page: Page, text: string) => {
  await page.keyboard.press('/');
  await page.keyboard.insertText(text);
  await page.keyboard.press('Enter');
};

const enqueue = async (job: object | string): Promise<string> => {
  const request = typeof job === 'string' ? `{"job": ${job}}` : { job };
  const answer = await cluster.call<{ job: { id: string } }>('JobService/Enqueue', request);
  return answer.job.id;
};

const firstPage = async (page: Page) => {
  await page.goto(`${cluster.url}/`);
  await page.getByText('nothing is paused, and all nodes are healthy').waitFor();
};

/** A job that no worker takes is found by its id, explained and cancelled. */
const findExplainCancel = async (page: Page) => {
  // JavaScript has no such numbers.
  const json = `{"text": ${JSON.stringify(MARKUP)}, "order": 12345678901234567890, "price": 12.10}`;
  const id = await enqueue(`{"kind": "unknown-kind", "payload": {"json": ${json}}}`);
  await search(page, id);
  await page.getByText('No connected worker can run this job').waitFor();
  await page.getByText('no worker has a handler for unknown-kind').waitFor();
  const shown = await page.locator('pre').innerText();
  for (const part of [JSON.stringify(MARKUP), '12345678901234567890', '12.10']) assert(shown.includes(part), `${part} is not in ${shown}`);
  await page.getByRole('button', { name: 'Cancel', exact: true }).click();
  await page.getByRole('button', { name: 'Cancel 1 job' }).click();
  await page.locator('h1').getByText('cancelled').waitFor();
  const { job } = await cluster.call<{ job: { state: string } }>('JobService/GetJob', { id });
  assert.equal(job.state, 'JOB_STATE_CANCELLED');
};

/** A dead job is told on the overview, and lives again after the cause is mended. */
const redrive = async (page: Page) => {
  const id = await enqueue({ kind: 'greet', payload: { json: { name: 'Ada' } } });
  await page.getByRole('link', { name: 'Overview' }).click();
  await page.getByText('no such person').waitFor();
  await page.getByText(MARKUP).waitFor();
  mended = true;
  await page.getByRole('button', { name: 'Redrive' }).click();
  await page.getByText('1 job redriven.').waitFor();
  await page.getByText('no such person').waitFor({ state: 'detached' });
  await page.goto(`${cluster.url}/job?id=${id}`);
  await page.locator('.story').getByText('Attempt 1 on app').waitFor();
  await page.locator('.story').locator('a.id').click();
  await page.locator('h1').getByText('succeeded').waitFor();
  await page.getByText('"greeted"').waitFor();
};

/** A job is brought from the page; a payload that is no JSON keeps the question open. */
const bring = async (page: Page) => {
  await page.goto(`${cluster.url}/jobs`);
  await page.getByRole('button', { name: 'Enqueue a job' }).click();
  await page.getByLabel('Kind').last().fill('greet');
  await page.getByLabel('Payload').fill('{"name": ');
  await page.getByRole('button', { name: 'Enqueue', exact: true }).click();
  await page.getByText('The payload is not valid JSON').first().waitFor();
  await page.getByLabel('Payload').fill('{"name": 98765432109876543210}');
  await page.getByRole('button', { name: 'Enqueue', exact: true }).click();
  await page.locator('h1').getByText('succeeded').waitFor();
  await page.getByText('98765432109876543210').first().waitFor();
};

/** Several are chosen from a filtered list and cancelled together. */
const cancelSeveral = async (page: Page) => {
  for (let count = 0; count < 3; count += 1) await enqueue({ kind: 'several', delay: '3600s' });
  await page.goto(`${cluster.url}/jobs?kind=several`);
  await page.getByRole('button', { name: 'Select 3 jobs' }).click();
  await page.getByRole('button', { name: 'Cancel (3)' }).click();
  await page.getByRole('button', { name: 'Cancel 3 jobs' }).click();
  await page.getByText('3 jobs cancelled.').waitFor();
  await page.locator('tbody').getByText('cancelled').nth(2).waitFor();
};

/** Of a group of dead jobs one is revived, and the others are deleted. */
const deadGroup = async (page: Page) => {
  for (let count = 0; count < 3; count += 1) await enqueue({ kind: 'ship' });
  await page.goto(`${cluster.url}/dead`);
  await page.getByText('3 dead jobs in 1 group').waitFor();
  broken = false;
  await page.locator('tbody').getByRole('link', { name: 'ship' }).click();
  await page.getByRole('button', { name: 'Redrive 3' }).click();
  await page.getByLabel('Maximum number of jobs').fill('1');
  await page.getByLabel('Jobs per second').fill('100');
  await page.getByRole('button', { name: 'Start redrive' }).click();
  await page.locator('tr').filter({ hasText: '1 of at most 1' }).getByText('done').waitFor();
  await page.getByText('2 dead jobs in 1 group').waitFor();
  await page.locator('tbody').getByRole('link', { name: 'ship' }).click();
  await page.getByRole('button', { name: 'Delete…' }).click();
  await page.getByRole('button', { name: 'Delete 2 jobs' }).click();
  await page.getByText('No jobs left in this group').waitFor();
};

/** A schedule is made, run by hand and paused, and tells of it. */
const schedule = async (page: Page) => {
  await page.goto(`${cluster.url}/schedules`);
  await page.getByLabel('Time zone').fill('Asia/Kolkata');
  await page.getByLabel('Time zone').press('Enter');
  await page.getByText(' 02:00:00+05:30').nth(4).waitFor();
  await page.getByRole('button', { name: 'Create a schedule' }).click();
  await page.getByLabel('Name', { exact: true }).fill('nightly');
  await page.getByLabel('Job kind').fill('greet');
  await page.getByRole('dialog').getByLabel('Cron expression').fill('0 2 * * *');
  await page.getByRole('dialog').getByLabel('Time zone').fill('Europe/Berlin');
  await page.getByRole('button', { name: 'Create schedule' }).click();
  await page.getByText(' 02:00:00+0').nth(9).waitFor();
  await page.getByRole('button', { name: 'Run now' }).click();
  await page.locator('h1').getByText('succeeded').waitFor();
  await page.locator('.story').getByRole('link', { name: 'nightly' }).click();
  await page.locator('tr').filter({ hasText: 'manual' }).getByText('succeeded').waitFor();
  await page.getByRole('button', { name: 'Pause', exact: true }).click();
  await page.getByLabel('Reason').fill('a new database');
  await page.getByRole('button', { name: 'Pause schedule' }).click();
  await page.getByText('“a new database”').waitFor();
  await page.getByRole('button', { name: 'Delete' }).click();
  await page.getByRole('button', { name: 'Go back' }).click();
};

/** A tenant is suspended, which its overview tells, and the audit log who did it. */
const suspend = async (page: Page) => {
  await cluster.call('TenantService/CreateTenant', { tenant: { name: 'shop' } });
  await page.goto(`${cluster.url}/tenants`);
  await page.locator('tr').filter({ hasText: 'shop' }).getByRole('button', { name: 'Suspend' }).click();
  await page.getByLabel('Reason').fill('unpaid');
  await page.getByRole('button', { name: 'Suspend shop' }).click();
  await page.getByText('Tenant shop suspended.').waitFor();
  await page.goto(`${cluster.url}/`);
  await page.locator('.attention').getByText('Tenant shop: suspended').waitFor();
  await page.goto(`${cluster.url}/tenants`);
  await page.locator('tr').filter({ hasText: 'unpaid' }).getByRole('link', { name: 'shop' }).click();
  await page.locator('.attention').getByRole('button', { name: 'Resume' }).click();
  await page.getByText('Tenant shop resumed.').waitFor();
  await page.goto(`${cluster.url}/audit?action=SuspendTenant`);
  await page.locator('tbody').getByText('show').click();
  await page.locator('tbody').getByText('unpaid').waitFor();
};

/** A rate is lowered, and lets no more start at once than it says now. */
const lowerLimit = async (page: Page) => {
  await cluster.call('LimitService/SetLimit', { limit: { level: 'LIMIT_LEVEL_KIND', names: 'lowered', rate: { count: 1000, period: '1s' } } });
  await page.goto(`${cluster.url}/limits`);
  const row = page.locator('tr').filter({ hasText: 'lowered' });
  await row.getByRole('button', { name: 'Edit' }).click();
  await page.getByLabel('Maximum starts per period').first().fill('1');
  await press(page, 'Save limit');
  await page.getByText('Limit saved.').waitFor();
  const { limits } = await cluster.call<{ limits: { names: string; rate?: { burst: number } }[] }>('LimitService/ListLimits', {});
  assert.equal(limits.find((limit) => limit.names === 'lowered')?.rate?.burst, 1);
  await row.getByRole('button', { name: 'Delete' }).click();
  await press(page, 'Delete limit');
  await row.waitFor({ state: 'detached' });
};

/** From the first page it takes one click to a job that waits, and its reason stands there before. */
const whyStuck = async (page: Page) => {
  await cluster.call('QueueService/PauseQueue', { queue: 'slow', note: 'until noon' });
  const id = await enqueue({ kind: 'greet', queue: 'slow' });
  await page.goto(`${cluster.url}/`);
  await page.getByRole('link', { name: 'The queue slow is paused' }).click();
  await page.locator('.why').getByText('“until noon”').waitFor();
  assert(page.url().includes(id));
  keep(page);
};

/** What a handler says while it runs, and what it has done, is told. */
const running = async (page: Page) => {
  await halfDone(cluster, 'default', MARKUP);
  await search(page, 'supplier-12');
  await page.locator('tr').filter({ hasText: '4,000 of 10,000 rows' }).waitFor();
  await page.keyboard.press('ArrowDown');
  await page.keyboard.press('Enter');
  for (const said of ['Running on importer-2', `4,000 of 10,000 rows (40%): ${MARKUP}`, 'deadlock detected', '17 files']) await page.getByText(said).waitFor();
  await page.locator('.log').getByText(MARKUP).waitFor();
  await page.getByText('Log, 1 line').click();
  await page.getByText('fetching spring.csv').waitFor();
  keep(page);
};

/** A job for later is found by facets, run now and deleted. */
const runNowAndDelete = async (page: Page) => {
  const id = await enqueue({ kind: 'greet', queue: 'later', delay: '3600s' });
  await enqueue({ kind: 'ship', delay: '3600s' });
  await visit(page, `${cluster.url}/jobs`);
  await press(page, 'scheduled 2');
  await press(page, 'later 1');
  await page.getByRole('button', { name: 'Select 1 job' }).waitFor();
  assert.equal(new URL(page.url()).search, '?state=scheduled&queue=later');
  await page.locator('tbody').getByRole('link').click();
  await press(page, 'Run now');
  await press(page, 'Run 1 job');
  await page.locator('h1').getByText('succeeded').waitFor();
  await press(page, 'Delete');
  await press(page, 'Delete 1 job');
  await page.getByText('1 job deleted.').waitFor();
  await assert.rejects(cluster.call('JobService/GetJob', { id }), /JOB_NOT_FOUND/);
};

/** Defaults are set and taken away, and the next job has them. */
const defaults = async (page: Page) => {
  await cluster.call('KindService/SetKindDefaults', { kind: 'several', set: { slots: 2 } });
  await search(page, 'SEVER');
  await press(page, 'Edit');
  await page.getByLabel('Attempts').fill('3');
  await page.getByLabel('Attempt timeout').fill('1.5');
  await page.getByLabel('Slots').fill('');
  await page.getByLabel('Required labels').fill('gpu');
  await press(page, 'Save');
  await page.getByText('must have the form name=value').waitFor();
  assert.deepEqual(await barriers(page), []);
  await page.getByLabel('Required labels').fill('gpu=a100');
  await press(page, 'Save');
  await page.locator('dd').getByText('gpu=a100').waitFor();
  const { job } = await cluster.call<{ job: Job }>('JobService/GetJob', { id: await enqueue({ kind: 'several' }) });
  assert.deepEqual([job.maxAttempts, job.attemptTimeout, job.slots], [3, '1.500s', 1]);
  keep(page);
};

/** The graph shows where a workflow failed, and follows its retry. */
const workflow = async (page: Page) => {
  broken = true;
  const many = Array.from({ length: 8 }, (_, at) => ({ name: `hello-${at}`, job: { kind: 'greet' } }));
  const jobs = [...many, { name: 'sail', job: { kind: 'ship' }, after: many.map(({ name }) => ({ name })) }, { name: 'wave', job: { kind: 'greet' }, after: [{ name: 'sail' }, { name: 'hello-0' }] }];
  await cluster.call('WorkflowService/RunWorkflow', { name: MARKUP, jobs });
  await page.locator('nav').getByRole('link', { name: 'Workflows' }).click();
  await page.getByRole('link', { name: MARKUP }).click();
  const box = (name: string) => page.locator('.graph').getByRole('link', { name });
  await box('greet 8 of 8 succeeded').waitFor();
  await box('sail dead').click();
  await page.getByRole('link', { name: 'a workflow' }).click();
  broken = false;
  await press(page, 'Retry failed steps');
  await press(page, 'Retry workflow');
  await box('wave succeeded').waitFor();
  keep(page);
};

/** A batch is sealed, fails, is retried, and leads to the job that follows it. */
const batch = async (page: Page) => {
  broken = true;
  const { id } = await cluster.call<{ id: string }>('BatchService/OpenBatch', { name: 'fleet', onSuccess: { kind: 'greet' } });
  for (const kind of ['greet', 'ship', 'ship']) await enqueue({ kind, batch: id });
  await page.locator('nav').getByRole('link', { name: 'Batches' }).click();
  await page.getByRole('link', { name: 'fleet' }).click();
  await press(page, 'Seal');
  await press(page, 'Seal batch');
  await page.getByText('1 succeeded, 2 dead').waitFor();
  broken = false;
  await press(page, 'Retry failed jobs');
  await press(page, 'Retry jobs');
  await page.locator('dd').getByRole('link', { name: 'greet' }).click();
  await page.getByRole('link', { name: 'a batch' }).click();
  await page.getByText('3 succeeded').waitFor();
  keep(page);
};

/** An event makes a job by a rule, and wakes one that says that it waits for it. */
const events = async (page: Page) => {
  await search(page, await enqueue({ kind: 'greet', waitFor: { name: 'paid', key: 'order-7' } }));
  await page.getByText('Waiting for the event paid with key order-7').waitFor();
  await page.locator('nav').getByRole('link', { name: 'Event rules' }).click();
  const fill = async (opens: string, values: Record<string, string>, closes: string) => {
    await press(page, opens);
    for (const [label, value] of Object.entries(values)) await page.getByLabel(label).fill(value);
    await press(page, closes);
  };
  await fill('Create a rule', { 'Rule name': 'thank', 'Event name': 'paid', 'Metadata filter': 'country=DE', 'Job kind': 'ship' }, 'Save rule');
  await fill('Edit', { 'Job kind': 'greet' }, 'Save rule');
  await fill('Publish an event', { 'Event name': 'paid', 'Event key': 'order-7', Metadata: 'country=DE' }, 'Publish');
  await page.getByText('1 job enqueued, 1 waiting job unblocked.').waitFor();
  await page.getByRole('link', { name: 'greet' }).click();
  await page.locator('.faceted tbody').getByRole('link').click();
  await page.getByText('by the rule thank, for the event paid').waitFor();
};

const drain = async (page: Page) => {
  await visit(page, `${cluster.url}/workers`);
  await page.getByRole('button', { name: 'Drain' }).first().click();
  await press(page, 'Drain worker');
  await page.locator('tbody').getByText('drained').waitFor();
};

/** Who may only look is offered nothing else. */
const viewer = async (page: Page) => {
  // This cluster asks for no key, so there is no form for one.
  const show = (token: string) => page.evaluate((token) => sessionStorage.setItem(`proof ${location.origin}/`, JSON.stringify({ token })), token);
  const grants = [{ tenant: 'default', role: 'ROLE_VIEWER' }];
  const { secret } = await cluster.call<{ secret: string }>('KeyService/CreateKey', { name: 'guest', grants });
  await show(secret);
  for (const [address, button] of [
    ['jobs?kind=greet', 'Enqueue a job'],
    ['queues', 'Pause'],
    ['schedules', 'Run now'],
    ['tenants', 'Suspend'],
    ['workers', 'Drain'],
    ['cluster', 'Drain'],
  ] as const) {
    await page.goto(`${cluster.url}/${address}`);
    await page.locator('header').getByText('guest').waitFor();
    await page.locator('tbody tr').first().waitFor();
    assert.equal(await page.getByRole('button', { name: button }).count(), 0, `${address} offers ${button}`);
  }
  assert.equal(await page.locator('nav').getByRole('link', { name: 'Audit log' }).count(), 0);
  // The only tenant of a key need not be named.
  const own = [{ tenant: 'shop', role: 'ROLE_OPERATOR' }];
  const { secret: other } = await cluster.call<{ secret: string }>('KeyService/CreateKey', { name: 'night shift', grants: own });
  await show(other);
  await page.goto(`${cluster.url}/schedules`);
  await page.getByRole('button', { name: 'Tenant: shop' }).waitFor();
  await page.locator('nav').getByRole('link', { name: 'Dead jobs' }).waitFor();
};

/** Each page loads by its address, has no barriers, and fits on a phone. */
const everyPage = async (page: Page) => {
  const menu = await page.locator('nav a').evaluateAll((all) => all.map((link) => link.getAttribute('href')));
  const found: string[] = [];
  for (const path of [...menu, ...made]) {
    await visit(page, `${cluster.url}/${path}`);
    found.push(...(await page.getByRole('alert').allInnerTexts()), ...(await barriers(page)));
    await page.setViewportSize({ width: 360, height: 720 });
    if (await page.evaluate(() => document.documentElement.scrollWidth > innerWidth)) found.push(`${path} is wider than a phone`);
    await page.setViewportSize({ width: 1280, height: 720 });
  }
  assert.deepEqual(found, []);
};

const browser = await launch();

/** Takes steps in one tab. Answers what the browser complained of. */
const take = async (...steps: ((page: Page, of: typeof cluster) => Promise<void>)[]): Promise<string[]> => {
  const page = await open(browser);
  const complaints: string[] = [];
  page.on('console', (said) => complaints.push(`${said.text()} ${said.location().url}`));
  page.on('pageerror', (error) => complaints.push(String(error)));
  for (const step of steps) {
    await step(page, cluster).catch(async (error) => {
      console.error(`${step.name} failed at ${page.url()}:\n${await page.locator('body').innerText()}`, complaints);
      throw error;
    });
    console.log(`ok: ${step.name}`);
  }
  await page.context().close();
  return complaints;
};

try {
  const steps = [firstPage, findExplainCancel, redrive, bring, cancelSeveral, deadGroup, schedule, suspend, lowerLimit, whyStuck, running, runNowAndDelete, defaults, workflow, batch, events, drain];
  // The overview looks up each kind's latest failed job, which `deadGroup` may have deleted.
  const deletedJob = /status of 404 .*\/ExplainJob$/;
  assert.deepEqual((await take(...steps, everyPage, viewer)).filter((message) => !deletedJob.test(message)), []);
  // Chromium itself complains of each call that fails.
  assert.deepEqual((await take(leaderKilled, answerLost, majorityLost)).filter((said) => !said.startsWith('Failed to load resource')), []);
  await logins(muster, browser);
  console.log('ok: logins');
} finally {
  await browser.close();
  await cluster.stop();
}
