// Tenant patterns, and the pauses and defaults that they apply to the selected tenant.

import { look, readFresh, status } from './api';
import { plain } from './format';
import { tenant } from './route';
import type { ListPatternSettingsResponse, PatternSettings } from './types';

/** The feature level that introduced tenant patterns. */
const PATTERNS_LEVEL = 6;

export const supportsPatterns = async (): Promise<boolean> => {
  if (!status.value) await look();
  return (status.value?.featureLevel ?? 0) >= PATTERNS_LEVEL;
};

/** Whether a pattern, which is a prefix followed by `*`, matches the selected tenant. */
export const matchesTenant = (pattern = ''): boolean => tenant.value !== '_system' && tenant.value.startsWith(pattern.slice(0, -1));

/** The request in flight for each tenant, which all rows of a list share. */
const inFlight = new Map<string, Promise<ListPatternSettingsResponse>>();

/** Returns the settings of the patterns that apply to a queue or kind of the selected tenant. */
export const findPatternSettings = async (level: string, name: string): Promise<PatternSettings[]> => {
  if (!['queue', 'kind'].includes(level) || !(await supportsPatterns())) return [];
  const owner = tenant.value;
  const request = inFlight.get(owner) ?? readFresh<ListPatternSettingsResponse>('TenantPatternService/ListPatternSettings').finally(() => inFlight.delete(owner));
  inFlight.set(owner, request);
  const { settings = [] } = await request;
  return settings.filter(({ target }) => plain(target?.level) === level && target?.name === name && matchesTenant(target.tenants));
};
