// A workflow as a picture.

import { useMemo } from 'preact/hooks';
import { between, count, plain } from './format';
import { type Box, layout } from './layout';
import { Empty, toneOf } from './parts';
import { address } from './route';
import type { JobState, Workflow } from './types';

const [WIDTH, HEIGHT, ACROSS, DOWN, EDGE] = [160, 48, 204, 64, 16];
/** That fit into a box. */
const LETTERS = 18;

const left = (box: Box): number => EDGE + box.column * ACROSS;
const middle = (box: Box): number => EDGE + box.row * DOWN + HEIGHT / 2;

/** Of several jobs, the state that comes first here gives the colour. */
const URGENT = ['DEAD', 'EXPIRED', 'RETRYING', 'RUNNING', 'AVAILABLE', 'SCHEDULED', 'BLOCKED', 'CANCELLED', 'SUCCEEDED'].map((state) => `JOB_STATE_${state}` as JobState);

const Drawn = ({ box, workflow }: { box: Box; workflow: string }) => {
  const [first, second] = box.members;
  if (!first) return <path d={`M${left(box)},${middle(box)}h${WIDTH}`} />;
  const state = URGENT.find((state) => box.members.some((member) => member.state === state));
  const said = plain(state) || 'finished';
  const name = second ? (first.kind ?? 'jobs') : first.name;
  const more = second
    ? `${count(box.members.filter((member) => member.state === state).length)} of ${count(box.members.length)} ${said}`
    : [said, between(first.startedAt, first.endedAt)].filter(Boolean).join(' · ');
  const [x, y] = [left(box), middle(box) - HEIGHT / 2];
  return (
    <a class={toneOf(state)} href={second ? address('workflow', { id: workflow, kind: first.kind }) : address('job', { id: first.jobId })} aria-label={`${name} ${more}`}>
      <title>{name}</title>
      {second && <rect x={x + 4} y={y + 4} width={WIDTH} height={HEIGHT} rx="8" />}
      <rect x={x} y={y} width={WIDTH} height={HEIGHT} rx="8" />
      <text class="name" x={x + 10} y={y + 20}>{name.length > LETTERS ? `${name.slice(0, LETTERS - 1)}…` : name}</text>{' '}
      <text x={x + 10} y={y + 37}>{more}</text>
    </a>
  );
};

const line = (from: Box, to: Box): string => {
  const [start, end] = [left(from) + WIDTH, left(to)];
  const bend = (start + end) / 2;
  return `M${start},${middle(from)}C${bend},${middle(from)} ${bend},${middle(to)} ${end},${middle(to)}`;
};

export const Graph = ({ of }: { of: Workflow }) => {
  const boxes = useMemo(() => layout(of.members ?? []), [of]);
  if (!boxes?.length) return <Empty title="This workflow is too large to draw">All steps are listed below.</Empty>;
  return (
    <div class="scroll">
      <svg class="graph" width={Math.max(...boxes.map(left)) + WIDTH + EDGE} height={Math.max(...boxes.map(middle)) + HEIGHT / 2 + EDGE} role="group" aria-label="Graph">
        {boxes.flatMap((to) => to.from.map(({ box, need }) => <path class={plain(need)} d={line(box, to)} />))}
        {boxes.map((box) => <Drawn box={box} workflow={of.id} />)}
      </svg>
    </div>
  );
};
