// Formats times in the browser's time zone. Every displayed time names that zone.

import type { Time } from './types';

/** The UTC offset that applies at the given time, such as `UTC`, `UTC+2` or `UTC-3:30`. */
export const zoneAt = (at: Date): string => {
  const offset = -at.getTimezoneOffset();
  if (!offset) return 'UTC';
  const [hours, minutes] = [Math.floor(Math.abs(offset) / 60), Math.abs(offset) % 60];
  return `UTC${offset > 0 ? '+' : '-'}${hours}${minutes ? `:${String(minutes).padStart(2, '0')}` : ''}`;
};

/** The local time as `YYYY-MM-DDThh:mm:ss.sss`. */
const localIso = (at: Date): string => new Date(at.getTime() - at.getTimezoneOffset() * 60_000).toISOString().slice(0, -1);

/** Length of the time of day at each precision. */
const LENGTHS = { minute: 5, second: 8, millisecond: 12 };

/** The time of day and its zone, preceded by the date unless that is today. An invalid time is returned unchanged. */
export const formatTime = (time: Time | undefined, precision: keyof typeof LENGTHS = 'second'): string => {
  const at = new Date(time ?? '');
  if (Number.isNaN(at.getTime())) return time ?? '';
  const [day = '', timeOfDay = ''] = localIso(at).split('T');
  const isToday = localIso(new Date()).startsWith(day);
  return `${isToday ? '' : `${day} `}${timeOfDay.slice(0, LENGTHS[precision])} ${zoneAt(at)}`;
};

/** The value of a `datetime-local` input for a time, or an empty string if the time is invalid. */
export const toInputValue = (time: Time): string => (Number.isNaN(Date.parse(time)) ? '' : localIso(new Date(time)).slice(0, 16));

/** The time that the value of a `datetime-local` input denotes, or an empty string if the input is empty. */
export const fromInputValue = (value: string): Time => (Number.isNaN(Date.parse(value)) ? '' : new Date(value).toISOString());
