import type { OwnReason } from '../../../../../base/reason-sentences.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { ReadyQueue } from '../../tables/apps/ready-queue.js';
import type { TaskEntry } from '../../tables/tasks/task-table.js';
import type { Avoidance } from '../avoidance/avoidance.js';
import type { Mismatches } from '../avoidance/mismatches.js';
import type { WiderWorkers } from '../avoidance/wider-workers.js';
import type { BudgetTurns } from '../budgets/budget-turns.js';
import type { Grants } from '../budgets/grants.js';
import type { KeyPlaces } from '../budgets/key-places.js';
import type { PaymentDesk } from '../budgets/payment-desk.js';
import type { StartNotes } from '../budgets/start-notes.js';
import type { Decisions } from '../decisions/decisions.js';
import type { EffectQueue } from '../decisions/effects.js';
import type { AppLimits } from '../leases/app-limits.js';
import type { LateStarts } from '../leases/late-starts.js';
import type { LowMemory } from '../leases/low-memory.js';
import type { PendingReports } from '../leases/pending-reports.js';
import type { Recalls } from '../leases/recalls.js';
import type { Starts } from '../leases/starts.js';
import type { Router } from '../routing/router.js';
import type { Session } from '../sessions/session.js';
import type { SessionTable } from '../sessions/session-table.js';
import type { WorkerHeartbeats } from '../sessions/worker-heartbeats.js';
import type { Timers } from '../timers/timers.js';

/** The parts of an `Ownership` that holds, queries and its other parts share. */
export interface Owner {
  /** False in a process that only follows the shard. Its parts are empty then. */
  readonly isActive: boolean;
  /** The monotonic time that the driver last passed to the core. */
  readonly monoMs: number;
  /** When this process acquired the shard, or last recovered from `isCutOff`. No lease expires in the next 10 s. */
  readonly activeSinceMs: number;
  /** True if the log can't be read now. Pings then go unanswered, so live and dead workers look the same. */
  readonly isCutOff: boolean;
  readonly effects: EffectQueue;
  readonly timers: Timers;
  readonly decisions: Decisions;
  readonly sessions: SessionTable;
  /** See declarations.ts. */
  readonly declarations: {
    isAwaitedBy(session: Session): boolean;
    isBehind(appId: number): boolean;
    expectedBack(appId: number, name: string): readonly string[];
    offered(appId: number, name: string): taskd.TaskDeclaration | undefined;
    readonly sets: { isVacant(appId: number, name: string): boolean };
    readonly schedules: { refusals(): Iterable<[appId: number, name: string, problem: string]> };
    mixed(): Iterable<[appId: number, names: ReadonlySet<string>]>;
  };
  /** See preparations.ts. */
  readonly preparations: {
    hold(row: number): void;
    oldest(): Iterable<number>;
    unfinished(): TaskEntry[];
    mayHaveRival(task: TaskEntry, dueMs: number): boolean;
    scanSoon(): void;
    readonly unplaced: ReadonlyMap<number, Unplaced>;
    readonly unattended: { hold(row: number, behind: number): boolean; rows(): Iterable<number>; giveBack(): void };
  };
  readonly mismatches: Mismatches;
  readonly widerWorkers: WiderWorkers;
  readonly reports: PendingReports;
  readonly heartbeats: WorkerHeartbeats;
  readonly starts: Starts;
  readonly lateStarts: LateStarts;
  readonly recalls: Recalls;
  readonly router: Router;
  readonly avoidance: Avoidance;
  readonly appLimits: AppLimits;
  readonly lowMemory: LowMemory;
  readonly grants: Grants;
  readonly keyPlaces: KeyPlaces;
  readonly budgetTurns: BudgetTurns;
  readonly payments: PaymentDesk;
  readonly startNotes: StartNotes;
  /** True if a hold closes the queue. See `Hold.closes`. */
  isClosed(queue: ReadyQueue): boolean;
  /** What an unfinished run waits for. */
  waitReason(row: number): OwnReason | undefined;
}

/** The oldest run of an app that has yet to join an ordered key. `run` is -1 until that run has been found. */
export interface Unplaced {
  readonly run: number;
  readonly task: TaskEntry;
  /** Its task has no worker. */
  readonly isUnattended: boolean;
}
