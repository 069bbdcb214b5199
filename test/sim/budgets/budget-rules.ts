/** Checkers of budgets. Each yields the broken rules. */
import { type Call, concurrent, described, groupBy, type Notes, offsetOf, roundingMs, type Work } from './notes.js';
import { budgets } from './tasks.js';

const allBudgets = Object.values(budgets).flatMap((ofApp) => Object.entries(ofApp));

/**
 * So many cheap runs may pass a rare one: those that were admitted before it came, and one for each turn of the big key.
 * That is half of a flood.
 */
const passingMax = 18;

const costOf = ({ task }: Call, budget: string): number => task.uses?.[budget] ?? 0;

const stepCostOf = ({ task }: Call, budget: string): number => task.stepUses?.[budget] ?? 0;

/** Divides the items of a budget with `per` by their tenants. */
function byAccount<T extends { readonly call: Call }>(items: readonly T[], per: string | undefined): Iterable<T[]> {
  return groupBy(items, ({ call }) => (per === undefined ? '' : call.task.labels!.tenant)).values();
}

/** The costs of the runs and steps that work at one moment don't exceed `concurrency`. */
export function* checkConcurrency(notes: Notes): Generator<string> {
  for (const [name, { concurrency, per }] of allBudgets) {
    if (concurrency === undefined) continue;
    const heldBy = ({ call }: Work): number => costOf(call, name) + stepCostOf(call, name);
    for (const works of byAccount(notes.works.filter(heldBy), per)) {
      for (const open of concurrent(works)) {
        const sum = open.reduce((sum, work) => sum + heldBy(work), 0);
        if (sum > concurrency)
          yield `concurrency: ${sum} of ${concurrency} in ${name}: ${open.map(({ call }) => described(call)).join(', ')}`;
      }
    }
  }
}

/**
 * The costs of the attempts and tries in any period don't exceed `rate`. A start can come any time after its lease or its
 * payment. So this adds up those that were certainly granted within one period, and needs no grace.
 */
export function* checkRates(notes: Notes): Generator<string> {
  for (const [name, { rate, per }] of allBudgets) {
    if (rate === undefined) continue;
    for (const spendings of byAccount(spendingsOf(notes, name), per)) {
      for (const [i, first] of spendings.entries()) {
        const endMs = first.afterMs + rate.perMs - roundingMs;
        const period = spendings.slice(i).filter(({ beforeMs }) => beforeMs < endMs);
        const sum = period.reduce((sum, { cost }) => sum + cost, 0);
        if (sum > rate.count)
          yield `rate: ${sum} of ${rate.count} in ${name}, from ${described(first.call)} to ${described(period.at(-1)!.call)}`;
      }
    }
  }
}

/** A cost that was granted between two times. */
interface Spending {
  readonly call: Call;
  readonly cost: number;
  readonly afterMs: number;
  readonly beforeMs: number;
}

/** Sorted by `afterMs`. A later call in an attempt with steps may be a resumption, which is free. */
function spendingsOf(notes: Notes, budget: string): Spending[] {
  const calls = notes.calls.filter((call) => costOf(call, budget) > 0).sort((a, b) => a.lease - b.lease);
  const starts = [...groupBy(calls, ({ run, attempt }) => `${run} ${attempt}`).values()]
    .flatMap((ofAttempt) =>
      ofAttempt[0]!.task.wait || ofAttempt[0]!.task.stepUses ? ofAttempt.slice(0, 1) : ofAttempt,
    )
    .sort((a, b) => a.lease - b.lease);
  // A lease was stored before the start of each later one, because they are all in the home shard.
  const ofRuns = starts.map((call, i) => ({
    ...{ call, cost: costOf(call, budget), afterMs: notes.leasedAfterMs(call) },
    beforeMs: Math.min(...starts.slice(i).map(({ atMs }) => atMs)),
  }));
  const tries = notes.works.filter(({ call }) => stepCostOf(call, budget) > 0);
  const ofSteps = tries.map(({ call, fromMs }, i) => ({
    ...{ call, cost: stepCostOf(call, budget), beforeMs: fromMs },
    afterMs: tries.slice(0, i).findLast((each) => each.call === call)?.toMs ?? notes.leasedAfterMs(call),
  }));
  return [...ofRuns, ...ofSteps].sort((a, b) => a.afterMs - b.afterMs);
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
