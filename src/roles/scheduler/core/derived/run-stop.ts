/**
 * Why a run can't succeed any more, and how far it has come with stopping.
 *
 * ```
 *          cancel, deadline         its lease ends, and it has steps           its code has undone them
 * none ─────────────────────▶ stopping ──────────────────────────────▶ undoing ────────────────────────▶ undone
 *   │                            └─it has none, or is forced─▶ it ends   ▲ └─force, or the time limit─▶ cut off
 *   └────────────────────────────────────────────────────────────────────┘
 *      a failure for good with marks, or a cancel or a deadline of a waiting run with steps
 * ```
 *
 * While it is `undoing`, a run is executed again, and waits, suspends and retries like any other. Users see CANCELLING.
 * The timeout of an attempt is no stop of its run, which may try again.
 */
import { taskd } from '../../../../net/wire/generated/messages.js';

export interface RunStop {
  /** The first one counts. */
  readonly cause: 'none' | 'cancel' | 'deadline' | 'failure';
  /** A cancel with `force`, or an erasure or the removal of its app: the run undoes nothing more. */
  readonly isForced: boolean;
  readonly stage: 'none' | 'stopping' | 'undoing' | 'cut off' | 'undone';
  /** Its caller, a newer run or its deadline has stopped the run, and no client has cancelled it yet. */
  readonly isByOthers: boolean;
  /** Its deadline or that of a caller has passed after another cause, so its steps get little time to end. */
  readonly isHurried: boolean;
}

export const notStopped: RunStop = {
  cause: 'none',
  isForced: false,
  stage: 'none',
  isByOthers: false,
  isHurried: false,
};

export type StopEvent =
  | "a client's cancel"
  | 'cancel'
  | 'force'
  /** Its `finishWithinMs` is over. */
  | 'deadline'
  /** That of its parent is over, which was stopped before. */
  | 'hurry'
  /** It has failed for good, and has marked work. */
  | 'failure'
  /** The lease that was `stopping` or `cut off` has ended. */
  | 'attempt stopped'
  | 'undoing expired';

/** With `parts`, the run is a parent that waits for them. */
export type Position = 'waiting' | 'leased' | 'parts' | 'parts are stopping';

/** What the stop depends on, apart from itself. */
interface StoppedRun {
  readonly position: Position;
  /** It has stored entries or has restarted, so its code may have work to undo. */
  readonly hasSteps: boolean;
}

export type StopEffect =
  | 'nothing'
  /** Tell the worker to stop the attempt. */
  | 'interrupt'
  | 'interrupt with children'
  /** Tell it to abort all steps at once, also those with `cancellable: false`. */
  | 'interrupt again'
  /** Shorten the time that the attempt gets to stop. */
  | 'hurry'
  | 'hurry parts'
  | 'stop parts'
  /** Execute the run again, once its children have stopped. */
  | 'undo'
  /** End the run in its `endState`. */
  | 'end'
  /** Make it a dead letter, whose replay goes on undoing. */
  | 'give up';

interface Transition {
  readonly stop: RunStop;
  readonly effect: StopEffect;
}

/** For a run that has not ended. */
export function nextStop(stop: RunStop, event: StopEvent, run: StoppedRun): Transition {
  switch (event) {
    case 'cancel':
      return cancel(stop, run);
    case "a client's cancel": {
      const next = cancel(stop, run);
      return { ...next, stop: { ...next.stop, isByOthers: false } };
    }
    case 'force': {
      const forced = { ...stop, isForced: true };
      return isInterrupted(stop) ? { stop: forced, effect: 'interrupt again' } : cancel(forced, run);
    }
    case 'deadline':
      if (stop.stage === 'none' && run.position !== 'parts are stopping')
        return cancel({ ...stop, cause: 'deadline' }, run);
      return run.position === 'waiting' || run.position === 'leased' ? hurry(stop) : { stop, effect: 'hurry parts' };
    case 'hurry':
      return hurry(stop);
    case 'failure':
      return { stop: { ...stop, cause: 'failure', stage: 'undoing' }, effect: 'undo' };
    case 'attempt stopped':
      if (!mayUndo(stop, run)) return { stop, effect: 'end' };
      // Apart from force, only the time limit cuts an undoing off.
      if (stop.stage === 'cut off') return { stop, effect: 'give up' };
      return { stop: { ...stop, stage: 'undoing' }, effect: 'undo' };
    case 'undoing expired':
      if (!isUndoing(stop)) return { stop, effect: 'nothing' };
      if (run.position !== 'leased') return { stop, effect: 'give up' };
      return { stop: { ...stop, stage: 'cut off' }, effect: 'interrupt' };
  }
}

function cancel(before: RunStop, run: StoppedRun): Transition {
  const stop: RunStop = before.cause === 'none' ? { ...before, cause: 'cancel' } : before;
  if (run.position === 'parts') return { stop, effect: 'stop parts' };
  if (run.position === 'parts are stopping' || isInterrupted(stop) || (stop.stage === 'undoing' && !stop.isForced))
    return { stop, effect: 'nothing' };
  if (run.position === 'leased') {
    const stage = stop.stage === 'undoing' ? 'cut off' : 'stopping';
    return { stop: { ...stop, stage, isByOthers: true }, effect: 'interrupt with children' };
  }
  if (!mayUndo(stop, run)) return { stop, effect: 'end' };
  return { stop: { ...stop, stage: 'undoing', isByOthers: true }, effect: 'undo' };
}

function hurry(stop: RunStop): Transition {
  if (stop.stage !== 'stopping' || stop.isForced) return { stop, effect: 'nothing' };
  return { stop: { ...stop, isHurried: true }, effect: 'hurry' };
}

const mayUndo = ({ isForced }: RunStop, { hasSteps }: StoppedRun): boolean => hasSteps && !isForced;

const isInterrupted = ({ stage }: RunStop): boolean => stage === 'stopping' || stage === 'cut off';

/** True once the run has begun to undo, also if that is over. */
export const isUndoing = ({ stage }: RunStop): boolean => stage !== 'none' && stage !== 'stopping';

/** True if a deadline leaves the steps of the run and of its children little time to end. */
export const isLate = ({ cause, isHurried }: RunStop): boolean => cause === 'deadline' || isHurried;

/** The state in which a cancel or a deadline ends the run. */
export function endState({ cause, isForced }: RunStop): taskd.RunState {
  return cause === 'deadline' && !isForced ? taskd.RunState.TIMED_OUT : taskd.RunState.CANCELLED;
}
