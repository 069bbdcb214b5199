/** Checkers of budgets. Each yields the broken rules. */
import { type Call, concurrent, described, groupBy, type Notes, offsetOf, roundingMs } from './notes.js';
import { budgets } from './tasks.js';

const allBudgets = Object.values(budgets).flatMap((ofApp) => Object.entries(ofApp));

/**
 * So many cheap runs may pass a rare one: those that were admitted before it came, and one for each turn of the big key.
 * That is half of a flood.
 */
const passingMax = 18;

const costOf = ({ task }: Call, budget: string): number => task.uses?.[budget] ?? 0;

/** The costs of the runs that work at one moment don't exceed `concurrency`. */
export function* checkConcurrency(notes: Notes): Generator<string> {
  for (const [name, { concurrency }] of allBudgets) {
    if (concurrency === undefined) continue;
    for (const open of concurrent(notes.works.filter(({ call }) => costOf(call, name) > 0))) {
      const sum = open.reduce((sum, { call }) => sum + costOf(call, name), 0);
      if (sum > concurrency)
        yield `concurrency: ${sum} of ${concurrency} in ${name}: ${open.map(({ call }) => described(call)).join(', ')}`;
    }
  }
}

/**
 * The costs of the attempts in any period don't exceed `rate`. A rate counts leases, and a start can come any time after
 * its lease. So this adds up the attempts whose leases were certainly stored within one period, and needs no grace.
 */
export function* checkRates(notes: Notes): Generator<string> {
  for (const [name, { rate }] of allBudgets) {
    if (rate === undefined) continue;
    const paying = payingCalls(notes, name);
    for (const [i, first] of paying.entries()) {
      const endMs = notes.leasedAfterMs(first) + rate.perMs - roundingMs;
      const period = paying.slice(i, paying.findLastIndex(({ atMs }) => atMs < endMs) + 1);
      const sum = period.reduce((sum, call) => sum + costOf(call, name), 0);
      if (sum > rate.count)
        yield `rate: ${sum} of ${rate.count} in ${name}, from ${described(first)} to ${described(period.at(-1)!)}`;
    }
  }
}

/** In the order of their leases. A later call in an attempt with steps may be a resumption, which is free. */
function payingCalls(notes: Notes, budget: string): Call[] {
  const calls = notes.calls.filter((call) => costOf(call, budget) > 0);
  return [...groupBy(calls, ({ run, attempt }) => `${run} ${attempt}`).values()]
    .flatMap((ofAttempt) => (ofAttempt[0]!.task.wait === undefined ? ofAttempt : ofAttempt.slice(0, 1)))
    .sort((a, b) => a.lease - b.lease);
}

/**
 * A flood doesn't starve a rare run. While a run with two budgets waits for one of them, the other may serve its flood.
 * Starts during faults don't count, because the rare run may then have a lease at a worker that is gone.
 */
export function* checkTurns(notes: Notes): Generator<string> {
  const flood = notes.calls.filter(({ task, atMs }) => task.role === 'flood' && notes.isCalm(atMs, atMs));
  for (const { run, task } of notes.created.filter(({ task }) => task.role === 'rare')) {
    const call = notes.calls.find((each) => each.run === run);
    if (call === undefined) continue;
    const passing = flood.filter(({ lease }) => lease > offsetOf(run) && lease < call.lease);
    const counts = Object.keys(task.uses!).map((name) => passing.filter((each) => costOf(each, name) > 0).length);
    if (Math.min(...counts) > passingMax) yield `starving: ${counts.join(' and ')} runs have passed ${described(call)}`;
  }
}
