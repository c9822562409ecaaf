// Where the jobs of a workflow stand in its picture: each to the right of all its parents.

import type { WorkflowMember } from './types';

/** A job, or many that are alike; without any, a place that a long line passes through. */
export interface Box {
  members: WorkflowMember[];
  column: number;
  row: number;
  from: { box: Box; need?: string }[];
}

/** Jobs of one kind in one column from which on they are drawn as one. */
const ALIKE = 6;
/** A picture with more boxes, or more lines, tells nothing. */
const [BOXES_MAX, LINES_MAX] = [400, 2000];

const grouped = <T>(all: T[], by: (one: T) => string | number): T[][] => {
  const groups = new Map<string | number, T[]>();
  for (const one of all) {
    const group = groups.get(by(one)) ?? [];
    group.push(one);
    groups.set(by(one), group);
  }
  return [...groups.values()];
};

/** `members`: parents before their children. Nothing: there are too many to draw. */
export const layout = (members: WorkflowMember[]): Box[] | undefined => {
  const columns = new Map<string, number>();
  const column = (name = '') => columns.get(name) ?? 0;
  for (const { name, after = [] } of members) columns.set(name, after.reduce((most, parent) => Math.max(most, column(parent.name) + 1), 0));
  const boxes: Box[] = grouped(members, (member) => `${column(member.name)} ${member.kind}`)
    .flatMap((alike) => (alike.length >= ALIKE ? [alike] : alike.map((one) => [one])))
    .map((alike) => ({ members: alike, column: column(alike[0]?.name), row: 0, from: [] }));
  const boxOf = new Map(boxes.flatMap((box) => box.members.map(({ name }) => [name, box] as const)));

  // A line that skips columns gets a place in each, so that it runs behind no box.
  const onward = new Map<Box, Box>();
  let lines = 0;
  for (const box of [...boxes]) {
    const parents = new Map(box.members.flatMap(({ after = [] }) => after.map(({ name, need }) => [boxOf.get(name), need] as const)));
    lines += parents.size;
    if (boxes.length > BOXES_MAX || lines > LINES_MAX) return undefined;
    for (let [parent, need] of parents) {
      while (parent && parent.column + 1 < box.column) {
        const next: Box = onward.get(parent) ?? { members: [], column: parent.column + 1, row: 0, from: [{ box: parent }] };
        if (!onward.has(parent)) boxes.push(next);
        onward.set(parent, next);
        parent = next;
      }
      if (parent) box.from.push({ box: parent, need });
    }
  }

  // Near the middle of its parents, so that few lines cross.
  const stacks = grouped(boxes.sort((one, other) => one.column - other.column), (box) => box.column);
  const tallest = Math.max(...stacks.map((stack) => stack.length));
  const middle = ({ from }: Box) => from.reduce((rows, { box }) => rows + box.row, 0) / Math.max(from.length, 1);
  for (const stack of stacks) {
    for (const [at, box] of stack.sort((one, other) => middle(one) - middle(other)).entries()) box.row = at + (tallest - stack.length) / 2;
  }
  return boxes.length > BOXES_MAX ? undefined : boxes;
};
