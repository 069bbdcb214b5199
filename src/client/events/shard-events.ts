/** Reads an app's ended runs in one shard, a page at a time: from its scheduler, or else from the history. */

import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import { type App, appFields, callDeadlineMs } from '../../link/schedulers.js';
import { historyPageMax } from '../../model/history-limits.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { readEvents } from '../../net/wire/methods.js';
import { elapse } from '../../runtime/waiting.js';
import type { RunSources } from '../jobs/run-lookup.js';
import type { Place, Position } from './cursor.js';
import { HistoryPages, type HistorySpan } from './history-pages.js';

/** Pages grow from this size while they are full, so the scheduler doesn't read many large results for one page. */
const pageMin = 32;
/** A scheduler holds a request for up to 2 s. */
const tryMs = 5_000;
/** The history can be searched for a run only a moment after it was written. */
const historyTries = 3;
const historyPauseMs = 500;

export type EventSources = Omit<RunSources, 'folders'>;

export class ShardEvents implements Place {
  readonly shard: number;
  /** The place after the last run that was taken. */
  position: Position = { cause: 0, run: 0, count: 0 };
  mark: Place['mark'] = { offset: 0, appendMs: 0 };
  /** The app's extra shards, as of the last answer. */
  extraShards: readonly number[] = [];
  readonly #sources: EventSources;
  readonly #app: App;
  readonly #history: HistoryPages;
  readonly #isOver: () => boolean;
  /** The runs that were read and not taken, newest first. */
  #page: taskd.EndedRun[] = [];
  #spans: HistorySpan[] = [];
  #countMax = pageMin;
  #checkedBy = 0;

  /** Without `place`, begins with the app's first run in the shard. Reads stop early once `isOver` returns true. */
  constructor(sources: EventSources, app: App, shard: number, isOver: () => boolean, place?: Place) {
    this.#sources = sources;
    this.#app = app;
    this.shard = shard;
    this.#isOver = isOver;
    this.#history = new HistoryPages(sources.brokers, app.name, shard, isOver);
    if (place === undefined) return;
    this.position = place.position;
    this.mark = place.mark;
  }

  /** The next run, or undefined if `read` must be called. */
  get first(): taskd.EndedRun | undefined {
    return this.#page.at(-1);
  }

  /** Moves past `first`. */
  take(): void {
    const { cause, run } = this.#page.pop()!;
    this.position = { cause, run: run!.run! + 1, count: this.position.count + 1 };
  }

  /** Moves past all runs that have ended so far. */
  async skipToEnd(): Promise<void> {
    this.position = (await this.#ask({ from: null, wait: false })).next as taskd.EventPosition;
  }

  /** Reads the next page, which may be empty. After an error, the call can be repeated. */
  async read({ wait }: { readonly wait: boolean }): Promise<void> {
    for (let tries = 1; !this.#isOver(); tries++) {
      if (this.#spans.length === 0) {
        const { runs, next, isForgotten } = await this.#ask({ from: this.position, wait });
        const end = next as taskd.EventPosition | null;
        if (!isForgotten) {
          this.#page = (runs as taskd.EndedRun[]).reverse();
          this.#countMax = Math.min(historyPageMax, Math.max(pageMin, 2 * runs.length));
          if (runs.length === 0) this.position = end!;
          return;
        }
        if (end == null) throw this.#tooOld();
        this.#spans = (await this.#history.spans(this.position, end)) ?? [];
      }
      const span = this.#spans.at(-1);
      const runs = span && (await this.#history.read(this.position, span));
      if (runs !== undefined) {
        this.#spans.pop();
        this.#page = runs.reverse();
        return;
      }
      this.#spans = [];
      if (tries === historyTries) throw this.#tooOld();
      if (!this.#isOver()) await elapse(this.#sources.clock, historyPauseMs);
    }
  }

  async #ask(start: { from: Position | null; wait: boolean }): Promise<taskd.ReadEventsResponse> {
    const { schedulers } = this.#sources;
    const { shard } = this;
    const mark = this.mark.appendMs === 0 ? null : this.mark;
    const paging = { ...start, countMax: this.#countMax, mark, checkedBy: this.#checkedBy };
    const request = { ...appFields(this.#app), shard, ...paging };
    let answer: taskd.ReadEventsResponse;
    try {
      // A scheduler that hasn't read of a new app yet also answers DATA_REPLACED, so `current` asks again.
      answer = await schedulers.current(() => schedulers.ask(shard, readEvents, request, callDeadlineMs, { tryMs }));
    } catch (error) {
      throw isTaskdError(error, ErrorCode.DATA_REPLACED) ? this.#replaced() : error;
    }
    if (answer.isReplaced) throw this.#replaced();
    this.mark = answer.mark as taskd.LogMark;
    this.#checkedBy = answer.checkedBy;
    this.extraShards = answer.extraShards;
    return answer;
  }

  #tooOld(): TaskdError {
    const what = `the cursor is too old: runs of "${this.#app.name}" that ended after it are no longer stored`;
    const remedy = 'begin without a cursor, and look up the runs that you still wait for';
    return new TaskdError(
      ErrorCode.OFFSET_OUT_OF_RANGE,
      `${what}: ${remedy}. To reach further back, run taskd with the history, and raise --history-time or --history-size (in startServer, historyTime or historySize)`,
    );
  }

  #replaced(): TaskdError {
    const what = `the cursor is from before the data of "${this.#app.name}" was restored, repaired or replaced`;
    return new TaskdError(ErrorCode.DATA_REPLACED, `${what}: begin without a cursor. Runs may end a second time`);
  }
}
