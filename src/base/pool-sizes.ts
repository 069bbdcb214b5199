/**
 * The sizes of a server's pools, queues and caches. Below `ampleBytes`, each has a fixed share of the memory limit. The
 * shares of `transitPools` together fit beside the budget for data (see memory-budget.ts), and `cachePools` inside it.
 */
import { gatheredBytesMax, produceBytesMax, unreadBytesMax } from './limits.js';
import { settingName } from './setting-names.js';

const MIB = 1024 * 1024;
const unlimited = Number.POSITIVE_INFINITY;

/** From this limit on, every pool has its full size. */
export const ampleBytes: number = 4_096 * MIB;

/** A runtime, or an object that passes on its runtime's value. */
export interface MemoryLimited {
  /** A server's memory limit at its start. Undefined in clients and workers. */
  readonly memoryLimitBytes?: number | undefined;
}

/** The MiB for each 256 MiB of the limit, and the full size. */
type Size = readonly [share: number, fullBytes: number];

type TransitPool =
  | 'largeBodies'
  | 'smallBodies'
  | 'parsedBodies'
  | 'waitingRequests'
  | 'answerPayloads'
  | 'pages'
  | 'frames'
  | 'unread'
  | 'produce'
  | 'artifacts'
  | 'replication'
  | 'output'
  | 'runLogs'
  | 'historyBatch'
  | 'logReads'
  | 'garbage';
type CachePool = 'historyIndexes' | 'historyBlock' | 'recentOutput' | 'freshPayloads' | 'httpWorkers';
export type PoolName = TransitPool | CachePool;

export const transitPools: Readonly<Record<TransitPool, Size>> = {
  // HTTP bodies above 1 MiB, those below, and the objects that are made of them.
  largeBodies: [20, 130 * MIB],
  smallBodies: [4, unlimited],
  parsedBodies: [4, unlimited],
  // What Node.js has read of the requests that wait for another pool.
  waitingRequests: [8, unlimited],
  answerPayloads: [8, 128 * MIB],
  pages: [8, unlimited],
  // Incomplete frames of the binary protocol.
  frames: [12, gatheredBytesMax],
  // Data that peers have not read yet. The answers to fetches get parts of it.
  unread: [10, unreadBytesMax],
  // Records that wait for the disk, for replicas or for Kafka.
  produce: [8, produceBytesMax],
  artifacts: [6, 256 * MIB],
  replication: [3, 16 * MIB],
  output: [2, 16 * MIB],
  runLogs: [2, 8 * MIB],
  // The values of the ended runs that are being written to the history.
  historyBatch: [4, unlimited],
  // For each shard: the buffers of concurrent reads of its log, and as much again for the long pages of its journals.
  logReads: [2, unlimited],
  garbage: [14, unlimited],
};

export const cachePools: Readonly<Record<CachePool, Size>> = {
  historyIndexes: [12, 192 * MIB],
  // The details in the history's open block.
  historyBlock: [2, 16 * MIB],
  recentOutput: [1, 8 * MIB],
  freshPayloads: [1, 16 * MIB],
  httpWorkers: [4, 40 * MIB],
};

const sizes = { ...transitPools, ...cachePools };

export function isAmple({ memoryLimitBytes = ampleBytes }: MemoryLimited): boolean {
  return memoryLimitBytes >= ampleBytes;
}

export function poolBytes(server: MemoryLimited, name: PoolName): number {
  const [share, fullBytes] = sizes[name];
  return isAmple(server) ? fullBytes : Math.min(fullBytes, Math.floor((share * server.memoryLimitBytes!) / 256));
}

/** The remedy for a request that needs `bytes` of a pool. */
export function raiseLimitFor(name: PoolName, bytes: number): string {
  const mib = 64 * Math.ceil((4 * bytes) / sizes[name][0] / MIB);
  return `raise the server's memory limit (${settingName('--memory-max')}, or that of its container) to ${mib} MiB`;
}

type Count = 'partitions' | 'artifacts' | 'dueRecords' | 'dueBytes' | 'waits';

/** For each 256 MiB of the limit. These take their memory later or in large steps, so `TableRoom` can't measure them. */
const counts: Record<Count, number> = {
  partitions: 1_280,
  artifacts: 250_000,
  // For each partition of the last delay level.
  dueRecords: 6_250,
  dueBytes: 2 * MIB,
  // The waits of all clients at a scheduler.
  waits: 20_000,
};

/** `full` is the limit on a server with ample memory. */
export function countMax(server: MemoryLimited, name: Count, full: number): number {
  return isAmple(server) ? full : Math.min(full, Math.floor((counts[name] * server.memoryLimitBytes!) / (256 * MIB)));
}

/** The end of a remedy. It is empty unless memory has lowered the limit from `full` to `most`. */
export function orRaiseLimit(most: number, full: number): string {
  return most < full
    ? `, or raise the server's memory limit (${settingName('--memory-max')}, or that of its container)`
    : '';
}
