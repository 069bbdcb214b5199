/**
 * Translates the offsets that a program commits for retried records. A retried record shows its original position, but
 * was read from a retry topic. Taken literally, its offset would move the group back in the original partition, and
 * leave the retry uncommitted.
 */
import { callingHandler } from '../../runtime/node/scope.js';
import type { Progress } from './committer.js';
import type { Handling } from './handler-context.js';
import { deliveredEnd, type OpenPartition, type TopicPartition } from './open-partition.js';

/** Where a retried record was read. */
interface Delivery {
  readonly topicId: number;
  readonly partition: number;
  /** The offset of the first record of its handler call. */
  readonly first: number;
  /** The offset after the record. */
  readonly end: number;
}

/** At least this many deliveries are remembered, and at most twice as many. */
const rememberedMin = 20_000;

const keyOf = (topic: string, partition: number, offset: number): string => `${topic}/${partition}:${offset}`;

/** @internal */
export class RetriedOffsets {
  /** By the offset that a program commits after the record. */
  #recent = new Map<string, Delivery>();
  #older = new Map<string, Delivery>();

  /** Call this before a handler gets records of a retry topic. */
  delivered({ tasks, records }: Handling): void {
    if (this.#recent.size >= rememberedMin) [this.#older, this.#recent] = [this.#recent, new Map()];
    const { work, offset: first } = tasks[0]!;
    records.forEach(({ topic, partition, offset }, i) => {
      const delivery = { topicId: work.topicId, partition: work.partition, first, end: tasks[i]!.offset + 1 };
      this.#recent.set(keyOf(topic, partition, offset + 1), delivery);
    });
  }

  /**
   * Returns what to commit for `offset`: steps forward in the original partition and in the retry topic, if there are
   * any. Returns undefined if `offset` doesn't follow a retried record, or if neither partition is `open`.
   */
  translate(
    { topic, partition }: TopicPartition,
    offset: number,
    open: readonly OpenPartition[],
  ): Progress[] | undefined {
    const key = keyOf(topic, partition, offset);
    const delivery = this.#recent.get(key) ?? this.#older.get(key);
    if (delivery === undefined) return undefined;
    const origin = open.find((each) => each.topic === topic && each.partition === partition);
    const source = open.find((each) => each.topicId === delivery.topicId && each.partition === delivery.partition);
    if (origin === undefined && source === undefined) return undefined;
    const steps: Progress[] = [];
    // A replayed dead letter can be ahead of a group that was reset. Its offset must not skip the records before it.
    const isReached = origin !== undefined && offset <= deliveredEnd(origin);
    if (isReached) steps.push({ partition: origin, offset });
    if (source?.work !== undefined) {
      const { doneEnd } = source.work;
      // While the retry runs, other code can commit the same offset for the failed first attempt.
      const isForRetry = (): boolean => !isReached || offset < origin.requestedEnd || isCalledFor(delivery);
      const isDone = doneEnd >= delivery.end || (doneEnd >= delivery.first && isForRetry());
      steps.push({ partition: source, offset: isDone ? delivery.end : doneEnd });
    }
    return steps.filter(
      (step) => step.offset > step.partition.committedEnd && step.offset >= step.partition.requestedEnd,
    );
  }
}

/** True if the current code was called by the handler of this delivery. */
function isCalledFor({ topicId, partition, first }: Delivery): boolean {
  const task = (callingHandler() as Partial<Handling> | undefined)?.tasks?.[0];
  return task?.offset === first && task.work.topicId === topicId && task.work.partition === partition;
}
