// Work as a small shop has it: most goes well, one kind fails, one has no worker, one queue is paused.

import type { Cluster, Handler } from './cluster';

/** Answers after about so many milliseconds. */
const after =
  (ms: number): Handler =>
  (payload, answer) => {
    setTimeout(() => answer.end(JSON.stringify({ done: true, of: payload })), ms * (0.5 + Math.random()));
  };

export const handlers: Record<string, Handler> = {
  'render-invoice': (payload, answer) => {
    if ((payload as { template?: string } | null)?.template) answer.writeHead(422).end('template invoice-de is missing');
    else after(900)(payload, answer);
  },
  'sync-stock': after(300),
  'charge-card': after(600),
  'send-receipt': (payload, answer) => {
    if ((payload as { mailbox?: string }).mailbox) answer.writeHead(422).end('SMTP 550 mailbox unavailable');
    else after(150)(payload, answer);
  },
};

const TENANTS = { shop: 300, 'atlas-maps': 200, northwind: 200, papermill: 100 };

const jobs = (count: number, job: object) => ({ jobs: Array.from({ length: count }, () => job) });

/** Settings, and the jobs that wait for a person. */
export const prepare = async ({ call }: Cluster): Promise<void> => {
  for (const [name, weight] of Object.entries(TENANTS)) await call('TenantService/CreateTenant', { tenant: { name, weight } });
  await call('TenantService/UpdateTenant', { name: 'papermill', guaranteedSlots: 2 });
  await call('TenantService/UpdateTenant', { name: 'northwind', jobsMax: 50_000 });
  await call('QueueService/PauseQueue', { queue: 'reports', note: 'until the ledger is closed' }, 'shop');
  await call('JobService/EnqueueMany', jobs(120, { kind: 'render-invoice', queue: 'reports' }), 'shop');
  await call('JobService/EnqueueMany', jobs(38, { kind: 'resize-video', queue: 'media', requiredLabels: { gpu: 'a100' } }), 'shop');
  const limit = { level: 'LIMIT_LEVEL_KEY', names: 'stripe:*', concurrency: 2, note: 'agreed with Stripe' };
  await call('LimitService/SetLimit', { limit }, 'shop');
  await call('JobService/EnqueueMany', jobs(6, { kind: 'render-invoice', queue: 'invoices', payload: { json: { template: 'invoice-de' } } }), 'shop');
  const schedules = [
    { name: 'close-the-day', cron: '55 23 * * *', zone: 'Europe/Berlin', job: { kind: 'render-invoice', queue: 'invoices' } },
    { name: 'stock-check', every: '5s', job: { kind: 'sync-stock', queue: 'stock' } },
    { name: 'dunning', cron: '0 9 * * MON-FRI', zone: 'Europe/Berlin', job: { kind: 'send-receipt', queue: 'mail' } },
  ];
  for (const schedule of schedules) await call('ScheduleService/CreateSchedule', { schedule }, 'shop');
  await call('QueueService/SetQueueDefaults', { queue: 'billing', set: { maxAttempts: 5, attemptTimeout: '30s', priority: 'PRIORITY_HIGH' } }, 'shop');
  await call('KindService/SetKindDefaults', { kind: 'send-receipt', set: { maxAttempts: 8, expiresIn: '86400s' } }, 'shop');
  await call('LimitService/SetLimit', { limit: { level: 'LIMIT_LEVEL_QUEUE', names: 'mail', rate: { count: 50 }, note: 'SMTP relay limit' } }, 'shop');
};

/** A job in its second attempt at a worker that fetches its jobs, with progress, a step and logs. Answers its id. */
export const halfDone = async ({ call }: Cluster, tenant: string, message: string): Promise<string> => {
  const kind = 'import-catalogue';
  await call('JobService/Enqueue', { job: { kind, queue: 'stock', tags: ['supplier-12'], payload: { json: { file: 'spring.csv' } } } }, tenant);
  const attempt = async (name: string, lines: string[], progress?: object) => {
    const { jobs: [{ id, fence }] } = await call<{ jobs: [{ id: string; fence: string }] }>('WorkerService/FetchJobs', { name, kinds: [{ kind }] }, tenant);
    await call('WorkerService/Heartbeat', { note: { jobId: id, fence, progress, log: { lines: lines.map((text) => ({ text })) } } }, tenant);
    return { jobId: id, fence };
  };
  const first = await attempt('importer-1', ['fetching spring.csv']);
  await call('WorkerService/KeepStep', { ...first, step: { name: 'download', result: btoa('17 files') } }, tenant);
  await call('WorkerService/ReportAttempt', { report: { ...first, failed: { error: { class: 'Database', message: 'deadlock detected' }, retryAfter: '0.1s' } } }, tenant);
  await attempt('importer-2', ['download already complete', 'row 212 has no price: skipped', message], { done: 4000, total: 10_000, unit: 'rows', message });
  return first.jobId;
};

/** What is under way for a few minutes only. Returns the id of a workflow that fails. */
export const stage = async (cluster: Cluster): Promise<string> => {
  const { call } = cluster;
  const charge = { kind: 'charge-card', queue: 'billing', limitKeys: [{ key: 'stripe:acct_7' }] };
  await call('JobService/EnqueueMany', jobs(400, { ...charge, payload: { json: { order: 88121, amount: 12.1, currency: 'EUR' } } }), 'shop');
  const member = (name: string, kind: string, after: (string | object)[], json = {}) => ({
    name,
    job: { kind, queue: 'orders', payload: { json } },
    after: after.map((name) => (typeof name === 'string' ? { name } : name)),
  });
  const picks = Array.from({ length: 12 }, (_, at) => `pick-${at + 1}`);
  const order = (number: number, invoice: object) => {
    const jobs = [
      member('reserve', 'sync-stock', []),
      member('charge', 'charge-card', ['reserve']),
      member('invoice', 'render-invoice', ['charge'], invoice),
      member('receipt', 'send-receipt', ['invoice']),
      member('alert-accounting', 'send-receipt', [{ name: 'invoice', need: 'PARENT_NEED_FAILED' }]),
      ...picks.map((name) => member(name, 'sync-stock', ['reserve'])),
      member('pack', 'sync-stock', picks),
      member('ship', 'sync-stock', ['pack', 'charge']),
    ];
    return call<{ id: string }>('WorkflowService/RunWorkflow', { name: `order ${number}`, jobs }, 'shop');
  };
  for (const number of [88_118, 88_119, 88_120]) await order(number, {});
  const workflow = await order(88_121, { template: 'invoice-de' });
  const batch = async (name: string, good: number, bad: number) => {
    const mail = { kind: 'send-receipt', queue: 'mail', payload: { json: {} } };
    const { id } = await call<{ id: string }>('BatchService/OpenBatch', { name, onSuccess: mail, onFailure: mail }, 'shop');
    const job = { kind: 'render-invoice', queue: 'invoices', batch: id };
    if (bad) await call('JobService/EnqueueMany', jobs(bad, { ...job, payload: { json: { template: 'invoice-de' } } }), 'shop');
    await call('JobService/EnqueueMany', jobs(good, { ...job, priority: 'PRIORITY_LOW' }), 'shop');
    await call('BatchService/SealBatch', { id }, 'shop');
  };
  await batch('credit notes', 20, 0);
  await batch('monthly invoices', 600, 14);
  const rules = [
    { name: 'thank-the-buyer', event: 'order.paid', job: { kind: 'send-receipt', queue: 'mail' } },
    { name: 'german-invoice', event: 'order.paid', filter: { country: 'DE' }, job: { kind: 'render-invoice', queue: 'invoices' } },
    { name: 'restock', event: 'order.returned', job: { kind: 'sync-stock', queue: 'stock' } },
  ];
  for (const rule of rules) await call('EventService/SetEventRule', { rule }, 'shop');
  for (const country of ['DE', 'FR', 'DE', 'NL', 'IT']) await call('EventService/PublishEvent', { name: 'order.paid', metadata: { country }, payload: { json: {} } }, 'shop');
  await call('BackupService/CreateBackup');
  await halfDone(cluster, 'shop', 'garden tools');
  return workflow.id;
};

/** Jobs of all tenants, a second's worth at a time, until it is told to end. */
export const produce = ({ call }: Cluster, perSecond: number): (() => Promise<void>) => {
  let over = false;
  let order = 88_000;
  const run = async () => {
    while (!over) {
      const began = Date.now();
      for (const [tenant, weight] of Object.entries(TENANTS)) {
        const gone = tenant === 'shop' || tenant === 'papermill';
        // It comes in waves, and at their tops there is more than the workers can do.
        const count = Math.ceil((perSecond * (1.2 + 0.5 * Math.sin(began / 50_000)) * weight) / 800);
        const jobs = Array.from({ length: count }, (_, at) => {
          order += 1;
          const kind = ['send-receipt', 'sync-stock', 'render-invoice'][at % 3];
          const queue = { 'send-receipt': 'mail', 'sync-stock': 'stock' }[kind as string] ?? 'invoices';
          return { kind, queue, payload: { json: { order, to: `customer-${order % 900}@example.com`, mailbox: gone && order % 29 === 0 ? 'gone' : undefined } } };
        });
        // Whoever stops nodes to see what the pages say wants the others to go on.
        await call('JobService/EnqueueMany', { jobs }, tenant).catch((error: Error) => console.error(error.message));
      }
      await new Promise((resolve) => setTimeout(resolve, Math.max(0, 1000 - (Date.now() - began))));
    }
  };
  const running = run();
  return async () => {
    over = true;
    await running;
  };
};
