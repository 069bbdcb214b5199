import { invalid } from '../../base/errors.js';
import { instantMs } from '../../base/option-values.js';
import type { Time } from '../../base/time-options.js';
import type { Moment } from '../../link/broker-clock.js';
import type { LeaderCaller } from '../../link/group/leader-caller.js';
import type { PartitionId } from '../../link/group/member-core.js';
import type { TopicDirectory } from '../../link/topic-directory.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { listOffsets } from '../../net/wire/methods.js';

/** Time limit for one lookup of partitions' offsets by a consumer. */
export const positionsMs = 10_000;

/** Where to start reading: the beginning or end of the log, a time in milliseconds since 1970, or an offset. */
export type Position = 'earliest' | 'latest' | { readonly timeMs: Time } | { readonly offset: number };

/** A `Position` whose time is a number. */
export type CheckedPosition = Exclude<Position, { timeMs: Time }> | { readonly timeMs: number };

/**
 * Returns `given` if it is a valid position, otherwise throws INVALID. `what` is the option's name in the error
 * message. Without this check, a consumer given `{ time }` instead of `{ timeMs }` would silently start at the first
 * record.
 * @internal
 */
export function checkPosition(given: unknown, what: string): CheckedPosition {
  if (given === 'earliest' || given === 'latest') return given;
  if (typeof given === 'object' && given !== null) {
    const [[name, value] = [], ...others] = Object.entries(given);
    if (others.length === 0 && name === 'timeMs') return { timeMs: Math.ceil(instantMs(value, `${what}.timeMs`)) };
    if (others.length === 0 && name === 'offset' && Number.isSafeInteger(value) && value >= 0) return { offset: value };
  }
  throw invalid(`${what} must be 'earliest', 'latest', { timeMs } or { offset }`);
}

/**
 * Validates and returns an array of partition numbers. Undefined is allowed and means all partitions. Throws INVALID
 * for an invalid or duplicate number. `what` is the option's name for the message.
 * @internal
 */
export function checkPartitions(given: unknown, what: string): readonly number[] | undefined {
  if (given === undefined) return undefined;
  const isRight = Array.isArray(given) && given.every((each) => Number.isSafeInteger(each) && each >= 0);
  if (isRight && new Set(given).size === given.length) return given;
  throw invalid(`${what} must be an array of distinct partition numbers, such as [0, 2]`);
}

/**
 * Where a consumer starts in a partition that has no committed offset. 'latest' means the first record stored after the
 * consumer started, or after its group subscribed to the topic if that was earlier. So it doesn't matter when a
 * partition is assigned or to which member, and a partition that was created later is read from its beginning.
 * @internal
 */
export class StartPosition {
  /** An `{ offset }` doesn't apply to partitions that these topics gain later, or to topics that replace them. */
  topicsAtStart: taskd.DescribeTopicsResponse['topics'] = [];
  readonly #topics: TopicDirectory;
  readonly #position: CheckedPosition;
  readonly #started: Moment;

  constructor(topics: TopicDirectory, position: CheckedPosition) {
    this.#topics = topics;
    this.#position = position;
    this.#started = topics.clock.now();
  }

  async in(
    { topic, topicId, partition }: NamedPartition,
    subscribedMs: number = Number.POSITIVE_INFINITY,
  ): Promise<CheckedPosition> {
    if (typeof this.#position === 'object' && 'offset' in this.#position) {
      const first = this.topicsAtStart.find(({ name }) => name === topic);
      if (first !== undefined && (first.topicId !== topicId || partition >= first.partitions!)) return 'earliest';
    }
    if (this.#position !== 'latest') return this.#position;
    const { clock } = this.#topics;
    if (clock.isDoubtful) await this.#topics.find(topic);
    return { timeMs: Math.min(clock.at(this.#started), subscribedMs) + 1 };
  }
}

interface NamedPartition extends PartitionId {
  readonly topic: string;
}

/** Converts a position in a partition to an offset. @internal */
export async function offsetOf(
  leaders: LeaderCaller,
  partitionId: PartitionId,
  position: CheckedPosition,
  deadlineMs: number,
): Promise<number> {
  if (typeof position === 'object' && 'offset' in position) return position.offset;
  const { topicId, partition } = partitionId;
  const { OFFSET_SPEC_START, OFFSET_SPEC_END, OFFSET_SPEC_TIME } = taskd.OffsetSpec;
  const request =
    typeof position === 'object'
      ? { topicId, partition, spec: OFFSET_SPEC_TIME, timeMs: position.timeMs }
      : { topicId, partition, spec: position === 'earliest' ? OFFSET_SPEC_START : OFFSET_SPEC_END };
  return (await leaders.askLeader(partitionId, listOffsets, request, deadlineMs)).offset;
}
