/** Tests of `--artifact-bucket` with a real Kafka and SeaweedFS. kafka.long.test.ts runs them. */

import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { LocalKafka } from '../../scripts/e2e/kafka/local-kafka.js';
import type { LocalStore } from '../../scripts/e2e/kafka/local-store.js';
import { freePort, runProgram, startTaskd, type Taskd } from '../../scripts/support/programs.js';
import { TaskdClient } from '../../src/client/client.js';
import { parseBucketUrl } from '../../src/programs/hosting/parse-bucket-url.js';
import { readLabel, writeLabel } from '../../src/roles/broker/bucket/bucket-label.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { openBucket } from '../../src/server/bucket/open-bucket.js';
import { Worker } from '../../src/worker/worker.js';
import { poll } from '../support/poll.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import type { Test } from '../support/tap.js';

export async function testBucket(t: Test, kafka: LocalKafka, store: LocalStore): Promise<void> {
  const folders = t.testdir();
  const logger = new MemoryLogger();
  const environment = store.environment();
  const addresses = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
  const servers = addresses.join();
  const [url, bucket] = [kafka.url('bucket'), ['--artifact-bucket', store.url('one')]];
  const data = (i: number): string => join(folders, String(i));
  const common = (i: number): string[] => [
    ...['--data', data(i), '--node-id', `node-${i}`, '--shards', '2', '--listen', addresses[i] ?? '127.0.0.1:0'],
    ...['--admin-port', '0', '--log-format', 'json', '--min-free', '1MiB'],
  ];
  const flags = (i: number, log = url): string[] => [
    ...['--role=nameserver,scheduler,artifacts', '--log', log, '--name-servers', servers, ...common(i)],
  ];
  const start = async (argv: readonly string[]): Promise<Taskd> => {
    const taskd = await startTaskd(argv, environment);
    t.teardown(() => taskd.program.stop('SIGKILL'));
    return taskd;
  };
  const taskd = (...argv: string[]) => runProgram('taskd', argv, { environment });
  const client = new TaskdClient({ servers, logger });
  t.teardown(() => client.close());

  const model = randomBytes(5_000_000);
  const first = await start(['standalone', '--log', url, ...common(0)]);
  mkdirSync(join(folders, 'tree'));
  writeFileSync(join(folders, 'tree', 'model'), model);
  writeFileSync(join(folders, 'tree', 'empty'), '');
  const { digest } = await client.artifacts.put('shop', join(folders, 'tree'), { keepMs: 1e10 });
  const before = await client.artifacts.stat('shop', digest);
  const hasTree = async (from: TaskdClient, name: string): Promise<boolean> => {
    t.strictSame(await from.artifacts.get('shop', digest, join(folders, name)), before);
    return readFileSync(join(folders, name, 'model')).equals(model);
  };
  await first.program.stop();
  t.match(await taskd('move', '--data', data(0), '--to', url, ...bucket), { code: 0, out: /equal: 3 artifacts/ });
  const nodes = await Promise.all([0, 1, 2].map((i) => start([...flags(i), ...bucket])));
  t.ok(await hasTree(client, 'moved'), "the folder's artifacts are in the bucket");
  t.match(await taskd(...flags(3, kafka.url('second')), ...bucket), { code: 8, err: /belongs to another cluster/ });
  t.notOk(existsSync(data(3)));

  const worker = new Worker({ servers, app: 'shop', logger, processors: { echo: async (value) => value } });
  t.teardown(() => worker.stop());
  await worker.start();
  const runs = { right: 0, wrong: 0 };
  let isOver = false;
  const load = async (): Promise<void> => {
    while (!isOver) {
      const value = randomBytes(500_000).toString('hex');
      const { id } = await client.runs.submit('shop', { processor: 'echo', arguments: value });
      runs[(await client.runs.result(id)).value === value ? 'right' : 'wrong']++;
    }
  };
  const loads = Promise.all([load(), load()]);
  const goOn = async (): Promise<void> => {
    const wanted = runs.right + 4;
    // The race rejects if a load has failed.
    await poll(async () => (await Promise.race([loads, runs.right >= wanted])) === true);
  };
  await goOn();
  for (const [i, { program }] of nodes.entries()) {
    await program.stop('SIGKILL');
    rmSync(data(i), { recursive: true });
    await goOn();
    nodes[i] = await start([...flags(i), ...bucket]);
  }
  const health = async (): Promise<string> =>
    JSON.stringify(await runProgram('taskctl', ['cluster', 'health', '--server', servers]));
  const label = await openBucket(nodeRuntime(logger).clock, parseBucketUrl(bucket[1]!), environment);
  t.teardown(() => label.close());
  const own = (await readLabel(label))!;
  await writeLabel(label, { ...own, cluster: 'other' });
  await poll(async () => /bucket for artifacts does not work: s3:\S+ belongs to another/.test(await health()), 500);
  await writeLabel(label, own);
  await goOn();
  isOver = true;
  await loads;
  t.equal(runs.wrong, 0, `${runs.right} runs with 1 MB went on while each server was killed and lost its disk`);

  await worker.stop();
  await Promise.all(nodes.map(({ program }) => program.stop()));
  t.match(await taskd('move', '--data', data(0), '--from', url), {
    err: /are in s3:\/\/shop\/one: add --artifact-bucket/,
  });
  t.match(await taskd('move', '--data', data(0), '--from', url, ...bucket), { code: 0 });
  const back = new TaskdClient({ servers: (await start(['standalone', ...common(0)])).listen, logger });
  t.teardown(() => back.close());
  t.ok(await hasTree(back, 'back'), 'the way back brings the artifacts');
}
