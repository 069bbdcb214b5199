/** A simulated cluster with several schedulers, for tests of what users see of a split app. */
import { MetricSet } from '../../../../src/base/counters.js';
import { TaskdClient } from '../../../../src/client/client.js';
import type { Submission } from '../../../../src/model/job-definition.js';
import { parseRunId } from '../../../../src/model/run-id.js';
import type { SchedulerOptions } from '../../../../src/roles/scheduler/shard-set.js';
import type { Paging } from '../../../../src/runtime/paging.js';
import type { Runtime } from '../../../../src/runtime/runtime.js';
import type { SimProcess } from '../../../../src/runtime/sim/sim-process.js';
import { SimWorld } from '../../../../src/runtime/sim/sim-world.js';
import type { Role } from '../../../../src/server/role-names.js';
import { startRoles } from '../../../../src/server/roles.js';
import { Worker, type WorkerOptions } from '../../../../src/worker/worker.js';
import { range } from '../policy-world.js';

export const address = { host: '127.0.0.1', port: 7400 };

export const shardOf = (id: string): number => parseRunId(id).shard;

/** Has the app `a`. */
export class SplitStage {
  readonly runtime: Runtime;
  readonly client: TaskdClient;
  readonly schedulers: readonly SimProcess[];
  readonly metrics: readonly MetricSet[];

  constructor(runtime: Runtime, schedulers: readonly SimProcess[], metrics: readonly MetricSet[]) {
    this.runtime = runtime;
    this.client = new TaskdClient({ servers: [address], runtime });
    this.schedulers = schedulers;
    this.metrics = metrics;
  }

  elapse(ms: number): Promise<void> {
    return new Promise((resolve) => this.runtime.clock.timer(ms, resolve));
  }

  async worker(processors: WorkerOptions['processors'], options?: Partial<WorkerOptions>): Promise<Worker> {
    const worker = new Worker({ servers: [address], app: 'a', processors, runtime: this.runtime, ...options });
    await worker.on('failed', () => {}).start();
    return worker;
  }

  /** Submits runs at intervals that let the client change the shard for each. Returns their ids. */
  async submit(count: number, submission: Submission): Promise<string[]> {
    const ids: string[] = [];
    for (const i of range(count)) {
      ids.push((await this.client.runs.submit('a', { arguments: i, ...submission })).id);
      await this.elapse(10);
    }
    return ids;
  }

  /** Submits runs of the processor `noop` until the client has learned the app's present shards. */
  async refresh(): Promise<void> {
    await this.elapse(2_000);
    await this.submit(20, { processor: 'noop' });
  }

  /** Splits the app, which must have a worker with the processor `noop`. */
  async split(groups: number): Promise<readonly number[]> {
    const shards = await this.client.apps.split('a', groups);
    await this.refresh();
    return shards;
  }

  states(ids: readonly string[]): Promise<string[]> {
    return Promise.all(ids.map(async (id) => (await this.client.runs.result(id, 600_000)).state));
  }
}

interface StageOptions extends Pick<SchedulerOptions, 'alarms' | 'endedRunsMax'>, Paging {
  readonly writesHistory?: boolean;
  readonly schedulers?: number;
}

export async function onSplitStage(
  play: (stage: SplitStage) => Promise<void>,
  { schedulers: count = 2, pageSizeMax, ...settings }: StageOptions = {},
): Promise<void> {
  const world = new SimWorld(1);
  const serve = (name: string, roles: readonly Role[], port: number, metrics: MetricSet): SimProcess => {
    const options = { dataFolder: '/data', nameServers: [address], nodeId: undefined, roles, shards: 4, ...settings };
    world.process(name).start(async (runtime) => {
      await startRoles({ ...runtime, pageSizeMax }, { ...options, listen: { ...address, port } }, metrics);
    });
    return world.process(name);
  };
  serve('server', ['nameserver', 'broker'], address.port, new MetricSet());
  const metrics = range(count).map(() => new MetricSet());
  const schedulers = metrics.map((each, i) => serve(`scheduler-${i}`, ['scheduler'], address.port + 1 + i, each));
  // Let the schedulers divide the shards, and agree on the replay rules.
  await world.run({ untilMs: 15_000 });
  let outcome: { readonly error?: unknown } | undefined;
  world.process('user').start((runtime) => {
    play(new SplitStage({ ...runtime, pageSizeMax }, schedulers, metrics)).then(
      () => (outcome = {}),
      (error: unknown) => (outcome = { error }),
    );
  });
  await world.run({ untilMs: 1_800_000, until: () => outcome !== undefined });
  if (outcome === undefined) throw new Error('the test did not end within half an hour of simulated time');
  if ('error' in outcome) throw outcome.error;
}
