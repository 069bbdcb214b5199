import type { TopicConfig } from '../../base/topic-config.js';
import type { PastRun } from '../../link/history-search.js';
import type { ServerCall } from '../../net/rpc/service.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import type { TaskLog } from '../../storage/state-machine/task-log.js';
import type { AssignedScheduler, SchedulerGroup } from './assignment/scheduler-group.js';

/** A topic that the broker has created or found. */
export interface TopicInfo {
  readonly topicId: number;
  readonly partitions: number;
  /** The cluster id in the broker's data folder, if it is known. */
  readonly clusterId?: string | undefined;
}

/** What a scheduler needs from the brokers. */
export interface SchedulerDeps {
  /**
   * Creates the topic if it doesn't exist. Retries until it succeeds. An existing topic keeps its partition count and
   * settings, regardless of `partitions` and `config`.
   */
  ensureTopic(name: string, partitions: number, config?: TopicConfig): Promise<TopicInfo>;
  taskLog(topicId: number, partition: number): TaskLog;
  /** Returns, for each shard, the last run stored in the history. The result may be slightly stale. */
  historyEnds(): Promise<readonly taskd.HistoryEnd[]>;
  /**
   * Returns those of the digests `among` that the app's runs in the history refer to. See `HistoryStore.artifactsOf`.
   * Only needed if artifacts and history are stored on different servers.
   */
  historyArtifacts?(app: string, among: Uint8Array): Promise<readonly Uint8Array[]>;
  /** See `HistoryStore.erasedArtifactsOf`. Needed where `historyArtifacts` is. */
  erasedArtifacts?(app: string): Promise<ReadonlyMap<string, number>>;
  /** Signals that the scheduler is idle, so that a broker in the same process can use the time to index the history. */
  indexHistory?(): void;
  /** Returns a run from the history, or undefined if the history doesn't have it. */
  pastRun(id: string): Promise<PastRun | undefined>;
  /** Asks the broker for the problems of all consumer groups. Absent on Kafka, which has none. */
  groupProblems?(): Promise<taskd.GroupProblemsResponse>;
  group(scheduler: AssignedScheduler): SchedulerGroup;
  /**
   * Takes the batches from the payload of `call`, appends them to the partition that `request` names, and answers
   * `call`. The payload is valid only until this method returns.
   */
  produce(request: ShardBatches, call: ProduceCall): void;
  /**
   * Checks whether the logs still contain certain records. The request identifies each record by a *mark*: its offset
   * and append time. The broker that hosts the topic taskd.jobs does the check.
   */
  checkMarks(request: taskd.CheckMarksRequest, jobsTopicId: number): Promise<taskd.ICheckMarksResponse>;
}

/** Describes batches to be appended: their target partition and their batch class. */
export interface ShardBatches {
  readonly topicId: number;
  readonly partition: number;
  readonly batchClass: number;
  /** See `ProduceRequest.start_id`. */
  readonly startId: number;
}

/** A call whose payload and response have the same format as in `broker.produce`. */
export type ProduceCall = ServerCall<taskd.IProduceResponse>;
