import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { instantMs } from '../../base/option-values.js';
import { checkOptions, type OptionNames, shown } from '../../base/options.js';
import type { Time } from '../../base/time-options.js';
import {
  type Status,
  Statuses,
  statusHeader,
  statusOffsetsMax,
  writeStatus,
} from '../../link/dead-records/dead-status.js';
import type { BrokerNetwork } from '../../link/topic-directory.js';
import { authorHeaders } from '../../model/audit.js';
import { readTopic } from '../consumer/read-topic.js';
import type { TopicProducer } from '../topics/topic-producer.js';
import { type DeadRecord, deadRecordOf } from './dead-record.js';
import type { SkippedRecord } from './skipped.js';

/** Selects dead letters of a group. A dead letter must meet all conditions. */
export interface DeadFilter {
  /** The topic in which the record was first stored. */
  readonly topic?: string;
  /** Ids of dead letters, as `list` returns them. */
  readonly ids?: readonly string[];
  /** Text that the last error must contain. */
  readonly error?: string;
  /** The last attempt failed at this time or later, in milliseconds since 1970. */
  readonly sinceMs?: Time;
  /** The last attempt failed before this time, in milliseconds since 1970. */
  readonly beforeMs?: Time;
}

const filterNames: OptionNames<DeadFilter> = { topic: true, ids: true, error: true, sinceMs: true, beforeMs: true };

/**
 * Throws INVALID for an unknown or invalid condition. If such a condition were ignored, a purge could delete too many
 * dead letters.
 * @internal
 */
export function checkFilter(filter: DeadFilter): void {
  checkOptions(filter, 'the dead-letter filter', filterNames, { id: 'write ids: [id]' });
  const { ids, topic, error } = filter;
  if (ids !== undefined && !Array.isArray(ids)) throw invalid(`ids is ${shown(ids)}: give an array of ids`);
  for (const [name, text] of Object.entries({ topic, error })) {
    if (text === undefined || typeof text === 'string') continue;
    throw invalid(`${name} is ${shown(text)}: give a string`);
  }
  periodOf(filter);
}

/** Returns the filter's times as numbers. Callers in plain JavaScript may give dates. */
function periodOf({ sinceMs = 0, beforeMs = Number.POSITIVE_INFINITY }: DeadFilter): {
  sinceMs: number;
  beforeMs: number;
} {
  return {
    sinceMs: instantMs(sinceMs, 'sinceMs'),
    beforeMs: beforeMs === Number.POSITIVE_INFINITY ? beforeMs : instantMs(beforeMs, 'beforeMs'),
  };
}

/** A dead letter and its position in the dead-letter topic. @internal */
export interface Letter {
  readonly dead: DeadRecord;
  readonly partition: number;
  readonly offset: number;
}

/** A replay or a purge in one topic. It works in batches, so the lists are complete only after `flush`. @internal */
export interface DeadChange {
  readonly done: readonly string[];
  readonly skipped: readonly SkippedRecord[];
  add(letter: Letter): Promise<void>;
  flush(): Promise<void>;
  close(): Promise<void>;
}

/**
 * A dead-letter topic, as one call sees it. Besides dead letters, it holds *status records*, which list which dead
 * letters were replayed or purged (see `dead-status.ts`).
 * @internal
 */
export class DeadTopic {
  readonly name: string;
  readonly #network: BrokerNetwork;
  readonly #group: string;
  readonly #via: string;
  #call: number | undefined;
  readonly #statuses = new Map<number, Statuses>();

  /** `via` is what the audit trail shows about this client. */
  constructor(network: BrokerNetwork, group: string, name: string, via: string) {
    this.#via = via;
    this.#network = network;
    this.#group = group;
    this.name = name;
  }

  statuses(partition: number): Statuses {
    let statuses = this.#statuses.get(partition);
    if (statuses === undefined) this.#statuses.set(partition, (statuses = new Statuses()));
    return statuses;
  }

  /**
   * Calls and awaits `visit` for each of the group's dead letters that matches `filter` and is still *waiting*: neither
   * replayed nor purged. The dead letters of one partition are visited in the order in which they were stored.
   */
  async waiting(filter: DeadFilter, visit: (letter: Letter) => unknown): Promise<void> {
    await readTopic(this.#network, this.name, {}, (record) => this.statuses(record.partition).apply(record));
    const ids = filter.ids === undefined ? undefined : new Set(filter.ids);
    // Ignore dead letters that are stored from now on. A replay would otherwise replay the records that fail again.
    const ends = new Map(Array.from(this.#statuses, ([partition, { readTo }]) => [partition, readTo]));
    await readTopic(this.#network, this.name, {}, (record) => {
      if (record.offset >= (ends.get(record.partition) ?? 0)) return undefined;
      if (this.statuses(record.partition).gone.has(record.offset)) return undefined;
      const dead = deadRecordOf(record);
      if (dead === undefined || dead.group !== this.#group || !matches(dead, filter, ids)) return undefined;
      return visit({ dead, partition: record.partition, offset: record.offset });
    });
  }

  /**
   * Reads a partition's new status records, from where the last read ended up to and including `offset`. Returns the
   * updated status of the partition's dead letters.
   */
  async refresh(partition: number, offset: number): Promise<Statuses> {
    const statuses = this.statuses(partition);
    const range = { from: { offset: statuses.readTo }, partitions: [partition] };
    await readTopic(this.#network, this.name, range, (record) => {
      if (record.offset > offset) return false;
      statuses.apply(record);
      return undefined;
    });
    return statuses;
  }

  /** Stores a status record. Resolves with its offset and time once it is on disk. */
  async storeStatus(
    producer: TopicProducer,
    partition: number,
    status: Status,
  ): Promise<{ readonly offset: number; readonly appendTimestampMs: number }> {
    if (status.offsets.length > statusOffsetsMax)
      throw new TaskdError(ErrorCode.INTERNAL, 'too many offsets in a mark');
    const call = (this.#call ??= this.#network.runtime.random.u32());
    const value = writeStatus(status.kind === 'replaying' ? status : { ...status, call });
    const author = authorHeaders({ via: this.#via })[0]!;
    return producer.send(this.name, { partition, headers: { [statusHeader]: value, [author.name]: author.value } });
  }
}

function matches(dead: DeadRecord, filter: DeadFilter, ids: ReadonlySet<string> | undefined): boolean {
  const { topic, error } = filter;
  const { sinceMs, beforeMs } = periodOf(filter);
  if (ids !== undefined && !ids.has(dead.id)) return false;
  if (topic !== undefined && dead.topic !== topic) return false;
  if (error !== undefined && !dead.lastError.includes(error)) return false;
  return dead.lastFailedAtMs >= sinceMs && dead.lastFailedAtMs < beforeMs;
}
