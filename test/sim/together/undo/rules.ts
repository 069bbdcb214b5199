/** The checkers of declared undoing. Each yields the broken rules. `flows.ts` checks keys and the order of undos. */
import { worldEpochMs } from '../../../../src/runtime/sim/sim-clock.js';
import { offsetOf, roundingMs, shardOf } from '../../budgets/notes.js';
import type { Ledger } from '../ledger.js';
import { type Books, caughtStep, type Effect, type Trip, wholeRun } from './books.js';
import { bookingsOf, type Plan, withDescendants } from './plans.js';

/** Without faults, a cancel reaches the worker within this time, and a deadline is stored within it. */
const recallMs = 600;

export function* checkTrips(ledger: Ledger): Generator<string> {
  const trips = [...ledger.books.trips.values()];
  const gone = trips.find(({ view }) => view === undefined);
  if (gone !== undefined) {
    if (!ledger.has('full disk') && !ledger.has('wrong clocks')) yield `trip ends: ${shown(gone)} is not found`;
    return;
  }
  yield* checkBalance(ledger);
  for (const check of [checkKept, checkStop, checkChildren, checkReplay, checkFlag, checkEnd, checkLine])
    for (const trip of trips) yield* check(trip, ledger);
}

const shown = ({ id, plan, view }: Trip): string =>
  `run ${id} (${[plan.name, view?.state, view?.error].filter(Boolean).join(', ')})`;

const tripsWith = ({ trips }: Books, fits: (trip: Trip) => boolean): Trip[] => [...trips.values()].filter(fits);

/** The run and its replays, oldest first. */
function withReplays(books: Books, trip: Trip): Trip[] {
  const replays = tripsWith(books, ({ view }) => view!.replayOf === trip.id);
  return [trip, ...replays.flatMap((replay) => withReplays(books, replay))];
}

/** Each effect is undone, or kept by a success or a restart, or named by its run and by each of its callers. */
function* checkBalance(ledger: Ledger): Generator<string> {
  const { books } = ledger;
  for (const effect of books.effects.values()) {
    ledger.count(effect.isUndone ? 'effects undone' : 'effects left');
    let [trip, step]: [Trip | undefined, string] = [effect.trip, effect.step];
    for (; trip !== undefined && !effect.isUndone; trip = books.trips.get(trip.caller ?? '')) {
      const runs = withReplays(books, trip);
      if (trip.plan.catches) {
        if (!answersForCatch(books, runs, effect))
          yield `balance: "${effect.step}" of ${shown(effect.trip)} is not undone, but ${shown(runs.at(-1)!)} doesn't say so`;
        break;
      }
      if (trip !== effect.trip && isKeptByCall(books, trip.plan, step)) break;
      if (step !== wholeRun && !runs.some((run) => keeps(run, effect) || names(run, step, run !== runs.at(-1))))
        yield `balance: "${effect.step}" of ${shown(effect.trip)} is not undone, but ${shown(runs.at(-1)!)} doesn't name "${step}"`;
      step = trip.plan.name.split('/').at(-1)!;
    }
  }
}

/** A call with `keep` need not name what a child has kept. */
function isKeptByCall(books: Books, caller: Plan, call: string): boolean {
  const { declares, child } = bookingsOf(caller).find(({ name }) => name === call)!;
  return (
    declares === 'keep' &&
    tripsWith(books, ({ plan, view }) => plan === child && view!.state === 'SUCCEEDED').length > 0
  );
}

/** A run without undos is flagged if a cancel has left its own work, or if it has no success and its child is flagged. */
function answersForCatch(books: Books, runs: readonly Trip[], { step }: Effect): boolean {
  const isFlagged = ({ view }: Trip): boolean => view!.isUndoIncomplete === true;
  if (runs.some(isFlagged) || runs.at(-1)!.view!.state === 'SUCCEEDED') return true;
  if (step === caughtStep) return runs.at(-1)!.view!.state !== 'CANCELLED';
  return !runs.some(
    ({ id, view }) => view!.state === 'CANCELLED' && tripsWith(books, ({ caller }) => caller === id).some(isFlagged),
  );
}

/** The laps whose work stays. */
const keptLaps = ({ view, kept }: Trip): string[][] =>
  view!.state === 'SUCCEEDED' ? kept : kept.slice(0, view!.isErased ? -1 : (view!.restarts ?? 0));

/** An erased run doesn't show its restarts. */
const keeps = (trip: Trip, { key }: Effect): boolean =>
  (trip.view!.isErased ? [...keptLaps(trip), ...trip.kept.slice(0, trip.plan.laps - 1)] : keptLaps(trip)).some((keys) =>
    keys.includes(key),
  );

/** A replay takes over the undos that its dead letter has left, but can do nothing about an unknown outcome. */
function names({ view }: Trip, step: string, isReplayed: boolean): boolean {
  const { isUndoIncomplete, isErased, error } = view!;
  const [left] = error.split(". The run's own error");
  const text = isReplayed ? left!.match(/the outcome of .* is unknown|the child of .* is not undone/g)?.join() : left;
  return isUndoIncomplete === true && (isErased === true || text?.includes(`"${step}"`) === true);
}

const effectsCount = (plan: Plan): number =>
  bookingsOf(plan).reduce(
    (sum, { child }) => sum + (child ? effectsCount(child) : 1),
    plan.isPlain || plan.catches ? 1 : 0,
  );

/** A success and a restart keep all their effects. Only a caller may undo those of its child. */
function* checkKept(trip: Trip, ledger: Ledger): Generator<string> {
  if (trip.plan.name.includes('/')) return;
  for (const keys of keptLaps(trip).filter(Boolean)) {
    ledger.count('laps kept');
    const standing = new Set(keys.filter((key) => ledger.books.effects.get(key)?.isUndone === false));
    if (standing.size !== effectsCount(trip.plan))
      yield `kept work: ${shown(trip)} has ${standing.size} of its ${effectsCount(trip.plan)} effects`;
  }
}

/** No ordinary step begins after a cancel has reached the worker, or once an undo has begun. Nor does the run succeed. */
function* checkStop(trip: Trip, ledger: Ledger): Generator<string> {
  const { acts, stoppedMs = Number.POSITIVE_INFINITY, view } = trip;
  const undo = acts.find(({ isUndo }) => isUndo);
  for (const { name, atMs, lease } of acts.filter(({ isUndo }) => !isUndo)) {
    const isCalm = ledger.isCalm(0, atMs);
    const isAfterUndo = undo !== undefined && (lease >= undo.lease || (isCalm && atMs > undo.atMs));
    if (isAfterUndo || (isCalm && atMs > stoppedMs + recallMs))
      yield `no further step: ${shown(trip)} begins "${name}" at ${atMs.toFixed(0)} ms`;
  }
  // With `force`, nothing is undone, so code that has come to its end keeps its success.
  const mustUndo = trip.stoppedMs !== undefined && !ledger.books.has([trip.plan], 'force');
  if (view!.state === 'SUCCEEDED' && (undo !== undefined || mustUndo))
    yield `no further step: ${shown(trip)} was stopped before`;
}

/** A run's undos begin after its children have ended. */
function* checkChildren(trip: Trip, ledger: Ledger): Generator<string> {
  const undo = ledger.books.trips.get(trip.caller ?? '')?.acts.find(({ isUndo }) => isUndo);
  if (undo === undefined || ledger.has('wrong clocks')) return;
  ledger.count(shardOf(trip.id) === shardOf(trip.caller!) ? 'near children awaited' : 'far children awaited');
  if (trip.view!.endedMs - worldEpochMs > undo.atMs + roundingMs)
    yield `children first: ${shown(trip)} ends after run ${trip.caller} has begun to undo, at ${undo.atMs.toFixed(0)} ms`;
}

/** A replay that begins again after an undo has a new stable id. Any other keeps that of its dead letter. */
function* checkReplay(trip: Trip, ledger: Ledger): Generator<string> {
  const dead = ledger.books.trips.get(trip.view!.replayOf ?? '');
  const lap = trip.stableIds.findIndex(Boolean);
  const before = dead?.stableIds[lap];
  if (before === undefined || dead!.view!.isErased) return;
  const goesOn = dead!.view!.error.includes('a replay goes on undoing');
  const isNew =
    !goesOn &&
    tripsWith(ledger.books, ({ stableIds }) => stableIds[lap] === before).some(
      (earlier) => offsetOf(earlier.id) < offsetOf(trip.id) && earlier.acts.some(({ isUndo }) => isUndo),
    );
  ledger.count(goesOn ? 'replays that go on undoing' : isNew ? 'replays after undoing' : 'replays without undoing');
  if ((trip.stableIds[lap] !== before) !== isNew)
    yield `stable ids: ${shown(trip)} has ${isNew ? 'the same as' : 'another than'} ${shown(dead!)}`;
  if (goesOn && trip.acts.some(({ isUndo }) => !isUndo)) yield `no further step: ${shown(trip)} had only undos left`;
  const mayBeCutOff = !ledger.isCalm() || ledger.books.has([trip.plan], 'force', 'erase');
  if (goesOn && trip.acts.length === 0 && !mayBeCutOff) yield `failed undos: ${shown(trip)} tries none again`;
}

/** A run has `isUndoIncomplete` only for a cause. */
function* checkFlag(trip: Trip, ledger: Ledger): Generator<string> {
  const { books } = ledger;
  ledger.count(trip.view!.isUndoIncomplete ? 'trips flagged' : `trips ${trip.view!.state.toLowerCase()}`);
  if (!trip.view!.isUndoIncomplete) return;
  if (trip.view!.state === 'SUCCEEDED') yield `flags: ${shown(trip)} has isUndoIncomplete`;
  const below = withDescendants(trip.plan);
  // Without a mark, a child that is stopped in its attempt counts as an aborted step.
  const hasAbortedChild = tripsWith(books, ({ plan }) => below.includes(plan) && plan !== trip.plan).some(
    ({ plan, acts, view }) =>
      (plan.isPlain || acts.length === 0) && view!.state !== 'SUCCEEDED' && view!.state !== 'DEAD',
  );
  const hasCause =
    hasAbortedChild ||
    trip.plan.catches === 'forgets' ||
    below.some((plan) => !plan.catches && bookingsOf(plan).some(({ declares }) => declares === 'nothing')) ||
    books.has(below, 'doubt', 'failed undo', 'force', 'erase') ||
    books.has(books.pathOf(trip.plan), 'erase') ||
    below.some(({ settings }) => settings.timeoutMs !== undefined) ||
    !ledger.isCalm(0, trip.view!.endedMs - worldEpochMs) ||
    ledger.has('wrong clocks');
  if (!hasCause) yield `flags: nothing explains ${shown(trip)}`;
}

/** Each run ends in a state for which there was a cause, and none succeeds after its deadline. */
function* checkEnd(trip: Trip, ledger: Ledger): Generator<string> {
  const [{ books }, { plan }, { state, createdMs, endedMs }] = [ledger, trip, trip.view!];
  const { finishWithinMs = Number.POSITIVE_INFINITY, timeoutMs, overlap } = plan.settings;
  const below = withDescendants(plan);
  const hasLimit = ({ settings }: Plan): boolean => (settings.finishWithinMs ?? settings.timeoutMs) !== undefined;
  if (!ledger.isCalm()) return;
  const hasCause = {
    SUCCEEDED: plan.isPlain || endedMs - createdMs < plan.laps * (finishWithinMs + recallMs),
    CANCELLED: plan.name.includes('/') || overlap !== undefined || books.has([plan], 'cancel', 'force', 'erase'),
    TIMED_OUT: timeoutMs !== undefined || endedMs - createdMs >= finishWithinMs || trip.view!.replayOf !== undefined,
    DEAD:
      books.has(below, 'failure', 'doubt', 'failed undo') ||
      books.has(below.slice(1), 'cancel', 'force', 'erase') ||
      below.slice(1).some(hasLimit),
  }[state as string];
  if (!hasCause) yield `trip ends: nothing explains ${shown(trip)}`;
}

/** The trips of one key, with their descendants and their undos, follow each other. */
function* checkLine(trip: Trip, ledger: Ledger): Generator<string> {
  const { books } = ledger;
  const timesOf = (top: Trip): number[] => [
    ...top.acts.map(({ atMs }) => atMs),
    ...tripsWith(books, ({ caller }) => caller === top.id).flatMap(timesOf),
  ];
  // A restart frees the place in a concurrency, and `force` frees every place.
  const isFree =
    (trip.plan.laps > 1 && trip.plan.settings.concurrency) || books.has(withDescendants(trip.plan), 'force');
  if (trip.plan.settings.key === undefined || isFree || !ledger.isCalm() || ledger.has('split')) return;
  const times = timesOf(trip);
  for (const other of tripsWith(books, ({ plan, id }) => plan.settings.key !== undefined && id !== trip.id)) {
    const atMs = other.acts[0]?.atMs ?? 0;
    if (atMs > Math.min(...times) && atMs < Math.max(...times))
      yield `trips in line: ${shown(other)} begins at ${atMs.toFixed(0)} ms, before the end of ${shown(trip)}`;
  }
}
