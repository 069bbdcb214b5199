/**
 * The interface between a repair and a state machine. The repair gives the machine's *salvage* what is left of its log.
 * The salvage rebuilds as much of the state as it can, and returns the batches of a new log without gaps. So replay
 * never has to pass over lost records.
 */
import type { BatchClass } from '../batch/header.js';
import type { NewRecord } from '../batch/record.js';
import type { CommittedBatch } from './task-log.js';

/** The offsets from `from` up to but not including `to`. */
export interface LostRange {
  readonly from: number;
  readonly to: number;
  /** The log's last records are lost. Their number is unknown, so `to` is far above them. */
  readonly isEnd?: boolean;
}

export interface DamagedLog {
  readonly start: number;
  /** No offset at or above this one was ever used. */
  readonly end: number;
  /** In order, and none of them empty. */
  readonly gaps: readonly LostRange[];
  /** Reads the intact batches from `start` on, except control batches. Can be called several times. */
  batches(): AsyncIterable<CommittedBatch>;
}

export interface NewBatch {
  /** Offsets that no batch uses are filled with control records. */
  readonly baseOffset: number;
  /** Must not decrease. */
  readonly appendTimestampMs: number;
  readonly batchClass: BatchClass;
  readonly records: readonly NewRecord[];
}

export interface NewLog {
  readonly start: number;
  /** New records get this offset or a higher one. Default: the offset after the last batch. */
  readonly end?: number;
  readonly batches: AsyncIterable<NewBatch> | Iterable<NewBatch>;
}

/** Something that a repair could not keep as it was. */
export interface Loss {
  /** `jobs` stands for all jobs that a gap may have changed. */
  readonly kind: 'job' | 'jobs' | 'run' | 'app' | 'budget' | 'topic' | 'group' | 'artifact' | 'file' | 'records';
  readonly name: string;
  /** What has become of it, and what the operator can do. */
  readonly effect: string;
  /** For a gap in a shard: its records were appended between these times. */
  readonly fromMs?: number;
  readonly untilMs?: number;
}

export function isLost({ gaps }: Pick<DamagedLog, 'gaps'>, offset: number): boolean {
  return gaps.some(({ from, to }) => offset >= from && offset < to);
}
