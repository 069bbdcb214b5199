import { ErrorCode, isTaskdError, notReady, Retry, TaskdError } from '../../../base/errors.js';
import { loggedText } from '../../../base/logged-error.js';
import type { TopicConfig } from '../../../base/topic-config.js';
import { isTokenRefused } from '../../../base/unverified.js';
import { type PastRun, pastRun } from '../../../link/history-search.js';
import type { TopicMetadata } from '../../../link/topic-directory.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import { checkMarks, historyEnds, produce } from '../../../net/wire/methods.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { elapse } from '../../../runtime/waiting.js';
import type { TaskLog } from '../../../storage/state-machine/task-log.js';
import { brokerGroup } from '../assignment/broker-group.js';
import type { AssignedScheduler, SchedulerGroup } from '../assignment/scheduler-group.js';
import type { ProduceCall, SchedulerDeps, ShardBatches } from '../scheduler-deps.js';
import { type LogClients, RemoteTaskLog } from './remote-task-log.js';

const pauseMs = 500;
/**
 * Maximum time that a client's request waits while the brokers elect a leader. Keep this below 2 s, because after 2 s
 * the client tries another scheduler.
 */
const electionMs = 1_500;

/** Accesses the logs over the network, for a scheduler that doesn't share a process with the broker. */
export class RemoteLogs implements SchedulerDeps {
  readonly #runtime: Runtime;
  readonly #clients: LogClients;
  #isClosed = false;

  constructor(runtime: Runtime, clients: LogClients) {
    this.#runtime = runtime;
    this.#clients = clients;
  }

  /** Retries until a broker answers or `close` is called. */
  async ensureTopic(name: string, partitions: number, config?: TopicConfig): Promise<TopicMetadata> {
    for (;;) {
      try {
        return await this.#createOrFind(name, partitions, config);
      } catch (error) {
        if (!isTaskdError(error) || this.#isClosed || isCallerError(error)) throw error;
        this.#runtime.logger.warn({ topic: name, reason: loggedText(error) }, 'waiting for a broker');
      }
      await elapse(this.#runtime.clock, pauseMs);
    }
  }

  #createOrFind(name: string, partitions: number, config: TopicConfig | undefined): Promise<TopicMetadata> {
    const { topics } = this.#clients;
    return topics.create(name, partitions, true, config).catch((error: unknown) => {
      if (!isTaskdError(error, ErrorCode.ALREADY_EXISTS)) throw error;
      // The topic exists with a different partition count, so use it as it is. Evict the cached metadata, because the
      // broker may have restarted with a different data folder.
      topics.forgetNamed(name);
      return topics.named(name);
    });
  }

  taskLog(topicId: number, partition: number): TaskLog {
    return new RemoteTaskLog(this.#runtime, this.#clients, topicId, partition);
  }

  async historyEnds(): Promise<readonly taskd.HistoryEnd[]> {
    return (await this.#clients.topics.ask(historyEnds, {})).ends as taskd.HistoryEnd[];
  }

  pastRun(id: string): Promise<PastRun | undefined> {
    return pastRun(this.#clients.topics, id);
  }

  group(scheduler: AssignedScheduler): SchedulerGroup {
    return brokerGroup({ runtime: this.#runtime, ...this.#clients }, scheduler);
  }

  produce(request: ShardBatches, call: ProduceCall): void {
    const payload = [new Uint8Array(call.payload)];
    const election = this.#clients.topics.election(electionMs);
    if (election === undefined) this.#forward(request, payload, call);
    else void election.then(() => this.#forward(request, payload, call));
  }

  #forward(request: ShardBatches, payload: readonly Uint8Array[], call: ProduceCall): void {
    const { topics, callers } = this.#clients;
    const { topicId, partition } = request;
    const leader = topics.leader(topicId, partition);
    if (leader === undefined) {
      call.fail(notReady(`shard ${partition} has no broker right now: try again`, pauseMs));
      return;
    }
    callers
      .to(leader)
      .call(produce, request, { payload, deadlineMs: Math.max(1, call.remainingMs()) })
      .then(
        ({ message }) => call.reply(message),
        (error: unknown) => {
          topics.stale(topicId);
          call.fail(forClient(error));
        },
      );
  }

  async checkMarks({ marks }: taskd.CheckMarksRequest, jobsTopicId: number): Promise<taskd.ICheckMarksResponse> {
    const { topics, callers } = this.#clients;
    await topics.election(electionMs);
    const leader = topics.leader(jobsTopicId, 0);
    if (leader === undefined) {
      throw notReady('the scheduler has no broker right now: try again', pauseMs);
    }
    try {
      return (await callers.to(leader).call(checkMarks, { marks })).message;
    } catch (error) {
      topics.stale(jobsTopicId);
      throw error;
    }
  }

  close(): void {
    this.#isClosed = true;
  }
}

/**
 * CONNECTION_LOST would make the client try another scheduler. That one may have failed together with the broker, while
 * this one is alive and will find the next leader.
 */
function forClient(cause: unknown): unknown {
  if (!isTaskdError(cause, ErrorCode.CONNECTION_LOST)) return cause;
  return new TaskdError(ErrorCode.OUTCOME_UNKNOWN, cause.message, { retry: Retry.SAME, cause });
}

function isCallerError(error: TaskdError): boolean {
  return error.code === ErrorCode.INVALID || isTokenRefused(error);
}
