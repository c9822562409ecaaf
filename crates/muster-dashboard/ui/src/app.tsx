// The frame of all pages: where one goes, whose jobs are shown, how the cluster stands, and the keys.

import { render } from 'preact';
import { useEffect } from 'preact/hooks';
import { ask, Dialog, Notice } from './actions';
import { caller, learnCaller, look, may, staleness, status } from './api';
import { deadJobs, findDead } from './dead';
import { escapeRenderedText } from './escape';
import { count, span } from './format';
import { faults, leads } from './health';
import { useLive } from './live';
import { Pill, Problem, To } from './parts';
import { AlertsPage } from './pages/alerts';
import { AuditPage } from './pages/audit';
import { BackupsPage } from './pages/backups';
import { BatchesPage, BatchPage } from './pages/batches';
import { ClusterPage } from './pages/cluster';
import { DeadPage } from './pages/dead';
import { EventsPage } from './pages/events';
import { FindPage } from './pages/find';
import { JobPage } from './pages/job';
import { JobsPage } from './pages/jobs';
import { KindPage, KindsPage } from './pages/kinds';
import { LimitPage, LimitsPage } from './pages/limits';
import { LoginPage } from './pages/login';
import { Overview } from './pages/overview';
import { QueuePage, QueuesPage } from './pages/queues';
import { RolloutsPage } from './pages/rollouts';
import { SchedulePage, SchedulesPage } from './pages/schedules';
import { StatsPage } from './pages/stats';
import { TenantsPage } from './pages/tenants';
import { UsagePage } from './pages/usage';
import { WorkerPage } from './pages/worker';
import { WorkersPage } from './pages/workers';
import { WorkflowPage, WorkflowsPage } from './pages/workflows';
import { address, go, listen, param, route, tenant } from './route';
import { arrive, locked, logOut, proof, visit } from './session';
import { findTenants } from './shares';

interface Page {
  title: string;
  show: () => preact.JSX.Element;
  /** The page of the menu to which it belongs. */
  within?: string;
  /** What one must be allowed to see it. */
  right?: string;
}

const PAGES: Record<string, Page> = {
  '': { title: 'Overview', show: Overview },
  find: { title: 'Search', show: FindPage },
  jobs: { title: 'Jobs', show: JobsPage, right: 'READ' },
  job: { title: 'Job', show: JobPage, within: 'jobs' },
  dead: { title: 'Dead jobs', show: DeadPage, right: 'READ' },
  queues: { title: 'Queues', show: QueuesPage, right: 'READ' },
  queue: { title: 'Queue', show: QueuePage, within: 'queues' },
  kinds: { title: 'Kinds', show: KindsPage, right: 'READ' },
  kind: { title: 'Kind', show: KindPage, within: 'kinds' },
  stats: { title: 'Statistics', show: StatsPage, right: 'READ' },
  alerts: { title: 'Alerts', show: AlertsPage, right: 'READ' },
  usage: { title: 'Usage', show: UsagePage, right: 'READ' },
  rollouts: { title: 'Rollouts', show: RolloutsPage, right: 'READ' },
  tenants: { title: 'Tenants', show: TenantsPage, right: 'READ' },
  limits: { title: 'Limits', show: LimitsPage, right: 'READ' },
  limit: { title: 'Limit', show: LimitPage, within: 'limits' },
  workers: { title: 'Workers', show: WorkersPage, right: 'READ' },
  worker: { title: 'Worker', show: WorkerPage, within: 'workers' },
  cluster: { title: 'Cluster', show: ClusterPage },
  backups: { title: 'Backups', show: BackupsPage, right: 'READ_CLUSTER' },
  schedules: { title: 'Schedules', show: SchedulesPage, right: 'READ' },
  schedule: { title: 'Schedule', show: SchedulePage, within: 'schedules' },
  workflows: { title: 'Workflows', show: WorkflowsPage, right: 'READ' },
  workflow: { title: 'Workflow', show: WorkflowPage, within: 'workflows' },
  batches: { title: 'Batches', show: BatchesPage, right: 'READ' },
  batch: { title: 'Batch', show: BatchPage, within: 'batches' },
  events: { title: 'Event rules', show: EventsPage, right: 'READ' },
  audit: { title: 'Audit log', show: AuditPage, right: 'AUDIT' },
};

const MENU: [string, string[]][] = [
  ['', ['', 'jobs', 'dead', 'queues', 'kinds', 'stats', 'alerts']],
  ['Automation', ['schedules', 'workflows', 'batches', 'events']],
  ['Capacity', ['tenants', 'limits', 'usage']],
  ['Operations', ['workers', 'rollouts', 'cluster', 'backups', 'audit']],
];

/** Staleness that nobody would notice. */
const FRESH = 3000;

const Health = ({ silent }: { silent: boolean }) => {
  const now = status.value;
  if (silent) return <Pill tone="bad">unreachable</Pill>;
  if (!now) return <Pill tone="calm">Connecting…</Pill>;
  const wrong = faults(now);
  const worst = wrong.find((fault) => fault.bad) ?? wrong[0];
  return (
    <To page="cluster">
      <Pill tone={!worst ? 'good' : worst.bad ? 'bad' : 'warn'}>{worst ? worst.label : 'Healthy'}</Pill>
    </To>
  );
};

/** Tenants that are suggested; any other can be typed. */
const SUGGESTED = 12;

const TenantLinks = () => {
  const { tenants = [] } = useLive('suggested', () => findTenants({ pageSize: SUGGESTED }), { held: true }).value ?? {};
  return <span class="links">{tenants.map(({ name }) => <a key={name} class="button" href={inTenant(name)}>{name}</a>)}</span>;
};

/** The job or queue that is shown is not there in another tenant, but their list is. */
const inTenant = (name: string): string => address(PAGES[route.value.page]?.within ?? route.value.page, { tenant: name, text: param('text') });

const chooseTenant = () =>
  ask({
    title: 'Switch tenant',
    text: <TenantLinks />,
    button: 'Switch',
    fields: [{ name: 'name', label: 'Tenant name' }],
    run: async ({ name }) => {
      go(inTenant(name?.trim() || tenant.value));
      return true;
    },
  });

const find = (event: SubmitEvent) => {
  event.preventDefault();
  const form = event.currentTarget as HTMLFormElement;
  const text = String(new FormData(form).get('find')).trim();
  if (!text) return;
  go(address('find', { text }));
  form.reset();
  (document.activeElement as HTMLElement).blur();
};

const Header = ({ silent }: { silent: boolean }) => (
  <header>
    <To page="" class="name">Muster</To>
    <form class="find" role="search" onSubmit={find}>
      <input name="find" type="search" placeholder="Search by ID, key, tag, error or name" aria-label="Search by ID, key, tag, error or name" maxLength={256} autoComplete="off" />
      <kbd>/</kbd>
    </form>
    <div class="right">
      {caller.value?.dashboardReadOnly && <Pill tone="calm">read-only</Pill>}
      <Health silent={silent} />
      <button type="button" class="quiet" onClick={chooseTenant}>Tenant: <b>{tenant.value}</b></button>
      {caller.value?.name && <small class="wide">{caller.value.name}</small>}
      {proof.value && <button type="button" class="quiet" onClick={logOut}>Log out</button>}
      <button type="button" class="quiet wide" aria-label="Keyboard shortcuts" onClick={showKeys}><kbd>?</kbd></button>
    </div>
  </header>
);

const DeadCount = () => {
  useLive('dead', findDead, { pause: 10_000 });
  const jobs = deadJobs.value.get(tenant.value);
  return jobs ? <span class="bad">{count(jobs)}</span> : null;
};

const Menu = ({ here, ready }: { here: string; ready: boolean }) => {
  const open = (page: string) => !PAGES[page]?.right || !caller.value || may(PAGES[page].right);
  return (
    <nav aria-label="Pages">
      {MENU.map(([group, pages]) => [group, pages.filter(open)] as const).map(([group, pages]) => (
        <div key={group}>
          {group && pages.length > 0 && <p>{group}</p>}
          {pages.map((page) => (
            <To key={page} page={page} class={page === here ? 'here' : ''} aria-current={page === here ? 'page' : undefined}>
              {PAGES[page]?.title}
              {page === 'dead' && ready && <DeadCount />}
            </To>
          ))}
        </div>
      ))}
    </nav>
  );
};

/** The same page at the other nodes, for when this one is gone. */
const Others = () => {
  const others = status.value?.members?.filter((member) => member.nodeId !== status.value?.nodeId) ?? [];
  if (!others.length) return null;
  return (
    <p class="aside bad links" role="status">
      <b>Node {status.value?.nodeId} is not responding.</b> Open this page on another node:
      {others.map(({ nodeId, apiAddress }) => <a key={nodeId} href={`//${apiAddress}/${route.value.page}${location.search}`}>node {nodeId}</a>)}
    </p>
  );
};

const Age = () => {
  const age = staleness.value;
  if (!status.value || (leads(status.value) && (age === undefined || age < FRESH))) return null;
  return (
    <p class="aside warn" role="status">
      <b>This data may be out of date.</b> {age ? `This node was last updated ${span(age)} ago` : 'The page shows this node’s last known state'}.{' '}
      {!leads(status.value) && 'Changes are rejected until a leader is elected. Running jobs continue.'}
    </p>
  );
};

const KEYS: [string, string][] = [
  ['/', 'Search'],
  ['↓ ↑', 'Move between rows'],
  ['Enter', 'Open the focused row'],
  ['x', 'Select the focused job'],
  ['← →', 'Move along a chart'],
  ['?', 'Show keyboard shortcuts'],
];

const showKeys = () =>
  ask({
    title: 'Keyboard shortcuts',
    text: (
      <span class="keys">
        {KEYS.map(([key, does]) => (
          <span key={key}>
            <kbd>{key}</kbd> {does}
          </span>
        ))}
      </span>
    ),
    button: 'Close',
  });

const walk = (by: number) => {
  const links = [...document.querySelectorAll<HTMLElement>('main tbody tr a:first-of-type, main .attention .buttons > :first-child')];
  const rows = links.filter((link, at) => at === 0 || link.closest('tr, li') !== links[at - 1]?.closest('tr, li'));
  const at = rows.indexOf(document.activeElement as HTMLElement);
  rows[at < 0 ? (by > 0 ? 0 : rows.length - 1) : Math.min(rows.length - 1, Math.max(0, at + by))]?.focus();
};

const press = (event: KeyboardEvent) => {
  const target = event.target as HTMLElement;
  if (event.ctrlKey || event.metaKey || event.altKey || target.closest('input, select, textarea, dialog, pre, .log')) return;
  const does: Record<string, () => void> = {
    '/': () => document.querySelector<HTMLElement>('.find input')?.focus(),
    '?': showKeys,
    x: () => target.closest('tr')?.querySelector('input')?.click(),
    ArrowDown: () => walk(1),
    ArrowUp: () => walk(-1),
  };
  const action = does[event.key];
  if (!action) return;
  event.preventDefault();
  action();
};

const Frame = () => {
  const name = PAGES[route.value.page] ? route.value.page : '';
  const page = PAGES[name] as Page;
  const node = useLive('status', look);
  const known = useLive('caller', learnCaller, { pause: 30_000 });
  useEffect(() => {
    document.title = `${page.title} · Muster`;
  }, [page]);
  useEffect(() => {
    addEventListener('keydown', press);
    return () => removeEventListener('keydown', press);
  }, []);
  // Pages ask for what the caller may see, in the way that the node can answer.
  const ready = Boolean(node.value && known.value);
  const error = node.error ?? known.error;
  return (
    <>
      <Header silent={Boolean(node.error)} />
      <Menu here={page.within ?? name} ready={ready} />
      <main>
        {node.error && <Others />}
        <Age />
        {ready ? <page.show key={tenant.value} /> : error ? <Problem error={error} /> : <div class="state loading">Loading…</div>}
      </main>
      <Notice />
      <Dialog />
    </>
  );
};

const App = () => (locked.value ? <LoginPage /> : <Frame key={visit.value} />);

escapeRenderedText();
listen();
const body = document.querySelector('#app');
if (body) void arrive().then(() => render(<App />, body));
