// Batches: how far each is, what follows it, and its jobs.

import { act, ask, change } from '../actions';
import { may, readFresh, write } from '../api';
import { ago, between, count, counted, number, percent, plain } from '../format';
import { useLive } from '../live';
import { Card, Choice, Empty, Facts, Pages, Shown, State, Table, Tally, Title, To } from '../parts';
import { param } from '../route';
import type { Batch, Callback, CancelBatchResponse, GetBatchResponse, RetryBatchResponse } from '../types';
import { JobList } from './jobs';

interface Listed {
  batches?: Batch[];
  more?: boolean;
}

const Far = ({ of: { jobs, succeeded, dead, expired, cancelled } }: { of: Batch }) => <Tally all={jobs} ends={{ succeeded, dead, expired, cancelled }} />;

const useBatches = (parent: string) => {
  const after = param('after');
  return useLive(`batches ${parent} ${after}`, () => readFresh<Listed>('BatchService/ListBatches', { parent, after }));
};

const Batches = ({ batches, more }: Listed) => (
  <>
    {batches ? (
      <Table
        rows={batches}
        id={(batch) => batch.id}
        columns={[
          { head: 'Batch', cell: (batch) => <To page="batch" query={{ id: batch.id }}>{batch.name || batch.id}</To> },
          { head: 'State', cell: (batch) => <State of={batch.state} /> },
          { head: 'Jobs', cell: (batch) => <Far of={batch} /> },
          { head: 'Created', cell: (batch) => ago(batch.createdAt), n: true, wide: true },
          { head: 'Finish time', cell: (batch) => ago(batch.endedAt ?? batch.expectedEnd), n: true, wide: true },
        ]}
      />
    ) : (
      <Empty title="No batches">A batch tracks a group of jobs and can enqueue a callback job when they finish.</Empty>
    )}
    <Pages next={more && batches?.at(-1)?.id} />
  </>
);

export const BatchesPage = () => {
  const live = useBatches('');
  return (
    <>
      <Title side="Newest first">Batches</Title>
      <Card><Shown live={live}>{(listed) => <Batches {...listed} />}</Shown></Card>
    </>
  );
};

const failed = (batch: Batch): number => number(batch.dead) + number(batch.expired);

const cancel = ({ id, pending }: Batch) =>
  ask({
    title: 'Cancel the batch?',
    text: `All unfinished jobs in this batch and its nested batches are cancelled (currently ${count(pending)}), including jobs added before you confirm. This cannot be undone.`,
    button: 'Cancel batch',
    run: () =>
      act(async () => {
        const { jobs } = await write<CancelBatchResponse>('BatchService/CancelBatch', { id });
        return `Cancelling the batch and its ${counted(jobs, 'unfinished job')}.`;
      }),
  });

const seal = ({ id }: Batch) =>
  ask({
    title: 'Seal the batch?',
    text: 'Clients can no longer add jobs to a sealed batch. The batch finishes when all of its jobs have finished.',
    button: 'Seal batch',
    run: () => change('BatchService/SealBatch', { id }, 'Batch sealed.'),
  });

const retry = (batch: Batch) =>
  ask({
    title: 'Retry failed jobs?',
    text: `All dead and expired jobs in this batch are redriven (currently ${count(failed(batch))}). The new jobs replace them in the batch.`,
    button: 'Retry jobs',
    run: () =>
      act(async () => {
        const { jobs } = await write<RetryBatchResponse>('BatchService/RetryBatch', { id: batch.id });
        return number(jobs) ? `Redrive started for ${counted(jobs, 'job')}.` : 'The batch has no failed jobs to retry.';
      }),
  });

const Buttons = ({ of, canRetry }: { of: Batch; canRetry: boolean }) => (
  <>
    {plain(of.state) === 'open' && may('ENQUEUE') && <button type="button" onClick={() => seal(of)}>Seal</button>}
    {['open', 'running'].includes(plain(of.state)) && may('CANCEL') && <button type="button" onClick={() => cancel(of)}>Cancel</button>}
    {canRetry && may('OPERATE') && <button type="button" class="first" onClick={() => retry(of)}>Retry failed jobs</button>}
  </>
);

const callback = (one?: Callback) => (!one ? 'none' : one.jobId ? <><To page="job" query={{ id: one.jobId }}>{one.kind}</To> was enqueued</> : one.kind);

export const BatchPage = () => {
  const id = param('id');
  const live = useLive(`batch ${id}`, () => readFresh<GetBatchResponse>('BatchService/GetBatch', { id, checkRetry: true }));
  const inner = useBatches(id).value;
  const now = live.value?.batch;
  const obstacle = live.value?.retryObstacle;
  const states = param('state') ? [`JOB_STATE_${param('state').toUpperCase()}`] : [];
  return (
    <>
      <div class="crumbs">
        <To page="batches">Batches</To>
        {now?.parent && <> / <To page="batch" query={{ id: now.parent }}>Parent batch</To></>}
      </div>
      <Title side={now && <Buttons of={now} canRetry={!obstacle} />}>{now?.name || 'Batch'} {now && <State of={now.state} />} <span class="id">{id}</span></Title>
      {obstacle && now && failed(now) > 0 && <p class="aside">This batch cannot be retried: {obstacle}.</p>}
      <Shown live={live}>
        {({ batch }) => (
          <>
            <div class="two even level">
              <Card title={`${percent(number(batch.jobs) && 1 - number(batch.pending) / number(batch.jobs))} of ${counted(batch.jobs, 'job')} finished`} note={`Created ${ago(batch.createdAt)}`}>
                <div class="why"><Far of={batch} /></div>
                <Facts
                  of={[
                    ['Waiting for', plain(batch.state) === 'open' ? 'The batch to be sealed; more jobs can still be added' : batch.pendingBatches && `${count(batch.pendingBatches)} of its nested batches`],
                    ['Estimated finish', ago(batch.expectedEnd)],
                    ['Duration', between(batch.createdAt, batch.endedAt)],
                    ['Retried', batch.retried && counted(batch.retried, 'job')],
                  ]}
                />
              </Card>
              <Card title="Callbacks">
                <Facts of={[['On success', callback(batch.onSuccess)], ['On completion', callback(batch.onComplete)], ['On first failure', callback(batch.onFailure)]]} />
              </Card>
            </div>
            {inner?.batches && <Card title="Nested batches"><Batches {...inner} /></Card>}
            <Card title="Jobs" note={<Choice name="state" options={{ '': 'All', running: 'Running', dead: 'Dead' }} />}>
              <JobList request={{ batch: id, states }} none={<Empty title="No jobs" />} />
            </Card>
          </>
        )}
      </Shown>
    </>
  );
};
