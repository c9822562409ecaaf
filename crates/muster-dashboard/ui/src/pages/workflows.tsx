// Workflows: how far each is, its graph, and where it failed.

import { act, ask, cancelSummary } from '../actions';
import { may, readFresh, write } from '../api';
import { ago, between, count, counted, failure, plain } from '../format';
import { Graph } from '../graph';
import { useLive } from '../live';
import { Card, Empty, Long, Pages, Shown, State, Table, Tally, Title, To } from '../parts';
import { param } from '../route';
import type { CancelWorkflowResponse, GetWorkflowResponse, RetryWorkflowResponse, Workflow, WorkflowMember } from '../types';

const ends = ({ succeeded, dead, expired, cancelled, skipped }: Workflow) => ({ succeeded, dead, expired, cancelled, skipped });

export const WorkflowsPage = () => {
  const after = param('after');
  const live = useLive(`workflows ${after}`, () => readFresh<{ workflows?: Workflow[]; more?: boolean }>('WorkflowService/ListWorkflows', { after }));
  return (
    <>
      <Title side="Newest first">Workflows</Title>
      <Card>
        <Shown live={live}>
          {({ workflows = [], more }) => (
            <>
              {workflows.length ? (
                <Table
                  rows={workflows}
                  id={(one) => one.id}
                  columns={[
                    { head: 'Workflow', cell: (one) => <To page="workflow" query={{ id: one.id }}>{one.name || one.id}</To> },
                    { head: 'State', cell: (one) => <State of={one.state} /> },
                    { head: 'Jobs', cell: (one) => <Tally all={one.jobs} ends={ends(one)} /> },
                    { head: 'Started', cell: (one) => ago(one.createdAt), n: true, wide: true },
                    { head: 'Duration', cell: (one) => between(one.createdAt, one.endedAt), n: true, wide: true },
                  ]}
                />
              ) : (
                <Empty title="No workflows">A workflow is a set of jobs with dependencies between them. To start one, run <code>muster workflow run FILE</code></Empty>
              )}
              <Pages next={more && workflows.at(-1)?.id} />
            </>
          )}
        </Shown>
      </Card>
    </>
  );
};

const cancel = ({ id }: Workflow) =>
  ask({
    title: 'Cancel the workflow?',
    text: 'Waiting steps are cancelled immediately, and workers are asked to stop running steps.',
    button: 'Cancel workflow',
    run: () =>
      act(async () => {
        const { cancelled, running } = await write<CancelWorkflowResponse>('WorkflowService/CancelWorkflow', { id });
        return cancelSummary(cancelled, running);
      }),
  });

const unsuccessful = ({ dead = 0, expired = 0, cancelled = 0 }: Workflow): number => dead + expired + cancelled;

const retry = (workflow: Workflow) =>
  ask({
    title: 'Retry the workflow?',
    text: `${counted(unsuccessful(workflow), 'unsuccessful step')} and all dependent steps will run again. The other steps keep their results.`,
    button: 'Retry workflow',
    run: () =>
      act(async () => {
        const { jobs } = await write<RetryWorkflowResponse>('WorkflowService/RetryWorkflow', { id: workflow.id });
        return `Retrying ${counted(jobs, 'step')}.`;
      }),
  });

/** Parents that are named in a row. */
const NAMED = 3;

const NEEDS: Record<string, string> = { PARENT_NEED_ENDED: ' (any outcome)', PARENT_NEED_FAILED: ' (on failure)' };

const parents = ({ after = [] }: WorkflowMember): string =>
  after.length > NAMED ? counted(after.length, 'step') : after.map(({ name, need = '' }) => name + (NEEDS[need] ?? '')).join(', ');

const Members = ({ of }: { of: Workflow }) => {
  const kind = param('kind');
  const members = (of.members ?? []).filter((member) => !kind || member.kind === kind);
  return (
    <Card title={kind ? `Steps of kind ${kind}` : 'Steps'} note={kind && <To page="workflow" query={{ id: of.id }}>View all {count(of.jobs)}</To>}>
      <Long rows={members} name={(member) => `${member.name} ${plain(member.state)}`}>
        {(rows) => (
          <Table
            rows={rows}
            id={(member) => member.name}
            columns={[
              { head: 'Name', cell: (member) => <To page="job" query={{ id: member.jobId }}>{member.name}</To> },
              { head: 'State', cell: (member) => (member.state ? <State of={member.state} /> : 'no longer retained') },
              { head: 'Kind', cell: (member) => member.kind, wide: true },
              { head: 'Depends on', cell: parents, wide: true },
              { head: 'Error', cell: (member) => <span class="cut" title={failure(member.error)}>{failure(member.error)}</span>, wide: true },
              { head: 'Duration', cell: (member) => between(member.startedAt, member.endedAt), n: true },
            ]}
          />
        )}
      </Long>
    </Card>
  );
};

export const WorkflowPage = () => {
  const id = param('id');
  const live = useLive(`workflow ${id}`, () => readFresh<GetWorkflowResponse>('WorkflowService/GetWorkflow', { id }));
  const now = live.value?.workflow;
  const obstacle = live.value?.retryObstacle;
  const dead = now?.members?.find((member) => member.state === 'JOB_STATE_DEAD');
  return (
    <>
      <div class="crumbs"><To page="workflows">Workflows</To></div>
      <Title
        side={
          now && (
            <>
              {!now.endedAt && may('CANCEL') && <button type="button" onClick={() => cancel(now)}>Cancel</button>}
              {!obstacle && may('OPERATE') && <button type="button" class="first" onClick={() => retry(now)}>Retry failed steps</button>}
            </>
          )
        }
      >
        {now?.name || 'Workflow'} {now && <State of={now.state} />} <span class="id">{id}</span>
      </Title>
      {dead && <p class="aside bad">Step <To page="job" query={{ id: dead.jobId }}>{dead.name}</To> failed: <code class="text">{failure(dead.error)}</code></p>}
      {obstacle && now && unsuccessful(now) > 0 && <p class="aside">This workflow cannot be retried: {obstacle}.</p>}
      <Shown live={live}>
        {({ workflow }) => (
          <>
            <Card title={`Started ${ago(workflow.createdAt)}${workflow.retries ? `, retried ${counted(workflow.retries, 'time')}` : ''}`} note="Dashed line: runs on failure · Dotted line: runs on any outcome">
              <div class="why"><Tally all={workflow.jobs} ends={ends(workflow)} /></div>
              <Graph of={workflow} />
            </Card>
            <Members of={workflow} />
          </>
        )}
      </Shown>
    </>
  );
};
