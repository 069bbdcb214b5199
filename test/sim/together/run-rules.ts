/** Checkers of single runs. Each yields the broken rules. */

import type { RunWithValue } from '../../../src/model/run.js';
import { worldEpochMs } from '../../../src/runtime/sim/sim-clock.js';
import { groupBy, roundingMs } from '../budgets/notes.js';
import { areRivals } from './key-rules.js';
import { described, type Known, type Ledger } from './ledger.js';
import { resultOf } from './processors.js';
import { usualRetry } from './recipes.js';

/** Without faults, a processor is called within this time after its start is stored. */
const startMsMax = 600;

/** Each run ends in a state for which there was a cause. */
export function* checkEnds(ledger: Ledger): Generator<string> {
  for (const run of ledger.runs) {
    if (run.recipe !== undefined && run.hasEnded && !hasCause(ledger, run)) yield `ends: nothing explains ${run}`;
  }
}

function hasCause(ledger: Ledger, run: Known): boolean {
  const { state, parts, isErased, value } = run.view as RunWithValue;
  const { calls } = run;
  const hasFailedPart = parts !== undefined && parts.succeeded < parts.total;
  // A replay changes the counts.
  const hadFailedPart = ledger.runs.some((part) => part.isPart && part.isDead && part.whole.origin === run.origin);
  switch (state) {
    case 'SUCCEEDED':
      if (parts !== undefined && !run.has('summary')) return !hasFailedPart;
      if (hasFailedPart && !run.has('allowFailures') && !ledger.has('erase')) return false;
      return isErased || (run.did.has('return') && (value === undefined || value === resultOf(calls.at(-1)!.task)));
    case 'CANCELLED':
      return mayBeCancelled(ledger, run);
    case 'TIMED_OUT':
      return run.has('timeoutMs') || run.has('startWithinMs') || run.whole.has('finishWithinMs');
    case 'REFUSED':
      return run.has('jobs') || run.above !== undefined;
    default:
      return (
        run.did.has('fail') ||
        hasFailedPart ||
        hadFailedPart ||
        (run.has('after') && ledger.has('erase')) ||
        !ledger.isCalm()
      );
  }
}

function mayBeCancelled(ledger: Ledger, run: Known): boolean {
  return (
    (run.above !== undefined && (!run.isPart || mayBeCancelled(ledger, run.above))) ||
    run.actions.some((action) => action === 'cancel' || action === 'bulk cancel') ||
    ledger.mayBeErased(run) ||
    (run.has('jobs') && (run.settings.overlap === 'cancel-previous' || ledger.has('remove job'))) ||
    // The replay of a cancelled run goes on undoing.
    (run.replayOf !== undefined && run.has('steps') && mayBeCancelled(ledger, run.replayOf)) ||
    ledger.runs.some((newer) => run.isBefore(newer) && replaces(newer, run))
  );
}

function replaces(newer: Known, run: Known): boolean {
  if (newer.recipe === undefined || (run.has('debounce') && newer.recipe === run.recipe)) return true;
  return newer.has('cancel-previous') && areRivals(newer, run);
}

/** A cancelled flow undoes its stored step. An erasure or `timeoutMs` may cut that short. */
export function* checkUndoing(ledger: Ledger): Generator<string> {
  for (const run of ledger.runs) {
    const isCutOff = ledger.mayBeErased(run);
    const inherits = (): boolean =>
      ledger.runs.some(
        (child) =>
          (child.above === run || (child.whole === run && child !== run)) &&
          (child.view?.isUndoIncomplete || ledger.mayBeErased(child)),
      );
    // The step after a caught failure may be a refund.
    const isRefused = run.did.has('tolerate') && run.view?.error?.includes('"confirm"');
    if (run.view?.isUndoIncomplete && !isCutOff && !run.isDead && !isRefused && !inherits())
      yield `undoing: nothing has cut off that of ${run}`;
    if (!run.isStopped || !run.did.has('write') || run.did.has('undo')) continue;
    const hasTried = ledger.works.some(({ call, what }) => call.run === run && what === 'undo');
    if (!isCutOff && !(hasTried && run.isDead && run.has('timeoutMs'))) yield `undoing: ${run} did none`;
    else if (!run.view!.isUndoIncomplete && run.view!.replayedAs === undefined)
      yield `undoing: ${run} did none, and doesn't say so`;
  }
}

/** A cancelled flow begins to undo when the attempts of its children, and of their parts, have stopped. */
export function* checkChildrenStop(ledger: Ledger): Generator<string> {
  for (const { call, what, fromMs } of ledger.works.filter(({ what }) => what === 'undo')) {
    const late = ledger.works.find(({ call: { run }, what, toMs }) => {
      const isChild = run.whole.above === call.run && run.recipe !== call.run.recipe!.undoer;
      return isChild && what === 'all' && toMs > fromMs && !run.replayOf && !run.whole.replayOf;
    });
    if (late !== undefined)
      yield `children stop: ${described(call)} begins "${what}" at ${fromMs.toFixed(0)} ms, while ${late.call.run} works`;
  }
}

/** A deadline to finish stops no run early. After it, a run starts no work but its undoing. */
export function* checkFinishes(ledger: Ledger): Generator<string> {
  for (const run of ledger.has('wrong clocks') ? [] : ledger.runs) {
    const { created, replayOf, settings, view } = run.isPart && !run.replayOf ? run.above! : run;
    const { finishWithinMs, delayMs = 0, debounce } = settings;
    if (created === undefined || finishWithinMs === undefined) continue;
    if (run.isOverdue) ledger.count('overdue runs');
    if (run.isOverdue && !replayOf && view!.endedMs - worldEpochMs < created.fromMs + finishWithinMs - roundingMs)
      yield `deadlines: ${run} is stopped early`;
    const lateMs = created.toMs + delayMs + (debounce?.maxDelayMs ?? 0) + finishWithinMs + startMsMax;
    const late = run.calls.find(({ atMs }) => atMs > lateMs && !run.has('steps'));
    if (late !== undefined && ledger.isCalm(created.fromMs, late.atMs)) yield `deadlines: ${described(late)} is late`;
  }
}

/** A call creates its child once. */
export function* checkChildren({ runs }: Ledger): Generator<string> {
  const children = runs.filter(({ above, isPart, replayOf, recipe }) => above && recipe && !isPart && !replayOf);
  for (const ofCall of groupBy(children, ({ above, recipe }) => `${above!.id} ${recipe!.name}`).values())
    if (ofCall.length > 1) yield `children: one call has ${ofCall.join(' and ')}`;
}

/** Each call has a worker, a time and an attempt that the run's settings allow. */
export function* checkStarts(ledger: Ledger): Generator<string> {
  for (const call of ledger.calls.filter(({ isSummary }) => !isSummary)) {
    const { run, worker, attempt, atMs } = call;
    const { tags, retry, delayMs = 0, startWithinMs = Number.POSITIVE_INFINITY } = run.settings;
    if (((tags || run.settings.worker) && worker !== 'worker-1') || tags?.includes('mistyped'))
      yield `routes: ${described(call)} is on ${worker}`;
    const isRepeat = call !== run.calls[0] && !run.has('throttles');
    const { attemptsMax = usualRetry.attemptsMax } = retry!;
    if (call.attemptsMax !== attemptsMax)
      yield `attempts: ${described(call)} has ${call.attemptsMax}, not ${attemptsMax}`;
    if (!run.has('steps') && (attempt > attemptsMax || (attemptsMax === 1 && isRepeat)))
      yield `attempts: ${described(call)} is one too many`;
    const { created, replayOf, actions } = run.isPart && !run.replayOf ? run.above! : run;
    if (created === undefined || ledger.has('wrong clocks')) continue;
    if (!replayOf && !actions.includes('retryNow') && atMs < created.fromMs + delayMs - roundingMs)
      yield `delays: ${described(call)} is early`;
    const isLate = atMs > created.toMs + delayMs + startWithinMs + startMsMax;
    if (isLate && call.isStart && !run.did.has('undo') && ledger.isCalm(created.fromMs, atMs))
      yield `deadlines: ${described(call)} is late`;
  }
}
