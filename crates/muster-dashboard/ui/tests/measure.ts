// Bytes and times of pages in a browser without a cache: of an empty cluster, and with JOBS waiting jobs of TENANTS tenants.

import { launch, open, visit } from './chromium';
import { start } from './cluster';

const [JOBS, TENANTS, RUNS] = [Number(process.env.JOBS ?? 1_000_000), Number(process.env.TENANTS ?? 10_000), Number(process.env.RUNS ?? 7)];
/** Jobs of one call, and tenants that are created at once. */
const [PART, AT_ONCE] = [5000, 100];

const cluster = await start(process.argv[2] ?? 'muster', { greet: (_, answer) => answer.end() });
const browser = await launch();

const once = async (path: string): Promise<number[]> => {
  const page = await open(browser);
  // Noted by the page itself: Playwright looks only now and then.
  await page.addInitScript(() => {
    const look = () => document.querySelector('main:has(.card):not(:has(.loading))') && performance.mark('whole');
    new MutationObserver(look).observe(document, { childList: true, subtree: true, attributes: true });
  });
  await visit(page, `${cluster.url}/${path}`);
  if (await page.getByRole('alert').count()) throw new Error(`${path}: ${await page.getByRole('alert').first().innerText()}`);
  const figures = await page.evaluate(() => {
    const whole = performance.getEntriesByName('whole')[0]?.startTime ?? Number.NaN;
    const all = performance.getEntries().filter((entry) => entry instanceof PerformanceResourceTiming).filter((entry) => entry.startTime <= whole);
    const size = (ofCalls: boolean) => all.filter((entry) => entry.name.includes('/muster.v1.') === ofCalls).reduce((sum, entry) => sum + entry.transferSize, 0) / 1000;
    return [size(false), size(true), whole];
  });
  await page.context().close();
  return figures;
};

const measure = async (name: string, path: string) => {
  const runs: number[][] = [];
  while (runs.length < RUNS) runs.push(await once(path));
  const [files = [], calls = [], whole = []] = [0, 1, 2].map((at) => runs.map((run) => Math.round(run[at] ?? 0)).sort((one, other) => one - other));
  console.log(`| ${name} | ${files[RUNS >> 1]} | ${calls[RUNS >> 1]} | ${whole[RUNS >> 1]} (${whole[0]}–${whole.at(-1)}) |`);
};

const range = (from: number, length: number, end: number): number[] => Array.from({ length: Math.min(length, end - from) }, (_, at) => from + at);

/** Half of the jobs are of the tenant that is looked at. No worker takes any. */
const fill = async () => {
  for (let from = 0; from < TENANTS; from += AT_ONCE) {
    await Promise.all(range(from, AT_ONCE, TENANTS).map((at) => cluster.call('TenantService/CreateTenant', { tenant: { name: `tenant-${at}` } })));
  }
  for (let from = 0; from < JOBS; from += PART) {
    const jobs = range(from, PART, JOBS).map((at) => (at % 2 ? { kind: 'report', tenant: `tenant-${(at >> 1) % TENANTS}` } : { kind: `kind-${at % 7}`, queue: `queue-${at % 5}` }));
    const { results } = await cluster.call<{ results: { error?: object }[] }>('JobService/EnqueueMany', { jobs });
    const refused = results.find((result) => result.error);
    if (refused) throw new Error(JSON.stringify(refused));
  }
};

try {
  console.log(`${JOBS} jobs, ${TENANTS} tenants, at a follower; median of ${RUNS} (least–most)\n`);
  console.log('| Page | Files, kB | Answers, kB | All cards filled, ms |\n|---|--:|--:|--:|');
  await cluster.lead(2);
  await measure('Overview of an empty cluster', '');
  const { job } = await cluster.call<{ job: { id: string } }>('JobService/Enqueue', { job: { kind: 'report', tags: ['first'] } });
  await fill();
  const pages = { Overview: '', Jobs: 'jobs', 'The oldest job, by its tag': 'jobs?tag=first', 'A job, and why it waits': `job?id=${job.id}`, Tenants: 'tenants' };
  for (const [name, path] of Object.entries(pages)) await measure(name, path);
} finally {
  await browser.close();
  await cluster.stop();
}
