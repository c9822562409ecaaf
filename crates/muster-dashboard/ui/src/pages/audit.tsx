// Who did what, for those who may read it.

import { useEffect, useState } from 'preact/hooks';
import { complain } from '../actions';
import { readFresh } from '../api';
import { count, isId, number } from '../format';
import { useLive } from '../live';
import { Act, Card, Empty, Filter, Pill, Shown, Table, Title, To } from '../parts';
import { param } from '../route';
import { formatTime } from '../time';
import type { AuditRecord, Count } from '../types';

interface Page {
  records?: AuditRecord[];
  next?: Count;
}

const PAGE = 50;
const FILTERS = { caller: 'Caller or key', action: 'Action, e.g. PauseQueue', object: 'Object', of: 'Tenant' };

/** What the call was about, with the way to a job. */
const about = ({ object = '', tenant }: AuditRecord) =>
  isId(object) ? (
    <To page="find" query={{ text: object, tenant }} class="id">{object}</To>
  ) : (
    <span class="cut" title={object}>{object}</span>
  );

export const AuditPage = () => {
  const request = { caller: param('caller'), action: param('action'), object: param('object'), tenant: param('of') };
  const what = `audit ${JSON.stringify(request)}`;
  const find = (after?: Count) => readFresh<Page>('AuditService/ListAudit', { ...request, pageSize: PAGE, after });
  const live = useLive(what, () => find(), { pause: 5000 });
  // Pages further back do not move while they are read.
  const [older, setOlder] = useState<Page>({});
  useEffect(() => setOlder({}), [what]);
  const filtered = Object.values(request).some(Boolean);
  return (
    <>
      <Title>Audit log</Title>
      <Card>
        <div class="filters">
          {Object.entries(FILTERS).map(([name, label]) => <Filter key={name} name={name} label={label} />)}
        </div>
        <Shown live={live}>
          {(page) => {
            const first = page.records ?? [];
            const known = new Set(first.map((record) => record.number));
            const records = [...first, ...(older.records ?? []).filter((record) => !known.has(record.number))];
            const next = older.records ? older.next : page.next;
            const more = async () => {
              const found = await find(next);
              setOlder({ records: [...(older.records ?? first), ...(found.records ?? [])], next: found.next });
            };
            return (
              <>
                {records.length ? (
                  <Table
                    rows={records}
                    id={(record) => String(record.number)}
                    columns={[
                      { head: 'Time', cell: (record) => formatTime(record.at) },
                      {
                        head: 'Caller',
                        cell: (record) => (
                          <>
                            {record.caller}
                            {' '}<span class="faint">{record.address}</span>
                            {record.keyId && <span class="line faint">key {record.keyId}</span>}
                          </>
                        ),
                      },
                      {
                        head: 'Action',
                        cell: (record) => (
                          <>
                            {record.action} {(record.count ?? 1) > 1 && `× ${count(record.count)}`} {record.refused && <Pill tone="warn">{record.refused}</Pill>}
                          </>
                        ),
                      },
                      { head: 'Tenant', cell: (record) => (record.tenant === '*' ? 'all' : record.tenant), wide: true },
                      { head: 'Object', cell: about },
                      {
                        head: 'Request',
                        wide: true,
                        cell: (record) =>
                          record.request && (
                            <details>
                              <summary>Show</summary>
                              <code class="text">{record.request}</code>
                            </details>
                          ),
                      },
                    ]}
                  />
                ) : (
                  <Empty title={filtered ? 'No matching records' : 'No records yet'}>
                    {number(next) ? 'Older records may match.' : 'The audit log records denied requests and requests that change settings, cancel or delete jobs, or read payloads.'}
                  </Empty>
                )}
                {number(next) > 0 && (
                  <div class="foot">
                    <Act run={() => more().catch(complain)}>Show older records</Act>
                  </div>
                )}
              </>
            );
          }}
        </Shown>
      </Card>
    </>
  );
};
