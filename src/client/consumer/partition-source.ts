import type { TaskdError } from '../../base/errors.js';
import type { LeaderCaller } from '../../link/group/leader-caller.js';
import type { BrokerNetwork } from '../../link/topic-directory.js';
import type { Callbacks } from './callbacks.js';
import type { Progress } from './committer.js';
import type { ConsumerSettings, ConsumerState } from './consumer-options.js';
import type { ConsumerRecord } from './consumer-record.js';
import type { Consumption } from './consumption.js';
import type { HandlerRunner } from './handler-runner.js';
import type { OpenPartition } from './open-partition.js';
import type { WorkQueue } from './work-queue.js';

/**
 * Decides which partitions a consumer reads and from which offsets, and opens them in its `Consumption`. A member of a
 * group has a `GroupSource`, any other consumer a `GrouplessSource`.
 */
export interface PartitionSource {
  start(): void;
  /** False while the partitions might belong to another consumer. No handler starts then. */
  mayStart(nowMs: number): boolean;
  /** Commits `offsets`, or all progress so far if `offsets` is omitted. The commit is on disk when this resolves. */
  commit?(offsets?: readonly Progress[]): Promise<void>;
  /** Records have been handled, or a reader has reached the end of its partition. */
  progressed?(): void;
  /** A failed record holds its key or its partition. The commit's note has changed. */
  held?(): void;
  /** A broker has answered that the partition doesn't exist. */
  gone?(partition: OpenPartition): void;
  /** Reading a partition has stopped permanently. */
  stopped?(error: TaskdError): void;
  /** Gives up all partitions. Waits up to `closeTimeoutMs` for their handlers. */
  close(): Promise<void>;
}

/** The parts of a consumer that its source works with. @internal */
export interface ConsumerParts {
  readonly network: BrokerNetwork;
  readonly settings: ConsumerSettings;
  readonly leaders: LeaderCaller;
  readonly queue: WorkQueue<ConsumerRecord>;
  readonly runner: HandlerRunner;
  readonly consumption: Consumption;
  readonly callbacks: Callbacks;
  state(): ConsumerState;
  /** Closes the consumer, whose `run` then resolves. */
  end(): void;
  /** Closes the consumer, whose `run` then rejects with `error`. */
  fail(error: unknown): void;
}
