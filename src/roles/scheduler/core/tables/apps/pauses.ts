/**
 * A client's AppPause changes this state in the app's home shard, and split/shared-controls.ts copies it to extra
 * shards. The owner leases no paused run, and recalls.ts takes back the prefetched ones.
 *
 * A WorkerPause changes the same state. `SessionTable.followPauses` takes the worker's sessions out of the heaps and
 * pools, so dispatch doesn't look for it. A *trial*, the run of a JobRun with a worker, has its own route, whose pool
 * admits paused sessions.
 */
import { BoundedMap } from '../../../../../base/bounded-map.js';
import { workerNameIn } from '../../../../../base/worker-name.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';

/** Maximum number of an app's processors that can be paused one by one. As many resumes are remembered. */
export const pausedProcessorsMax = 100;
export const pausedWorkersMax = 1_000;
/** For this long after a resume, a long queue or an overlapping fire is put down to the pause, and raises no alarm. */
const catchUpMs = 5 * 60_000;
/** Stands for the whole app where a processor's name is expected. */
export const wholeApp = '';

/** What is paused in one app. See `PauseState` in pause.proto. */
export class Pauses {
  /** The paused processors, and `wholeApp` if that is paused. */
  readonly names: Set<string> = new Set<string>();
  /** The append time of each name's last resume, oldest first. */
  readonly #resumedMs = new BoundedMap<string, number>(pausedProcessorsMax + 1, 'drop oldest');
  /** When each pause in `names` began. A checkpoint of release 0.3.0 doesn't say. */
  readonly beganMs: Map<string, number> = new Map<string, number>();
  /** When each worker's pause began, by the id or name in its WorkerPause. */
  readonly workers: Map<string, number> = new Map<string, number>();
  version = 0;
  homeEnd = 0;

  static restored({ paused, resumed, begins, workers, version, homeEnd }: taskd.PauseState): Pauses {
    const pauses = new Pauses();
    if (paused?.wholeApp) pauses.names.add(wholeApp);
    for (const name of paused?.processors ?? []) pauses.names.add(name);
    for (const { processor, appendMs } of resumed as taskd.Resumed[]) pauses.#resumedMs.set(processor, appendMs);
    for (const { processor, appendMs } of begins as taskd.PauseBegin[]) pauses.beganMs.set(processor, appendMs);
    for (const { workerId, sinceMs } of workers as taskd.PausedWorker[]) pauses.workers.set(workerId, sinceMs);
    return Object.assign(pauses, { version, homeEnd });
  }

  saved(): taskd.PauseState.$Properties {
    const resumed = Array.from(this.#resumedMs, ([processor, appendMs]) => ({ processor, appendMs }));
    const begins = Array.from(this.beganMs, ([processor, appendMs]) => ({ processor, appendMs }));
    const { version, homeEnd } = this;
    return { paused: this.shown(), resumed, begins, workers: this.shownWorkers(), version, homeEnd };
  }

  shownWorkers(): taskd.PausedWorker.$Properties[] {
    return Array.from(this.workers, ([workerId, sinceMs]) => ({ workerId, sinceMs }));
  }

  /** Null if neither the app nor a processor is paused. */
  shown(): taskd.Paused.$Properties | null {
    if (this.names.size === 0) return null;
    const processors = [...this.names].filter((name) => name !== wholeApp).sort();
    return { wholeApp: this.names.has(wholeApp), processors };
  }

  covers(processor: string): boolean {
    return this.names.has(wholeApp) || this.names.has(processor);
  }

  coversWorker(workerId: string): boolean {
    return this.workers.size > 0 && (this.workers.has(workerId) || this.workers.has(workerNameIn(workerId) ?? ''));
  }

  pause(name: string, appendMs: number): void {
    this.names.add(name);
    this.beganMs.set(name, appendMs);
  }

  resume(name: string, appendMs: number): void {
    this.names.delete(name);
    this.beganMs.delete(name);
    this.#resumedMs.setNewest(name, appendMs);
  }

  /** Since when the processor's runs may start. Infinite while it is paused, and 0 if it never was. */
  openSinceMs(processor: string): number {
    if (this.covers(processor)) return Number.POSITIVE_INFINITY;
    return Math.max(this.#resumedMs.get(wholeApp) ?? 0, this.#resumedMs.get(processor) ?? 0);
  }

  /** Until when a backlog of the processor is explained by a pause. See `catchUpMs`. */
  quietUntilMs(processor: string): number {
    const sinceMs = this.openSinceMs(processor);
    return sinceMs === 0 ? 0 : sinceMs + catchUpMs;
  }
}
