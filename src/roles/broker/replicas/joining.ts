/**
 * Prepares the data folder of a broker that is not a member of its cluster yet. The broker first asks every other
 * broker for its state, and waits for all answers.
 *
 * - If no broker is a member, one of them *founds* the cluster. The founder is the broker whose folder has data from
 *   running without `--brokers`. If there is no such broker, it is broker 1. The founder is the only voter of the
 *   partitions that it already has. The other brokers become voters once they have caught up.
 * - Otherwise the broker *joins*, and creates an empty replica of each partition. Each replica starts with the highest
 *   term that any other broker has for that partition. If the other brokers have seen this broker's id before, this
 *   broker has lost its disk, including the record of its votes. It may already have voted in a replica's starting
 *   term, so it never votes in that term. In later terms, it votes only after it has caught up. A broker that is added
 *   to a running cluster joins in the same way: see growth.ts.
 */
import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { partitionKey } from '../../../base/partition-key.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { LogStore } from '../../../storage/log/log-store.js';
import type { PartitionLog } from '../../../storage/log/partition-log.js';
import { maskOf } from './entries.js';
import { batchStart } from './stored-log.js';

const { BrokerFolder } = taskd;

/**
 * Stored as the vote of a broker that has lost its disk and might already have voted in this term. No broker has this
 * id, so no candidate can get the vote.
 */
const unknownVote = 0xffff;
const creatingMax = 16;

export type Plan =
  | { readonly kind: 'found' | 'wait' }
  | {
      readonly kind: 'join';
      readonly clusterId: string;
      /** A random number that the founder chose. Brokers with different numbers belong to different clusters. */
      readonly founding: number;
      /** See `BrokersFile.firstCount`. */
      readonly firstCount: number;
      /**
       * The highest stamp that any other broker has seen from this broker, or 0. A *stamp* is a counter that grows as a
       * broker's data folder changes: see brokers-file.ts.
       */
      readonly seenStamp: number;
      readonly replicas: readonly taskd.KnownReplica[];
    };

/** Decides what to do, given the `answers` of all other brokers. Throws CONFLICT if the folders are incompatible. */
export function planJoining(id: number, hasData: boolean, answers: readonly taskd.MeetResponse[]): Plan {
  const others = answers.map(({ receiver }) => receiver as taskd.BrokerIdentity);
  const members = others.filter(({ folder }) => folder === BrokerFolder.FOLDER_MEMBER);
  const rival = members[0] ?? others.find(({ folder }) => folder === BrokerFolder.FOLDER_SINGLE);
  if (hasData && rival !== undefined) {
    const text = `this broker and broker ${rival.id} both have data in their folders, and they can't be merged`;
    throw new TaskdError(
      ErrorCode.CONFLICT,
      `${text}: stop all brokers, keep the folder with the right data, and empty all the others. That includes folders ` +
        'that were empty at their last start, because they may have copied the wrong data since',
    );
  }
  const [member] = members;
  if (member === undefined) return { kind: hasData || (id === 1 && rival === undefined) ? 'found' : 'wait' };
  if (members.some(({ founding }) => founding !== member.founding)) {
    const text = 'the other brokers belong to different clusters';
    throw new TaskdError(ErrorCode.CONFLICT, `${text}: check --brokers and --data on each of them`);
  }
  const replicas = new Map<number, taskd.KnownReplica>();
  for (const next of answers.flatMap((answer) => answer.replicas as taskd.KnownReplica[])) {
    const key = partitionKey(next.topicId, next.partition);
    const { term, voters } = replicas.get(key) ?? next;
    // Keep only the voters that all answers have in common. Voters are never removed, so these are certainly still
    // voters. The replica learns of the others from the log, which has a record for each added voter.
    replicas.set(key, Object.assign(next, { term: Math.max(term, next.term), voters: voters & next.voters }));
  }
  const seenStamp = Math.max(...answers.map((answer) => answer.seenStamp));
  return {
    kind: 'join',
    clusterId: member.clusterId,
    founding: member.founding,
    firstCount: member.firstCount,
    seenStamp,
    replicas: [...replicas.values()],
  };
}

/** Creates an empty replica of each partition in the plan. Can be repeated after a crash. */
export async function createReplicas(store: LogStore, plan: Plan & { kind: 'join' }): Promise<void> {
  const { founding, seenStamp } = plan;
  const isDamaged = seenStamp > 0;
  const stored = new Set(store.replicas().map(({ topicId, partition }) => partitionKey(topicId, partition)));
  const left = [...plan.replicas];
  const worker = async (): Promise<void> => {
    for (let next = left.pop(); next !== undefined; next = left.pop()) {
      const { topicId, partition, term, voters } = next;
      const raft = { founding, vote: isDamaged ? unknownVote : 0, isDamaged, voters, startOffset: 0, startTerm: 0 };
      if (!stored.has(partitionKey(topicId, partition))) await store.create(topicId, partition, 0, { term, raft });
      else await (await store.open(topicId, partition)).keeper.store({ term, raft });
    }
  };
  await Promise.all(Array.from({ length: creatingMax }, worker));
}

/** Throws if any local log has lost records, because the other brokers could not copy such a log. */
export async function assertCopyable(store: LogStore): Promise<void> {
  await store.finishRemovals();
  for (const { topicId, partition } of store.replicas()) {
    const { problem, gaps } = await openRecovered(store, topicId, partition);
    if (problem === undefined && gaps.length === 0) continue;
    const text = `partition ${partition} of topic ${topicId} has lost records, so it can't be copied to other brokers`;
    const remedy = 'start without --brokers, and delete the topic or wait until its retention has removed the gap';
    throw new TaskdError(ErrorCode.DATA_LOSS, `${text}: ${remedy}`);
  }
}

/** Makes the founding broker the only voter of its existing logs. Can be repeated after a crash. */
export async function adoptLogs(store: LogStore, id: number, founding: number): Promise<void> {
  const logs = store.replicas().map(({ topicId, partition }) => ({ topicId, partition }));
  const stored: Promise<void>[] = [];
  for (const { topicId, partition } of logs) {
    if ((await store.open(topicId, partition)).keeper.state.raft?.founding === founding) continue;
    const log = await openRecovered(store, topicId, partition);
    const startOffset = await batchStart(log, log.logStart);
    const raft = { founding, vote: 0, isDamaged: false, voters: maskOf([id]), startOffset, startTerm: 0 };
    log.committedEnd = log.syncedEnd;
    log.keeper.forgetSnapshotAbove(log.syncedEnd);
    stored.push(log.keeper.store({ raft }));
  }
  await Promise.all(stored);
}

/**
 * Opens a log, which includes its recovery. Rejects if a disk error has left the log unreadable. The broker's next
 * start tries the recovery again.
 */
async function openRecovered(store: LogStore, topicId: number, partition: number): Promise<PartitionLog> {
  const log = await store.open(topicId, partition);
  if (!log.isReadable) throw new TaskdError(ErrorCode.STORAGE_FAILED, log.problem!);
  return log;
}
