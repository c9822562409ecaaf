// Makes the pictures of the manual from a cluster that has been under load for MINUTES.

import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as after } from 'node:timers/promises';
import type { JobPage } from '../src/types';
import { launch, open, visit } from './chromium';
import { start } from './cluster';
import { handlers, prepare, produce, stage } from './load';

const [, , muster = 'muster', root = '.'] = process.argv;
const folder = join(root, 'docs/images/dashboard');
mkdirSync(folder, { recursive: true });
const cluster = await start(muster, handlers);
await cluster.lead(1);
await prepare(cluster);
const end = produce(cluster, 10);
// Charts have a point for each minute.
await after(Number(process.env.MINUTES ?? 8) * 60_000);
const browser = await launch();
const page = await open(browser);
const camera = await page.context().newCDPSession(page);

/** As high as its content, between the height of the menu and `most`. */
const draw = async (name: string, path: string, most: number, schemes: ('light' | 'dark')[] = ['light']) => {
  const width = 1200;
  await page.setViewportSize({ width, height: most });
  await visit(page, `${cluster.url}/${path}${path.includes('?') ? '&' : '?'}tenant=shop`);
  // Rates and shares are made of several answers.
  await after(path ? 1000 : 15_000);
  const bottom = await page.locator('main > *, nav a').evaluateAll((all) => Math.max(...all.map((one) => one.getBoundingClientRect().bottom)));
  await page.setViewportSize({ width, height: Math.min(most, Math.ceil(bottom) + 16) });
  for (const colorScheme of schemes) {
    await page.emulateMedia({ colorScheme });
    const { data } = await camera.send('Page.captureScreenshot', { format: 'webp', quality: 80 });
    writeFileSync(join(folder, `${name}-${colorScheme}.webp`), data, 'base64');
  }
};

try {
  const workflow = await stage(cluster);
  await draw('overview', '', 1240, ['light', 'dark']);
  const { jobs } = await cluster.call<JobPage>('JobService/ListJobs', { kind: 'charge-card', states: ['JOB_STATE_AVAILABLE'], pageSize: 1 }, 'shop');
  await draw('job', `job?id=${jobs?.[0]?.id}`, 760);
  await draw('dead', 'dead', 680);
  await draw('workflow', `workflow?id=${workflow}`, 760);
} finally {
  await browser.close();
  await end();
  await cluster.stop();
}
