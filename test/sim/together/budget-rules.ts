/** Checkers of what budgets promise besides their limits. Each yields the broken rules. */
import { offsetOf } from '../budgets/notes.js';
import { described, type Known, type Ledger } from './ledger.js';
import { type App, correctionMax } from './recipes.js';

/** How many runs of a flood may get their leases while another tenant's run waits. */
const passingMax = 4;

/** A tenant's backlog doesn't starve another tenant, although each of its runs has a key of its own. */
export function* checkTurns(ledger: Ledger): Generator<string> {
  const call = ledger.calls.find(({ tenant }) => tenant === 'modest');
  if (call?.run.created === undefined || !ledger.isCalm(call.run.created.fromMs, call.atMs)) return;
  const passing = ledger.calls.filter(
    ({ tenant, lease }) => tenant === 'flooding' && lease > offsetOf(call.run.id) && lease < call.lease,
  );
  if (passing.length > passingMax) yield `tenants' turns: ${passing.length} runs have passed ${described(call)}`;
}

/** The throttle of one tenant holds back no other. */
export function* checkNeighbours(ledger: Ledger): Generator<string> {
  const throttle = ledger.throttles.find(({ call }) => call.tenant === 'throttled');
  const call = ledger.calls.find(({ tenant }) => tenant === 'neighbour');
  if (throttle && call && call.atMs > throttle.toMs && ledger.isCalm(throttle.call.atMs, call.atMs))
    yield `neighbours: ${described(call)} has waited for the throttle of ${throttle.call.run}`;
}

/** To wait for a payment spends no attempt, and doesn't count as the loss of a worker. */
export function* checkWaiting(ledger: Ledger): Generator<string> {
  for (const run of ledger.runs.filter((each) => each.has('step uses') || each.has('batch uses'))) {
    const { view, calls, did, seenMs, settings } = run;
    if (view === undefined || calls.length === 0 || !ledger.isCalm(Math.min(seenMs, calls[0]!.atMs) - 1_000)) continue;
    // A short timeout ends attempts that work, and a cancel ends one too.
    if (did.has('fail') || settings.timeoutMs! < 1_000 || view.state === 'CANCELLED') continue;
    if (calls.some(({ attempt }) => attempt > 1) || view.lost > 0) yield `waiting: ${run} has spent an attempt`;
  }
}

/** The least and the most that the app can have spent of the budget `meter`. A fault can waste a payment. */
export function paidRange(ledger: Ledger, app: App): [least: number, most: number] {
  if (ledger.has('wrong clocks')) return [0, Number.POSITIVE_INFINITY];
  let [least, most] = [0, ledger.isCalm() ? 0 : Number.POSITIVE_INFINITY];
  for (const call of [...ledger.calls, ...ledger.payments].filter(({ run }) => run.recipe!.app === app)) {
    const { meter = 0 } = call.uses;
    const total = call.used?.totals.meter ?? meter;
    // A correction that wasn't confirmed may or may not count.
    const costs = call.used?.isStored ? [total] : [meter, total];
    if (call.isStart) least += Math.min(...costs);
    if (!('askedMs' in call) && mayPayAgain(ledger, call.run)) most += correctionMax * meter;
    else if (call.isStart) most += Math.max(...costs);
  }
  return [least, most];
}

/** A flow pays again when it begins to undo its work, and after its own throttle. Its attempt keeps its number. */
function mayPayAgain({ throttles }: Ledger, run: Known): boolean {
  return (
    run.has('steps') &&
    (run.view?.state === 'CANCELLED' || run.did.has('undo') || throttles.some(({ call }) => call.run === run))
  );
}
