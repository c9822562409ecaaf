// Turns debug mode on for a job or a kind.

import type { JSX } from 'preact';
import { ask, change } from './actions';
import { readFresh } from './api';
import { useLive } from './live';
import { Act, May, Pill } from './parts';
import { formatTime } from './time';
import type { Job, ListDebugKindsResponse } from './types';

const EFFECTS = 'In debug mode, workers capture debug-level log lines, the trace is exported, and the job is retained for at least 7 days.';

export const isInDebugMode = (job: Job): boolean => job.metadata?.['muster-debug'] === 'true';

export const debugJob = (job: Job): void =>
  ask({
    title: 'Turn on debug mode for this job?',
    text: `${EFFECTS} A running attempt is not affected.`,
    button: 'Turn on debug mode',
    run: () => change('MonitoringService/SetDebug', { jobId: job.id }, 'Debug mode applies from the next attempt.'),
  });

const debugKind = (kind: string): void =>
  ask({
    title: `Turn on debug mode for kind ${kind}?`,
    text: `Every job of this kind that starts an attempt during the period enters debug mode. ${EFFECTS}`,
    button: 'Turn on debug mode',
    fields: [{ name: 'minutes', label: 'Duration (minutes)', least: 1, most: 1440, value: '15', required: true }],
    run: ({ minutes }) => change('MonitoringService/SetDebug', { kind, duration: `${Number(minutes) * 60}s` }, `Debug mode is on for kind ${kind}.`),
  });

/** The debug state of a kind, and the button that changes it. */
export const KindDebug = ({ kind }: { kind: string }): JSX.Element => {
  const live = useLive('debug', () => readFresh<ListDebugKindsResponse>('MonitoringService/ListDebugKinds'), { pause: 10_000 });
  const until = live.value?.kinds?.find((entry) => entry.kind === kind)?.until;
  const turnOff = (): Promise<boolean> => change('MonitoringService/SetDebug', { kind, duration: '0s' }, `Debug mode is off for kind ${kind}.`);
  return (
    <>
      {until && <Pill tone="run">debug mode until {formatTime(until, 'minute')}</Pill>}
      <May right="OPERATE">{until ? <Act run={turnOff}>Stop debugging</Act> : <Act run={() => debugKind(kind)}>Debug</Act>}</May>
    </>
  );
};
