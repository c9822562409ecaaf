// Groups the records of a job's timeline into one row per step, with the step's failed tries.

import type { Job, StepRecord } from './types';

/** A failed try of a function, and the timer that delays the next try. */
export interface Try {
  number: number;
  record: StepRecord;
  backoff?: StepRecord;
  /** True if the try was inherited through a redrive. */
  isInherited: boolean;
}

export interface StepRow {
  /** The step's outcome or wait. For a function that has only failed tries, this is a pending placeholder. */
  step: StepRecord;
  tries: Try[];
  /** The name of the row's earliest record, from which a redrive starts in order to repeat the whole step. */
  firstName: string;
}

/** SDKs name a failed try `NAME~TRY~ID`, with the end of the job's ID, and append `~wait` for the timer that follows it. */
const TRY_NAME = /^(.+)~(\d+)~([0-9a-f]{8})(~wait)?$/s;

/** In the name of a try, SDKs cut a long step name to about this many bytes, and append a digest of 8 characters. */
const CUT_NAME_BYTES_MIN = 90;

export const stepKey = (step: StepRecord): string => `${step.signalNumber ?? 0} ${step.name}`;

export const isPending = (step: StepRecord): boolean => step.state === 'STEP_STATE_PENDING';

/** The step and the try that a timer follows, if it delays the next try of a function. */
export const backoffOf = ({ type, name = '' }: StepRecord): { name: string; number: number } | undefined => {
  const [, step = '', number, , wait] = TRY_NAME.exec(name) ?? [];
  return wait && type === 'STEP_TYPE_TIMER' ? { name: step, number: Number(number) } : undefined;
};

/** The job's timeline with the results of its functions. A node of release 0.3 sends only those results. */
const records = ({ timeline, steps = [] }: Job): StepRecord[] => {
  const results = new Map(steps.map(({ name, result }) => [name, result]));
  if (!timeline) return steps.map((step) => ({ ...step, state: 'STEP_STATE_SUCCEEDED' }));
  return timeline.map((step) => (step.type === 'STEP_TYPE_FUNCTION' ? { ...step, result: results.get(step.name) } : step));
};

/** The full name of a step whose name was cut, if exactly one outcome matches it. */
const fullName = (name: string, outcomes: string[]): string => {
  if (new Blob([name]).size < CUT_NAME_BYTES_MIN || outcomes.includes(name)) return name;
  const [match, other] = outcomes.filter((outcome) => outcome.length > name.length && outcome.startsWith(name.slice(0, -8)));
  return match && !other ? match : name;
};

/** The job's steps, in the order of their earliest records. */
export const stepRows = (job: Job): StepRow[] => {
  const all = records(job);
  const outcomes = all.filter((step) => step.type === 'STEP_TYPE_FUNCTION' && !step.retried).map((step) => step.name ?? '');
  const rows = new Map<string, StepRow>();
  const triesByTimer = new Map<string | undefined, Try>();
  const rowOf = (step: StepRecord, firstName = ''): StepRow => {
    const row = rows.get(stepKey(step)) ?? { step, tries: [], firstName };
    rows.set(stepKey(step), row);
    return row;
  };
  for (const record of all) {
    const [, name, number, id = ''] = (record.retried && TRY_NAME.exec(record.name ?? '')) || [];
    const delayed = record.type === 'STEP_TYPE_TIMER' && triesByTimer.get(record.name);
    if (name) {
      const failed: Try = { number: Number(number), record, isInherited: !job.id.endsWith(id) };
      triesByTimer.set(`${record.name}~wait`, failed);
      rowOf({ name: fullName(name, outcomes), type: 'STEP_TYPE_FUNCTION', state: 'STEP_STATE_PENDING' }, record.name).tries.push(failed);
    } else if (delayed) {
      delayed.backoff = record;
    } else {
      rowOf(record, record.name).step = record;
    }
  }
  return [...rows.values()];
};

/** The rows from which a redrive can start. `from_step` selects the step that has the name, or else the first signal that has it. */
export const restartPoints = (rows: StepRow[]): Set<StepRow> => {
  const byName = new Map(rows.toSorted((a, b) => (b.step.signalNumber ?? 0) - (a.step.signalNumber ?? 0)).map((row) => [row.firstName, row]));
  return new Set(rows.filter((row) => byName.get(row.firstName) === row && (!row.step.signalNumber || row.step.openedAt)));
};
