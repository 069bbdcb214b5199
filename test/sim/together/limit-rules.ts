/** Checkers of pauses, throttles, and the limits of keys, budgets, apps and jobs. Each yields the broken rules. */
import { isDeepStrictEqual } from 'node:util';
import { concurrent, offsetOf, roundingMs, shardOf } from '../budgets/notes.js';
import { type Call, type Control, described, type Ledger } from './ledger.js';
import { apps, budgets } from './recipes.js';

/** Without faults, a throttle reaches all workers within this time. */
const recallMs = 600;

/** The limits that hold all the time. One of a key counts at least the runs that have this limit, or a lower concurrency. */
function* lastingLimits({ recipes }: Ledger): Generator<Omit<Control, 'fromMs' | 'toMs'>> {
  for (const { app, settings } of recipes.values()) {
    const { key, concurrency, rate } = settings;
    const name = `the key ${key} of ${app}`;
    const isOfKey = ({ run }: Call) => run.recipe!.app === app && run.settings.key === key;
    if (concurrency)
      yield {
        name,
        limits: { concurrency },
        costOf: (call) => +(isOfKey(call) && call.run.settings.concurrency! <= concurrency),
      };
    if (rate)
      yield {
        name,
        limits: { rate },
        costOf: (call) => +(isOfKey(call) && isDeepStrictEqual(call.run.settings.rate, rate)),
      };
  }
  for (const app of apps) {
    for (const [budget, limits] of Object.entries(budgets)) {
      const costOf = ({ run, isSummary }: Call) =>
        (run.recipe!.app === app && !isSummary && run.settings.uses?.[budget]) || 0;
      yield { name: `the budget ${budget} of ${app}`, limits, costOf };
    }
  }
}

export function* checkLimits(ledger: Ledger): Generator<string> {
  const lasting = Array.from(lastingLimits(ledger), (each) => ({ ...each, fromMs: 0, toMs: ledger.nowMs }));
  for (const { name, limits, costOf, fromMs, toMs } of [...lasting, ...ledger.controls]) {
    const { concurrency = Number.POSITIVE_INFINITY, rate } = limits;
    const sumOf = (calls: readonly Call[]): number => calls.reduce((sum, call) => sum + costOf(call), 0);
    // A pause stops steps too. Other new limits concern only the calls that begin under them.
    const works = ledger.works.filter(
      (work) =>
        costOf(work.call) > 0 && (concurrency === 0 ? work.fromMs : work.call.atMs) > fromMs && work.fromMs < toMs,
    );
    for (const open of concurrent(works)) {
      const calls = open.map(({ call }) => call);
      if (sumOf(calls) > concurrency)
        yield `concurrency: ${name} allows ${concurrency}: ${calls.map(described).join(', ')}`;
    }
    if (rate === undefined || ledger.has('wrong clocks')) continue;
    // A rate counts leases, and a start can come any time after its lease. These leases were certainly within one period.
    const starts = ledger.calls
      .filter((call) => call.isStart && costOf(call) > 0 && call.atMs < toMs)
      .map((call) => ({ call, afterMs: leasedAfterMs(ledger, call) }));
    for (const { afterMs: beginMs } of starts.filter(({ afterMs }) => afterMs > fromMs)) {
      const calls = starts.flatMap(({ call, afterMs }) =>
        afterMs >= beginMs && call.atMs < beginMs + rate.perMs - roundingMs ? [call] : [],
      );
      if (sumOf(calls) > rate.count)
        yield `rate: ${name} allows ${rate.count} in ${rate.perMs} ms: ${calls.map(described).join(', ')}`;
    }
  }
}

/** A time before the call's lease was stored. Run ids and lease tokens are offsets in one log. */
function leasedAfterMs({ runs }: Ledger, { run, lease }: Call): number {
  const earlier = runs.filter(({ id }) => shardOf(id) === shardOf(run.id) && offsetOf(id) < lease);
  return Math.max(...earlier.map((each) => (each.has('debounce') || each.replayOf ? 0 : (each.created?.fromMs ?? 0))));
}

/** A throttle holds back the runs with the thrower's key, or else with its processor. */
export function* checkThrottles(ledger: Ledger): Generator<string> {
  for (const { call: thrower, fromMs, toMs } of ledger.throttles) {
    if (!ledger.isCalm(thrower.atMs, toMs)) continue;
    const { key, processor } = thrower.run.settings;
    const isHeld = ({ run, isSummary }: Call): boolean =>
      run.recipe!.app === thrower.run.recipe!.app &&
      (key === undefined ? run.settings.processor === processor && !isSummary : run.settings.key === key);
    // `retryNow` ends the throttles that hold its run.
    if (ledger.calls.some((call) => isHeld(call) && call.run.actions.includes('retryNow'))) continue;
    const late = ledger.calls.find(
      (call) => isHeld(call) && call.atMs > fromMs + recallMs && call.atMs < toMs - roundingMs,
    );
    if (late !== undefined)
      yield `throttles: ${described(late)} is in that of ${thrower.run} from ${fromMs.toFixed(0)} ms`;
  }
}
