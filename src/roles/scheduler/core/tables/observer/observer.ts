import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Control } from '../apps/control.js';
import type { Holding } from '../apps/holding.js';
import type { Throttle } from '../apps/throttle.js';
import type { Job } from '../jobs/job-table.js';
import type { WaitTimes } from '../journals/journal.js';
import type { TaskEntry } from '../tasks/task-table.js';

/**
 * What replay tells the parts of an `Ownership`. No answer may change what a record means, because other processes
 * replay the same records without an observer.
 */
export interface Observer {
  readonly leases: {
    /** The run's lease, whose token it still has, is about to end or be detached. Returns true if a session held it. */
    released(row: number): boolean;
    detached(row: number): void;
    /** The run's attempt must be stopped. `isAgain`: it is being stopped already, and its cancel has become final. */
    cancelling(row: number, how?: { isAgain: boolean }): void;
    /** The run's worker must return its lease, unless the attempt has started. */
    withdrawn(row: number): void;
    /** The run's LeaseBegun is on disk, so its worker may call the processor. */
    begun(row: number): void;
  };
  readonly decisions: { isPending(row: number): boolean; evicted(row: number): void };
  readonly declarations: {
    settled(message: taskd.TaskDeclared): void;
    appDeleted(appId: number): void;
    applied(message: taskd.JobsChanged): void;
    readonly schedules: { review(appId: number, names: Iterable<string>): void };
  };
  readonly jobBatches: { settled(appId: number): void };
  readonly preparations: { add(row: number): void; declared(task: TaskEntry): void };
  readonly dispatcher: { handedBack(row: number): void };
  readonly recalls: { recall(control: Control): void; throttled(throttle: Throttle): void };
  readonly grants: { has(run: number): boolean; leased(row: number, holding: Holding): void };
  readonly jobs: { planned(job: Job): void };
  readonly mismatches: { parked(row: number): void; unparked(row: number): void };
  readonly widerWorkers: { changed(row: number): void };
  readonly runTimers: { set(row: number): void; cancel(row: number): void };
  readonly waitTimers: {
    arm(row: number, wait: WaitTimes): void;
    armAll(row: number): void;
    disarm(row: number, wait: WaitTimes): void;
  };
  readonly throttleTimers: { prolonged(throttle: Throttle, lastsMs: number): void; ended(throttle: Throttle): void };
  /** The names for `Gates.wake`. */
  readonly gateTimers: { bringForward(name: string, value: string, dueMs: number): void };
  readonly lateStarts: { added(row: number): void; removed(row: number): void; leaseEnded(row: number): void };
  readonly lateEnds: { added(row: number): void; removed(row: number): void };
  readonly deadLetterWaits: { began(windDown: number): void };
  readonly undoLimits: {
    compensates(row: number): void;
    windsDown(child: number, sinceMs: number): void;
    woundDown(child: number): void;
  };
  /** Workers of the app may have been paused or resumed. */
  workerPausesChanged(appId: number): void;
  ended(row: number): void;
  /** The run's code has broken a rule, which its log should say. */
  warned(row: number, text: string): void;
}
