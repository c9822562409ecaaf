// Groups of dead jobs that are combined across tenants, so that each failure is listed once.

import type { JSX } from 'preact';
import { may, readFresh, status } from './api';
import type { Dead } from './dead';
import { count, counted, number, sum } from './format';
import { leads } from './health';
import { To } from './parts';
import { supportsPatterns } from './patterns';
import type { CallError } from './refusal';
import { tenant } from './route';
import { visit } from './session';
import { findTenants } from './shares';
import type { DeadGroup, DeadGroups, Redrive } from './types';

/** The number of tenants that are named before a list is collapsed. */
const NAMED_TENANTS = 3;

/** The login that may not read all of its tenants. The request is not repeated, because each denial is audited. */
let deniedVisit: number | undefined;

/** Whether the caller has several tenants, and the cluster can combine their groups. That requires a leader. */
export const canCombine = async (): Promise<boolean> => {
  if (deniedVisit === visit.value || !(await supportsPatterns()) || !status.value || !leads(status.value)) return false;
  const { tenants } = await findTenants({ pageSize: 3, order: 'TENANT_ORDER_UNSPECIFIED' });
  return tenants.filter(({ name }) => name !== '_system').length > 1;
};

/** Returns the combined groups of the tenants that match a pattern, or undefined if groups cannot be combined. */
export const findCombined = async (pattern = '*'): Promise<Dead | undefined> => {
  if (!(await canCombine())) return undefined;
  const found = await readFresh<DeadGroups>('DeadJobService/ListDeadGroups', { tenants: pattern }).catch((error: CallError) => {
    if (error.code !== 'permission_denied' || pattern !== '*') throw error;
    deniedVisit = visit.value;
  });
  if (!found) return undefined;
  const groups = found.groups ?? [];
  const jobs = number(found.moreJobs) + sum(groups, (group) => group.jobs);
  return { ...found, groups, jobs, unhandled: jobs - sum(groups, (group) => (group.children ? group.jobs : 0)) };
};

/** Whether a group has jobs outside the selected tenant. */
export const affectsOthers = ({ tenantCount, lastJobTenant = tenant.value }: DeadGroup): boolean => number(tenantCount) > 1 || lastJobTenant !== tenant.value;

/** A redrive by pattern requires a role in all tenants, which the right to read the cluster indicates. */
export const mayRedrive = (group: DeadGroup): boolean => may('OPERATE') && (!affectsOthers(group) || may('READ_CLUSTER'));

/** The tenants of a combined group, each with a link to the group in that tenant. */
export const AffectedTenants = ({ group: { id, tenants = [], tenantCount } }: { group: DeadGroup }): JSX.Element => {
  const links = tenants.map(({ tenant: owner, jobs }) => (
    <span key={owner} class="line nowrap"><To page="dead" query={{ group: id, tenant: owner }}>{owner}</To> ({count(jobs)})</span>
  ));
  const unlisted = number(tenantCount) - tenants.length;
  return (
    <>
      {links.slice(0, NAMED_TENANTS)}
      {links.length > NAMED_TENANTS && (
        <details>
          <summary class="nowrap">{counted(number(tenantCount) - NAMED_TENANTS, 'more tenant')}</summary>
          {links.slice(NAMED_TENANTS)}
          {unlisted > 0 && <span class="line faint">and {count(unlisted)} more</span>}
        </details>
      )}
    </>
  );
};

/** Links to the first few tenants on one line. `total` includes the tenants that are not in `names`. */
export const TenantList = ({ names, total, page, query }: { names: (string | undefined)[]; total: number; page: string; query?: Record<string, string | undefined> }): JSX.Element => {
  const shown = names.slice(0, NAMED_TENANTS);
  return (
    <>
      {shown.map((name, at) => <span key={name}>{at > 0 && ', '}<To page={page} query={{ ...query, tenant: name }} class="inline">{name}</To></span>)}
      {total > shown.length && ` and ${count(total - shown.length)} more`}
    </>
  );
};

export const LatestJob = ({ group }: { group: DeadGroup }): JSX.Element => (
  <To page="job" query={{ id: group.lastJobId, tenant: group.lastJobTenant }} class="inline">Latest job</To>
);

/** The pattern of a redrive or replay, and the tenants that it has not finished. */
export const RedriveTenants = ({ of: { tenants, remainingTenants = [], remainingTenantCount } }: { of: Redrive }): JSX.Element => (
  <>
    {tenants || tenant.value}
    {number(remainingTenantCount) > 0 && (
      <small class="line">{count(remainingTenantCount)} remaining: <TenantList names={remainingTenants} total={number(remainingTenantCount)} page="dead" query={{ scope: 'own' }} /></small>
    )}
  </>
);
