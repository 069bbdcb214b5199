import { ShardCore } from '../../src/roles/scheduler/core/shard-core.js';
import { jobView, wholeRunView } from '../../src/roles/scheduler/queries/run-view.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import type { CommittedBatch } from '../../src/storage/state-machine/task-log.js';
import { BrokerNode } from './broker-node.js';
import { recordAt } from './record-at.js';
import { asReleased } from './released-reasons.js';
import { MemoryLogger } from './rpc-pair.js';

/**
 * Returns all jobs and runs of the first shard, as a scheduler shows them after it has only read the log. With
 * `viaCheckpoint`, the state is saved and loaded first.
 */
export async function showFolder(folder: string, viaCheckpoint: boolean): Promise<{ jobs: object[]; runs: object[] }> {
  const runtime = nodeRuntime(new MemoryLogger());
  const node = await BrokerNode.start(runtime, folder);
  try {
    const { topicId } = node.broker.topics.find(({ name }) => name === 'taskd.jobs')!;
    const log = node.broker.taskLog(topicId, 0);
    const newCore = (): ShardCore => new ShardCore(0, { planner: () => ({ next: () => undefined }) });
    const replayed = newCore();
    await new Promise<void>((resolve, reject) => {
      const reading = log.read(0, {
        batch: (batch: CommittedBatch) => replayed.replay(batch, 0),
        caughtUp: () => {
          reading.close();
          resolve();
        },
        lost: (_start, error) => reject(error),
      });
    });
    const core = viaCheckpoint ? newCore() : replayed;
    if (viaCheckpoint) core.checkpoints.load(Buffer.concat(replayed.checkpoints.save()), 0);
    const runs: object[] = [];
    const apps = new Set<number>();
    for (let id = 0; id < core.nextOffset; id++) {
      const run = core.views.run(id);
      if (run === undefined) continue;
      apps.add(run.appId);
      const view = await wholeRunView(0, '', run, (offset) => recordAt(log, offset));
      runs.push(asReleased({ ...view, waitReason: run.waitReason }));
    }
    const jobs = [...apps].flatMap((app) => core.views.jobs(app, '', 1_000).map((job) => jobView(0, '', job, true)));
    const asBuffer = (_key: string, value: unknown) =>
      value instanceof Uint8Array ? Buffer.from(value).toJSON() : value;
    return JSON.parse(JSON.stringify({ jobs, runs }, asBuffer));
  } finally {
    await node.stop();
  }
}
