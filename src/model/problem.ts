/** What needs attention. `client.problems`, `taskctl problems`, the console's overview and the alarms share these terms. */
import type { Reason } from '../base/reason.js';
import { inEnglish, type OwnReason } from '../base/reason-sentences.js';

/** Most urgent first. A kind that is also a kind of alarm means the same in both. */
export const problemKinds = [
  'unhealthy',
  'stalled',
  'unregistered',
  'unchecked',
  'failing',
  'undoFailing',
  'undoIncomplete',
  'serviceStopped',
  'noWorker',
  'mismatch',
  'blocked',
  'deadlock',
  'groupStuck',
  'deadRecords',
  'cannotFire',
  'scheduleDiffers',
  'lastRunDead',
  'slower',
  'budgetExhausted',
  'backlog',
  'mixedFires',
  'calendarEnded',
  'mixedReleases',
  'paused',
  'dead',
  'refused',
  'skipped',
  'slow',
  'badWorker',
  'queueLength',
  'queueAge',
  'undelivered',
] as const;

/** The kinds of problem. The manual's page "Problems" says when each is listed. Newer releases may add kinds. */
export type ProblemKind = (typeof problemKinds)[number];

/** The runs that wait because of a problem. */
export interface ProblemBacklog {
  /** Their processor. Absent if they are all ready runs of the app. */
  readonly processor?: string;
  /** How many runs are due. */
  readonly ready: number;
  /** How long the oldest has waited. */
  readonly waitMs: number;
}

/** Something that needs attention. Of the fields that say what it is about, only those that apply are present. */
export interface Problem {
  /** What is wrong, such as 'lastRunDead' or 'deadRecords'. */
  readonly kind: ProblemKind;
  /** The app's name. */
  readonly app?: string;
  /** The job's name. */
  readonly job?: string;
  /** The processor's name. */
  readonly processor?: string;
  /** The budget's name. */
  readonly budget?: string;
  /** The calendar's name. */
  readonly calendar?: string;
  /** The name of the consumer group. */
  readonly group?: string;
  /** The topic that the group consumes. */
  readonly topic?: string;
  /** The name of a service in the registry. */
  readonly service?: string;
  /** The worker's id. */
  readonly worker?: string;
  /** The scheduler's node id. */
  readonly server?: string;
  /** The name of the receiver of alarms. */
  readonly receiver?: string;
  /** The ids of the runs that show the problem, newest first. */
  readonly runs?: readonly string[];
  /** When it began, if that is known. For `lastRunDead` and `deadRecords`: when the latest run or record died. */
  readonly sinceMs?: number;
  /** What is wrong, in English. */
  readonly text: string;
  /** `text` as data. */
  readonly reason: Reason;
  /** The error of a run, or of a call that has failed. A run's is cut to 300 characters. */
  readonly error?: string;
  /** The runs that wait because of this problem. */
  readonly backlog?: ProblemBacklog;
  /** Present if the entry stands for several alarms: their number. The other fields describe the newest. */
  readonly alarms?: number;
}

/** Maximum length of `Problem.runs`. @internal */
export const problemRunsMax = 100;

/** A group is stuck if it has lag in a partition, and has committed nothing there for this long. @internal */
export const groupStuckMs = 60_000;

/** The fields `reason` and `text` of a problem. @internal */
export const worded = (reason: OwnReason): Pick<Problem, 'reason' | 'text'> => ({ reason, text: inEnglish(reason) });
