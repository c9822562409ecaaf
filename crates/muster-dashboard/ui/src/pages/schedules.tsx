// Schedules: when they run next, what became of their last ticks, and what can be done with them.

import { useState } from 'preact/hooks';
import { act, ask, change, Pause } from '../actions';
import { exact, readFresh, write } from '../api';
import { ago, clock, count, counted, millis, plain, span } from '../format';
import { useLive } from '../live';
import { Act, Card, Empty, type Fact, Facts, JobLink, Long, May, Pill, Shown, State, Table, Title, To } from '../parts';
import { address, go, param } from '../route';
import type { Schedule, ScheduleTick } from '../types';

const times = ({ cron, every }: Schedule): string => cron || `every ${span(millis(every))}`;

const next = (schedule: Schedule): string => (schedule.paused ? 'paused' : schedule.next ? ago(schedule.next) : 'never');

const trigger = (name: string) =>
  act(async () => {
    const { job } = await write<{ job: { id: string } }>('ScheduleService/TriggerSchedule', { name });
    go(address('job', { id: job.id }));
    return `The schedule ${name} has enqueued this job.`;
  });

const create = () =>
  ask({
    title: 'A schedule',
    button: 'Create it',
    fields: [
      { name: 'name', label: 'Name' },
      { name: 'kind', label: 'Kind of its jobs' },
      { name: 'cron', label: 'When', hint: 'Minute, hour, day of the month, month, day of the week: 0 2 * * MON-FRI' },
      { name: 'zone', label: 'By the clocks of', value: 'UTC', hint: 'Such as Europe/Berlin' },
      { name: 'payload', label: 'Payload, JSON', long: true },
    ],
    run: ({ name, kind, cron, zone, payload }) =>
      act(async () => {
        const job = { kind, payload: payload?.trim() ? { json: JSON.parse(payload, exact) } : undefined };
        await write('ScheduleService/CreateSchedule', { schedule: { name, cron, zone, job } });
        go(address('schedule', { name }));
        return `The schedule ${name} is there.`;
      }),
  });

const remove = (name: string) =>
  ask({
    title: `Delete the schedule ${name}?`,
    text: 'Its jobs go on.',
    button: 'Delete it',
    run: async () => {
      const done = await change('ScheduleService/DeleteSchedule', { name }, `The schedule ${name} is gone.`);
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
        { head: 'Clocks of its zone', cell: (instant) => <span class="id">{instant.local?.replace('T', ' ')}</span> },
        { head: 'From now', cell: (instant) => ago(instant.at), n: true },
      ]}
    />
  ) : (
    <Empty title="Never">There is no such instant, or it has passed.</Empty>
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
    <Card title="Try a pattern" note="nothing is created">
      <div class="filters">
        {field('cron', 'Minute, hour, day of the month, month, day of the week')}
        {field('zone', 'Time zone')}
        {!open && <button type="button" onClick={() => setOpen(true)}>Show its next instants</button>}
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
                            </>
                          ),
                        },
                        { head: 'Next', cell: next, n: true },
                        { head: 'Times', cell: (schedule) => <span class="id">{times(schedule)}</span>, wide: true },
                        { head: 'Zone', cell: (schedule) => schedule.zone || 'UTC', wide: true },
                        { head: 'Kind', cell: (schedule) => schedule.job?.kind, wide: true },
                        { head: 'Not ended', cell: (schedule) => count(schedule.live?.length), n: true, wide: true },
                        { head: '', cell: (schedule) => <span class="buttons"><Change schedule={schedule} /></span>, n: true },
                      ]}
                    />
                  )}
                </Long>
                {more && <p class="foot">The first {count(MOST)} by name. <code>muster schedule list</code> shows all.</p>}
              </>
            ) : (
              <Empty title="No schedules">A schedule enqueues a job again and again, such as every night at two.</Empty>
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
  OUTCOME_MISSED: ['bad', 'Nobody could run it in time, and it was not to run late.'],
  OUTCOME_OVERLAPPED: ['warn', 'An earlier run had not ended.'],
  OUTCOME_REPLACED: ['warn', 'It waited for an earlier run, and a later tick took its place.'],
  OUTCOME_PAUSED: ['calm', 'The schedule was paused.'],
  OUTCOME_REFUSED: ['bad', 'Its job was refused.'],
};

const CAUSES: Record<string, string> = { CAUSE_TRIGGER: 'by hand', CAUSE_BACKFILL: 'run again' };

/** Without the milliseconds of one that has none. */
const second = (at: string): string => clock(at).replace(/\.000$/, '');

const Became = ({ tick }: { tick: ScheduleTick }) => {
  const [tone, why] = OUTCOMES[tick.outcome ?? ''] ?? ['calm', ''];
  if (tick.jobId) {
    return (
      <>
        {tick.jobState ? <State of={tick.jobState} /> : <Pill tone="calm">left the history</Pill>} <JobLink id={tick.jobId} />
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
  ['Times', <span class="id">{times(schedule)}</span>],
  ['Zone', schedule.zone || 'UTC'],
  ['Not before', clock(schedule.startsAt)],
  ['Until', clock(schedule.endsAt)],
  ['Later by up to', schedule.jitter && span(millis(schedule.jitter))],
  ['Not on days of', schedule.except?.join(', ')],
  ['If the last run goes on', plain(schedule.overlap) || 'skip'],
  ['Missed ticks', catchUp(schedule)],
  ['Kind', <To page="jobs" query={{ kind: schedule.job?.kind }}>{schedule.job?.kind}</To>],
  ['Queue', schedule.job?.queue ?? 'default'],
  ['Created', clock(schedule.createdAt)],
];

const catchUp = ({ catchUp }: Schedule): string => {
  if (catchUp?.policy === 'POLICY_NONE') return 'do not run';
  if (catchUp?.policy === 'POLICY_ALL') return `the last ${count(catchUp.max)} run late`;
  return `the last one runs late${catchUp?.within ? `, for ${span(millis(catchUp.within))}` : ''}`;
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
            {schedule.paused && <p class="aside warn"><b>It is paused.</b> {schedule.note ? `“${schedule.note}”` : 'Nobody said why.'}</p>}
            <div class="two">
              <div class="column">
                <Card title="Last ticks" note="the latest first">
                  {schedule.ticks?.length ? (
                    <Table
                      rows={schedule.ticks}
                      id={(tick) => `${tick.instant} ${tick.decidedAt} ${tick.jobId}`}
                      columns={[
                        { head: 'For', cell: (tick) => <>{second(tick.instant)}{tick.last && tick.last !== tick.instant && ` to ${second(tick.last)}`} <span class="faint">{CAUSES[tick.cause ?? '']}</span></> },
                        { head: 'What became of it', cell: (tick) => <Became tick={tick} /> },
                      ]}
                    />
                  ) : (
                    <Empty title="None yet">{schedule.next ? `The first one comes ${ago(schedule.next)}.` : ''}</Empty>
                  )}
                </Card>
                {(schedule.live?.length || schedule.waiting) && (
                  <Card title="Not ended" note={schedule.waiting ? `${counted(schedule.waiting, 'run')} wait for it` : ''}>
                    <ul class="plain">{schedule.live?.map((id) => <li key={id}><JobLink id={id} /></li>)}</ul>
                  </Card>
                )}
              </div>
              <div class="column">
                <Card title={schedule.paused ? 'It would run next' : 'Runs next'} note={next(schedule)}>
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
