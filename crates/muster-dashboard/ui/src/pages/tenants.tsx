// Tenants: their shares, quotas and guarantees.

import { act, ask, change, type Field, resumeTenant, suspendTenant } from '../actions';
import { may, write } from '../api';
import { bytes, count, counted, number, percent, perTime } from '../format';
import { useLive } from '../live';
import { Act, Bar, Card, Empty, Filter, May, Pill, Shown, Table, Title, To } from '../parts';
import { PausedBy } from '../pauses';
import { param } from '../route';
import { BUSIEST, findShares, findTenants } from '../shares';
import { TenantMemory } from '../tenant-memory';
import type { Tenant } from '../types';

const settings = (tenant?: Tenant): Field[] => [
  { name: 'weight', least: 1, label: 'Weight (1 to 10,000)', value: String(tenant?.weight ?? 100), hint: 'Tenants share workers in proportion to their weights.' },
  { name: 'guaranteedSlots', least: 0, label: 'Guaranteed slots', value: String(tenant?.guaranteedSlots ?? 0), hint: 'The minimum number of worker slots that the tenant receives while it has jobs to run.' },
  { name: 'jobsMax', least: 0, label: 'Maximum unfinished jobs', value: String(tenant?.quota?.jobsMax ?? 0), hint: 'Enter 0 for no limit.' },
  { name: 'bytesMax', least: 0, label: 'Maximum size of unfinished jobs (bytes)', value: String(tenant?.quota?.bytesMax ?? 0), hint: 'Enter 0 for no limit.' },
];

const edit = (tenant: Tenant) =>
  ask({
    title: `Edit tenant ${tenant.name}`,
    button: 'Save',
    fields: settings(tenant),
    run: (_, edits) =>
      act(async () => {
        const changes = Object.entries(edits).map(([name, value]) => [name, value || 0]);
        if (!changes.length) return 'No changes to save.';
        await write('TenantService/UpdateTenant', { name: tenant.name, ...Object.fromEntries(changes) });
        return `Settings for ${tenant.name} saved.`;
      }),
  });

const create = () =>
  ask({
    title: 'Create a tenant',
    button: 'Create',
    fields: [{ name: 'name', label: 'Name' }, ...settings()],
    run: ({ name, weight, guaranteedSlots, jobsMax, bytesMax }) =>
      change(
        'TenantService/CreateTenant',
        { tenant: { name, weight: Number(weight), guaranteedSlots: Number(guaranteedSlots), quota: { jobsMax: jobsMax || 0, bytesMax: bytesMax || 0 } } },
        `Tenant ${name} created.`,
      ),
  });

const quota = ({ guaranteedSlots, quota, scheduled, available, running, retrying, blocked, bytes: used }: Tenant): string => {
  const live = [scheduled, available, running, retrying, blocked].reduce<number>((sum, value) => sum + number(value), 0);
  return [
    guaranteedSlots && counted(guaranteedSlots, 'guaranteed slot'),
    number(quota?.jobsMax) && `${count(live)} of ${count(quota?.jobsMax)} jobs`,
    number(quota?.bytesMax) && `${bytes(used)} of ${bytes(quota?.bytesMax)}`,
    quota?.enqueueRate && perTime(quota.enqueueRate),
  ]
    .filter(Boolean)
    .join(', ');
};

const told = (part: number | undefined): string => (part === undefined ? '' : percent(part));

export const TenantsPage = () => {
  const nameContains = param('name');
  const live = useLive(`tenants ${nameContains}`, async () => {
    const busiest = await findShares();
    const found = nameContains ? await findTenants({ nameContains, pageSize: BUSIEST }) : busiest;
    // Rows with buttons are not to change places with every job.
    if (!found.more) found.tenants.sort((one, other) => one.name.localeCompare(other.name));
    return { ...found, due: new Map(busiest.shares.map((share) => [share.name, share])) };
  });
  const sums = live.value?.sums;
  return (
    <>
      <Title side={<May right="MANAGE_TENANTS"><button type="button" onClick={create}>Create a tenant</button></May>}>Tenants</Title>
      <Card>
        <div class="filters">
          <Filter name="name" label="Filter by name" />
          {sums && <small>{counted(sums.tenants, 'tenant')}, {counted(sums.available, 'job')} waiting{live.value?.more && `. Showing the ${BUSIEST} busiest tenants; filter by name to find others.`}</small>}
        </div>
        <Shown live={live}>
          {({ tenants, due }) =>
            tenants.length ? (
              <Table
                rows={tenants}
                id={(tenant) => tenant.name}
                columns={[
                  {
                    head: 'Tenant',
                    cell: (tenant) => (
                      <>
                        <To page="" query={{ tenant: tenant.name }}>{tenant.name}</To>{' '}
                        {tenant.suspended !== undefined && <Pill tone="warn">suspended</Pill>} {tenant.suspended && <small>{tenant.suspended}</small>}
                        {tenant.suspended !== undefined && <PausedBy target="tenant" name={tenant.name} />}
                      </>
                    ),
                  },
                  { head: 'Weight', cell: (tenant) => count(tenant.weight), n: true },
                  { head: 'Share', cell: (tenant) => <Bar part={due.get(tenant.name)?.got ?? 0} mark={due.get(tenant.name)?.due} label="Actual share, with a marker at the target share" />, wide: true },
                  { head: 'Actual', cell: (tenant) => told(due.get(tenant.name)?.got), n: true },
                  { head: 'Target', cell: (tenant) => told(due.get(tenant.name)?.due), n: true, wide: true },
                  { head: 'Running', cell: (tenant) => count(tenant.running), n: true },
                  { head: 'Waiting', cell: (tenant) => count(tenant.available), n: true },
                  { head: 'Guarantee and quotas', cell: quota, wide: true },
                  {
                    head: '',
                    n: true,
                    cell: (tenant) =>
                      may('MANAGE_TENANTS') && !tenant.name.startsWith('_') && (
                        <span class="buttons">
                          <button type="button" onClick={() => edit(tenant)}>Edit</button>
                          {tenant.suspended === undefined ? (
                            <button type="button" onClick={() => suspendTenant(tenant.name)}>Suspend</button>
                          ) : (
                            <Act run={() => resumeTenant(tenant.name)}>Resume</Act>
                          )}
                        </span>
                      ),
                  },
                ]}
              />
            ) : (
              <Empty title="No matching tenants" />
            )
          }
        </Shown>
      </Card>
      <TenantMemory nameContains={nameContains} />
    </>
  );
};
