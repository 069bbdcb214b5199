/**
 * How much of its memory a server may fill with data. This *budget* is well below the limit. The rest is for Node.js
 * itself, garbage, checkpoints, and what runs need while they finish.
 */
const MIB = 1024 * 1024;

export interface MemoryLimits {
  readonly totalBytes: number;
  /** What sets `totalBytes`. */
  readonly source: 'setting' | 'cgroup' | 'machine';
  /** The limit of V8's old generation. */
  readonly heapBytes: number;
}

export interface MemoryUse {
  /** The heap, and the buffers outside it. */
  readonly totalBytes: number;
  readonly heapBytes: number;
}

/** How full the tighter of the two budgets is. */
export interface MemoryFill {
  readonly source: MemoryLimits['source'] | 'heap';
  readonly limitBytes: number;
  readonly budgetBytes: number;
  readonly usedBytes: number;
  /** 1 if the budget is used up. */
  readonly share: number;
}

/** Node.js's code, its threads and its young generation. */
const runtimeBytes = 64 * MIB;
const dataShare = 0.55;

export function budgetOf(limitBytes: number): number {
  return Math.max(dataShare * (limitBytes - runtimeBytes), limitBytes / 3);
}

/** The limit whose budget holds `usedBytes`, rounded up to a multiple of 64 MiB. */
export function limitFor(usedBytes: number, source: MemoryFill['source']): number {
  return Math.ceil((usedBytes / dataShare + (source === 'heap' ? 0 : runtimeBytes)) / (64 * MIB)) * 64 * MIB;
}

/**
 * `spareBytes` is free room in the shards' tables. Only the same shard can use it again, so at most a quarter of the
 * budget counts as free for it.
 */
export function fillOf(limits: MemoryLimits, use: MemoryUse, spareBytes = 0): MemoryFill {
  const budgetBytes = budgetOf(limits.totalBytes);
  const usedBytes = use.totalBytes - Math.min(spareBytes, budgetBytes / 4);
  const total = fill(limits.source, limits.totalBytes, budgetBytes, usedBytes);
  const heap = fill('heap', limits.heapBytes, dataShare * limits.heapBytes, use.heapBytes);
  return heap.share > total.share ? heap : total;
}

function fill(source: MemoryFill['source'], limitBytes: number, budgetBytes: number, usedBytes: number): MemoryFill {
  return { source, limitBytes, budgetBytes, usedBytes, share: usedBytes / budgetBytes };
}

export const finishingBytesMax: number = 24 * MIB;

/**
 * What counts as used so that unfinished runs can finish. The first runs that end make the history allocate its buffers.
 * Without this reserve, a server could be as full after working off its backlog as before.
 */
export function finishingBytesOf({ totalBytes }: MemoryLimits, unfinished: number): number {
  return Math.min(256 * unfinished, finishingBytesMax, budgetOf(totalBytes) / 4);
}

/** True if the process can't go on with this much live data. */
export function isExhausted({ source, usedBytes, limitBytes }: MemoryFill): boolean {
  return usedBytes > (source === 'heap' ? 0.85 * limitBytes : Math.max(limitBytes - runtimeBytes, 0.6 * limitBytes));
}

/** The most that one kind of cache may take, so that full caches never use up the budget. */
export function cacheBytesOf({ totalBytes }: MemoryLimits): number {
  return Math.floor(budgetOf(totalBytes) / 16);
}
