// The form that edits a schedule.

import { act, ask } from './actions';
import { readFresh, write } from './api';
import { millis, plain } from './format';
import { formatJson, jsonSource, textPayload, typedPayload } from './json';
import type { Payload, Schedule } from './types';

const OVERLAP_POLICIES = ['skip', 'buffer one', 'buffer all', 'cancel running', 'allow'];

/** A payload from a response, in a form that can be sent back without changing its bytes. */
const unchanged = (payload: Payload | undefined): Payload | undefined =>
  payload?.json === undefined ? payload : textPayload(jsonSource(payload.json), payload.contentType);

const applyEdits = (current: Schedule, edits: Record<string, string>): object => {
  const { job = {} } = current;
  const { cron = current.cron, zone = current.zone, kind = job.kind, queue = job.queue } = edits;
  return {
    ...current,
    ticks: undefined,
    cron,
    zone,
    every: edits.every ? `${edits.every}s` : current.every,
    overlap: edits.overlap ? `OVERLAP_POLICY_${edits.overlap.toUpperCase().replace(' ', '_')}` : current.overlap,
    job: {
      ...job,
      kind,
      queue,
      payload: 'payload' in edits ? typedPayload(edits.payload, job.payload?.contentType) : unchanged(job.payload),
    },
  };
};

export const editSchedule = ({ name, cron, every, zone, overlap, job }: Schedule): void => {
  const { json, data } = job?.payload ?? {};
  ask({
    title: `Edit schedule ${name}`,
    text: `Changes apply to future runs. Settings that are not shown here keep their values${data ? ', including the payload, which is not plain JSON' : ''}.`,
    button: 'Save schedule',
    fields: [
      cron
        ? { name: 'cron', label: 'Cron expression', value: cron, required: true, hint: 'Minute, hour, day of month, month and day of week.' }
        : { name: 'every', label: 'Interval (seconds)', least: 0.001, value: String(millis(every) / 1000), required: true },
      { name: 'zone', label: 'Time zone', value: zone || 'UTC' },
      { name: 'overlap', label: 'If the previous run has not finished', options: OVERLAP_POLICIES, value: plain(overlap) },
      { name: 'kind', label: 'Job kind', value: job?.kind, required: true },
      { name: 'queue', label: 'Queue', value: job?.queue },
      ...(data ? [] : [{ name: 'payload', label: 'Payload (JSON)', long: true, value: json === undefined ? '' : formatJson(json) }]),
    ],
    run: (_, edits) =>
      act(async () => {
        if (!Object.keys(edits).length) return 'No changes to save.';
        // UpdateSchedule replaces the whole definition, so the edits are applied to its current state.
        const { schedule } = await readFresh<{ schedule: Schedule }>('ScheduleService/GetSchedule', { name });
        await write('ScheduleService/UpdateSchedule', { schedule: applyEdits(schedule, edits) });
        return `Schedule ${name} saved.`;
      }),
  });
};
