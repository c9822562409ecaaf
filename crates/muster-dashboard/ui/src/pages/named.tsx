// One queue or one kind: how it stands, what it gives to its jobs, and these.

import type { ComponentChildren } from 'preact';
import { Pause } from '../actions';
import { readFresh } from '../api';
import { KindDebug } from '../debug';
import { Defaults, PatternDefaults } from '../defaults';
import { Why } from '../explain';
import { capital, count, LIVE } from '../format';
import { useLive } from '../live';
import { Card, Empty, type Fact, Facts, Pill, Shown, Title, To } from '../parts';
import { PausedBy } from '../pauses';
import { ActiveRollouts } from '../rollout-status';
import { param } from '../route';
import { ScalingAdvice } from '../scaling';
import { ActivityCharts, PeriodChoice } from '../statistics';
import type { LimitState, Queue } from '../types';
import { JobList } from './jobs';
import { allows, sharedLimiters } from './limits';

export const Named = <T extends Queue>({ what, facts, children }: { what: 'queue' | 'kind'; facts: (of: T) => Fact[]; children?: ComponentChildren }) => {
  const name = param('name');
  const own = { [what]: name };
  const live = useLive(`${what} ${name}`, async () => (await readFresh<Record<typeof what, T>>(`${capital(what)}Service/Get${capital(what)}`, own))[what]);
  const limit = useLive(`limit ${name}`, () => readFresh<LimitState>('LimitService/ExplainLimit', { level: `LIMIT_LEVEL_${what.toUpperCase()}`, name }), { pause: 10_000 });
  const rule = limit.value?.rules?.[0];
  const shared = sharedLimiters(limit.value).flatMap(({ rules }) => rules?.[0] ?? []);
  return (
    <>
      <div class="crumbs"><To page={`${what}s`}>{capital(what)}s</To></div>
      <Title side={live.value && <>{what === 'kind' && <KindDebug kind={name} />}<Pause what={what} of={live.value} /></>}>{name} {live.value?.paused && <Pill tone="warn">paused</Pill>}</Title>
      <Shown live={live}>
        {(now) => (
          <div class="two even level">
            <Card title="Status">
              <Facts
                of={[
                  ['Pause reason', now.paused && <>{now.note ? `“${now.note}”` : 'No reason was given.'}<PausedBy target={what} name={name} /></>],
                  ['Wait reason', now.available && <Why {...own} />],
                  ...LIVE.map((state): Fact => [capital(state), now[state] && <To page="jobs" query={{ ...own, state }}>{count(now[state])}</To>]),
                  ...facts(now),
                  ['Limit', limit.value && (rule ? <To page="limit" query={{ level: what, name }}>{allows(rule)}</To> : !shared.length && 'none')],
                  ['Shared limit', shared.length && <To page="limit" query={{ level: what, name }}>{shared.map(allows).join('; ')}</To>],
                ]}
              />
            </Card>
            <div class="column">
              <ScalingAdvice {...own} />
              <Defaults what={what} name={name} of={now.defaults} />
              <PatternDefaults what={what} name={name} />
            </div>
          </div>
        )}
      </Shown>
      <ActiveRollouts {...own} />
      {children}
      <PeriodChoice />
      <ActivityCharts {...own} />
      <Card title="Jobs" note={<To page="jobs" query={own}>Filter jobs</To>}>
        <JobList request={own} none={<Empty title="No jobs" />} />
      </Card>
    </>
  );
};
