// Pages that follow what happens, quietly: no requests while nobody looks, fewer when the node is slow.

import { signal } from '@preact/signals';
import { useCallback, useEffect, useRef, useState } from 'preact/hooks';
import type { CallError } from './refusal';
import { tenant } from './route';

/** Between two answers. */
const PAUSE = 2000;
/** At most a twentieth of the time is spent on asking. */
const REST = 20;
const PAUSE_MAX = 60_000;

export interface Live<T> {
  value?: T;
  error?: Error;
  /** Asks again at once. */
  again: () => void;
}

/** Counts changes made on these pages: whatever is shown is asked for again. */
export const changes = signal(0);

export const changed = (): void => {
  changes.value += 1;
};

const seen = (): Promise<void> =>
  new Promise((resolve) => {
    const look = () => {
      if (document.hidden) return;
      document.removeEventListener('visibilitychange', look);
      resolve();
    };
    document.addEventListener('visibilitychange', look);
    look();
  });

/**
 * What `ask` answers, kept up to date. `what` names it: another name, and the old answer is forgotten. `held`: it stays as it is, but for
 * changes made on these pages.
 */
export const useLive = <T>(what: string, ask: () => Promise<T>, { pause = PAUSE, held = false } = {}): Live<T> => {
  const name = `${what} ${tenant.value}`;
  const [state, setState] = useState<{ name: string; value?: T; error?: Error }>({ name });
  const wake = useRef<() => void>(() => undefined);
  const latest = useRef({ ask, held });
  latest.current = { ask, held };
  useEffect(() => {
    let over = false;
    let wanted = false;
    let endRest = () => {};
    wake.current = () => {
      wanted = true;
      endRest();
    };
    let before = 0;
    /** Answers how long to rest. */
    const once = async (): Promise<number> => {
      const began = performance.now();
      try {
        const value = await latest.current.ask();
        if (!over) setState({ name, value });
      } catch (error) {
        if (!over) setState((old) => ({ name, value: old.name === name ? old.value : undefined, error: error as Error }));
        // Each denied call leaves a record in the audit log.
        return (error as CallError).code === 'permission_denied' ? PAUSE_MAX : PAUSE;
      }
      // One slow answer, as during an election, makes no slow node.
      const took = performance.now() - began;
      const usual = Math.min(took, before);
      before = took;
      return Math.max(pause, Math.min(usual * REST, PAUSE_MAX));
    };
    const run = async () => {
      for (await seen(); !over; await seen()) {
        const isDue = wanted || !latest.current.held;
        wanted = false;
        const rest = isDue ? await once() : pause;
        if (wanted) continue;
        await new Promise<void>((resolve) => {
          endRest = resolve;
          setTimeout(resolve, rest);
        });
      }
    };
    // It is told once at the beginning, too.
    const leave = changes.subscribe(wake.current);
    void run();
    return () => {
      over = true;
      leave();
    };
  }, [name, pause]);
  const again = useCallback(() => wake.current(), []);
  return state.name === name ? { ...state, again } : { again };
};
