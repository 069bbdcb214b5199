import { MarkState } from '../../../../../model/marks.js';
import { replayRulesConversations, replayRulesDeploys, replayRulesUndo } from '../../../../../model/replay-rules.js';
import { isUndoing, notStopped } from '../../derived/run-stop.js';
import { isHalfUndone, stopOf } from '../../derived/stored-stop.js';
import type { Journal, ReadonlyJournal } from '../../tables/journals/journal.js';
import { StopFact } from '../../tables/runs/stop-facts.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Children } from './children.js';
import { dropSteps, stepsCancelledBy, stepsToRedo, stepsWith } from './rewind.js';
import { storeStop } from './stop-writer.js';
import { openCalls } from './undoing.js';

type State = Tables<'runs' | 'journals' | 'compensations' | 'calls' | 'stopFacts' | 'observer' | 'appendMs' | 'rules'>;

/** What a replay does with the journal. */
interface Rewind {
  readonly isDropped: (step: number) => boolean;
  /** The replay becomes the origin, so steps and children get new keys. */
  readonly isOrigin: boolean;
  /** Work was undone, so the replay also gets a new stable id. */
  readonly wasUndone?: boolean;
  /** The names of the calls that get new children even if the origin stays. */
  readonly renewed?: readonly string[];
}

/** Returns why the dead letter's undoing forbids this replay, or ''. */
export function undoConflict(state: Tables<'runs' | 'journals' | 'stopFacts'>, dead: number, hasStep: boolean): string {
  if (hasStep && isHalfUndone(state, dead))
    return "the dead letter's steps are only partly undone: first replay it without fromStep, which goes on undoing";
  if (hasStep || stopOf(state, dead).stage !== 'undone' || knowsWhereToBegin(state.journals.of(dead)!)) return '';
  return 'the dead letter did further steps after its finishWithinMs, which may have undone work: replay it with fromStep set to the first step to do again';
}

/** False if a run without marks has stored steps while it compensated. The scheduler can't tell which work they have undone. */
const knowsWhereToBegin = ({ marks, undoing }: Pick<ReadonlyJournal, 'marks' | 'undoing'>): boolean =>
  marks !== undefined || !undoing!.hasWorked;

/**
 * Gives the journal of the dead letter in row `dead` to its replay in `row`, which must not be ready yet. With it go the
 * origin, the inbox, the open waits and the children. A dead letter without a journal gets one for its origin: a step may
 * have used its key although nothing was stored.
 *
 * `fromStep` is the id of a step (see rewind.ts). The replay then does that step and the later ones again, and is the origin.
 */
export function handOver(state: State, children: Children, dead: number, row: number, fromStep?: number): void {
  const { runs, journals, calls, observer, appendMs } = state;
  const stop = stopOf(state, dead);
  const goesOnUndoing = isHalfUndone(state, dead);
  const journal = journals.move(dead, row);
  for (const id of journal.waits?.keys() ?? []) {
    const call = calls.open.get(id);
    if (call !== undefined) call.run = journal.run;
  }
  const beginsAgain = stop.stage === 'undone' && (fromStep !== undefined || knowsWhereToBegin(journal));
  const rewind = goesOnUndoing ? failedUndos(journal) : (beginsAgain ? afterUndoing : afterFailure)(journal, fromStep);
  const cancelled = stepsCancelledBy(journal, state.rules >= replayRulesConversations ? rewind.isDropped : () => false);
  for (const id of journal.waits?.keys() ?? []) {
    const cancelAt = calls.open.get(id)?.cancelAt;
    if (cancelAt !== undefined && rewind.isDropped(cancelAt)) cancelled.add(id);
  }
  const waits = dropSteps(journal, (step) => rewind.isDropped(step) || cancelled.has(step));
  // The code comes to a kept call only after it has done the undone steps again.
  if (beginsAgain && journal.keptCalls !== undefined && state.rules >= replayRulesDeploys)
    journal.checkedFrom = journal.run;
  // These children are the dead letter's, so the replay waits for them like any later run of its key.
  for (const wait of waits) children.cancel(wait, journal.run, appendMs, { caller: runs.id.get(dead), places: [] });
  if (rewind.isOrigin) {
    const keepsStableId = state.rules >= replayRulesUndo && !rewind.wasUndone;
    journal.stable = keepsStableId ? (journal.stable ?? { run: journal.originRun, ms: journal.originMs }) : undefined;
    journal.originRun = journal.run;
    journal.originMs = runs.created.get(row);
    journal.renewedCalls = undefined;
  } else for (const name of rewind.renewed ?? []) (journal.renewedCalls ??= new Map()).set(name, journal.run);
  // The replay after the undoing needs these lists.
  if (!goesOnUndoing) journal.redoSteps = journal.redoIfFailed = journal.failedCalls = undefined;
  if (state.stopFacts.has(dead, StopFact.EARLIER_RULES)) state.stopFacts.add(row, StopFact.EARLIER_RULES);
  journal.hasFailedLate = false;
  journal.compensatesSinceMs = journal.idleSuspensions = 0;
  if (beginsAgain) journal.undoing = undefined;
  else if (isUndoing(stop)) {
    storeStop(state, row, { ...notStopped, cause: stop.cause, stage: 'undoing', isByOthers: stop.isByOthers });
    journal.undoing &&= { ...journal.undoing, endsAttempt: false, undoError: '', failures: 0 };
  }
  observer?.waitTimers.armAll(row);
}

function afterFailure(journal: Journal, fromStep: number | undefined): Rewind {
  if (fromStep !== undefined) return { isDropped: (step) => step >= fromStep, isOrigin: true };
  const redone = stepsToRedo(journal);
  return { isDropped: (step) => redone.has(step), isOrigin: false };
}

function failedUndos(journal: Journal): Rewind {
  const failed = stepsWith(journal, journal.marks!.reopenFailed());
  return { isDropped: (step) => failed.has(step), isOrigin: false };
}

/**
 * Drops the first undone step and all later ones, except calls whose work was kept. Also drops the earlier steps that the
 * failure or the cancel has ended.
 */
function afterUndoing(journal: Journal, fromStep: number | undefined): Rewind {
  const { since, cancelled, calls, hasWorked } = journal.undoing!;
  const undone = journal.marks?.withState(MarkState.UNDONE) ?? [];
  const from = undone.reduce((first, { id }) => Math.min(first, id), Math.min(since, fromStep ?? since));
  const open = openCalls(journal);
  const ended = stepsWith(journal, [...cancelled, ...open.map(({ id }) => id)]);
  const redone = stepsToRedo(journal);
  const wasUndone = undone.length > 0 || hasWorked;
  const kept = new Set(journal.keptCalls?.filter((id) => fromStep === undefined || id < fromStep));
  return {
    isDropped: (step) => (step >= from && !kept.has(step)) || ended.has(step) || redone.has(step),
    isOrigin: wasUndone || fromStep !== undefined,
    wasUndone,
    renewed: [...calls, ...open.map(({ name }) => name)],
  };
}
