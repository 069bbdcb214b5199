/**
 * Chooses the content of a backup. A *cut* notes the state and the synced bytes of all logs, in one turn of the event
 * loop. A power loss at that moment could leave the same bytes, so the cut is consistent across partitions. Writes
 * don't wait for it.
 *
 * 1. Wait until the broker has everything, and has synced the records that it has acknowledged. A leader copies the
 *    artifacts that it lacks from the other brokers. An artifact that no broker has only causes a warning.
 * 2. Take the cut. From now on, the hold keeps deleted files.
 * 3. Wait until the cut's records are committed. Raft never truncates committed records, so their bytes stay as they
 *    are, even if this broker loses the leadership.
 *
 * Artifacts and history blocks never change, so they are listed after the cut. Later blocks are left out. Later
 * artifacts may be included: the artifact log doesn't refer to them, so the restored broker deletes them.
 */
import { ErrorCode, Retry, TaskdError } from '../../../base/errors.js';
import { historyTopicName } from '../../../model/system-topics.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import { elapse } from '../../../runtime/waiting.js';
import { artifactsRoot } from '../../../storage/log/data-folder.js';
import { gapsName } from '../../../storage/log/gaps-file.js';
import type { LogCut } from '../../../storage/log/log-keeper.js';
import type { LogStore } from '../../../storage/log/log-store.js';
import { type ReplicaState, replicaFolder } from '../../../storage/log/replica-state.js';
import { segmentName } from '../../../storage/log/segment.js';
import { snapshotName } from '../../../storage/log/snapshot-file.js';
import type { ArtifactStore } from '../artifacts/artifact-store.js';
import { blockName, gapsIn, parseBlockName, uncovered } from '../history/block-ranges.js';
import type { Partition } from '../partitions/partition.js';
import type { Partitions } from '../partitions/partitions.js';
import { type ClusterShard, clusterTopic } from '../topics/cluster-shard.js';
import { ArtifactTally, artifactFolders, artifactPaths, describeArtifact } from './artifact-list.js';
import type { Hold } from './held-files.js';

/** Time limit for steps 1 to 3 together. */
const waitMsMax = 20_000;
const pollMs = 20;

/** The broker that serves clients. */
export interface BackupSource {
  readonly store: LogStore;
  readonly partitions: Partitions;
  readonly cluster: { readonly shard: ClusterShard };
  isStopped(): boolean;
  /** See `ArtifactService.store`. */
  artifacts(): ArtifactStore | 'opening' | undefined;
}

export interface CutFile {
  /** Relative to the data folder. */
  readonly path: string;
  /** How many bytes to copy. Absent: the whole file, if it exists. */
  readonly length?: number;
}

export interface Cut {
  readonly states: readonly ReplicaState[];
  readonly files: AsyncIterable<CutFile>;
  readonly warnings: string[];
  readonly gaps: taskd.BackupGap.$Properties[];
  /** Add each file that was sent. Undefined if there are no artifacts. */
  readonly tally: ArtifactTally | undefined;
}

type Named = readonly [name: string, partition: Partition];

type Pause = (obstacle: string) => Promise<void>;

/** While it waits, this calls `assertWanted`, which may throw to end the backup. */
export async function takeCut(
  clock: Clock,
  folder: string,
  source: BackupSource,
  hold: Hold,
  assertWanted: () => void,
): Promise<Cut> {
  const { partitions, store } = source;
  const endMs = clock.monotonicMs() + waitMsMax;
  const assertServing = (): void => {
    if (!source.isStopped()) return;
    throw new TaskdError(ErrorCode.DRAINING, 'this broker no longer serves clients', { retry: Retry.OTHER });
  };
  const pause: Pause = async (obstacle) => {
    assertWanted();
    if (clock.monotonicMs() >= endMs) throw refused(`${obstacle}; see "taskctl cluster health", and try again`);
    await elapse(clock, pollMs);
    assertServing();
  };
  const isDeleted = (each: Partition): boolean => partitions.find(each.topicId, each.partition) !== each;
  const committed = async (ends: readonly (readonly [...Named, end: number])[]): Promise<void> => {
    for (const [name, each, end] of ends) {
      while (each.highWatermark < end && !isDeleted(each)) await pause(`the records of ${name} are not committed yet`);
    }
  };

  // Only a topic with a flush interval acknowledges records before they are synced.
  const unsynced = [...partitions.all()].filter((each) => each.flushIntervalMs > 0 && each.problem === undefined);
  store.flush();
  await committed(unsynced.map((each) => [`the topic with id ${each.topicId}`, each, each.logEnd]));

  hold.folders.add(`${folder}/${artifactsRoot}`).add(`${folder}/history`);
  for (let areArtifactsCopied = false; ;) {
    assertServing();
    const all = allPartitions(source);
    if (typeof all === 'string') {
      await pause(all);
      continue;
    }
    const artifacts = source.artifacts();
    if (artifacts === 'opening') {
      await pause('the artifacts are unavailable');
      continue;
    }
    if (artifacts !== undefined && !areArtifactsCopied) {
      await copyArtifacts(artifacts, folder, hold, pause);
      areArtifactsCopied = true;
      continue;
    }
    const cuts = store.cut();
    const tally = artifacts && new ArtifactTally(artifacts);
    const logs = all.map(([, { key }]) => cuts.get(key)!);
    const files = logs.flatMap(logFiles);
    hold.paths.clear();
    for (const { path } of files) hold.paths.add(`${folder}/${path}`);
    const states = logs.map(({ state }) => state);
    const warnings = all.flatMap(([name, { loss }]) => (loss === undefined ? [] : `${name}: ${loss}`));
    const gaps = logs.flatMap(({ state: { replicaId }, gaps }) =>
      gaps.map(({ from, to }) => ({ replicaId, fromOffset: from, toOffset: to })),
    );

    const historyId = source.cluster.shard.topicNamed(historyTopicName)?.topicId;
    const { logStart = 0, recoveryPoint: end = 0 } = states.find(({ topicId }) => topicId === historyId) ?? {};
    const listed = (await hold.list(`${folder}/history`)).flatMap((name) => parseBlockName(name) ?? []);
    const blocks = uncovered(
      listed.filter((block) => block.end <= end),
      (block) => block,
    );
    // With replicas, a range without a block means that this broker has yet to copy that block.
    if (partitions.replicas > 1 && gapsIn(blocks, Math.max(logStart, blocks.at(-1)?.end ?? 0)).length > 0) {
      await pause('the leader lacks files of the history');
      continue;
    }
    for (const block of blocks) {
      const path = `history/${blockName(block)}`;
      files.push({ path });
      hold.paths.add(`${folder}/${path}`);
    }
    hold.folders.delete(`${folder}/history`);
    await committed(all.map((named, i) => [...named, states[i]!.recoveryPoint]));
    return { states, files: withArtifacts(files, folder, hold), warnings, gaps, tally };
  }
}

/** On a leader, resolves once each artifact is in its folder, or all other brokers have said that they lack it too. */
async function copyArtifacts(store: ArtifactStore, folder: string, hold: Hold, pause: Pause): Promise<void> {
  const { mirror } = store;
  if (mirror === undefined) return;
  const tally = new ArtifactTally(store);
  for (const subfolder of await artifactFolders(folder, hold)) {
    for (const path of await artifactPaths(folder, subfolder, hold)) tally.add(path);
  }
  for (const lacking of tally.lacking()) {
    const obstacle = `the leader lacks files of artifacts, such as ${describeArtifact(lacking)}`;
    for (;;) {
      const copying = mirror.restore(lacking.file).then(
        () => 'answered',
        () => 'failed',
      );
      let outcome: unknown;
      while (outcome === undefined) outcome = await Promise.race([copying, pause(obstacle)]);
      if (outcome === 'answered') break;
      await pause(obstacle);
    }
  }
}

/** Returns the partitions of all topics, or the reason why the cut must wait. Throws if a partition has failed. */
function allPartitions({ cluster, partitions }: BackupSource): Named[] | string {
  const all: Named[] = [];
  for (const topic of [clusterTopic, ...cluster.shard.topics()]) {
    for (let number = 0; number < topic.partitions; number++) {
      const name = `partition ${number} of the topic "${topic.name}"`;
      const partition = partitions.find(topic.topicId, number);
      if (partition === undefined) return `${name} is unavailable`;
      if (partition.problem !== undefined) throw refused(`${name} has failed: ${partition.problem}`);
      all.push([name, partition]);
    }
  }
  return all;
}

/** Indexes are left out, because a broker rebuilds them. */
function logFiles({ state, segments, gaps }: LogCut): CutFile[] {
  const folder = replicaFolder(state);
  const others = gaps.some(({ isGivenUp }) => isGivenUp) ? [gapsName] : [];
  if (state.snapshotEnd !== undefined) others.push(snapshotName(state.snapshotEnd));
  return [
    ...others.map((name) => ({ path: `${folder}/${name}` })),
    ...segments.map(({ base, length }) => ({ path: `${folder}/${segmentName(base)}`, length })),
  ];
}

/**
 * Lists one folder of artifacts at a time, because there can be millions of them. Each listing narrows the hold from a
 * folder to its entries, so that files aren't kept once they are sent.
 */
async function* withArtifacts(files: readonly CutFile[], folder: string, hold: Hold): AsyncGenerator<CutFile> {
  const subfolders = await artifactFolders(folder, hold);
  for (const subfolder of subfolders) hold.folders.add(`${folder}/${subfolder}`);
  hold.folders.delete(`${folder}/${artifactsRoot}`);
  yield* files;
  for (const subfolder of subfolders) {
    const paths = await artifactPaths(folder, subfolder, hold);
    for (const path of paths) hold.paths.add(`${folder}/${path}`);
    hold.folders.delete(`${folder}/${subfolder}`);
    for (const path of paths) yield { path };
  }
}

function refused(reason: string): TaskdError {
  return new TaskdError(ErrorCode.CONFLICT, `no backup was made, because ${reason}`);
}
