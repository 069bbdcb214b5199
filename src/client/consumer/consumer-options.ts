import { invalid, type TaskdError } from '../../base/errors.js';
import {
  groupReleaseMs,
  groupReleaseMsMax,
  groupSessionMs,
  groupSessionMsMax,
  groupSessionMsMin,
} from '../../base/limits.js';
import { checkBoolean, checkFunction, integerIn } from '../../base/option-values.js';
import { checkOptions, type OptionNames, shown } from '../../base/options.js';
import type { Duration } from '../../base/time-options.js';
import { topicRetriesMax } from '../../base/topic-config.js';
import { dayMs, hourMs } from '../../base/typed-numbers.js';
import { checkName } from '../../model/job-definition.js';
import { checkRetryNames, retryTopicNames } from '../../model/retry-ladder.js';
import type { TopicPartition } from './open-partition.js';
import { type CheckedPosition, checkPartitions, checkPosition, type Position } from './positions.js';
import type { Order } from './work-queue.js';

export type ConsumerState = 'new' | 'running' | 'closing' | 'closed';

/** A range of records that can't be read any more, because they were lost or because their format is invalid. */
export interface LostData extends TopicPartition {
  /** First lost offset. */
  readonly from: number;
  /** Offset after the last lost record. Equal to `from` if the size of the loss is unknown. */
  readonly to: number;
  /** Says why these records can't be read. */
  readonly error: TaskdError;
  /** True if an operator has accepted the loss with `taskctl log repair`. */
  readonly isGivenUp: boolean;
}

/** The options of `client.consumer`. Only `topics` is required. */
export interface ConsumerOptions {
  /**
   * Name of the consumer group. The members of a group share the partitions. Without a group, the consumer reads all
   * partitions itself and commits nothing.
   */
  readonly group?: string;
  /** If a topic doesn't exist, a member of a group logs a warning and waits for it. */
  readonly topics: readonly string[];
  /** Reads only these partitions of each topic. Not allowed in a group. */
  readonly partitions?: readonly number[];
  /**
   * Where to start in partitions without a committed offset. Default 'earliest'. 'latest' is the time at which the
   * group's first member started, or this consumer if it has no group. Each member applies its own `{ timeMs }` or
   * `{ offset }`, so give all the same. Partitions that are added or created again later ignore `{ offset }`, and
   * without a group they are always read from their beginning.
   */
  readonly from?: Position;
  /**
   * True: the consumer ends once it has processed all records that already existed at its start. Not allowed in a
   * group. In a topic with a flush interval, it can miss the newest records, which are not on disk yet.
   */
  readonly stopAtEnd?: boolean;
  /**
   * How partitions are distributed. 'sticky' (default) moves as few as possible; 'range' gives each member neighbouring
   * partitions. All members must use the same value.
   */
  readonly assignor?: 'sticky' | 'range';
  /**
   * A name for this member that stays the same after a restart. If the process restarts within `sessionTimeoutMs`, it
   * gets the same partitions again. If two members have the same name, the older one's `run` rejects with
   * MEMBER_FENCED.
   */
  readonly instanceId?: string;
  /**
   * The group removes a member after this time without a heartbeat. Default 6 s. Heartbeats continue while handlers
   * run.
   */
  readonly sessionTimeoutMs?: Duration;
  /**
   * When a partition moves to another member, the handlers still running for that partition have this long to finish.
   * Other partitions keep working. After half of this time, no further handler starts for the partition. After 80 %,
   * the handlers' signals are aborted. If the time runs out, the broker removes the member from the group.
   * Default 60 s.
   */
  readonly releaseTimeoutMs?: Duration;
  /**
   * Which records can be handled at the same time. `concurrency` limits the total number of running handlers.
   * - 'partition' (default): one record per partition.
   * - 'key': up to `concurrencyPerKey` records per key (default 1). Records without a key don't wait for each other.
   * - 'none': any records, in any order.
   *
   * `runBatch` ignores this option: it handles one batch of each partition at a time.
   */
  readonly order?: Order;
  /** Maximum number of handlers that run at the same time. Default 16. */
  readonly concurrency?: number;
  /**
   * With `order: 'key'`: how many records of one key are handled at the same time. They start in order. A failure that
   * is retried in place lets the running ones finish, and starts no further one. Default 1.
   */
  readonly concurrencyPerKey?: number;
  /** Maximum number of records in one call of a `runBatch` handler. Default 500. */
  readonly batchRecords?: number;
  /**
   * How many bytes of records to buffer in memory, for all partitions together. Each partition's share is at least
   * 64 KiB. When you size the consumer's memory, add up to 2 MiB per partition that the broker may be sending.
   * Default 32 MiB.
   */
  readonly prefetchBytes?: number;
  /** True (default): commits processed records every `commitIntervalMs`. False: only `commit()` commits. `records()` has no default. */
  readonly autoCommit?: boolean;
  /** Time between automatic commits. Default 1 s. */
  readonly commitIntervalMs?: Duration;
  /**
   * Time limit for a handler, in milliseconds. When it expires, the handler's signal is aborted. Its record counts as
   * failed if the handler sees the abort and returns, or is still running 10 seconds later. Default: no limit.
   */
  readonly handlerTimeoutMs?: Duration;
  /**
   * What happens when a handler throws:
   * - By default, the topic's `retryDelaysMs` sets the retries: for example, three delays give three retries. If the
   *   last attempt fails too, the record becomes a dead letter.
   * - `{ delaysMs }` uses these delays instead of the topic's.
   * - A record with a key is retried _in place_: it stays in the consumer's memory, and later records with its key wait
   *   until it has succeeded or become a dead letter. A record without a key waits in a retry topic.
   * - `{ inPlace: false }` sends all records through the retry topic, so later records overtake a failed one.
   *   `{ inPlace: true }` sends none through it. A record without a key blocks no other record.
   * - `false` disables retries, so `run()` rejects with the error. Consumers without a group never retry. The
   *   retry topic isn't read either, so let waiting retries finish before you switch a group to `false`.
   */
  readonly retry?: false | { readonly delaysMs?: readonly Duration[]; readonly inPlace?: boolean };
  /**
   * What to do if the log has no record at the next offset, for example because retention deleted it: continue with the
   * earliest or the latest record, or stop reading the partition ('error'). By default, if a group's unread records have
   * expired, `run` rejects with OFFSET_OUT_OF_RANGE until you reset the group. In all other cases, the default is
   * 'earliest'.
   */
  readonly outOfRange?: 'earliest' | 'latest' | 'error';
  /** How long `close` waits for running handlers. After 80 % of this time their signals are aborted. Default 30 s. */
  readonly closeTimeoutMs?: Duration;
  /**
   * Called with partitions that were assigned to this consumer. If the callback returns a promise, the consumer waits
   * for it before handling their records. If that takes longer than `releaseTimeoutMs`, `onTrouble` is called and
   * handling starts anyway.
   */
  readonly onAssigned?: (partitions: readonly TopicPartition[]) => unknown;
  /**
   * Called with partitions that this member gives up, because they move to another member or because the consumer is
   * closing. The call comes after their handlers have ended. Once the returned promise has resolved, the partitions'
   * offsets are committed and another member can take over. Partitions whose handlers end later get a further call,
   * after this one has ended. This is the last chance to commit: the partitions move even if the callback throws.
   * Handlers of other partitions keep running meanwhile.
   */
  readonly onRevoked?: (partitions: readonly TopicPartition[]) => unknown;
  /**
   * Called with partitions that this consumer has lost without a handover, for example after a session timeout. Another
   * member might already be processing them, beginning at the last committed offset. A consumer without a group loses
   * partitions only when their topic is deleted.
   */
  readonly onLost?: (partitions: readonly TopicPartition[]) => unknown;
  /**
   * Called when records can't be read: they are lost (the error is DATA_LOSS) or their format is invalid (MALFORMED).
   * Return 'skip' to continue after these records, or 'stop' to stop reading this partition. Default 'stop'. After
   * 'stop', a consumer in a group continues with its other partitions. Without a group, 'stop' makes `run()` reject.
   */
  readonly onDataLoss?: (lost: LostData) => 'skip' | 'stop';
  /**
   * Called with errors from which the consumer recovers by itself. Also called when an error makes the consumer stop
   * reading a partition. Default: the errors go to the client's `logger`, or else to standard error, where the same
   * line appears at most once in 10 s. Failed attempts and dead letters are logged too, at most one of each in 10 s.
   *
   * For example, it is called if a partition can't be read for 10 s, if a handler has run for 60 s, or if one of your
   * callbacks throws.
   */
  readonly onTrouble?: (error: Error, partition: TopicPartition | undefined) => void;
}

const consumerOptions: OptionNames<ConsumerOptions> = {
  group: true,
  topics: true,
  partitions: true,
  from: true,
  stopAtEnd: true,
  assignor: true,
  instanceId: true,
  sessionTimeoutMs: true,
  releaseTimeoutMs: true,
  order: true,
  concurrency: true,
  concurrencyPerKey: true,
  batchRecords: true,
  prefetchBytes: true,
  autoCommit: true,
  commitIntervalMs: true,
  handlerTimeoutMs: true,
  retry: true,
  outOfRange: true,
  closeTimeoutMs: true,
  onAssigned: true,
  onRevoked: true,
  onLost: true,
  onDataLoss: true,
  onTrouble: true,
};
const consumerRemedies = { topic: "write topics: ['orders']", groupId: 'did you mean group?' };

type Policy = NonNullable<ConsumerOptions['outOfRange']>;
type Callbacks = Pick<ConsumerOptions, 'onAssigned' | 'onRevoked' | 'onLost' | 'onDataLoss' | 'onTrouble'>;

/** The validated options, with defaults applied. */
export interface ConsumerSettings {
  readonly group: string;
  readonly topics: readonly string[];
  readonly partitions: readonly number[] | undefined;
  readonly from: CheckedPosition;
  readonly stopAtEnd: boolean;
  readonly assignor: string;
  readonly instanceId: string;
  readonly sessionTimeoutMs: number;
  readonly releaseTimeoutMs: number;
  readonly order: Order;
  readonly concurrency: number;
  readonly concurrencyPerKey: number;
  readonly batchRecords: number;
  readonly prefetchBytes: number;
  readonly autoCommit: boolean;
  readonly isAutoCommitGiven: boolean;
  readonly commitIntervalMs: number;
  readonly handlerTimeoutMs: number;
  readonly hasRetries: boolean;
  readonly retriesInPlace: 'all' | 'keyed' | 'none';
  readonly retryDelaysMs: readonly number[] | undefined;
  readonly outOfRange: Policy | undefined;
  readonly closeTimeoutMs: number;
  readonly callbacks: Callbacks;
}

const yearMs = 365 * dayMs;
/** Maximum number of topics of one member, retry topics included. */
const topicsMax = 256;
const concurrencyMax = 10_000;

/** Throws INVALID for an invalid option. The message lists the allowed values. */
export function consumerSettings(given: ConsumerOptions): ConsumerSettings {
  const options = checkOptions(given, 'the consumer', consumerOptions, consumerRemedies);
  const { group = '', topics, stopAtEnd = false, retry, instanceId = '' } = options;
  if (group !== '') checkName(group, 'the group');
  if (instanceId !== '') checkName(instanceId, 'the instance id');
  const partitions = checkPartitions(options.partitions, 'partitions');
  for (const name of ['stopAtEnd', 'autoCommit'] as const) checkBoolean(options[name], name);
  for (const name of ['onAssigned', 'onRevoked', 'onLost', 'onDataLoss', 'onTrouble'] as const) {
    checkFunction(options[name], name);
  }
  const hasRetries = group !== '' && retry !== false;
  const most = Math.floor(topicsMax / (hasRetries ? 1 + retryTopicNames(group, '').length : 1));
  if (!Array.isArray(topics) || topics.length === 0 || topics.length > most) {
    throw invalid(`topics is ${shown(topics)}: give an array of 1 to ${most} names`);
  }
  for (const topic of topics) checkName(topic, 'the topic');
  if (new Set(topics).size !== topics.length) throw invalid('topics contains the same name twice');
  const ofGroups: [unknown, string][] = [
    [options.assignor, 'assignor'],
    [options.instanceId, 'instanceId'],
    [options.autoCommit, 'autoCommit'],
    [options.retry || undefined, 'retry'],
  ];
  const alone: [unknown, string][] = [
    [partitions, 'partitions'],
    [options.stopAtEnd, 'stopAtEnd'],
  ];
  for (const [value, name] of group === '' ? ofGroups : alone) {
    if (value === undefined) continue;
    throw invalid(
      group === '' ? `${name} works only in a group: set the option group` : `${name} works only without a group`,
    );
  }
  if (hasRetries) for (const topic of topics) checkRetryNames(group, topic);
  if (retry) checkOptions(retry, 'retry', { delaysMs: true, inPlace: true });
  const inPlace = retry ? retry.inPlace : undefined;
  checkBoolean(inPlace, 'retry.inPlace');
  if (options.order !== 'key' && options.concurrencyPerKey !== undefined) {
    throw invalid("concurrencyPerKey requires order: 'key'");
  }
  const delays = retry ? retry.delaysMs : undefined;
  if (delays !== undefined) {
    if (!Array.isArray(delays) || delays.length > topicRetriesMax) {
      throw invalid(`retry.delaysMs must be an array of at most ${topicRetriesMax} delays in milliseconds`);
    }
    for (const delay of delays) integerIn(delay, 'an entry of retry.delaysMs', 0, yearMs);
  }
  const outOfRange = options.outOfRange ?? undefined;
  const count = (name: keyof ConsumerOptions, fallback: number, min: number, max: number): number =>
    integerIn(options[name] ?? fallback, name, min, max);
  return {
    group,
    topics,
    partitions,
    from: checkPosition(options.from ?? 'earliest', 'from'),
    stopAtEnd,
    assignor: oneOf(options.assignor ?? 'sticky', 'assignor', ['sticky', 'range']),
    instanceId,
    sessionTimeoutMs: count('sessionTimeoutMs', groupSessionMs, groupSessionMsMin, groupSessionMsMax),
    releaseTimeoutMs: count('releaseTimeoutMs', groupReleaseMs, 100, groupReleaseMsMax),
    order: oneOf(options.order ?? 'partition', 'order', ['partition', 'key', 'none']),
    concurrency: count('concurrency', 16, 1, concurrencyMax),
    concurrencyPerKey: count('concurrencyPerKey', 1, 1, concurrencyMax),
    batchRecords: count('batchRecords', 500, 1, concurrencyMax),
    prefetchBytes: count('prefetchBytes', 32 * 1024 * 1024, 64 * 1024, 4 * 1024 * 1024 * 1024),
    autoCommit: options.autoCommit ?? true,
    isAutoCommitGiven: options.autoCommit != null,
    commitIntervalMs: count('commitIntervalMs', 1_000, 10, hourMs),
    handlerTimeoutMs: count('handlerTimeoutMs', 0, 0, dayMs),
    hasRetries,
    retriesInPlace: inPlace == null ? 'keyed' : inPlace ? 'all' : 'none',
    retryDelaysMs: delays,
    outOfRange:
      outOfRange === undefined ? undefined : oneOf<Policy>(outOfRange, 'outOfRange', ['earliest', 'latest', 'error']),
    closeTimeoutMs: count('closeTimeoutMs', 30_000, 0, hourMs),
    callbacks: options,
  };
}

function oneOf<T extends string>(value: T, name: string, allowed: readonly T[]): T {
  if (allowed.includes(value)) return value;
  throw invalid(`${name} is ${JSON.stringify(value)}: it must be one of ${allowed.join(', ')}`);
}
