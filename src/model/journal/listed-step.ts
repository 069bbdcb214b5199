/** The steps of a run as users see them. */
import { taskd } from '../../net/wire/generated/messages.js';
import { MarkState } from '../marks.js';
import type { RunStep } from '../steps.js';
import type { JournalEntry } from './entry.js';
import { JournalReader } from './journal-reader.js';
import type { StoredStep } from './stored-step.js';

type Draft = { -readonly [K in keyof RunStep]: RunStep[K] };

/** A step without its `value`. `outcome` is the entry that has the encoded value, if the step has a result or a signal. */
export interface ListedStep {
  readonly step: Draft;
  outcome: taskd.Step | undefined;
}

const shownStates: Readonly<Record<StoredStep['state'], RunStep['state']>> = {
  marked: 'waiting',
  open: 'waiting',
  'try due': 'waiting',
  succeeded: 'succeeded',
  'timed out': 'timed-out',
  failed: 'failed',
  cancelled: 'cancelled',
  'cancelled by its code': 'cancelled',
};

/**
 * `isOver`: the run has ended for good, so its open waits count as cancelled. `isIdle`: no worker has the run, so a marked
 * try without an outcome will never get one.
 */
export function stepList(entries: readonly taskd.StepEntry[], isOver: boolean, isIdle: boolean = isOver): ListedStep[] {
  const journal = new JournalReader();
  for (const entry of entries) journal.add(entry as JournalEntry);
  if (isIdle) journal.marks?.leaseEnded();
  return [...journal.steps.values()].flatMap((stored) => {
    const listed = listedStep(journal, stored);
    const { step } = listed;
    // Its tries still execute, or have had no effect.
    if (stored.state === 'marked' && !step.isUnknown) return [];
    if (isOver && step.state === 'waiting') {
      step.state = 'cancelled';
      delete step.dueMs;
    }
    return listed;
  });
}

export function listedStep(journal: JournalReader, stored: StoredStep): ListedStep {
  const { name, kind, startedMs, opening, outcome, signals } = stored;
  // A cancel has the copy of an error if the step went on, and then failed by itself.
  const state = stored.state === 'cancelled' && outcome!.errorCopy ? 'failed' : shownStates[stored.state];
  const step: Draft = { name, kind, state, startedMs };
  if (stored.hasEnded) step.endedMs = stored.lastMs;
  if (stored.state === 'open') {
    const { untilMs, delayMs } = opening!;
    if ((untilMs ?? delayMs) != null) step.dueMs = untilMs ?? stored.lastMs + delayMs!;
  }
  if (stored.tries > 0) step.tries = stored.tries;
  if (stored.error !== '') step.error = stored.error;
  if (kind === 'call' && opening !== undefined)
    step.child = { processor: opening.child?.processor ?? '', ...(stored.childRun && { runId: stored.childRun }) };
  if (signals?.isList) step.signals = [...signals.names];
  if (signals?.isList && stored.hasSignal) step.signal = outcome!.signalName ?? '';
  if (signals?.about) step.about = signals.about;
  if (stored.isStatus || stored.repliesTo !== undefined) step.role = stored.isStatus ? 'status' : 'reply';
  if (journal.marks !== undefined) addUndoing(step, journal, stored);
  const hasValue = stored.state === 'succeeded' && kind !== 'sleep';
  return { step, outcome: hasValue ? taskd.Step.create(outcome) : undefined };
}

function addUndoing(step: Draft, journal: JournalReader, stored: StoredStep): void {
  const undone = journal.withId(stored.undoes);
  if (undone !== undefined) step.undoes = undone.name;
  const mark = journal.marks!.of(stored.name);
  if (mark === undefined) return;
  step.hasUndo = true;
  if (mark.state === MarkState.UNDONE) step.isUndone = true;
  // A call's mark is unknown until its child ends, and the journal doesn't have the end of a child that the run has cancelled.
  const lacksChildEnd = stored.kind === 'call' && (stored.state === 'open' || stored.state === 'cancelled');
  if (!lacksChildEnd && (mark.isUnknown || mark.lateTries > 0)) step.isUnknown = true;
}
