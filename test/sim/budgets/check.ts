import { checkConcurrency, checkRates, checkTurns } from './budget-rules.js';
import type { Notes } from './notes.js';
import { checkCallOrder, checkOrder, checkOverlap } from './order-rules.js';
import { checkOutput } from './output-rules.js';
import { checkBatches, checkResults } from './result-rules.js';
import { checkThrottles } from './throttle-rules.js';

export interface CheckOptions {
  /** False if wall clocks have jumped. Rates and throttles follow the broker's clock, and aren't checked then. */
  readonly areClocksRight: boolean;
  /** See throttle-rules.ts. */
  readonly recallMs: number;
}

/** Yields the rules that a finished load has broken. */
export function* brokenRules(notes: Notes, { areClocksRight, recallMs }: CheckOptions): Generator<string> {
  const checks = [checkOrder, checkCallOrder, checkOverlap, checkConcurrency, checkTurns, checkBatches, checkResults];
  for (const check of [...checks, checkOutput]) yield* check(notes);
  if (!areClocksRight) return;
  yield* checkRates(notes);
  yield* checkThrottles(notes, recallMs);
}

/** How often the interesting cases occurred. */
export function countsOf(notes: Notes): Record<string, number> {
  const ends = [...notes.ends.values()];
  const tries = notes.works.filter(({ call }) => call.task.stepUses !== undefined);
  const inPython = tries.filter(({ call }) => call.task.processor === 'python');
  return {
    starts: notes.calls.length,
    'ordered starts': notes.calls.filter(({ task }) => task.ordered).length,
    'replaced runs': ends.filter(({ run, state }) => state === 'CANCELLED' && notes.tasks.get(run)?.overlap).length,
    skips: notes.of('submitted').length - notes.created.length,
    'paid tries': tries.length,
    ...(inPython.length > 0 && { 'of them in Python': inPython.length }),
    'stored throttles': notes.of('throttle stored').length,
    'batches of several': notes.of('batch').filter(({ runs }) => runs.length > 1).length,
    'values of output': notes.of('output').length,
    'discards of output': notes.of('output').filter(({ value }) => value === undefined).length,
    'interrupted runs': ends.filter(({ interruptions }) => interruptions > 0).length,
  };
}
