// A cluster that wants to know who is there, and takes no changes from browsers.

import assert from 'node:assert/strict';
import type { Browser, Page } from 'playwright-core';
import { barriers, open } from './chromium';
import { type Cluster, start } from './cluster';
import { startProvider } from './provider';

const byKey = async (page: Page, cluster: Cluster) => {
  const { secret, key } = await cluster.call<{ secret: string; key: { id: string } }>('KeyService/CreateKey', { name: 'guest', grants: [{ role: 'ROLE_VIEWER' }] });
  const use = async (text: string) => {
    await page.getByLabel('API key').fill(text);
    await page.getByRole('button', { name: 'Log in with key' }).click();
  };
  await page.goto(`${cluster.url}/kinds`);
  await use(secret.slice(0, -1));
  await page.locator('.login').getByRole('alert').waitFor();
  assert.deepEqual(await barriers(page), []);
  await use(` ${secret} `);
  await page.locator('tbody').getByText('greet').waitFor();
  await cluster.call('KeyService/RevokeKey', { id: key.id });
  await page.locator('.login').getByText('revoked').waitFor();
};

const byProvider = async (page: Page, cluster: Cluster, refreshTokens: Set<unknown>) => {
  const logIn = async (answer: string) => {
    await page.getByRole('button', { name: 'Log in with 127.0.0.1' }).click();
    await page.getByRole('link', { name: answer }).click();
  };
  await page.goto(`${cluster.url}/?code=old&state=old`);
  await page.getByText('This login was not started in this tab').waitFor();
  const shared = `${cluster.url}/jobs?kind=greet`;
  await page.goto(shared);
  await logIn('No');
  await page.getByText('rejected the login: access_denied').waitFor();
  await logIn('I am Ada');
  await page.locator('tbody').getByText('greet').waitFor();
  assert.equal(page.url(), shared);

  // Ada may do everything, but not from here.
  await page.locator('header').getByText('read-only').waitFor();
  assert.equal(await page.getByRole('button', { name: /Enqueue|Select/ }).count(), 0);

  const [first] = refreshTokens;
  await Promise.all([page.waitForResponse('**/login'), page.clock.setSystemTime(Date.now() + 540_000)]);
  assert.deepEqual([refreshTokens.size, refreshTokens.has(first)], [1, false], 'the token is replaced before it expires');

  const other = await page.context().newPage();
  await other.goto(`${cluster.url}/queues`);
  await other.locator('header').getByText('ada@example.com').waitFor();
  await Promise.all([other.waitForResponse('**/login'), other.getByRole('button', { name: 'Log out' }).click()]);
  await page.getByText('Log in to Muster').waitFor();
  assert.equal(refreshTokens.size, 0);
};

export const logins = async (muster: string, browser: Browser): Promise<void> => {
  const { issuer, token, refreshTokens } = await startProvider();
  const config = `[api]\ndashboard_read_only = true\n[identity]\nrequired = true
[identity.provider]\nissuer = "${issuer}"\naudience = "muster"\nroles = [{ value = "ops", role = "cluster-admin", tenants = ["*"] }]\n`;
  const cluster = await start(muster, { greet: (_, answer) => answer.end() }, { config, key: token() });
  try {
    await cluster.call('JobService/Enqueue', { job: { kind: 'greet' } });
    const page = await open(browser);
    await byKey(page, cluster);
    await byProvider(page, cluster, refreshTokens);
    const change = async (key: string) => {
      const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' };
      return (await fetch('muster.v1.QueueService/PauseQueue', { method: 'POST', headers, body: '{"queue": "default"}' })).text();
    };
    assert.match(await page.evaluate(change, token()), /dashboard_read_only/, 'the node refuses what the pages do not offer');
  } finally {
    await cluster.stop();
  }
};
