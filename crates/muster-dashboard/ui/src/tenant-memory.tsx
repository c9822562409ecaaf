// The tenants that use the most memory, with the causes.

import type { VNode } from 'preact';
import { bytes, count, number, plain } from './format';
import { useLive } from './live';
import { Card, Empty, Shown, Table } from './parts';
import { findTenants } from './shares';
import type { Tenant } from './types';

const LARGEST = 20;

const causes = ({ load }: Tenant): string => (load?.memoryByCause ?? []).map((use) => `${plain(use.cause)} ${bytes(use.bytes)}`).join(', ');

export const TenantMemory = ({ nameContains }: { nameContains: string }): VNode => {
  const live = useLive(
    `tenant memory ${nameContains}`,
    async () => {
      const { tenants } = await findTenants({ nameContains, pageSize: LARGEST, order: 'TENANT_ORDER_MEMORY' });
      return tenants.filter(({ load }) => number(load?.memoryBytes) > 0);
    },
    { pause: 10_000 },
  );
  return (
    <Card title="Memory by tenant" note={`Memory that cannot be moved to disk, for the ${LARGEST} largest tenants`}>
      <Shown live={live}>
        {(tenants) =>
          tenants.length ? (
            <Table
              rows={tenants}
              id={(tenant) => tenant.name}
              columns={[
                { head: 'Tenant', cell: (tenant) => tenant.name },
                { head: 'Memory', cell: ({ load }) => bytes(load?.memoryBytes), n: true },
                { head: 'Causes', cell: causes },
                { head: 'Jobs waiting for capacity', cell: ({ load }) => count(load?.pacedJobs), n: true, wide: true },
                { head: 'Held ordering keys', cell: ({ load }) => count(load?.heldOrderingKeys), n: true, wide: true },
              ]}
            />
          ) : (
            <Empty title="No memory in use" />
          )
        }
      </Shown>
    </Card>
  );
};
