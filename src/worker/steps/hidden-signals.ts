/**
 * A signal may come while a run executes on a worker whose schema would drop one of its fields. It is then *hidden*: for the
 * code, its wait stays open. The attempt is held, so the steps that are executing finish before it passes its run on.
 */
import { taskd } from '../../net/wire/generated/messages.js';
import type { JournalEntry, Step } from './journal-link.js';

const { StepKind } = taskd;

/** An entry that changes nothing, so that the later ones keep their indexes. */
export function hidden({ id, appendMs = 0 }: JournalEntry): JournalEntry {
  return { id, appendMs, step: { kind: StepKind.STEP_KIND_CANCEL, name: '', cancels: 0 } };
}

/** Only such entries may be stored after a hidden signal. Others could contradict it. */
export function endsTry({ kind, name, isOwnCancel, undoes }: Step): boolean {
  if (kind === StepKind.STEP_KIND_RETRY || kind === StepKind.STEP_KIND_UNMARK) return true;
  const isOutcome = kind === StepKind.STEP_KIND_RESULT || kind === StepKind.STEP_KIND_FAILURE;
  // Statuses, replies, times and patches have reserved names.
  return isOutcome && !isOwnCancel && (undoes != null || !name!.startsWith('taskd.'));
}
