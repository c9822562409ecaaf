// The few shapes that all pages share.

import type { AnchorHTMLAttributes, ButtonHTMLAttributes, ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { may } from './api';
import { capital, count, number, plain, sum } from './format';
import type { Live } from './live';
import { CallError } from './refusal';
import { address, param, type Query, refine, route } from './route';
import type { Count } from './types';

type Tone = 'good' | 'warn' | 'bad' | 'run' | 'calm';

export const Pill = ({ tone, children }: { tone: Tone; children: ComponentChildren }) => (
  <span class={`pill ${tone}`}>{children}</span>
);

const TONES: Record<string, Tone> = { running: 'run', retrying: 'warn', expired: 'warn', succeeded: 'good', dead: 'bad', failed: 'bad' };

export const toneOf = (state: string | undefined): Tone => TONES[plain(state)] ?? 'calm';

/** Of a job, or of something that consists of jobs. */
export const State = ({ of }: { of: string }) => <Pill tone={toneOf(of)}>{plain(of)}</Pill>;

export const To = ({ page, query, children, ...rest }: { page: string; query?: Query } & Omit<AnchorHTMLAttributes, 'role' | 'href'>) => (
  <a href={address(page, query)} {...rest}>
    {children}
  </a>
);

export const JobLink = ({ id }: { id: string }) => (
  <To page="job" query={{ id }} class="id">
    {id}
  </To>
);

/** Links to a worker's page. The name and node identify the worker if its session is unknown or has closed. */
export const WorkerLink = ({ id, name, node }: { id?: string; name?: string; node?: string }) => (
  <To page="worker" query={{ id, name, node }}>{name || 'unnamed'}</To>
);

export const Title = ({ children, side }: { children: ComponentChildren; side?: ComponentChildren }) => (
  <div class="title">
    <h1>{children}</h1>
    <div class="side">{side}</div>
  </div>
);

export const Card = ({ title, note, children }: { title?: ComponentChildren; note?: ComponentChildren; children?: ComponentChildren }) => (
  <section class="card">
    {title && (
      <div class="head">
        <h2>{title}</h2> <small>{note}</small>
      </div>
    )}
    {children}
  </section>
);

/** What only somebody with a right is offered. */
export const May = ({ right, children }: { right: string; children: ComponentChildren }) => (may(right) ? <>{children}</> : null);

/** Nothing to show, and what that means or what to do. */
export const Empty = ({ title, children }: { title: string; children?: ComponentChildren }) => (
  <div class="state">
    <b>{title}</b>
    <p>{children}</p>
  </div>
);

/** The node's messages begin small and end without a full stop. */
export const sentence = (text: string): string => `${capital(text).replace(/\.$/, '')}.`;

const ADVICE: Record<string, [string, string]> = {
  permission_denied: ['Permission denied', 'Ask an administrator for access.'],
  not_found: ['Not found', 'Check the name or ID, and the tenant selected at the top right.'],
  invalid_argument: ['Invalid request', 'Check your input and the URL.'],
  unreachable: ['This node is not responding', 'The page retries automatically. You can also open the dashboard on any other node.'],
};

/** Why something cannot be shown, and what to do. */
export const Problem = ({ error, again }: { error: Error; again?: () => void }) => {
  const code = error instanceof CallError ? error.code : '';
  const [title, advice] = ADVICE[code] ?? ['The request failed', 'The page retries automatically.'];
  return (
    <div class="state" role="alert">
      <b>{title}</b>
      <p>
        {code !== 'unreachable' && `${sentence(error.message)} `}
        {advice}
      </p>
      {again && <button onClick={again}>Try again</button>}
    </div>
  );
};

/** What an answer shows, or why there is none yet. */
export const Shown = <T,>({ live, children }: { live: Live<T>; children: (value: T) => ComponentChildren }) =>
  live.value !== undefined ? (
    <>
      {live.error && (
        <p class="aside warn" role="alert">
          Could not refresh: {live.error.message}
        </p>
      )}
      {children(live.value)}
    </>
  ) : live.error ? (
    <Problem error={live.error} again={live.again} />
  ) : (
    <div class="state loading">
      <p>Loading…</p>
    </div>
  );

/** A button that cannot be pressed twice while it works. */
export const Act = ({ run, first, children, ...rest }: { run: () => unknown; first?: boolean } & ButtonHTMLAttributes) => {
  const [busy, setBusy] = useState(false);
  const press = async () => {
    setBusy(true);
    try {
      await run();
    } finally {
      setBusy(false);
    }
  };
  return (
    <button type="button" class={first ? 'first' : ''} disabled={busy} onClick={press} {...rest}>
      {children}
    </button>
  );
};

export interface Column<T> {
  head: string;
  cell: (row: T) => ComponentChildren;
  /** A number: digits stand below digits. */
  n?: boolean;
  /** Left out on narrow screens. */
  wide?: boolean;
}

const classes = (column: { n?: boolean; wide?: boolean }): string =>
  [column.n && 'n', column.wide && 'wide'].filter(Boolean).join(' ');

export const Table = <T,>({ rows, columns, id }: { rows: T[]; columns: Column<T>[]; id: (row: T) => string }) => (
  <div class="scroll" tabIndex={0}>
    <table>
      <thead>
        <tr>
          {columns.map((column) =>
            column.head ? (
              <th key={column.head} class={classes(column)}>
                {column.head}
              </th>
            ) : (
              <td key="" />
            ),
          )}
        </tr>
      </thead>
      <tbody>
        {rows.map((row) => (
          <tr key={id(row)}>
            {columns.map((column) => (
              <td key={column.head} class={classes(column)}>
                {column.cell(row)}
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  </div>
);

/** A list that may be long: the first ones that fit a filter. */
export const Long = <T,>({ rows, first = 100, name, children }: { rows: T[]; first?: number; name: (row: T) => string; children: (rows: T[]) => ComponentChildren }) => {
  const [wanted, setWanted] = useState('');
  const [most, setMost] = useState(first);
  const fit = wanted ? rows.filter((row) => name(row).toLowerCase().includes(wanted.toLowerCase())) : rows;
  return (
    <>
      {rows.length > 10 && (
        <div class="filters">
          <input
            type="search"
            aria-label="Filter by name"
            placeholder={`Filter ${rows.length.toLocaleString('en')} rows by name`}
            value={wanted}
            onInput={(event) => setWanted(event.currentTarget.value)}
          />
        </div>
      )}
      {fit.length ? children(fit.slice(0, most)) : <Empty title="No matching names" />}
      {fit.length > most && (
        <div class="foot">
          <button type="button" onClick={() => setMost(most + 400)}>
            Show more ({fit.length.toLocaleString('en')} in total)
          </button>
        </div>
      )}
    </>
  );
};

/** A part of a whole, with a mark where it should be. */
export const Bar = ({ part, mark, label }: { part: number; mark?: number; label: string }) => (
  <svg class="bar" viewBox="0 0 100 14" preserveAspectRatio="none" role="img" aria-label={label}>
    <rect class="rail" y="3" width="100" height="8" rx="1.5" />
    <rect class="got" y="3" width={Math.min(100, part * 100)} height="8" rx="1.5" />
    {mark !== undefined && <rect class="due" x={Math.min(99, mark * 100)} width="1" height="14" />}
  </svg>
);

/** How a figure went lately. */
export const Trend = ({ values, tone }: { values: number[]; tone: string }) => {
  const top = Math.max(...values, 1e-9);
  const step = 120 / Math.max(values.length - 1, 1);
  const line = values.map((value, at) => `${(at * step).toFixed(1)},${(24 - (22 * value) / top).toFixed(1)}`).join(' L');
  return (
    <svg class={`trend ${values.some(Boolean) ? tone : 'calm'}`} viewBox="0 0 120 26" preserveAspectRatio="none" aria-hidden="true">
      {values.length > 1 && <path class="area" d={`M0,26 L${line} L120,26 Z`} />}
      {values.length > 1 && <path class="line" d={`M${line}`} />}
    </svg>
  );
};

export type Fact = [string, ComponentChildren];

/** Names and values; those without a value are left out. */
export const Facts = ({ of }: { of: Fact[] }) => (
  <dl>
    {of.filter(([, value]) => value).map(([name, value]) => (
      <div key={name}>
        <dt>{name}</dt>
        <dd>{value}</dd>
      </div>
    ))}
  </dl>
);

/** One of a few views, kept in the address under `name`. */
export const Choice = ({ name, options, chosen = param(name) }: { name: string; options: Record<string, string>; chosen?: string }) => (
  <span class="choice">
    {Object.entries(options).map(([value, label]) => (
      <button key={value} type="button" aria-pressed={value === chosen} onClick={() => refine({ [name]: value })}>{label}</button>
    ))}
  </span>
);

/** A text that filters a list, kept in the address under `name`. */
export const Filter = ({ name, label }: { name: string; label: string }) => {
  // Else a page that draws itself anew would wipe what is half typed.
  const [typed, setTyped] = useState<string | undefined>(undefined);
  const take = (text: string) => {
    refine({ [name]: text.trim() });
    setTyped(undefined);
  };
  return (
    <input
      type="search"
      placeholder={label}
      aria-label={label}
      value={typed ?? param(name)}
      onInput={({ currentTarget: { value } }) => (value ? setTyped(value) : take(''))}
      onChange={(event) => take(event.currentTarget.value)}
    />
  );
};

/** The way through a list whose pages begin `after` a name. */
export const Pages = ({ next }: { next?: string | false }) =>
  next || param('after') ? (
    <div class="foot">
      {param('after') && <To page={route.value.page} query={{ id: param('id') }} class="button">First page</To>}{' '}
      {next && <To page={route.value.page} query={{ id: param('id'), after: next }} class="button">Next page</To>}
    </div>
  ) : null;

/** How many of some jobs have ended, and how. */
export const Tally = ({ all, ends }: { all?: Count; ends: Record<string, Count | undefined> }) => {
  const some = Object.entries(ends).filter(([, jobs]) => number(jobs));
  const before = (at: number) => sum(some.slice(0, at), ([, jobs]) => jobs);
  const open = number(all) - before(some.length);
  return (
    <span class="tally">
      <svg viewBox={`0 0 ${number(all) || 1} 1`} preserveAspectRatio="none" aria-hidden="true">
        {some.map(([end, jobs], at) => <rect key={end} class={toneOf(end)} x={before(at)} width={number(jobs)} height="1" />)}
      </svg>
      <small>{[...some.map(([end, jobs]) => `${count(jobs)} ${end}`), open > 0 && `${count(open)} remaining`].filter(Boolean).join(', ') || 'no jobs'}</small>
    </span>
  );
};
