// The list of jobs, with filters that stand in the address, and what can be done with several.

import type { ComponentChildren } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import { cancelJobs, complain, deleteJobs, enqueue, prioritise, redriveJobs, runJobsNow } from '../actions';
import { may } from '../api';
import { Facets, FILTERS, request } from '../facets';
import { ago, clock, count, counted, early, ended, failure, far, priority, revivable } from '../format';
import { type Found, gather, type JobFilter } from '../gather';
import { changes, useLive } from '../live';
import { Act, Card, type Column, Empty, Filter, May, Pill, Shown, State, Table, Title, To } from '../parts';
import { TimeRange } from '../range';
import { BulkButtons, replayJobs } from '../replay';
import { param, refine, route } from '../route';
import { formatTime } from '../time';
import type { Job } from '../types';
import { Redrives } from './dead';

const PAGE = 50;
/** Most jobs that are chosen at once. */
const MOST = 10_000;
/** Calls that are made to find them. */
const CALLS = 200;

/** When it came to where it is. */
const since = (job: Job): string | undefined => {
  if (ended(job.state)) return job.endedAt;
  if (job.state === 'JOB_STATE_RUNNING') return job.startedAt;
  return job.availableAt ?? job.enqueuedAt;
};

export const COLUMNS: Column<Job>[] = [
  {
    head: 'Job',
    cell: (job) => (
      <>
        <To page="job" query={{ id: job.id }} title={job.id}>
          {job.kind} <span class="id faint wide">…{job.id.slice(-6)}</span>
        </To>
        {job.tags && <span class="tags" title={job.tags.join(', ')}>{job.tags.map((tag) => <span key={tag}>{tag}</span>)}</span>}
      </>
    ),
  },
  { head: 'State', cell: (job) => <><State of={job.suspended ? 'suspended' : job.state} /> {job.suspectedStuck && <Pill tone="warn">slow</Pill>}</> },
  { head: 'Queue', cell: (job) => <>{job.queue} {priority(job.priority) !== 'normal' && <span class="faint">{priority(job.priority)}</span>}</>, wide: true },
  { head: 'Attempts', cell: (job) => count(job.attempts), n: true, wide: true },
  { head: 'Error or progress', cell: (job) => <span class="cut" title={news(job)}>{news(job)}</span>, wide: true },
  { head: 'Since', cell: (job) => <span title={clock(since(job))}>{ago(since(job))}</span>, n: true },
];

const news = (job: Job): string => (job.state === 'JOB_STATE_RUNNING' && job.progress ? far(job.progress) : failure(job.error));

const isLive = (job: Job): boolean => !ended(job.state);

/** What can be done with several: its name, the right that it needs, the jobs that it is for. */
const ACTIONS: [string, string, (job: Job) => boolean, (jobs: Job[]) => unknown][] = [
  ['Run now', 'OPERATE', early, runJobsNow],
  ['Change priority', 'OPERATE', isLive, prioritise],
  ['Cancel', 'CANCEL', isLive, cancelJobs],
  ['Redrive', 'OPERATE', revivable, redriveJobs],
  ['Replay', 'OPERATE', (job) => !isLive(job), replayJobs],
  ['Delete', 'OPERATE', (job) => !isLive(job), deleteJobs],
];

interface Listed {
  request: object;
  /** What is shown if there are none. */
  none: ComponentChildren;
}

const List = ({ request, none }: Listed) => {
  const [chosen, setChosen] = useState<Found>({ jobs: [] });
  const [longer, setLonger] = useState<Found | undefined>(undefined);
  const [pointed, setPointed] = useState(false);
  const [walked, setWalked] = useState(false);
  // Rows must not move away under a hand.
  const held = pointed || walked || chosen.jobs.length > 0 || longer !== undefined;
  const live = useLive('jobs', () => gather(request, PAGE), { held });
  const release = () => {
    setChosen({ jobs: [] });
    setLonger(undefined);
    setPointed(false);
    setWalked(false);
  };
  useEffect(() => changes.subscribe(release), []);
  const ids = new Set(chosen.jobs.map((job) => job.id));
  const toggle = (job: Job) => setChosen({ ...chosen, jobs: ids.has(job.id) ? chosen.jobs.filter(({ id }) => id !== job.id) : [...chosen.jobs, job] });
  const box: Column<Job> = { head: '', cell: (job) => <input type="checkbox" aria-label={`Select ${job.kind} ${job.id}`} checked={ids.has(job.id)} onChange={() => toggle(job)} /> };
  const actions = ACTIONS.filter(([, right]) => may(right));
  return (
    <Shown live={live}>
      {(first) => {
        const { jobs, next } = longer ?? first;
        const more = () => gather(request, PAGE, next).then((found) => setLonger({ ...found, jobs: [...jobs, ...found.jobs] }), complain);
        return (
          <>
            {ids.size > 0 ? (
              <div class="chosen" role="toolbar" aria-label="Selected jobs">
                <b>{counted(ids.size, 'job')} selected{chosen.next && '; more may match'}</b>
                {actions.map(([name, , fits, run]) => {
                  const some = chosen.jobs.filter(fits);
                  return some.length > 0 && <Act key={name} run={() => run(some)}>{name} ({count(some.length)})</Act>;
                })}
                <button type="button" class="quiet" onClick={release}>Clear selection</button>
              </div>
            ) : (
              jobs.length > 0 && (
                <div class="chosen none">
                  {actions.length > 0 && <button type="button" onClick={() => setChosen({ jobs })}>Select {counted(jobs.length, 'job')}</button>}
                  {actions.length > 0 && next && <Act run={() => gather(request, MOST, undefined, CALLS).then(setChosen, complain)}>Select all matching jobs</Act>}
                  {longer && <button type="button" onClick={release}>Back to newest jobs</button>}
                  <small>{held ? 'Live updates paused' : 'Live'}</small>
                </div>
              )
            )}
            {jobs.length > 0 ? (
              <div onPointerMove={() => setPointed(true)} onPointerLeave={() => setPointed(false)} onKeyUp={() => setWalked(true)} onFocusOut={() => setWalked(false)}>
                <Table rows={jobs} columns={actions.length ? [box, ...COLUMNS] : COLUMNS} id={(job) => job.id} />
              </div>
            ) : next ? (
              <Empty title="No recent jobs match">Older jobs may match.</Empty>
            ) : (
              none
            )}
            {next && <div class="foot"><Act run={more}>Show older jobs</Act></div>}
          </>
        );
      }}
    </Shown>
  );
};

/** The jobs that a request of `ListJobs` finds, and what can be done with several. */
export const JobList = (listed: Listed) => <List key={JSON.stringify(listed.request)} {...listed} />;

export const JobsPage = () => {
  // A span of time begins when it is chosen: the pages of one list must be of one request.
  const wanted = useMemo(request, [route.value]);
  const set = Object.entries(FILTERS).filter(([name]) => param(name));
  return (
    <>
      <Title side={<><BulkButtons filter={wanted as JobFilter} /><May right="ENQUEUE"><button type="button" onClick={() => enqueue()}>Enqueue a job</button></May></>}>Jobs</Title>
      {param('origin') === 'replay' && <Redrives replays />}
      <div class="faceted">
        <Facets />
        <Card>
          <div class="filters">
            <Filter name="queue" label="Queue" />
            <Filter name="tag" label="Tag" />
            <Filter name="correlation" label="Correlation ID" />
            <TimeRange label="Finished from" also={{ ended: '', stuck: '' }} />
            {set.map(([name, label]) => (
              <button key={name} type="button" class="chip" title="Remove this filter" onClick={() => refine({ [name]: '' })}>{label}: {['from', 'to'].includes(name) ? formatTime(param(name), 'minute') : param(name)} ×</button>
            ))}
          </div>
          <JobList
            request={wanted}
            none={
              set.length ? (
                <Empty title="No matching jobs">Remove a filter or switch to another tenant.</Empty>
              ) : (
                <Empty title="No jobs yet">
                  To enqueue a job, run <code>muster job enqueue echo --payload '{'{"hello": "world"}'}'</code>
                </Empty>
              )
            }
          />
        </Card>
      </div>
    </>
  );
};
