// Lines over time, with a scale. The pointer and the arrow keys choose a step, whose values the legend shows.

import { useState } from 'preact/hooks';
import { formatTime } from './time';
import type { Time } from './types';

export interface Series {
  name: string;
  tone: string;
  values: number[];
  /** What the legend says while no step is chosen. */
  whole: string;
}

const hour = (at: Time | undefined): string => formatTime(at, 'minute');

/** The next round number whose half is one too. */
const ceiling = (value: number): number => {
  const unit = 10 ** Math.floor(Math.log10(Math.max(value, 1)));
  return unit * ([1.2, 1.6, 2, 3, 4, 5, 6, 8].find((times) => times * unit >= value && (times * unit) % 2 === 0) ?? 10);
};

/** `past`: the period does not extend to the present. `most`: the scale does not exceed this value. */
export const Chart = ({ times, series, show, past, most = Infinity }: { times: Time[]; series: Series[]; show: (value: number) => string; past?: boolean; most?: number }) => {
  const [wanted, choose] = useState<number | undefined>(undefined);
  const last = times.length - 1;
  const chosen = wanted === undefined ? undefined : Math.max(0, Math.min(last, wanted));
  const top = Math.min(most, ceiling(Math.max(...series.flatMap((one) => one.values))));
  const line = (values: number[], from: number, to: number) => values.slice(from, to).map((value, at) => `${from + at},${(100 - (100 * value) / top).toFixed(1)}`).join('L');
  const point = (event: PointerEvent) => {
    const { left, width } = (event.currentTarget as Element).getBoundingClientRect();
    choose(Math.round(((event.clientX - left) / width) * last));
  };
  const press = ({ key }: KeyboardEvent) => {
    const by = { ArrowLeft: -1, ArrowRight: 1 }[key];
    if (by) choose((chosen ?? last) + by);
  };
  const leave = () => choose(undefined);
  return (
    <div class="chart">
      <p class="legend">
        {series.map((one) => (
          <span key={one.name}><i class={`dot ${one.tone}`} /> {one.name} <b>{chosen === undefined ? one.whole : show(one.values[chosen] ?? 0)}</b></span>
        ))}
        {chosen !== undefined && <span>at {hour(times[chosen])}{chosen === last && !past && ' (in progress)'}</span>}
      </p>
      <small class="scale"><span>{show(top)}</span><span>{show(top / 2)}</span><span>0</span></small>
      <div role="img" aria-label={series.map((one) => `${one.name}: ${one.whole}`).join(', ')} tabIndex={0} onPointerMove={point} onPointerLeave={leave} onKeyDown={press} onBlur={leave}>
        <svg class="trend" viewBox={`0 0 ${last} 100`} preserveAspectRatio="none">
          <path class="rule" d={`M0,0H${last}M0,50H${last}M0,100H${last}${chosen === undefined ? '' : `M${chosen},0V100`}`} />
          {series.map(({ name, tone, values }, at) => values.some(Boolean) && (
            <g key={name} class={tone}>
              {at === 0 && <path class="area" d={`M0,100L${line(values, 0, last)}V100Z`} />}
              <path class="line" d={`M${line(values, 0, last)}`} />
              <path class="line open" d={`M${line(values, last - 1, last + 1)}`} />
            </g>
          ))}
        </svg>
      </div>
      <small class="times"><span>{hour(times[0])}</span><span class="wide">{hour(times[Math.round(last / 2)])}</span><span>{past ? hour(times[last]) : 'now'}</span></small>
    </div>
  );
};
