/** Journals in checkpoints. */
import type { taskd } from '../../../../net/wire/generated/messages.js';
import { packNumbers, unpackNumbers } from '../checkpoints/packed-numbers.js';
import { copyFields, type Section } from '../checkpoints/section.js';
import { Trait } from '../runs/run-table.js';
import type { ShardState } from '../shard-state.js';
import type { Journal, Signal, Wait } from './journal.js';
import { SmallMap } from './small-map.js';

/** These fields are saved as they are. */
// biome-ignore format: a list of fields
const plainFields = [
  'originRun', 'originMs', 'isSuspended', 'isResumed', 'idleSuspensions', 'steps', 'hasFailedLate',
  'bytes', 'busyMs', 'isWoken', 'stoppingChildren', 'compensatesSinceMs', 'answeredEntries',
] as const;

export function journalSection(state: ShardState): Section<taskd.SavedJournal.$Properties> {
  return {
    *saved() {
      for (const journal of state.journals.byRow.values()) yield savedJournal(journal);
    },
    restore: (saved: taskd.SavedJournal) => restoreJournal(state, saved),
    sizeOf: ({ waits, inbox, taken }) => 1 + ((waits!.length + (inbox?.length ?? 0) + (taken?.length ?? 0)) >> 3),
    weight: () => state.journals.byRow.size,
  };
}

function savedJournal(journal: Journal): taskd.SavedJournal.$Properties {
  const { run, length } = journal;
  const numbers = new Float64Array(3 * length);
  for (let i = 0; i < length; i++) {
    const { at, closes, appendMs } = journal.at(i);
    numbers[i] = at;
    numbers[length + i] = closes;
    numbers[2 * length + i] = appendMs;
  }
  const waits: taskd.SavedWait.$Properties[] = [];
  for (const { id, kind, name, dueMs, sinceMs, isSpared = null } of journal.waits?.values() ?? []) {
    waits.push({ id, kind, name, dueMs: dueMs < 0 ? null : dueMs, sinceMs, isSpared });
  }
  const saved: taskd.SavedJournal.$Properties = {
    run,
    entries: packNumbers(numbers),
    waits,
    inbox: journal.inbox ?? null,
    signalKeys: journal.signalKeys === undefined ? null : [...journal.signalKeys],
    seenEntries: journal.seenEntries,
    ...journal.began,
    heldCaller: journal.heldCaller,
    stored: journal.stored ?? null,
    redoSteps: journal.redoSteps ?? null,
    redoIfFailed: journal.redoIfFailed ?? null,
    failedCalls: journal.failedCalls ?? null,
    formerRuns: journal.formerRuns ?? null,
    places: journal.places === undefined ? null : [...journal.places].flat(),
    taken: journal.taken ?? null,
    tries: journal.tries === undefined ? null : Array.from(journal.tries, ([name, ids]) => ({ name, ids })),
  };
  return copyFields(plainFields, journal, saved);
}

function restoreJournal(state: ShardState, saved: taskd.SavedJournal): void {
  const row = state.runs.find(saved.run);
  const journal = state.journals.ensure(row);
  const numbers = unpackNumbers(saved.entries);
  const length = numbers.length / 3;
  for (let i = 0; i < length; i++) {
    journal.add({ at: numbers[i]!, closes: numbers[length + i]!, appendMs: numbers[2 * length + i]! });
  }
  for (const { id, kind, name, dueMs, sinceMs, isSpared } of saved.waits as taskd.SavedWait[]) {
    const wait: Wait = { id, kind, name, dueMs: dueMs ?? -1, sinceMs, timer: 0 };
    if (isSpared) wait.isSpared = true;
    (journal.waits ??= new SmallMap()).set(id, wait);
  }
  journal.inbox = restoredSignals(saved.inbox);
  journal.taken = restoredSignals(saved.taken);
  for (const { name, ids } of saved.tries as taskd.SavedTries[]) (journal.tries ??= new Map()).set(name, ids);
  const { places } = saved;
  for (let i = 0; i < places.length; i += 2) (journal.places ??= new Map()).set(places[i]!, places[i + 1]!);
  if (saved.formerRuns.length > 0) journal.formerRuns = saved.formerRuns;
  for (const id of saved.formerRuns) state.journals.byFormerRun.set(id, journal);
  if (saved.redoSteps.length > 0) journal.redoSteps = saved.redoSteps;
  if (saved.redoIfFailed.length > 0) journal.redoIfFailed = saved.redoIfFailed;
  if (saved.failedCalls.length > 0) journal.failedCalls = saved.failedCalls;
  if (saved.signalKeys.length > 0) journal.signalKeys = new Set(saved.signalKeys);
  if (saved.stored.length > 0) journal.stored = saved.stored;
  copyFields(plainFields, saved, journal);
  journal.seenEntries = saved.seenEntries ?? null;
  if (saved.startedMs !== 0) journal.began = { dueMs: saved.dueMs, startedMs: saved.startedMs };
  journal.heldCaller = saved.heldCaller ?? null;
  if (journal.isResumed && state.runs.isWaiting(row)) keepPlaces(state, row);
}

function restoredSignals(saved: readonly taskd.SavedSignal.$Properties[]): Signal[] | undefined {
  if (saved.length === 0) return undefined;
  return (saved as taskd.SavedSignal[]).map(({ at, name, appendMs }) => ({ at, name, appendMs }));
}

/** A run between two leases of one attempt holds up the others of its key and its job, as a leased run does. */
function keepPlaces({ runs, jobs, gates }: ShardState, row: number): void {
  gates.rest(row);
  if (runs.job.get(row) === 0 || runs.hasTrait(row, Trait.PART | Trait.CONCURRENT)) return;
  const job = jobs.at(runs.job.get(row));
  if (job.turn !== runs.id.get(row)) (job.stragglers ??= new Set()).add(runs.id.get(row));
}
