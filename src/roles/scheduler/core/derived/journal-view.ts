import { replayRulesCancels } from '../../../../model/replay-rules.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import type { FailedAttempt } from '../tables/ended/past-attempts.js';
import type { Entry, ReadonlyJournal, Signal } from '../tables/journals/journal.js';
import { keepsEarlierRules } from '../tables/journals/kept-rules.js';
import type { Tables } from '../tables/shard-state.js';
import { argumentsMark, fieldsOfDefaults } from './stored-defaults.js';

/** What ReadSteps needs to know about a run. A run without a journal looks as if its journal were empty. */
export interface JournalView {
  /** The run that has the journal: the one that was asked for, or its replay. */
  readonly run: number;
  readonly appId: number;
  readonly isLive: boolean;
  /** True if the run has ended, and is no dead letter. */
  readonly isOver: boolean;
  readonly isIdle: boolean;
  /** True if the run has had a journal, which was removed to make room. */
  readonly isForgotten: boolean;
  /** Number of entries of the whole journal. */
  readonly length: number;
  readonly entries: readonly Entry[];
  /** Not a copy: read it before the next record is replayed. */
  /** How many of `entries` belong to `Journal.untypedEntries`. */
  readonly untyped: number;
  readonly inbox: readonly Signal[];
  /** Those of the run that was asked for, while that is in memory. */
  readonly attempts: readonly FailedAttempt[];
}

/** Returns a view with up to `max` entries from the index `from` on, or undefined if the run is unknown. */
export function journalView(
  state: Tables<'runs' | 'queues' | 'journals' | 'pastAttempts' | 'uncommittedFrom'>,
  id: number,
  from: number,
  max: number,
): JournalView | undefined {
  const { runs, queues, journals, pastAttempts } = state;
  const row = journals.rowFor(id);
  if (row === 0 || id >= state.uncommittedFrom) return undefined;
  // An erased run keeps its journal and its attempts until it has ended.
  const isErased = runs.isErased(row);
  const journal = isErased ? undefined : journals.of(row);
  const length = journal?.length ?? 0;
  const entries: Entry[] = [];
  for (let index = from; index < length && entries.length < max; index++) {
    const entry = journal!.at(index);
    const place = journal!.places?.get(entry.at);
    const widening = entry.closes < 0 ? journal!.widenings?.get(entry.at) : undefined;
    const placed = widening ? { ...entry, widening } : place === undefined ? entry : { ...entry, place };
    entries.push(journal!.acceptedWaits?.has(entry.closes) ? { ...placed, isAccepted: true } : placed);
  }
  if (journal?.taken !== undefined) addSentTimes(journal, entries, from);
  const isLive = runs.isLive(row);
  return {
    run: runs.id.get(row),
    appId: queues.of(row).app.id,
    isLive,
    isOver: !isLive && !runs.isDeadLetter(row) && !journals.awaitsReplay(row),
    isIdle: !runs.isLeased(row),
    length,
    entries,
    untyped: Math.max(0, (journal?.untypedEntries ?? 0) - from),
    inbox: journal?.inbox ?? [],
    attempts: isErased ? [] : pastAttempts.of(runs.find(id) || row),
    isForgotten: journals.forgotten.get(row) === 1,
  };
}

export function journalHeadOf(
  state: Tables<'runs' | 'stopFacts' | 'rules'>,
  row: number,
  journal: ReadonlyJournal | undefined,
): taskd.JournalHead.$Properties | undefined {
  if (journal === undefined) return undefined;
  const { runs } = state;
  const head = journal.head(runs.compensates(row), runs.argumentsAt(row), keepsEarlierRules(state, row));
  if (journal.defaults?.mark === argumentsMark(state, row)) Object.assign(head, fieldsOfDefaults(journal.defaults));
  if (state.rules >= replayRulesCancels && !head.isCancelled && journal.length > 0) head.mayWiden = true;
  return head;
}

/** `entries` begin at the index `from`. The taken signals are in the order of their entries, and most reads are of the last ones. */
function addSentTimes(journal: ReadonlyJournal, entries: Entry[], from: number): void {
  const taken = journal.taken!;
  for (
    let index = journal.length - 1, next = taken.length - 1;
    entries.length > 0 && index >= from && next >= 0;
    index--
  ) {
    if (journal.at(index).at !== taken[next]!.at || journal.at(index).closes < 0) continue;
    const { appendMs: sentMs } = taken[next--]!;
    if (index - from < entries.length) entries[index - from] = { ...entries[index - from]!, sentMs };
  }
}
