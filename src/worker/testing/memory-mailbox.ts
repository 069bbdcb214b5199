/** The signals, replies and status of a run in a unit test. They outlast its restarts. */
import { closings, type OrderedSignal, type OrderedWait } from '../../model/event-order.js';
import type { SignalsRead, Step } from '../steps/journal-link.js';

export interface MemorySignal extends OrderedSignal {
  /** Its place in the option `signals`. */
  readonly index: number;
  /** The entry with which it closes a wait. */
  readonly step: Step;
}

export class MemoryMailbox {
  status: Step | undefined;
  readonly replies: { readonly signal: MemorySignal; readonly reply: Step }[] = [];
  #inbox: MemorySignal[] = [];
  /** The signals that have closed waits, and the indexes of those entries, by the ids of the waits. */
  readonly #taken = new Map<number, { readonly signal: MemorySignal; readonly entry: number }>();

  /** Returns the waits to close, in order. `arrived` is a new signal. `length` is that of the journal. */
  match<W extends OrderedWait & { readonly id: number }>(
    waits: Iterable<W>,
    length: number,
    arrived?: MemorySignal,
  ): [wait: W, signal?: MemorySignal][] {
    if (arrived !== undefined) this.#inbox.push(arrived);
    const closed = closings(waits, arrived === undefined ? this.#inbox : [arrived]);
    for (const [i, [{ id }, signal]] of closed.entries()) {
      if (signal === undefined) continue;
      this.#inbox.splice(this.#inbox.indexOf(signal), 1);
      this.#taken.set(id, { signal, entry: length + i });
    }
    return closed;
  }

  stored(step: Step): void {
    if (step.isStatus) this.status = step;
    if (step.repliesTo != null) this.replies.push({ signal: this.#taken.get(step.repliesTo)!.signal, reply: step });
  }

  /** The signals that the code has not read, oldest first. */
  unread(read: SignalsRead | null | undefined): MemorySignal[] {
    const lost = new Set(read?.lostWaits);
    const known = read?.knownEntries ?? Number.POSITIVE_INFINITY;
    const unread = [...this.#taken].flatMap(([id, { signal, entry }]) =>
      entry >= known || lost.has(id) ? signal : [],
    );
    return [...unread, ...this.#inbox].sort((a, b) => a.appendMs - b.appendMs || a.index - b.index);
  }

  restart(read: SignalsRead | null | undefined): void {
    this.#inbox = this.unread(read);
    this.#taken.clear();
  }
}
