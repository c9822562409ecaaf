// Schedules: when they run next, what became of their last ticks, and what can be done with them.

import { useState } from 'preact/hooks';
import { act, ask, change, Pause } from '../actions';
import { readFresh, write } from '../api';
import { ago, clock, count, counted, millis, plain, span } from '../format';
import { typedPayload } from '../json';
import { useLive } from '../live';
import { Act, Card, Empty, type Fact, Facts, JobLink, Long, May, Pill, Shown, State, Table, Title, To } from '../parts';
import { PausedBy } from '../pauses';
import { address, go, param } from '../route';
import { editSchedule } from '../schedule-form';
import type { Schedule, ScheduleTick } from '../types';

const times = ({ cron, every }: Schedule): string => cron || `every ${span(millis(every))}`;

const next = (schedule: Schedule): string => (schedule.paused ? 'paused' : schedule.next ? ago(schedule.next) : 'never');

const LastRun = ({ of: { lastRun } }: { of: Schedule }) =>
  lastRun ? <To page="job" query={{ id: lastRun.jobId }} title={clock(lastRun.at)}><State of={lastRun.state} /> {ago(lastRun.at)}</To> : <span class="faint">none yet</span>;

const trigger = (name: string) =>
  act(async () => {
    const { job } = await write<{ job: { id: string } }>('ScheduleService/TriggerSchedule', { name });
    go(address('job', { id: job.id }));
    return `Schedule ${name} enqueued this job.`;
  });

const create = () =>
  ask({
    title: 'Create a schedule',
    button: 'Create schedule',
    fields: [
      { name: 'name', label: 'Name' },
      { name: 'kind', label: 'Job kind' },
      { name: 'cron', label: 'Cron expression', hint: 'Minute, hour, day of month, month and day of week. Example: 0 2 * * MON-FRI' },
      { name: 'zone', label: 'Time zone', value: 'UTC', hint: 'Example: Europe/Berlin' },
      { name: 'payload', label: 'Payload (JSON)', long: true },
    ],
    run: ({ name, kind, cron, zone, payload }) =>
      act(async () => {
        const job = { kind, payload: typedPayload(payload) };
        await write('ScheduleService/CreateSchedule', { schedule: { name, cron, zone, job } });
        go(address('schedule', { name }));
        return `Schedule ${name} created.`;
      }),
  });

const remove = (name: string) =>
  ask({
    title: `Delete schedule ${name}?`,
    text: 'Jobs that the schedule has already enqueued are not affected.',
    button: 'Delete schedule',
    run: async () => {
      const done = await change('ScheduleService/DeleteSchedule', { name }, `Schedule ${name} deleted.`);
      if (done) go(address('schedules'));
      return done;
    },
  });

interface Instant {
  at: string;
  local?: string;
}

const Instants = ({ of }: { of: Instant[] }) =>
  of.length ? (
    <Table
      rows={of}
      id={(instant) => instant.at}
      columns={[
        { head: 'Time in the schedule’s zone', cell: (instant) => <span class="id">{instant.local?.replace('T', ' ')}</span> },
        { head: 'From now', cell: (instant) => ago(instant.at), n: true },
      ]}
    />
  ) : (
    <Empty title="No upcoming runs">The schedule does not match any future time.</Empty>
  );

/** When a pattern would tick, before anybody depends on it. */
const Try = () => {
  const [wanted, setWanted] = useState({ cron: '0 2 * * MON-FRI', zone: 'Europe/Berlin' });
  const [open, setOpen] = useState(false);
  const ask = async (): Promise<{ instants?: Instant[] }> =>
    open ? readFresh('ScheduleService/PreviewSchedule', { schedule: { name: 'preview', ...wanted, job: { kind: 'preview' } }, count: 5 }) : {};
  const live = useLive(`preview ${open} ${JSON.stringify(wanted)}`, ask, { pause: 60_000 });
  const field = (name: 'cron' | 'zone', label: string) => (
    <input
      aria-label={label}
      defaultValue={wanted[name]}
      onChange={(event) => {
        setWanted({ ...wanted, [name]: event.currentTarget.value });
        setOpen(true);
      }}
    />
  );
  return (
    <Card title="Preview a cron expression" note="No schedule is created">
      <div class="filters">
        {field('cron', 'Cron expression to preview')}
        {field('zone', 'Time zone for the preview')}
        {!open && <button type="button" onClick={() => setOpen(true)}>Show next runs</button>}
      </div>
      {open && <Shown live={live}>{({ instants = [] }) => <Instants of={instants} />}</Shown>}
    </Card>
  );
};

const Change = ({ schedule }: { schedule: Schedule }) => (
  <May right="OPERATE">
    <Pause what="schedule" of={schedule} />
    <Act run={() => trigger(schedule.name)}>Run now</Act>
  </May>
);

/** Most that are listed. */
const MOST = 1000;

export const SchedulesPage = () => {
  const live = useLive('schedules', () => readFresh<{ schedules?: Schedule[]; more?: boolean }>('ScheduleService/ListSchedules', { pageSize: MOST }));
  return (
    <>
      <Title side={<May right="AUTOMATE"><button type="button" onClick={create}>Create a schedule</button></May>}>Schedules</Title>
      <Card>
        <Shown live={live}>
          {({ schedules = [], more }) =>
            schedules.length ? (
              <>
                <Long rows={schedules} name={(schedule) => `${schedule.name} ${schedule.job?.kind}`}>
                  {(rows) => (
                    <Table
                      rows={rows}
                      id={(schedule) => schedule.name}
                      columns={[
                        {
                          head: 'Schedule',
                          cell: (schedule) => (
                            <>
                              <To page="schedule" query={{ name: schedule.name }}>{schedule.name}</To>{' '}
                              {schedule.paused && <Pill tone="warn">paused</Pill>} {schedule.note && <small>{schedule.note}</small>}
                              {schedule.paused && <PausedBy target="schedule" name={schedule.name} />}
                            </>
                          ),
                        },
                        { head: 'Last run', cell: (schedule) => <LastRun of={schedule} /> },
                        { head: 'Next run', cell: next, n: true },
                        { head: 'Timing', cell: (schedule) => <span class="id">{times(schedule)}</span>, wide: true },
                        { head: 'Time zone', cell: (schedule) => schedule.zone || 'UTC', wide: true },
                        { head: 'Kind', cell: (schedule) => schedule.job?.kind, wide: true },
                        { head: 'Unfinished jobs', cell: (schedule) => count(schedule.live?.length), n: true, wide: true },
                        { head: '', cell: (schedule) => <span class="buttons"><Change schedule={schedule} /></span>, n: true },
                      ]}
                    />
                  )}
                </Long>
                {more && <p class="foot">Showing the first {count(MOST)} schedules by name. Run <code>muster schedule list</code> to see all schedules.</p>}
              </>
            ) : (
              <Empty title="No schedules">A schedule enqueues a job at recurring times, such as every night at 02:00.</Empty>
            )
          }
        </Shown>
      </Card>
      <Try />
    </>
  );
};

const OUTCOMES: Record<string, [string, string]> = {
  OUTCOME_FIRED: ['good', 'ran'],
  OUTCOME_MISSED: ['bad', 'The run was missed, and the catch-up policy did not allow a late run.'],
  OUTCOME_OVERLAPPED: ['warn', 'The previous run had not finished.'],
  OUTCOME_REPLACED: ['warn', 'A newer run replaced this run while it was waiting for the previous one.'],
  OUTCOME_PAUSED: ['calm', 'The schedule was paused.'],
  OUTCOME_REFUSED: ['bad', 'The job was rejected.'],
};

const CAUSES: Record<string, string> = { CAUSE_TRIGGER: 'manual', CAUSE_BACKFILL: 'backfill' };

/** Without the milliseconds of one that has none. */
const second = (at: string): string => clock(at).replace('.000 ', ' ');

const Became = ({ tick }: { tick: ScheduleTick }) => {
  const [tone, why] = OUTCOMES[tick.outcome ?? ''] ?? ['calm', ''];
  if (tick.jobId) {
    return (
      <>
        {tick.jobState ? <State of={tick.jobState} /> : <Pill tone="calm">no longer retained</Pill>} <JobLink id={tick.jobId} />
      </>
    );
  }
  return (
    <>
      <Pill tone={tone as 'good'}>{(tick.count ?? 1) > 1 ? `${count(tick.count)} skipped` : 'skipped'}</Pill> {why} {tick.reason}
    </>
  );
};

const facts = (schedule: Schedule): Fact[] => [
  ['Last run', <LastRun of={schedule} />],
  ['Timing', <span class="id">{times(schedule)}</span>],
  ['Time zone', schedule.zone || 'UTC'],
  ['Starts', clock(schedule.startsAt)],
  ['Ends', clock(schedule.endsAt)],
  ['Maximum jitter', schedule.jitter && span(millis(schedule.jitter))],
  ['Excluded calendars', schedule.except?.join(', ')],
  ['Overlap policy', plain(schedule.overlap) || 'skip'],
  ['Missed runs', catchUp(schedule)],
  ['Kind', <To page="jobs" query={{ kind: schedule.job?.kind }}>{schedule.job?.kind}</To>],
  ['Queue', schedule.job?.queue ?? 'default'],
  ['Created', clock(schedule.createdAt)],
];

const catchUp = ({ catchUp }: Schedule): string => {
  if (catchUp?.policy === 'POLICY_NONE') return 'Skip';
  if (catchUp?.policy === 'POLICY_ALL') return `Run the latest ${count(catchUp.max)}`;
  return `Run the latest one${catchUp?.within ? ` if it is at most ${span(millis(catchUp.within))} late` : ''}`;
};

export const SchedulePage = () => {
  const name = param('name');
  const live = useLive(`schedule ${name}`, () => readFresh<{ schedule: Schedule }>('ScheduleService/GetSchedule', { name }));
  const coming = useLive(`instants ${name}`, () => readFresh<{ instants?: Instant[] }>('ScheduleService/PreviewSchedule', { name }), { pause: 10_000 });
  const schedule = live.value?.schedule;
  return (
    <>
      <div class="crumbs">
        <To page="schedules">Schedules</To>
      </div>
      <Title
        side={
          schedule && (
            <>
              <May right="AUTOMATE"><button type="button" onClick={() => remove(name)}>Delete</button></May>
              <May right="AUTOMATE"><button type="button" onClick={() => editSchedule(schedule)}>Edit</button></May>
              <Change schedule={schedule} />
            </>
          )
        }
      >
        {name} {schedule?.paused && <Pill tone="warn">paused</Pill>}
      </Title>
      <Shown live={live}>
        {({ schedule }) => (
          <>
            {schedule.paused && <p class="aside warn"><b>This schedule is paused.</b> {schedule.note ? `“${schedule.note}”` : 'No reason was given.'}<PausedBy target="schedule" name={name} /></p>}
            <div class="two">
              <div class="column">
                <Card title="Recent runs" note="Newest first">
                  {schedule.ticks?.length ? (
                    <Table
                      rows={schedule.ticks}
                      id={(tick) => `${tick.instant} ${tick.decidedAt} ${tick.jobId}`}
                      columns={[
                        { head: 'Scheduled for', cell: (tick) => <>{second(tick.instant)}{tick.last && tick.last !== tick.instant && ` to ${second(tick.last)}`} <span class="faint">{CAUSES[tick.cause ?? '']}</span></> },
                        { head: 'Outcome', cell: (tick) => <Became tick={tick} /> },
                      ]}
                    />
                  ) : (
                    <Empty title="No runs yet">{schedule.next ? `The first run is due ${ago(schedule.next)}.` : ''}</Empty>
                  )}
                </Card>
                {(schedule.live?.length || schedule.waiting) && (
                  <Card title="Unfinished jobs" note={schedule.waiting ? `${counted(schedule.waiting, 'run')} waiting` : ''}>
                    <ul class="plain">{schedule.live?.map((id) => <li key={id}><JobLink id={id} /></li>)}</ul>
                  </Card>
                )}
              </div>
              <div class="column">
                <Card title={schedule.paused ? 'Upcoming runs if resumed' : 'Upcoming runs'} note={next(schedule)}>
                  <Shown live={coming}>{({ instants = [] }) => <Instants of={instants} />}</Shown>
                </Card>
                <Card title="Schedule">
                  <Facts of={facts(schedule)} />
                </Card>
              </div>
            </div>
          </>
        )}
      </Shown>
    </>
  );
};
