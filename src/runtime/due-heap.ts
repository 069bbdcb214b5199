import { Heap, type HeapEntry } from '../base/heap.js';

export interface Due extends HeapEntry {
  readonly dueMs: number;
  /** Entries with the same `dueMs` are sorted by `order`. */
  readonly order: number;
}

/** Timers, sorted by due time and then by `order`. Code with many timeouts uses `timer/timing-wheel.ts` instead. */
export class DueHeap<T extends Due> extends Heap<T> {
  constructor() {
    super(isEarlier);
  }
}

function isEarlier(a: Due, b: Due): boolean {
  return a.dueMs < b.dueMs || (a.dueMs === b.dueMs && a.order < b.order);
}
