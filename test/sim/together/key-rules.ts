/** Checkers of the rules between the runs of a key or a job. Each yields the broken rules. */
import { worldEpochMs } from '../../../src/runtime/sim/sim-clock.js';
import { concurrent, groupBy } from '../budgets/notes.js';
import type { Feature } from './features.js';
import { described, type Known, type Ledger } from './ledger.js';

const shareKey = (a: Known, b: Known): boolean =>
  a.settings.key !== undefined && a.settings.key === b.settings.key && a.recipe!.app === b.recipe!.app;

/** True if the run may use the place that one of its callers has on its key, whatever its own limit is. */
export function mayBorrow(run: Known): boolean {
  return run.path.some(
    ({ above, isPart }) =>
      !isPart &&
      above?.recipe !== undefined &&
      shareKey(run, above) &&
      (above.settings.concurrency ?? above.settings.rate) !== undefined,
  );
}

/** True if the `overlap` of one of the runs would concern the other. */
export function areRivals(a: Known, b: Known): boolean {
  return shareKey(a, b) && a.settings.processor === b.settings.processor && !a.has('jobs') && !b.has('jobs');
}

/** True if order, debounce or `overlap` makes the later run wait for the end of the earlier one. */
export function isBehind(later: Known, earlier: Known): boolean {
  // A parent has the place for its parts.
  if (!earlier.isBefore(later) || earlier.isPart) return false;
  if (later.has('ordered') && earlier.has('ordered') && shareKey(later, earlier)) return true;
  if (later.has('debounce') && later.recipe === earlier.recipe) return true;
  return later.settings.overlap !== undefined && areRivals(later, earlier);
}

/**
 * Once a run has started, those that it had to wait for do no more work, and neither do their descendants. The children of
 * a dead letter go on, and a replay is a run of its own.
 */
export function* checkPlaces({ works, runs }: Ledger): Generator<string> {
  for (const { call, what, toMs } of works) {
    const { path } = call.run;
    const free = path.findIndex(
      (run, i) => i > 0 && ((run.isDead && !run.isOverdue) || path[i - 1]!.replayOf !== undefined),
    );
    for (const holder of free < 0 ? path : path.slice(0, free)) {
      const next = runs.find(
        (run) => (run.calls[0]?.atMs ?? toMs) < toMs && isBehind(run, holder) && !path.includes(run),
      );
      if (next !== undefined)
        yield `places: ${described(next.calls[0]!)} is behind ${holder}, but ${call.run} does "${what}" until ${toMs.toFixed(0)} ms`;
    }
  }
}

/**
 * A stopped run keeps its place in a concurrency until its descendants have ended. An ordered dead letter keeps its place
 * while a child executes, is queued or awaits a retry.
 */
export function* checkKeptPlaces(ledger: Ledger): Generator<string> {
  for (const { call, what, toMs } of ledger.has('wrong clocks') ? [] : ledger.works) {
    const [child, holder] = [call.run.whole, call.run.whole.above];
    if (!holder?.hasEnded || holder.isPart || call.run.replayOf || child.replayOf) continue;
    const endedMs = holder.view!.endedMs - worldEpochMs;
    // A replay takes the children over.
    const isReplayed = ledger.runs.some(({ replayOf }) => replayOf === holder);
    const isBusy = !child.has('steps') && !child.has('delayMs') && !isReplayed;
    const mustWait = (run: Known): boolean =>
      holder.isDead && !holder.isOverdue
        ? isBusy && run.has('ordered') && holder.has('ordered') && holder.isBefore(run)
        : run.settings.concurrency === 1 && holder.has('concurrency') && (run.created?.fromMs ?? 0) > endedMs;
    const next = ledger.runs.find(
      (run) =>
        shareKey(run, holder) &&
        run.calls.length > 0 &&
        mustWait(run) &&
        run.calls[0]!.atMs < toMs &&
        !call.run.path.includes(run),
    );
    if (next !== undefined)
      yield `kept places: ${described(next.calls[0]!)} is behind ${holder}, but ${call.run} does "${what}" until ${toMs.toFixed(0)} ms`;
  }
}

/** On a key with one place, no run passes an earlier one of its own tenant. A run that throws a throttle keeps its turn. */
export function* checkPassing(ledger: Ledger): Generator<string> {
  // A replay may resume an attempt, and a parent's only call is its summary.
  const runs = ledger.runs.filter(
    ({ settings, calls, replayOf }) => settings.concurrency === 1 && calls[0]?.isSummary === false && !replayOf,
  );
  // Runs get the place in the order in which they became due. With these features, that isn't the order of their ids.
  const postponing: Feature[] = ['delayMs', 'debounce', 'ordered', 'cancel-previous', 'skip', 'jobs'];
  for (const earlier of runs.filter((run) => !postponing.some((each) => run.has(each)))) {
    const [first, second] = earlier.calls;
    const isThrottled = second?.attempt === first!.attempt && ledger.throttles.some(({ call }) => call === first);
    const turn = isThrottled ? second! : first!;
    if (!ledger.isCalm(earlier.path.at(-1)!.created?.fromMs, turn.atMs)) continue;
    for (const later of runs) {
      if (!shareKey(earlier, later) || later.tenant !== earlier.tenant || !earlier.isBefore(later)) continue;
      if (mayBorrow(later)) continue;
      if (later.seenMs < turn.atMs) ledger.count('pairs in line for one place');
      if (later.calls[0]!.atMs < turn.atMs)
        yield `passing: ${described(later.calls[0]!)} has passed ${described(turn)}`;
    }
  }
}

/** One client's ordered runs get their ids in the order of its calls. */
export function* checkCallOrder({ submits }: Ledger): Generator<string> {
  const runs = submits.flatMap(({ run, isDuplicate }) => (run?.has('ordered') && !isDuplicate ? [run] : []));
  for (const [i, run] of runs.entries()) {
    const passing = runs.slice(i).find((later) => shareKey(run, later) && later.isBefore(run));
    if (passing !== undefined) yield `order of calls: ${passing} was submitted after ${run}`;
  }
}

/** Where the newest submission wins, no replay brings back an older one, and the last update isn't dropped. */
export function* checkNewest(ledger: Ledger): Generator<string> {
  const { runs, submits } = ledger;
  const mayForget = ledger.has('children in another app') && (ledger.has('short memory') || ledger.has('retention'));
  for (const replay of runs.filter(({ replayOf, created }) => replayOf && created)) {
    const replaces = (run: Known, older: Known) =>
      older.origin.isBefore(run.origin) &&
      (older.has('debounce') ? run.recipe === older.recipe : run.has('cancel-previous') && areRivals(run, older));
    // A caller in another app counts only while its shard remembers it.
    const olders = replay.path.filter((run) => !run.isPart && (run === replay || !mayForget));
    const newer = runs.find(
      (run) =>
        !run.isPart &&
        run.view?.state === 'SUCCEEDED' &&
        run.seenMs < replay.created!.fromMs &&
        olders.some((older) => replaces(run, older)),
    );
    if (newer !== undefined) yield `the newest wins: ${replay} was accepted after ${newer}`;
  }
  const updates = submits.filter(({ recipe, isDuplicate }) => recipe.features.has('debounce') && !isDuplicate);
  for (const ofKey of groupBy(updates, ({ recipe }) => recipe.name).values()) {
    const { run, number } = ofKey.at(-1)!;
    if (
      ofKey.every((each) => each.run) &&
      run!.view?.state === 'SUCCEEDED' &&
      run!.calls.at(-1)!.task.number !== number
    )
      yield `the newest wins: ${run} lacks the last update, number ${number}`;
  }
}

/** An idempotency key has one run, with its replays. Only such a key or `skip` makes a duplicate. */
export function* checkDuplicates(ledger: Ledger): Generator<string> {
  const answered = ledger.submits.filter(({ run }) => run !== undefined);
  for (const { run, recipe, number, isDuplicate, idempotencyKey } of answered) {
    const same = ledger.submits.filter((each) => each.number === number);
    if (isDuplicate && same.length === 1 && !recipe.features.has('skip') && ledger.isCalm())
      yield `duplicates: the new submission ${number} has got ${run}`;
    if (idempotencyKey === undefined || recipe.settings.idempotencyMs === 0 || ledger.has('wrong clocks')) continue;
    const other = same.find((each) => each.run && each.run.origin !== run!.origin);
    if (other !== undefined) yield `duplicates: submission ${number} has both ${run} and ${other.run}`;
  }
}

/** Each fire has one run, and the runs of a job don't overlap. The replay of a part doesn't wait for its turn. */
export function* checkJobs({ runs, works, fires }: Ledger): Generator<string> {
  for (const { view, isPart, replayOf } of runs) {
    if (view?.fireMs !== undefined && !isPart && !replayOf) fires.fired(view.job, view.fireMs, view.id);
  }
  const inTurn = works.filter(
    ({ call: { run } }) => run.has('jobs') && run.settings.overlap !== 'allow' && !(run.isPart && run.replayOf),
  );
  for (const ofJob of groupBy(inTurn, ({ call }) => call.task.recipe).values()) {
    for (const open of concurrent(ofJob)) {
      const [first, last] = [open[0]!.call, open.at(-1)!.call];
      if (first.run.whole !== last.run.whole) yield `turns: ${described(first)} and ${described(last)} overlap`;
    }
  }
}
