// What a queue or a kind gives to jobs that leave options open.

import { act, ask, PRIORITIES } from './actions';
import { write } from './api';
import { backoff, capital, millis, pairs, plain, readPairs, span } from './format';
import { Card, Empty, Facts, May } from './parts';
import type { Duration, JobDefaults } from './types';

const seconds = (time: Duration | undefined): string => (time ? String(millis(time) / 1000) : '');

/** By the names that `clear` takes. */
const fields = (now: JobDefaults) => [
  { name: 'max_attempts', label: 'Attempts', least: 1, value: String(now.maxAttempts ?? ''), read: Number },
  { name: 'max_crashes', label: 'Lost workers', least: 1, value: String(now.maxCrashes ?? ''), read: Number },
  { name: 'attempt_timeout', label: 'Longest attempt, seconds', least: 0.001, value: seconds(now.attemptTimeout), read: (text: string) => `${text}s` },
  { name: 'expires_in', label: 'Expires unless begun in, seconds', least: 0.001, value: seconds(now.expiresIn), read: (text: string) => `${text}s` },
  { name: 'heartbeat_timeout', label: 'Longest silence, seconds', least: 1, value: seconds(now.heartbeatTimeout), read: (text: string) => `${text}s` },
  { name: 'deadline', label: 'Longest life, seconds', least: 1, value: seconds(now.deadline), read: (text: string) => `${text}s` },
  { name: 'priority', label: 'Priority', options: ['', ...PRIORITIES], value: plain(now.priority), read: (text: string) => `PRIORITY_${text.toUpperCase()}` },
  { name: 'slots', label: 'Slots', least: 1, value: String(now.slots ?? ''), read: Number },
  { name: 'required_labels', label: 'Needs labels', hint: 'Such as gpu=a100, zone=eu', value: pairs(now.requiredLabels), read: readPairs },
];

const edit = (what: string, name: string, now: JobDefaults) =>
  ask({
    title: `Defaults of the ${what} ${name}`,
    text: 'For jobs that are accepted from now on. Empty: none.',
    button: 'Save',
    fields: fields(now),
    run: (values) =>
      act(async () => {
        // What was left alone is not sent: somebody else may have changed it meanwhile.
        const touched = fields(now).map((field) => ({ ...field, typed: values[field.name]?.trim() ?? '' })).filter((field) => field.typed !== field.value);
        if (!touched.length) return 'Nothing was changed.';
        const set = Object.fromEntries(touched.filter((field) => field.typed).map((field) => [field.name, field.read(field.typed)]));
        const clear = touched.filter((field) => !field.typed).map((field) => field.name);
        await write(`${capital(what)}Service/Set${capital(what)}Defaults`, { [what]: name, set, clear });
        return `The defaults of ${name} are in force.`;
      }),
  });

export const Defaults = ({ what, name, of }: { what: 'queue' | 'kind'; name: string; of?: JobDefaults }) => (
  <Card title="Defaults of its jobs" note={<May right="OPERATE"><button type="button" onClick={() => edit(what, name, of ?? {})}>Change</button></May>}>
    {of ? (
      <Facts
        of={[
          ['Attempts', of.maxAttempts],
          ['Lost workers', of.maxCrashes],
          ['Wait after a failure', of.backoff && backoff(of.backoff)],
          ['Longest attempt', of.attemptTimeout && span(millis(of.attemptTimeout))],
          ['Expires unless begun in', of.expiresIn && span(millis(of.expiresIn))],
          ['Longest silence', of.heartbeatTimeout && span(millis(of.heartbeatTimeout))],
          ['Longest life', of.deadline && span(millis(of.deadline))],
          ['Priority', plain(of.priority)],
          ['Slots', of.slots],
          ['Needs labels', pairs(of.requiredLabels)],
          ['Prefers labels', pairs(of.preferredLabels)],
          ['Unique keys are held', of.uniqueHoldFor ? `for ${span(millis(of.uniqueHoldFor))}` : of.uniqueUntil && `until ${plain(of.uniqueUntil)}`],
          ['If the key is taken', plain(of.onConflict)],
        ]}
      />
    ) : (
      <Empty title="None">A job’s own options come first, then those of its kind, then those of its queue.</Empty>
    )}
  </Card>
);
