import { dayMs } from '../../../../../base/typed-numbers.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';

/** An app remembers this many of its latest runs. */
const latestMax = 100;
/** How long a run needs attention, unless it is replayed or purged. */
export const attentionMs: number = dayMs;

export type IncompleteUndo = Readonly<
  Pick<taskd.SavedIncompleteUndo, 'run' | 'job' | 'processor' | 'causeAt' | 'appendMs'>
>;

/** The runs of one app that have ended with an incomplete undoing. Only statistics and alarms read this. */
export class IncompleteUndos {
  total = 0;
  /** Oldest first. The shard may have forgotten the runs themselves. */
  #latest: IncompleteUndo[] = [];

  static restored({ total, latest }: taskd.SavedIncompleteUndos): IncompleteUndos {
    const undos = new IncompleteUndos();
    for (const each of latest) undos.add(each as taskd.SavedIncompleteUndo);
    undos.total = total;
    return undos;
  }

  add({ run, job, processor, causeAt, appendMs }: IncompleteUndo): void {
    this.total++;
    if (this.#latest.push({ run, job, processor, causeAt, appendMs }) > latestMax) this.#latest.shift();
  }

  /** For a dead letter that is gone. Its replay is counted itself if it leaves work behind. */
  remove(run: number): void {
    this.#latest = this.#latest.filter((each) => each.run !== run);
  }

  /** The runs that a record at or after the offset `from` has ended. */
  since(from: number): IncompleteUndo[] {
    return this.#latest.filter(({ causeAt }) => causeAt >= from);
  }

  /** The runs of a processor that need attention, newest first. */
  of(processor: string, nowMs: number): number[] {
    const isRecent = (each: IncompleteUndo): boolean =>
      each.processor === processor && nowMs - each.appendMs < attentionMs;
    return this.#latest
      .filter(isRecent)
      .map(({ run }) => run)
      .reverse();
  }

  saved(): taskd.SavedIncompleteUndos.$Properties {
    return { total: this.total, latest: [...this.#latest] };
  }
}
