// The kinds of jobs that a tenant has.

import { Pause } from '../actions';
import { read } from '../api';
import { count, millis, number, span } from '../format';
import { useLive } from '../live';
import { Card, Empty, Long, Pill, Shown, Table, Title, To } from '../parts';
import { PausedBy } from '../pauses';
import type { Kind } from '../types';
import { Named } from './named';

export const KindPage = () => (
  <Named<Kind>
    what="kind"
    facts={(kind) => [
      ['Mean run time', kind.meanRun && span(millis(kind.meanRun))],
      ['Workers', count(kind.workers)],
    ]}
  />
);

export const KindsPage = () => {
  const live = useLive('kinds', () => read<{ kinds?: Kind[] }>('KindService/ListKinds', { pageSize: 1000 }));
  return (
    <>
      <Title>Kinds</Title>
      <Card>
        <Shown live={live}>
          {({ kinds = [] }) =>
            kinds.length ? (
              <Long rows={kinds} name={(kind) => kind.name}>
                {(rows) => (
                  <Table
                    rows={rows}
                    id={(kind) => kind.name}
                    columns={[
                      {
                        head: 'Kind',
                        cell: (kind) => (
                          <>
                            <To page="kind" query={{ name: kind.name }}>{kind.name}</To>{' '}
                            {kind.paused && <Pill tone="warn">paused</Pill>} {kind.note && <small>{kind.note}</small>}
                            {kind.paused && <PausedBy target="kind" name={kind.name} />}
                          </>
                        ),
                      },
                      { head: 'Running', cell: (kind) => count(kind.running), n: true },
                      { head: 'Waiting', cell: (kind) => count(kind.available), n: true },
                      { head: 'Mean run time', cell: (kind) => (kind.meanRun ? span(millis(kind.meanRun)) : ''), n: true, wide: true },
                      { head: 'Workers', cell: (kind) => (number(kind.workers) ? count(kind.workers) : <Pill tone="warn">none</Pill>), n: true },
                      { head: '', cell: (kind) => <Pause what="kind" of={kind} />, n: true },
                    ]}
                  />
                )}
              </Long>
            ) : (
              <Empty title="No kinds yet">A kind is listed after its first job is enqueued.</Empty>
            )
          }
        </Shown>
      </Card>
    </>
  );
};
