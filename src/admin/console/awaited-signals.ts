import type { AwaitedSignal, TimelineStep } from './generated/api.js';

export type Awaited = Pick<AwaitedSignal, 'name' | 'about'>;

/** The signals that the open waits take. */
export function awaitedSignals(steps: readonly TimelineStep[]): Awaited[] {
  const waits = steps.filter(({ kind }) => kind === 'waitFor');
  const names = new Set(waits.map(({ name }) => name));
  // The first wait for a signal has its name, and later ones add a number.
  const signalOf = (wait: string): string => [wait.replace(/ #\d+$/, ''), wait].find((name) => names.has(name))!;
  return waits.flatMap(({ state, name, signals = [signalOf(name)], about }) =>
    state === 'waiting' ? signals.map((each) => ({ name: each, ...(about && { about }) })) : [],
  );
}
