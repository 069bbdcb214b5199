/** Decides which stored failures the replay of a failed run tries again. */
import { taskd } from '../../net/wire/generated/messages.js';
import { cancelName } from '../step-keys.js';
import type { JournalReader } from './journal-reader.js';
import type { StoredStep } from './stored-step.js';
import type { Trail, Visit } from './trail.js';

/** The fields of a report that say so. */
export interface Redo {
  readonly redoSteps: number[];
  readonly redoIfFailed: number[];
}

/**
 * A replay redoes the stored failures after which no step began, also those of children that fail after their caller.
 * `thrown` is the visit whose failure has ended the processor. If a replay must keep that one, it keeps all.
 */
export function toRedo({ journal, visits }: Trail, thrown: Visit | undefined): Redo {
  const steps = [...visits.values()].filter(({ askNumber }) => askNumber > 0);
  // A request alone undoes nothing. A queue makes its next one as soon as a step has failed.
  const begun = steps.filter(({ stored, hasFailed, asksBefore }) => stored || hasFailed || asksBefore > 0);
  const asks = begun.reduce((most, { askNumber }) => Math.max(most, askNumber), 0);
  const isHandled = ({ asksBefore }: Visit): boolean => asksBefore > 0 && asksBefore < asks;
  const mayRedo = (step: Visit): boolean =>
    !step.unstoredEnd && step.end === 'failed' && !step.stored!.isChildCancelled && !isHandled(step);
  if (thrown !== undefined && !mayRedo(thrown)) return { redoSteps: [], redoIfFailed: [] };
  // Keep the failures that were begun before the processor handled another one, because that may have undone their
  // part too. Also keep those before a stored step that this execution has not reached.
  let keptAsks = 0;
  let keptId = 0;
  for (const step of steps) if (step.hasFailed && isHandled(step)) keptAsks = Math.max(keptAsks, step.asksBefore);
  for (const { name, firstId } of journal.steps.values())
    if (!visits.has(name) && name !== cancelName) keptId = firstId;
  const isLater = ({ askNumber, firstId }: Visit): boolean => askNumber > keptAsks && firstId > keptId;
  const idsOf = (isChosen: (step: Visit) => boolean): number[] =>
    steps
      .filter(isChosen)
      .map(({ firstId }) => firstId)
      .sort((a, b) => a - b);
  const isRedone = (step: Visit): boolean => step === thrown || (mayRedo(step) && isLater(step));
  // A cancel that may be the code's reaction to such a failure would win each race of the replay. A cancelled call stays,
  // because its child may have undone its steps.
  const hasReacted = steps.some((step) => isRedone(step) && step.asksBefore > 0);
  const isReaction = ({ end, stored, asksBefore }: Visit): boolean =>
    hasReacted && end === 'cancelled by its code' && stored!.kind !== 'call' && asksBefore >= asks;
  return {
    redoSteps: idsOf((step) => isRedone(step) || isReaction(step)),
    redoIfFailed: idsOf((step) => step.stored?.isOpenCall === true && isLater(step)),
  };
}

/** The names whose entries any replay may drop. */
export function redoableNames({ steps }: JournalReader): string[] {
  const isRedoable = ({ outcome, isOpenCall }: StoredStep): boolean =>
    outcome?.kind === taskd.StepKind.STEP_KIND_FAILURE || isOpenCall;
  return [...steps.values()].filter(isRedoable).map(({ name }) => name);
}
