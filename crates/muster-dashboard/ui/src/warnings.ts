// The warnings of redrives.

import { counted, number } from './format';
import type { RedriveWarning } from './types';

/** Returns one sentence for each reason, with the message of its first job. */
export const warningTexts = (warnings: RedriveWarning[] = []): string[] =>
  [...new Set(warnings.map(({ reason }) => reason))].map((reason) => {
    const own = warnings.filter((warning) => warning.reason === reason);
    const jobs = own.reduce((sum, warning) => sum + number(warning.jobs), 0);
    return `Warning${jobs > 1 ? ` for ${counted(jobs, 'job')}, for example` : ''}: ${own[0]?.message ?? ''}.`;
  });
