// The browser of this machine, and what axe-core finds in its pages.

import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { basename, join } from 'node:path';
import type axe from 'axe-core';
import { type Browser, type BrowserContextOptions, chromium, type Page } from 'playwright-core';

export const launch = (): Promise<Browser> => {
  const executablePath = process.env.MUSTER_CHROMIUM;
  if (!executablePath) throw new Error('MUSTER_CHROMIUM must be the path of Chromium or Chrome');
  return chromium.launch({ executablePath, args: ['--disable-gpu', '--disable-quic'] });
};

/** A tab of somebody who has never been here. */
export const open = async (browser: Browser, options: BrowserContextOptions = {}): Promise<Page> => {
  const context = await browser.newContext({ reducedMotion: 'reduce', ...options });
  context.setDefaultTimeout(90_000);
  if (process.env.PAGES === 'built') await context.route('**/assets/app.*', (route) => route.fulfill({ path: join('../built', basename(route.request().url())) }));
  return context.newPage();
};

/** Goes there, and waits until every card has its answer. */
export const visit = async (page: Page, url: string): Promise<void> => {
  await page.goto(url);
  await page.locator('main:has(.card):not(:has(.loading))').waitFor();
};

const AXE = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

/** Findings of any weight. The dark page differs in nothing but its colours. */
export const barriers = async (page: Page): Promise<string[]> => {
  const found: string[] = [];
  await page.evaluate(AXE);
  for (const [colorScheme, rules] of [['dark', { runOnly: ['color-contrast', 'link-in-text-block'] }], ['light', {}]] as ['dark' | 'light', axe.RunOptions][]) {
    await page.emulateMedia({ colorScheme });
    const run = async (rules: axe.RunOptions) => (await (window as unknown as { axe: typeof axe }).axe.run({ ...rules, preload: false, resultTypes: ['violations'] })).violations;
    for (const { id, impact, nodes } of await page.evaluate(run, rules)) {
      found.push(`${page.url()} ${colorScheme}: ${id} (${impact}) ${nodes[0]?.html} ${nodes[0]?.failureSummary}`);
    }
  }
  return found;
};
