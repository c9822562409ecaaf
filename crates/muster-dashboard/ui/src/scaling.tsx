// Shows how many workers a queue or kind needs.

import type { JSX } from 'preact';
import { readFresh } from './api';
import { count, counted, millis, number, rate, span } from './format';
import { useLive } from './live';
import { Card, Choice, Facts, Shown } from './parts';
import { param } from './route';
import type { GetScalingAdviceResponse } from './types';

const TARGET_WAITS = { '5s': '5 s', '30s': '30 s', '300s': '5 min', '3600s': '1 h' };

export const ScalingAdvice = (selection: { queue?: string; kind?: string }): JSX.Element => {
  const request = { ...selection, targetWait: param('target') || '30s' };
  const live = useLive(`advice ${JSON.stringify(request)}`, () => readFresh<GetScalingAdviceResponse>('MonitoringService/GetScalingAdvice', request), { pause: 5000 });
  return (
    <Card title="Scaling advice" note={<>Target wait <Choice name="target" chosen={request.targetWait} options={TARGET_WAITS} /></>}>
      <Shown live={live}>
        {(advice) => (
          <Facts
            of={[
              ['Workers needed', <><b>{count(advice.workers)}</b> with {counted(advice.slotsPerWorker, 'slot')} each</>],
              ['Slots needed', `${count(advice.slots)} (${counted(advice.running, 'job')} running now)`],
              ['Based on', `${rate(number(advice.arrivalRate))} attempts per second, a backlog of ${counted(advice.backlog, 'job')}, and ${advice.meanRun ? `a mean run time of ${span(millis(advice.meanRun))}` : 'an unknown run time'}`],
              ['Reduced', advice.limited && 'A pause or a limit would keep additional workers idle'],
            ]}
          />
        )}
      </Shown>
    </Card>
  );
};
