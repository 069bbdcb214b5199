import { setTimeout as elapse } from 'node:timers/promises';

/** Calls `act` at a fixed rate, whether earlier calls have ended or not. Resolves when all have ended. */
export async function steadyLoad(perSecond: number, seconds: number, act: () => Promise<unknown>): Promise<void> {
  const startMs = performance.now();
  const calls: Promise<unknown>[] = [];
  const errors: unknown[] = [];
  for (let i = 0; i < perSecond * seconds && errors.length === 0; i++) {
    const aheadMs = startMs + (i * 1_000) / perSecond - performance.now();
    if (aheadMs > 0) await elapse(aheadMs);
    calls.push(act().catch((error: unknown) => errors.push(error)));
  }
  await Promise.all(calls);
  if (errors.length > 0) throw errors[0];
}

export function percentile(values: readonly number[], percent: number): number {
  return values.toSorted((a, b) => a - b)[Math.floor((values.length * percent) / 100)]!;
}
