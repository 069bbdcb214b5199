import type { Ask } from '../../link/history-search.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { searchHistory } from '../../net/wire/methods.js';
import { isBefore, type Position } from './cursor.js';

/** Search from `before` to get the runs that are just before `end`. */
export interface HistorySpan {
  readonly before: number | null;
  readonly end: Position;
}

export class HistoryPages {
  readonly #brokers: Ask;
  readonly #app: string;
  readonly #shard: number;
  readonly #isOver: () => boolean;

  /** Searches stop early once `isOver` returns true. */
  constructor(brokers: Ask, app: string, shard: number, isOver: () => boolean) {
    this.#brokers = brokers;
    this.#app = app;
    this.#shard = shard;
    this.#isOver = isOver;
  }

  /** Returns the spans between two positions, newest first. Returns undefined if the history lacks a run. */
  async spans(from: Position, end: Position): Promise<HistorySpan[] | undefined> {
    const spans: HistorySpan[] = [];
    let { count } = end;
    for await (const { before, runs } of this.#search(from, { before: null, end }, { withPayloads: false })) {
      const { cause, run } = runs[0]!;
      spans.push({ before, end: { cause, run: run!.run! + 1, count } });
      count -= runs.length;
    }
    return count === from.count && spans.length > 0 ? spans : undefined;
  }

  /** Returns the runs up to the end of the span, oldest first. Returns undefined if some have expired meanwhile. */
  async read(from: Position, span: HistorySpan): Promise<taskd.EndedRun[] | undefined> {
    const found: taskd.EndedRun[] = [];
    for await (const { runs } of this.#search(from, span, { withPayloads: true })) found.push(...runs);
    return found.length === span.end.count - from.count ? found.reverse() : undefined;
  }

  async *#search(
    from: Position,
    { before, end }: HistorySpan,
    { withPayloads }: { readonly withPayloads: boolean },
  ): AsyncIterable<{ before: number | null; runs: taskd.EndedRun[] }> {
    for (let left = end.count - from.count; left > 0 && !this.#isOver();) {
      const answer = await this.#brokers.ask(searchHistory, { app: this.#app, before, withPayloads });
      const runs: taskd.EndedRun[] = [];
      let isPast = false;
      for (const entry of answer.runs as taskd.EndedRun[]) {
        if (entry.run!.shard !== this.#shard) continue;
        const at = { cause: entry.cause, run: entry.run!.run! };
        if (isBefore(at, from)) isPast = true;
        else if (isBefore(at, end)) runs.push(entry);
      }
      if (runs.length > 0) yield { before, runs };
      if (isPast || answer.next == null) return;
      left -= runs.length;
      before = answer.next;
    }
  }
}
