import type { SucceededRun, UnsuccessfulRun } from '../../model/run.js';
import type { AnyTasks, ProcessorName, TaskMap, ValueOf } from '../../model/tasks.js';

/** Options of `apps.events`. */
export interface AppEventsOptions {
  /**
   * Continues after this cursor, and waits if the cluster is down. Default: begins now, which fails if the cluster is
   * down, and creates the app if it doesn't exist.
   */
  readonly after?: string | undefined;
  /** Ends the iteration at once, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/** The end of a run. */
export interface AppEvent<T extends TaskMap<T> = AnyTasks> {
  /** Pass it as `after` to continue with the next event. It has about 60 URL-safe characters, and 30 per extra shard. */
  readonly cursor: string;
  /**
   * Check `processor` and `state` to narrow `value`. If the whole result is no longer stored, `value` is undefined and
   * `warning` says why. Arguments that are stored as an artifact are not loaded.
   */
  readonly run: {
    [P in ProcessorName<T>]: (SucceededRun<ValueOf<T, P>> | UnsuccessfulRun) & { readonly processor: P };
  }[ProcessorName<T>];
}

/** The ended runs of an app, for `for await`. Leaving the loop ends it. */
export interface AppEvents<T extends TaskMap<T> = AnyTasks> extends AsyncIterableIterator<AppEvent<T>> {
  /**
   * Resolves with a cursor for the present place, once the iterator has begun. Every run that ends afterwards is
   * yielded, so await this before you submit. Rejects if `after` can't be used.
   */
  cursor(): Promise<string>;
  /** Ends the iteration at once, also while `next` is waiting. */
  return(): Promise<IteratorResult<AppEvent<T>>>;
}
