/** Creates the items for one row of paging.long.test.ts. Items that the row's filter must leave out lie between them. */
import type { TaskdClient } from '../../src/client/client.js';
import { NonRetryable, Worker, type WorkerOptions } from '../../src/worker/worker.js';
import { range } from '../roles/scheduler/policy-world.js';
import type { Json, PagingRig } from '../support/paging-rig.js';
import { poll } from '../support/poll.js';
import type { Test } from '../support/tap.js';

export interface Scene {
  readonly t: Test;
  readonly rig: PagingRig;
  readonly client: TaskdClient;
  /** A name that no other scene uses, also for topics, groups and namespaces. */
  readonly app: string;
  /** How many items the operation must find or change. */
  readonly count: number;
}

/** The ids or names of the items, oldest first. */
export interface Items {
  readonly wanted: string[];
  readonly others: string[];
}

export const labels = { kind: 'wanted' };

export const pluck = (items: readonly Json[], field: string): Json[] => items.map((item) => item[field]);

/** The first and the last item are not wanted. */
const kindsOf = (count: number): string[] => range(2 * count + 1).map((i) => (i % 2 === 1 ? 'wanted' : 'other'));

const divided = (all: readonly string[]): Items => ({
  wanted: all.filter((_, i) => i % 2 === 1),
  others: all.filter((_, i) => i % 2 === 0),
});

/** Runs `use` while the app has a worker. */
export async function withWorker<T>(
  { rig, app }: Scene,
  processors: WorkerOptions['processors'],
  use: () => Promise<T>,
): Promise<T> {
  const worker = new Worker({ ...rig.connection, app, processors });
  await worker.on('failed', () => {}).start();
  return use().finally(() => worker.stop());
}

/** The processor and the description of a job are 'wanted' or 'other'. */
export async function jobs({ client, app, count }: Scene): Promise<Items> {
  const names: string[] = [];
  for (const [i, kind] of kindsOf(count).entries()) {
    const job = await client.jobs.put(app, `job/&${10 + i}`, { processor: kind, description: kind, arguments: 1 });
    names.push(job.name);
  }
  return divided(names);
}

/** The wanted runs are READY, and the others SCHEDULED. Their arguments differ in size. */
export const waitingRuns = (scene: Scene): Promise<Items> => submitRuns(scene, 3_600_000);

async function submitRuns({ client, app, count }: Scene, othersDelayMs: number): Promise<Items> {
  const submitted = kindsOf(count).map((kind, i) => {
    const delayMs = kind === 'wanted' ? 0 : othersDelayMs;
    return client.runs.submit(app, { processor: kind, labels: { kind }, arguments: i % 4 === 1 ? 1 : 10, delayMs });
  });
  const offsetOf = (id: string): number => Number(id.split(':')[1]);
  return divided(pluck(await Promise.all(submitted), 'id').sort((a, b) => offsetOf(a) - offsetOf(b)));
}

export async function deadRuns(scene: Scene): Promise<Items> {
  const { wanted, others } = await submitRuns(scene, 0);
  const fail = (): Promise<never> => Promise.reject(new NonRetryable('no'));
  await withWorker(scene, { wanted: fail, other: fail }, () =>
    Promise.all([...wanted, ...others].map((id) => scene.client.runs.result(id))),
  );
  return { wanted, others };
}

/** Creates a topic with one partition, and a group of the same name that fails with the value of each record. */
export async function deadRecords({ client, app, count }: Scene): Promise<Items> {
  await client.topics.create(app, { partitions: 1, retryDelaysMs: [1] });
  const producer = client.producer();
  const sent = await Promise.all(kindsOf(count).map((value) => producer.send(app, { value })));
  const consumer = client.consumer({ group: app, topics: [app], from: 'earliest' });
  const running = consumer.run(({ value }) => Promise.reject(new NonRetryable(Buffer.from(value!).toString())));
  await poll(async () => (await client.deadRecords.list(app)).length === sent.length);
  await Promise.all([consumer.close(), running]);
  const idsOf = async (error: string): Promise<string[]> => pluck(await client.deadRecords.list(app, { error }), 'id');
  return { wanted: await idsOf('wanted'), others: await idsOf('other') };
}
