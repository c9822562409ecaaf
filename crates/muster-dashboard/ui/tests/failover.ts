// The pages of a follower while nodes are killed.

import assert from 'node:assert/strict';
import type { Page } from 'playwright-core';
import type { JobPage } from '../src/types';
import { visit } from './chromium';
import type { Cluster } from './cluster';

/** Enqueues, finds and explains, cancels and redrives, each right after a leader was killed. Nothing is pressed twice or reloaded. */
export const leaderKilled = async (page: Page, cluster: Cluster): Promise<void> => {
  const button = (name: string) => page.getByRole('button', { name, exact: true });
  const withoutLeader = async (does: () => Promise<void>, said: string) => {
    await cluster.lead(2);
    await cluster.kill(2);
    await does();
    await page.getByText(said).waitFor();
    cluster.revive(2);
  };
  const states = async () => (await cluster.call<JobPage>('JobService/ListJobs', { kind: 'orphan' })).jobs?.map((job) => job.state);

  await visit(page, `${cluster.url}/jobs`);
  await button('Enqueue a job').click();
  await page.getByRole('textbox', { name: 'Kind' }).fill('orphan');
  await withoutLeader(() => button('Enqueue').click(), 'Job enqueued.');
  const id = new URL(page.url()).searchParams.get('id') ?? '';

  await page.locator('nav').getByRole('link', { name: 'Workers' }).click();
  await page.getByRole('search').getByRole('searchbox').fill(id);
  await withoutLeader(() => page.keyboard.press('Enter'), 'No worker has a handler for orphan.');

  await button('Cancel').click();
  await withoutLeader(() => button('Cancel 1 job').click(), '1 job cancelled.');
  await button('Redrive').waitFor();
  await withoutLeader(() => button('Redrive').click(), 'Redriven as');
  assert.deepEqual(await states(), ['JOB_STATE_AVAILABLE', 'JOB_STATE_CANCELLED']);
};

/** A change whose answer never arrives is done once. */
export const answerLost = async (page: Page, cluster: Cluster): Promise<void> => {
  await cluster.call('ScheduleService/CreateSchedule', { schedule: { name: 'yearly', cron: '0 0 1 1 *', job: { kind: 'once' } } });
  await visit(page, `${cluster.url}/schedule?name=yearly`);
  await page.route('**/TriggerSchedule', (route) => route.fetch().then(() => route.abort()), { times: 1 });
  await page.getByRole('button', { name: 'Run now' }).click();
  await page.getByText('enqueued this job').waitFor();
  assert.equal((await cluster.call<JobPage>('JobService/ListJobs', { kind: 'once' })).jobs?.length, 1);
};

/** The last node shows what it knows and says so; when that is gone too, the page names the others. */
export const majorityLost = async (page: Page, cluster: Cluster): Promise<void> => {
  await Promise.all([cluster.kill(2), cluster.kill(3)]);
  await page.getByText('Changes are rejected until a leader is elected').waitFor();
  await visit(page, `${cluster.url}/jobs?kind=once`);
  await page.locator('header').getByText('no leader').waitFor();
  await page.locator('tbody').getByText('available').waitFor();
  await cluster.kill(1);
  await page.getByRole('link', { name: 'node 3' }).waitFor();
};
