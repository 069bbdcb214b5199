import { Heap, type HeapEntry } from '../../../../../base/heap.js';
import type { ReadyQueue } from '../../tables/apps/ready-queue.js';
import type { RunTable } from '../../tables/runs/run-table.js';

/** A ready queue in one round of decisions. */
export class OpenQueue implements HeapEntry {
  readonly queue: ReadyQueue;
  /** The holds that concern it: see `maskOf`. */
  readonly mask: number;
  isRemoved = false;
  /** The id of its oldest run, while it is in a heap. */
  oldestId = 0;
  index = -1;

  constructor(queue: ReadyQueue, mask: number) {
    this.queue = queue;
    this.mask = mask;
  }
}

const isOlder = (a: OpenQueue, b: OpenQueue): boolean => a.oldestId < b.oldestId;

/** An app's queues that may get leases in one round. There can be one for each worker, so a lease must not visit them all. */
export class OpenQueues {
  readonly #runs: RunTable;
  readonly #all: readonly OpenQueue[];
  /** The queues with `#topPriority`. One that was removed or has lost that priority stays until its turn. */
  #top: OpenQueue[] | undefined;
  #topPriority = -1;
  #byAge: Heap<OpenQueue> | undefined;

  constructor(runs: RunTable, all: readonly OpenQueue[]) {
    this.#runs = runs;
    this.#all = all;
  }

  /** Returns the queue whose first run has the highest priority. Queues with the same priority take turns. */
  top(turn: number): OpenQueue | undefined {
    if (this.#all.length === 1) return this.#only;
    for (;;) {
      const top = this.#top?.length ? this.#top : (this.#top = this.#findTop());
      if (top.length === 0) return undefined;
      const at = turn % top.length;
      const open = top[at]!;
      if (!open.isRemoved && open.queue.topPriority >= this.#topPriority) return open;
      top[at] = top.at(-1)!;
      top.pop();
    }
  }

  oldest(): OpenQueue | undefined {
    if (this.#all.length === 1) return this.#only;
    if (this.#byAge === undefined) {
      this.#byAge = new Heap(isOlder);
      for (const open of this.#all) if (!open.isRemoved) this.#byAge.push(this.#dated(open));
    }
    return this.#byAge.peek();
  }

  /** Call this when a run has left the queue, or has moved in it. */
  changed(open: OpenQueue): void {
    this.#byAge?.changed(this.#dated(open));
  }

  remove(open: OpenQueue): void {
    open.isRemoved = true;
    this.#byAge?.remove(open);
  }

  get #only(): OpenQueue | undefined {
    return this.#all[0]!.isRemoved ? undefined : this.#all[0];
  }

  #findTop(): OpenQueue[] {
    const left = this.#all.filter(({ isRemoved }) => !isRemoved);
    this.#topPriority = left.reduce((top, { queue }) => Math.max(top, queue.topPriority), -1);
    return left.filter(({ queue }) => queue.topPriority === this.#topPriority);
  }

  #dated(open: OpenQueue): OpenQueue {
    open.oldestId = this.#runs.id.get(open.queue.oldest(this.#runs));
    return open;
  }
}
