/** What the report of a leased run does. */
import type { RunStop } from '../../derived/run-stop.js';

export type ReportKind =
  'succeeded' | 'restarted' | 'undone' | 'cancelled' | 'suspended' | 'throttled' | 'abandoned' | 'failed';

export type ReportAction =
  | 'succeed'
  /** The run is READY again, with an empty journal and no attempts used. */
  | 'restart'
  /** The run waits for its next entry, or for the budgets of a step. This uses no attempt. */
  | 'suspend'
  /** The run waits for the throttle's end. This uses no attempt. */
  | 'throttle'
  /** The lease counts as lost, unless its worker stops in order. */
  | 'lose'
  /** The attempt has failed. If the run has marks and is undoing, only this execution has. */
  | 'fail'
  /** The run is READY again, as if the attempt had never started. See refusals.ts. */
  | 'take back'
  /** The attempt has stopped as it was told to. run-stop.ts decides what follows. */
  | 'stop'
  /** The stopped run ends at once. */
  | 'break off'
  /** The stopped run has undone what it could, and ends. */
  | 'complete';

/** The columns of the table. */
const Situation = {
  /** The run is not stopped, though its attempt may have timed out. */
  GOES_ON: 0,
  /** Its attempt is being stopped. It has no marks, or was forced, so a success still counts. */
  STOPPING: 1,
  /** Its attempt is being stopped, and its marked work will be undone even if its code has come to the end. */
  MUST_UNDO: 2,
  /** It has no marks, and is executed again so that its code can catch the cancel. */
  COMPENSATES: 3,
  /** It is executed again to undo its marked steps. */
  UNDOES: 4,
  /** That execution is being stopped, by force or at its time limit. */
  CUT_OFF: 5,
} as const;
type Situation = (typeof Situation)[keyof typeof Situation];

// biome-ignore format: a table
const table: Readonly<Record<ReportKind, readonly ReportAction[]>> = {
  //          GOES_ON     STOPPING     MUST_UNDO  COMPENSATES  UNDOES      CUT_OFF
  succeeded: ['succeed',  'succeed',   'stop',    'succeed',   'fail',     'stop'],
  restarted: ['restart',  'stop',      'stop',    'break off', 'fail',     'stop'],
  undone:    ['fail',     'stop',      'stop',    'fail',      'complete', 'complete'],
  cancelled: ['fail',     'stop',      'stop',    'complete',  'fail',     'stop'],
  suspended: ['suspend',  'stop',      'stop',    'suspend',   'suspend',  'stop'],
  throttled: ['throttle', 'stop',      'stop',    'throttle',  'throttle', 'stop'],
  abandoned: ['lose',     'stop',      'stop',    'lose',      'lose',     'stop'],
  failed:    ['fail',     'stop',      'stop',    'fail',      'fail',     'stop'],
};

export function situationOf({ stage, isForced }: RunStop, hasMarks: boolean): Situation {
  if (stage === 'stopping') return hasMarks && !isForced ? Situation.MUST_UNDO : Situation.STOPPING;
  if (stage === 'cut off') return hasMarks ? Situation.CUT_OFF : Situation.STOPPING;
  if (stage === 'undoing') return hasMarks ? Situation.UNDOES : Situation.COMPENSATES;
  return Situation.GOES_ON;
}

/** `refusesArguments`: see that field of RunReport. It doesn't count beside an outcome that has completed its work. */
export function actionFor(
  kind: ReportKind,
  situation: Situation,
  refusesArguments: boolean,
  keepsEarlierRules: boolean,
): ReportAction {
  // The code of such a run expects no cancel at its restart.
  if (kind === 'restarted' && situation === Situation.STOPPING && keepsEarlierRules) return 'break off';
  const action = table[kind][situation]!;
  if (!refusesArguments) return action;
  const hasCompleted = kind === 'succeeded' || kind === 'restarted' || kind === 'undone';
  return hasCompleted && action !== 'stop' && action !== 'fail' ? action : 'take back';
}
