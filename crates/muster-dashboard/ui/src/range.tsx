// Controls for the period and the tenants that a page covers. Their values are stored in the URL.

import type { JSX } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { may } from './api';
import { Choice } from './parts';
import { param, type Query, refine, tenant } from './route';
import { fromInputValue, toInputValue, zoneAt } from './time';

interface DateInputProps {
  label: string;
  type: 'date' | 'datetime-local';
  value: string;
  onChange: (value: string) => void;
}

/** A date or time input. It is uncontrolled, so that a refresh of the page does not erase a partly typed value. */
export const DateInput = ({ label, type, value, onChange }: DateInputProps): JSX.Element => {
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => {
    if (input.current && input.current !== document.activeElement) input.current.value = value;
  }, [value]);
  return (
    <label>
      {label} <input ref={input} type={type} max={type === 'date' ? '9999-12-31' : '9999-12-31T23:59'} onChange={(event) => onChange(event.currentTarget.value)} />
    </label>
  );
};

/** Edits the `from` and `to` parameters, which hold UTC times so that a link means the same in every zone. `also` is applied with each change. */
export const TimeRange = ({ label, also }: { label: string; also?: Query }): JSX.Element => {
  const input = (name: string, text: string): JSX.Element => (
    <DateInput label={text} type="datetime-local" value={toInputValue(param(name))} onChange={(value) => refine({ ...also, [name]: fromInputValue(value) })} />
  );
  return (
    <span class="range">
      {input('from', label)}
      {input('to', 'until')}
      <span>{zoneAt(new Date(Date.parse(param('from')) || Date.now()))}</span>
    </span>
  );
};

/** Whether the caller can see the data of every tenant. */
export const seesAllTenants = (): boolean => may('READ') && may('READ_CLUSTER');

/** Whether the page covers all tenants. That is the default until the user selects a tenant. */
export const coversAllTenants = (): boolean => seesAllTenants() && (param('scope') || (param('tenant') ? 'own' : 'all')) === 'all';

export const ScopeChoice = (): JSX.Element | null =>
  seesAllTenants() ? <Choice name="scope" chosen={coversAllTenants() ? 'all' : 'own'} options={{ own: `Tenant ${tenant.value}`, all: 'All tenants' }} /> : null;
