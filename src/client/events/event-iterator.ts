/**
 * Merges the ended runs of an app's shards. It holds at most one page of each shard, and reads only when the consumer
 * asks for an event. The cursor moves only when an event is handed over.
 */

import { checkSignal, onAbort } from '../../base/abortable.js';
import { ErrorCode, isTaskdError, mayRepeat, TaskdError } from '../../base/errors.js';
import { Mutex } from '../../base/mutex.js';
import { lacksRoute } from '../../base/no-route.js';
import { checkOptions, type OptionNames } from '../../base/options.js';
import { wholeRun } from '../../link/history-search.js';
import type { App } from '../../link/schedulers.js';
import { checkName } from '../../model/job-definition.js';
import { type Run, runOf, withValue } from '../../model/run.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { elapse } from '../../runtime/waiting.js';
import { formatOfRun } from '../jobs/known-classes.js';
import type { AppEvent, AppEvents, AppEventsOptions } from './app-events.js';
import { checkCursor, formatCursor, type Place, parseCursor } from './cursor.js';
import { type EventSources, ShardEvents } from './shard-events.js';

const optionNames: OptionNames<AppEventsOptions> = { after: true, signal: true };
const retryMs = 500;
const done = { done: true, value: undefined } as const;

export class EventIterator implements AppEvents {
  readonly #deps: EventSources;
  readonly #forgetSignal: (() => void) | undefined;
  readonly #shards = new Map<number, ShardEvents>();
  readonly #reading = new Set<ShardEvents>();
  /** Aborted when the iteration is over. */
  readonly #stop = new AbortController();
  /** Called when a step in the background or the whole iteration has ended. */
  readonly #waiting: (() => void)[] = [];
  /** Set when the iterator has begun. */
  #app: App | undefined;
  /** Set when the iteration is over. */
  #end: { readonly error?: unknown } | undefined;
  #hasThrown = false;
  /** Calls of `next` take turns. */
  readonly #mutex = new Mutex();

  constructor(deps: EventSources, appName: string, options: AppEventsOptions) {
    checkName(appName, 'the app');
    checkOptions(options, 'the options of apps.events', optionNames);
    const { after, signal } = options;
    if (after !== undefined) checkCursor(after);
    this.#deps = deps;
    const abort = (): void => this.#finish({ error: signal!.reason });
    if (signal?.aborted) abort();
    else {
      checkSignal(signal);
      this.#forgetSignal = onAbort(signal, abort);
      this.#inBackground(this.#begin(appName, after));
    }
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async cursor(): Promise<string> {
    await this.#until(() => this.#app !== undefined);
    if (this.#app !== undefined) return formatCursor(this.#app, this.#shards.values());
    throw this.#end!.error ?? new TaskdError(ErrorCode.CANCELLED, 'the iterator was ended before it had begun');
  }

  next(): Promise<IteratorResult<AppEvent>> {
    return this.#mutex.run(() => this.#next());
  }

  async return(): Promise<IteratorResult<AppEvent>> {
    this.#finish({});
    return done;
  }

  readonly #isOver = (): boolean => this.#end !== undefined;

  async #begin(appName: string, after: string | undefined): Promise<void> {
    // Without a cursor, waiting through an outage would move the beginning, and skip runs unnoticed.
    const locate = () => this.#deps.schedulers.locate(appName, { create: after === undefined });
    const { app } = await (after === undefined ? locate() : this.#patiently(locate));
    for (const place of after === undefined ? [] : parseCursor(app, after)) this.#shard(app, place.shard, place);
    const open = (shard: ShardEvents): Promise<void> =>
      after === undefined ? shard.skipToEnd() : this.#patiently(() => shard.read({ wait: false }));
    const home = this.#shard(app, app.shard);
    await open(home);
    await Promise.all(home.extraShards.map((shard) => open(this.#shard(app, shard))));
    if (!this.#isOver()) this.#app = app;
  }

  #shard(app: App, number: number, place?: Place): ShardEvents {
    const shard = this.#shards.get(number) ?? new ShardEvents(this.#deps, app, number, this.#isOver, place);
    this.#shards.set(number, shard);
    return shard;
  }

  async #next(): Promise<IteratorResult<AppEvent>> {
    let shard: ShardEvents | undefined;
    await this.#until(() => (shard = this.#app && this.#oldest(this.#app)) !== undefined);
    let run: Run | undefined;
    if (!this.#isOver()) {
      const entry = shard!.first!;
      const view = entry.run as taskd.RunView;
      if (view.resultArtifact === '' && entry.argumentsBytes + entry.resultBytes + entry.statusBytes === 0)
        run = runOf(view);
      else {
        const { brokers, payloads } = this.#deps;
        this.#inBackground(this.#patiently(async () => (run = await payloads.run(await wholeRun(brokers, entry)))));
        await this.#until(() => run !== undefined);
      }
    }
    if (this.#end === undefined) {
      const ended = withValue<AppEvent['run']>(run!, formatOfRun(this.#deps, run!));
      shard!.take();
      return { done: false, value: { cursor: formatCursor(this.#app!, this.#shards.values()), run: ended } };
    }
    if (!('error' in this.#end) || this.#hasThrown) return done;
    this.#hasThrown = true;
    throw this.#end.error;
  }

  /** Returns the shard whose next run has ended first. Starts a read for each shard that has no next run. */
  #oldest(app: App): ShardEvents | undefined {
    let oldest: ShardEvents | undefined;
    for (const shard of this.#shards.values()) {
      for (const extra of shard.extraShards) if (!this.#shards.has(extra)) this.#shard(app, extra);
      if (this.#reading.has(shard)) continue;
      if (shard.first === undefined) {
        this.#reading.add(shard);
        this.#inBackground(this.#patiently(() => shard.read({ wait: true })).then(() => this.#reading.delete(shard)));
      } else if (oldest === undefined || shard.first.run!.endedMs! < oldest.first!.run!.endedMs!) oldest = shard;
    }
    return oldest;
  }

  /** Repeats `step` for as long as the cluster is unavailable. Rejects once the iteration is over. */
  async #patiently<V>(step: () => Promise<V>): Promise<V> {
    for (;;) {
      try {
        return await step();
      } catch (error) {
        // A shard whose disk has failed is back after its broker's restart.
        const isPassing = mayRepeat(error) || isTaskdError(error, ErrorCode.STORAGE_FAILED, ErrorCode.STORAGE_FULL);
        if (!isPassing || lacksRoute(error)) throw error;
      }
      await elapse(this.#deps.clock, retryMs, this.#stop.signal);
    }
  }

  #inBackground(step: Promise<unknown>): void {
    step.then(
      () => this.#wake(),
      (error: unknown) => this.#finish({ error }),
    );
  }

  /** Waits until `isReady` returns true, or the iteration is over. */
  async #until(isReady: () => boolean): Promise<void> {
    while (!this.#isOver() && !isReady()) await new Promise<void>((resolve) => this.#waiting.push(resolve));
  }

  #wake(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }

  #finish(end: { readonly error?: unknown }): void {
    this.#end ??= end;
    this.#forgetSignal?.();
    this.#stop.abort();
    this.#wake();
  }
}
