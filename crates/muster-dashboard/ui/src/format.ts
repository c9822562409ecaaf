// Numbers, times and names as people read them.

import { formatTime } from './time';
import type { Backoff, Count, Duration, Job, JobError, JobState, Progress, Rate, Time } from './types';

export const number = (value: Count | undefined): number => Number(value ?? 0);

export const sum = <T>(all: readonly T[], of: (one: T) => Count | undefined): number => all.reduce((total, one) => total + number(of(one)), 0);

export const capital = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);

export const isId = (text: string): boolean => /^[0-9a-f]{8}(-?[0-9a-f]{4}){4}[0-9a-f]{8}$/i.test(text);

const whole = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });

export const count = (value: Count | undefined): string => whole.format(number(value));

/** `1 job`, `2 jobs`. */
export const counted = (value: Count | undefined, noun: string): string =>
  `${count(value)} ${noun}${number(value) === 1 ? '' : 's'}`;

/** Per second: few digits, and none that mean nothing. */
export const rate = (value: number): string =>
  value > 0 && value < 10 ? String(Number(value.toFixed(1))) : whole.format(value);

export const percent = (part: number): string => {
  const value = part * 100;
  return `${value > 0 && value < 9.95 ? value.toFixed(1) : Math.round(value)}%`;
};

/** Of a duration as JSON has it, in milliseconds. */
export const millis = (duration: Duration | undefined): number => (duration ? Number.parseFloat(duration) * 1000 : 0);

/** The two largest units. */
export const span = (ms: number): string => {
  if (ms < 1000) return `${Math.round(ms)} ms`;
  const seconds = ms / 1000;
  if (seconds < 60) return `${seconds < 10 ? Number(seconds.toFixed(1)) : Math.round(seconds)} s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return two(minutes, 'min', Math.floor(seconds % 60), 's');
  const hours = Math.floor(minutes / 60);
  if (hours < 48) return two(hours, 'h', minutes % 60, 'min');
  return two(Math.floor(hours / 24), 'd', hours % 24, 'h');
};

const two = (big: number, unit: string, small: number, smaller: string): string =>
  small ? `${big} ${unit} ${small} ${smaller}` : `${big} ${unit}`;

export const between = (from: string | undefined, to: string | undefined): string => (from && to ? span(Date.parse(to) - Date.parse(from)) : '');

export const ago = (time: Time | undefined, now = Date.now()): string => {
  if (!time) return '';
  const ms = now - Date.parse(time);
  if (Math.abs(ms) < 1000) return 'now';
  return ms < 0 ? `in ${span(-ms)}` : `${span(ms)} ago`;
};

/** The time of day, with the date unless that is today. */
export const clock = (time: Time | undefined): string => formatTime(time, 'millisecond');

export const bytes = (value: Count | undefined): string => {
  let size = number(value);
  for (const unit of ['B', 'KiB', 'MiB', 'GiB']) {
    if (size < 1024) return `${size < 10 && unit !== 'B' ? size.toFixed(1) : Math.round(size)} ${unit}`;
    size /= 1024;
  }
  return `${size.toFixed(1)} TiB`;
};

/** `JOB_STATE_DEAD` is `dead`, `LIMIT_LEVEL_KEY` is `key`. */
export const plain = (name: string | undefined): string =>
  (name ?? '').replace(/^([A-Z]+_STATE|PARENT_NEED|PRIORITY|LIMIT_LEVEL|STATE|ROLE|OUTCOME|CAUSE|ROOM|OVERLAP_POLICY|UNIQUE_UNTIL|ON_CONFLICT|ORDERING_POLICY)_/, '').toLowerCase().replaceAll('_', ' ');

export const priority = (name: string | undefined): string => plain(name) || 'normal';

/** An HTTP worker has the status in the class and again in the message: once will do. */
export const failure = (error: JobError | undefined): string =>
  [error?.class, error?.message].filter(Boolean).join(': ').replace(/^(http_(\d+): )(?:endpoint returned|answered) \2 [\w -]*: /, '$1');

export const perTime = (limit: Rate): string => {
  const burst = limit.burst && limit.burst !== limit.count ? `, burst of ${count(limit.burst)}` : '';
  const ms = millis(limit.period) || 1000;
  const unit = { 1000: 'second', 60_000: 'minute', 3_600_000: 'hour', 86_400_000: 'day' }[ms];
  return `${count(limit.count)} per ${unit ?? span(ms)}${burst}`;
};

export const backoff = ({ fixed, linear, exponential, list }: Backoff): string => {
  const time = (value: string | undefined) => span(millis(value));
  if (fixed) return `Fixed, ${time(fixed.delay)}`;
  if (list) return `List: ${(list.delays ?? []).map(time).join(', ')}`;
  if (linear) return `Linear, in steps of ${time(linear.base)} up to ${time(linear.cap)}`;
  return exponential ? `Exponential, ${time(exponential.base)} to ${time(exponential.cap)}` : '';
};

export const pairs = (labels: Record<string, string> | undefined): string =>
  Object.entries(labels ?? {})
    .map(([name, value]) => `${name}=${value}`)
    .join(', ');

export const readPairs = (text: string): Record<string, string> =>
  Object.fromEntries(
    text.split(',').filter((pair) => pair.trim()).map((pair) => {
      const [, name, value] = pair.trim().match(/^([^=]+)=(.*)$/) ?? [];
      if (!name) throw new Error(`“${pair.trim()}” must have the form name=value`);
      return [name.trim(), value?.trim() ?? ''];
    }),
  );

/** The non-empty entries of a comma-separated list. */
export const readList = (text = ''): string[] => text.split(',').map((entry) => entry.trim()).filter(Boolean);

export const LIVE = ['available', 'running', 'retrying', 'scheduled', 'blocked'] as const;
export const ENDED = ['succeeded', 'dead', 'cancelled', 'expired'];

export const ended = (state: JobState): boolean => ENDED.includes(plain(state));

/** It waits for a delay, an instant or a backoff. */
export const early = (job: Job): boolean => job.state === 'JOB_STATE_SCHEDULED' || job.state === 'JOB_STATE_RETRYING';

/** It ended without success, and no other job revives it yet. */
export const revivable = (job: Pick<Job, 'state' | 'redrivenAs' | 'workflow'>): boolean =>
  !job.workflow && ended(job.state) && job.state !== 'JOB_STATE_SUCCEEDED' && !job.redrivenAs;

/** The part that is done, if it is known of how many. */
export const part = (progress: Progress): number | undefined =>
  number(progress.total) ? Math.min(1, number(progress.done) / number(progress.total)) : undefined;

/** `40 of 100 rows`, or `150 rows, 100 expected` if a handler reports more than its total. */
export const far = (progress: Progress): string => {
  const [done, total] = [number(progress.done), number(progress.total)];
  const words = [count(done), total >= done && total && `of ${count(total)}`, progress.unit].filter(Boolean).join(' ');
  return total && done > total ? `${words}, ${count(total)} expected` : words;
};
