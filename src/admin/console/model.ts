/** Response types of the HTTP API. The fields are documented in the OpenAPI description. */

export const waitingStates = ['SCHEDULED', 'READY', 'RETRY_WAIT'] as const;
export const activeStates = ['RUNNING', 'CANCELLING'] as const;
export const deadStates = ['DEAD', 'TIMED_OUT'] as const;
export const finalStates = ['SUCCEEDED', ...deadStates, 'CANCELLED', 'REFUSED'] as const;
export const runStates = [...waitingStates, ...activeStates, ...finalStates] as const;
export type RunState = (typeof runStates)[number];

export interface PartCounts {
  readonly total: number;
  readonly succeeded: number;
  readonly failed: number;
}

export interface Run {
  readonly id: string;
  readonly app: string;
  readonly job: string | null;
  readonly processor: string;
  readonly state: RunState;
  readonly attempt: number;
  readonly attemptsMax: number;
  readonly delaysMs?: readonly number[];
  readonly timeoutMs?: number;
  readonly lost: number;
  readonly priority: number;
  readonly due: string | null;
  readonly created: string | null;
  readonly started: string | null;
  readonly ended: string | null;
  readonly worker: string | null;
  readonly arguments: unknown;
  readonly argumentsBase64?: string;
  readonly argumentsArtifact?: string;
  readonly result: unknown;
  readonly resultArtifact?: string;
  readonly error: string | null;
  readonly waitsFor: string | null;
  readonly replayOf: string | null;
  readonly key?: string;
  readonly fire?: string;
  readonly part?: { readonly parent: string; readonly index: number; readonly total: number };
  readonly parts?: PartCounts;
  readonly caller?: string;
  /** The runs that triggered this run, if its job has `after`. Maps each upstream job to the id of that job's run. */
  readonly after?: Readonly<Record<string, string>>;
  /** Full size of the arguments. Set only if they were truncated for storage in the run history. */
  readonly argumentsBytes?: number;
  /** Full size of the result. Set only if it was truncated for storage in the run history. */
  readonly resultBytes?: number;
  readonly warning?: string;
}

export interface ChartPoint {
  readonly at: string;
  readonly succeeded: number | null;
  readonly failed: number | null;
  readonly backlog: number | null;
  readonly waitMeanMs: number | null;
  readonly waitMaxMs: number | null;
  readonly durationMeanMs: number | null;
  readonly durationMaxMs: number | null;
}

export interface Chart {
  readonly stepMs: number;
  readonly points: readonly ChartPoint[];
  readonly completeSince: string | null;
  readonly historyOff: boolean;
  readonly backlogProblem: string | null;
}

export interface Step {
  readonly name: string;
  readonly kind: 'step' | 'sleep' | 'waitFor' | 'call';
  readonly state: 'waiting' | 'succeeded' | 'failed' | 'timed-out' | 'cancelled';
  readonly started: string;
  readonly ended: string | null;
  readonly due: string | null;
  readonly tries?: number;
  readonly child?: { readonly processor: string; readonly id: string | null };
  readonly outcome: string;
}

export interface Timeline {
  readonly steps: readonly Step[];
  readonly inbox: readonly { readonly name: string; readonly sent: string }[];
  readonly attempts: readonly {
    readonly attempt: number;
    readonly started: string;
    readonly ended: string;
    readonly retry: string | null;
    readonly isLost: boolean;
    readonly error: string;
  }[];
}

export interface RunList {
  readonly runs: readonly Run[];
  readonly next: string | null;
}

export interface Rate {
  readonly count: number;
  readonly perMs: number;
}

export type JobReference = string | { readonly app: string; readonly job: string };
export type SkipReason = 'overlap' | 'missed' | 'merged' | 'clock';

/** Optional job settings. The server omits those that have their default value. */
interface JobPolicies {
  readonly everyMs?: number;
  readonly afterEndMs?: number;
  readonly after?: readonly JobReference[];
  readonly afterAny?: boolean;
  readonly afterWithinMs?: number;
  readonly sharedWith?: readonly string[];
  readonly start?: string;
  readonly end?: string;
  readonly jitterMs?: number;
  readonly calendars?: readonly string[];
  readonly overlap?: string;
  readonly queueMax?: number;
  readonly missed?: string;
  readonly missedWithinMs?: number;
  readonly startWithinMs?: number;
  readonly key?: string;
  readonly concurrency?: number;
  readonly rate?: Rate;
  readonly share?: number;
  readonly strategy?: string;
  readonly tags?: readonly string[];
  readonly worker?: string;
  readonly workerZone?: string;
  readonly parts?: number;
  readonly broadcast?: boolean;
  readonly summary?: string;
}

export interface Job extends JobPolicies {
  readonly app: string;
  readonly name: string;
  readonly description?: string;
  readonly owner?: string;
  readonly externalId?: string;
  readonly version: number;
  readonly processor: string;
  readonly arguments: unknown;
  readonly argumentsBase64?: string;
  readonly argumentsArtifact?: string;
  readonly cron: string | null;
  readonly zone: string | null;
  readonly dialect: 'format-1' | 'cron' | 'quartz';
  readonly attemptsMax: number;
  readonly delaysMs: readonly number[];
  readonly timeoutMs: number | null;
  readonly priority: number;
  readonly paused: boolean;
  readonly nextFire: string | null;
  readonly fires: number;
  readonly skipped: number;
  readonly skips?: readonly { readonly reason: SkipReason; readonly fire: string | null; readonly count: number }[];
  readonly skippedBy?: Readonly<Record<SkipReason, number>>;
  readonly waitsFor?: string;
  readonly refusal: string | null;
  readonly recentRuns?: readonly Pick<Run, 'id' | 'state'>[];
  readonly lastEnded?: string;
  readonly failing?: boolean;
  readonly currentRun?: Pick<Run, 'id' | 'state'>;
  readonly warning: string | null;
  readonly problem: string | null;
}

export interface AppWorker {
  readonly workerId: string;
  readonly slots: number;
  readonly busy: number;
  readonly processors: readonly string[];
  readonly tags?: readonly string[];
  readonly zone?: string;
  readonly anyProcessor?: boolean;
  readonly lacks?: readonly string[];
  readonly heldBack?: readonly { readonly processor: string; readonly failures: number; readonly error: string }[];
  readonly peer: string;
}

export interface Paused {
  readonly app: boolean;
  readonly processors: readonly string[];
}

export interface AppStats {
  readonly paused?: Paused;
  readonly scheduled: number;
  readonly ready: number;
  readonly running: number;
  readonly retryWait: number;
  readonly dead: number;
  readonly succeededTotal: number;
  readonly workers: readonly AppWorker[];
}

export interface Server {
  readonly service: string;
  readonly instanceId: string;
  readonly addresses: readonly string[];
  readonly health: string;
  readonly metadata: Readonly<Record<string, string>>;
}

const dead: ReadonlySet<RunState> = new Set(deadStates);
const open: ReadonlySet<RunState> = new Set([...waitingStates, ...activeStates]);

export const isDead = ({ state }: Run): boolean => dead.has(state);
export const isOver = ({ state }: Run): boolean => !open.has(state);
export const canCancel = (run: Run): boolean => !isOver(run) && run.state !== 'CANCELLING';
