// What a text may mean: a job, a tag, an error, or something by its name.

import type { ComponentChildren } from 'preact';
import { useEffect } from 'preact/hooks';
import { read, readFresh } from '../api';
import { findDead } from '../dead';
import { counted, failure, isId } from '../format';
import { gather } from '../gather';
import { useLive } from '../live';
import { Card, Empty, Shown, Table, Title } from '../parts';
import { findQueues } from '../queues';
import type { CallError } from '../refusal';
import { address, param, replace, tenant } from '../route';
import { findTenants } from '../shares';
import type { Kind, Schedule } from '../types';

interface Hit {
  sort: string;
  name: string;
  to: string;
  more?: ComponentChildren;
}

/** Hits of one sort, and other tenants in which an id is looked for. */
const MOST = 20;

const exists = (asked: Promise<unknown>): Promise<boolean> =>
  asked.then(
    () => true,
    (error: CallError) => {
      if (['not_found', 'invalid_argument'].includes(error.code)) return false;
      throw error;
    },
  );

/** The page of what has this id. Who copies one from a log seldom knows its tenant. */
const byId = async (id: string): Promise<string | undefined> => {
  const isJob = (owner?: string) => exists(read('JobService/ExplainJob', { id }, owner));
  if (await isJob()) return address('job', { id });
  for (const { name } of (await findTenants({ pageSize: MOST })).tenants) {
    if (name !== tenant.value && (await isJob(name))) return address('job', { id, tenant: name });
  }
  if (await exists(readFresh('WorkflowService/GetWorkflow', { id }))) return address('workflow', { id });
  if (await exists(readFresh('BatchService/GetBatch', { id }))) return address('batch', { id });
  return undefined;
};

const matches = (jobs: number, next?: string): string => (jobs ? `${counted(jobs, 'job')}${next ? ' or more' : ''}` : 'No recent jobs match, but older jobs may');

const byText = async (text: string): Promise<Hit[]> => {
  const has = (name: string) => name.toLowerCase().includes(text.toLowerCase());
  const named = (sort: string, all: { name: string }[] = []): Hit[] => all.filter(({ name }) => has(name)).map(({ name }) => ({ sort, name, to: address(sort, { name }) }));
  const marked = async (sort: string, field: string, filter: string): Promise<Hit[]> => {
    const { jobs, next } = await gather({ [field]: text }, MOST);
    const more = matches(jobs.length, next);
    return jobs.length || next ? [{ sort, name: text, to: address('jobs', { [filter]: text }), more }] : [];
  };
  // These filters identify a job, so a single match leads directly to it.
  const identified = async (sort: string, field: string, filter: string, value = text): Promise<Hit[]> => {
    const { jobs, next } = await gather({ [field]: value }, MOST);
    const [job] = jobs;
    if (job && jobs.length === 1) return [{ sort, name: value, to: address('job', { id: job.id }), more: `A job of kind ${job.kind}` }];
    return job || next ? [{ sort, name: value, to: address('jobs', { [filter]: value }), more: matches(jobs.length, next) }] : [];
  };
  const shortId = text.match(/^(?:…|\.{3})?([0-9a-f]{6,12})$/i)?.[1];
  const sorts = await Promise.all([
    read<{ kinds?: Kind[] }>('KindService/ListKinds', { pageSize: 1000 }).then(({ kinds }) => named('kind', kinds)),
    findQueues().then(({ queues }) => named('queue', queues)),
    findDead().then(({ groups }) =>
      groups
        .filter((group) => has(`${group.kind} ${failure(group.error)}`))
        .map((group) => ({ sort: 'error', name: failure(group.error), to: address('dead', { group: group.id }), more: `${counted(group.jobs, 'dead job')} of kind ${group.kind}` })),
    ),
    // Without a leader the others are still worth showing.
    readFresh<{ schedules?: Schedule[] }>('ScheduleService/ListSchedules', { pageSize: 1000 }).then(({ schedules }) => named('schedule', schedules), () => []),
    /^[\w.-]{1,128}$/.test(text)
      ? findTenants({ nameContains: text, pageSize: MOST }).then(({ tenants }) => tenants.map(({ name }) => ({ sort: 'tenant', name, to: address('', { tenant: name }) })))
      : [],
    marked('tag', 'tag', 'tag'),
    marked('correlation ID', 'correlationId', 'correlation'),
    shortId ? identified('short ID', 'idSuffix', 'suffix', shortId) : [],
    identified('idempotency key', 'idempotencyKey', 'idempotency'),
    identified('unique key', 'uniqueKey', 'unique'),
  ]);
  return sorts.flatMap((hits: Hit[]) => hits.slice(0, MOST));
};

export const FindPage = () => {
  const text = param('text');
  const find = async (): Promise<Hit[]> => {
    const to = isId(text) && (await byId(text));
    return to ? [{ sort: 'id', name: text, to }] : text ? byText(text) : [];
  };
  const live = useLive(`find ${text}`, find, { held: true });
  const only = live.value?.length === 1 && live.value[0]?.to;
  useEffect(() => {
    if (only) replace(only);
  }, [only]);
  return (
    <>
      <Title side={`Tenant ${tenant.value}`}>Search results for “{text}”</Title>
      <Card>
        <Shown live={live}>
          {(hits) =>
            hits.length ? (
              <Table
                rows={hits}
                id={(hit) => `${hit.sort} ${hit.to}`}
                columns={[
                  { head: 'Type', cell: (hit) => hit.sort },
                  { head: 'Name', cell: (hit) => <a class="reason" href={hit.to}>{hit.name}</a> },
                  { head: '', cell: (hit) => hit.more },
                ]}
              />
            ) : (
              <Empty title="No results">IDs, short IDs, keys, tags and correlation IDs must match exactly; names and errors can match partially. Check the tenant selected at the top right.</Empty>
            )
          }
        </Shown>
      </Card>
    </>
  );
};
