// What a queue or a kind gives to jobs that leave options open.

import { act, ask, PRIORITIES } from './actions';
import { write } from './api';
import { backoff, capital, millis, pairs, plain, readPairs, span } from './format';
import { useLive } from './live';
import { Card, Empty, Facts, May } from './parts';
import { findPatternSettings } from './patterns';
import type { Duration, JobDefaults } from './types';

const seconds = (time: Duration | undefined): string => (time ? String(millis(time) / 1000) : '');

/** By the names that `clear` takes. */
const fields = (now: JobDefaults) => [
  { name: 'max_attempts', label: 'Maximum attempts', least: 1, value: String(now.maxAttempts ?? ''), read: Number },
  { name: 'max_crashes', label: 'Maximum worker crashes', least: 1, value: String(now.maxCrashes ?? ''), read: Number },
  { name: 'attempt_timeout', label: 'Attempt timeout (seconds)', least: 0.001, value: seconds(now.attemptTimeout), read: (text: string) => `${text}s` },
  { name: 'fail_on_timeout', label: 'Fail without a retry on timeout', options: ['', 'yes', 'no'], value: now.failOnTimeout === undefined ? '' : now.failOnTimeout ? 'yes' : 'no', read: (text: string) => text === 'yes' },
  { name: 'expires_in', label: 'Expires if not started within (seconds)', least: 0.001, value: seconds(now.expiresIn), read: (text: string) => `${text}s` },
  { name: 'heartbeat_timeout', label: 'Heartbeat timeout (seconds)', least: 1, value: seconds(now.heartbeatTimeout), read: (text: string) => `${text}s` },
  { name: 'deadline', label: 'Deadline after enqueue (seconds)', least: 1, value: seconds(now.deadline), read: (text: string) => `${text}s` },
  { name: 'priority', label: 'Priority', options: ['', ...PRIORITIES], value: plain(now.priority), read: (text: string) => `PRIORITY_${text.toUpperCase()}` },
  { name: 'slots', label: 'Slots', least: 1, value: String(now.slots ?? ''), read: Number },
  { name: 'required_labels', label: 'Required labels', hint: 'Example: gpu=a100, zone=eu', value: pairs(now.requiredLabels), read: readPairs },
  { name: 'retain_steps', label: 'Retain step results after success', options: ['', 'yes'], hint: 'Also applies to existing jobs when they finish.', value: now.retainSteps ? 'yes' : '', read: Boolean },
];

const edit = (what: string, name: string, now: JobDefaults) =>
  ask({
    title: `Job defaults for ${what} ${name}`,
    text: 'Defaults apply to jobs enqueued from now on. Clear a field to remove its default.',
    button: 'Save',
    fields: fields(now),
    run: (_, edits) =>
      act(async () => {
        const touched = fields(now).filter((field) => field.name in edits).map((field) => ({ ...field, typed: edits[field.name]?.trim() ?? '' }));
        if (!touched.length) return 'No changes to save.';
        const set = Object.fromEntries(touched.filter((field) => field.typed).map((field) => [field.name, field.read(field.typed)]));
        const clear = touched.filter((field) => !field.typed).map((field) => field.name);
        await write(`${capital(what)}Service/Set${capital(what)}Defaults`, { [what]: name, set, clear });
        return `Defaults for ${name} saved.`;
      }),
  });

const Values = ({ of }: { of: JobDefaults }) => (
  <Facts
    of={[
      ['Maximum attempts', of.maxAttempts],
      ['Maximum worker crashes', of.maxCrashes],
      ['Retry backoff', of.backoff && backoff(of.backoff)],
      ['Attempt timeout', of.attemptTimeout && span(millis(of.attemptTimeout))],
      ['On attempt timeout', of.failOnTimeout !== undefined && (of.failOnTimeout ? 'Fails without a retry' : 'Retries')],
      ['Expires if not started within', of.expiresIn && span(millis(of.expiresIn))],
      ['Heartbeat timeout', of.heartbeatTimeout && span(millis(of.heartbeatTimeout))],
      ['Deadline after enqueue', of.deadline && span(millis(of.deadline))],
      ['Priority', plain(of.priority)],
      ['Slots', of.slots],
      ['Required labels', pairs(of.requiredLabels)],
      ['Preferred labels', pairs(of.preferredLabels)],
      ['Unique keys are held', of.uniqueHoldFor ? `for ${span(millis(of.uniqueHoldFor))}` : of.uniqueUntil && `until ${plain(of.uniqueUntil)}`],
      ['On unique key conflict', plain(of.onConflict)],
      ['Step results', of.retainSteps && 'Retained after success'],
    ]}
  />
);

/** Defaults that are set for a tenant pattern. */
export const PatternDefaults = ({ what, name }: { what: string; name: string }) => (
  <>
    {useLive(`patterns ${what} ${name}`, () => findPatternSettings(what, name), { pause: 15_000 }).value?.map(({ target, defaults }) => defaults && (
      <Card key={target?.tenants} title={`Job defaults for tenants ${target?.tenants}`} note="The tenant’s own defaults and longer patterns take precedence">
        <Values of={defaults} />
      </Card>
    ))}
  </>
);

export const Defaults = ({ what, name, of }: { what: 'queue' | 'kind'; name: string; of?: JobDefaults }) => (
  <Card title="Job defaults" note={<May right="OPERATE"><button type="button" onClick={() => edit(what, name, of ?? {})}>Edit</button></May>}>
    {of ? (
      <Values of={of} />
    ) : (
      <Empty title="No defaults">A job’s own options override kind defaults, which override queue defaults.</Empty>
    )}
  </Card>
);
