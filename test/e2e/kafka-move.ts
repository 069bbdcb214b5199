/** Tests of `taskd move` with a real Kafka. kafka.long.test.ts runs them. */

import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { LocalKafka } from '../../scripts/e2e/kafka/local-kafka.js';
import { root, runProgram } from '../../scripts/support/programs.js';
import { MetricSet } from '../../src/base/counters.js';
import { TaskdClient } from '../../src/client/client.js';
import { floorRelease, ownRelease } from '../../src/model/releases.js';
import { parseKafkaUrl } from '../../src/programs/hosting/kafka-url.js';
import { moveFromKafka, moveToKafka } from '../../src/programs/taskd/kafka/move.js';
import { historyDefaults } from '../../src/roles/broker/history/history-store.js';
import { formatAddress } from '../../src/runtime/net.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import type { KafkaCluster } from '../../src/server/kafka/kafka-cluster.js';
import { kafkaCluster } from '../../src/server/kafka/open-kafka.js';
import { roleNames } from '../../src/server/role-names.js';
import { startRoles } from '../../src/server/roles.js';
import { IssuedTokens, TokenFile } from '../../src/server/security/issued-tokens.js';
import { ClusterKeeper } from '../../src/server/security/keeper.js';
import { SecurityFolder } from '../../src/server/security/security-folder.js';
import { newTimelineName, readMeta } from '../../src/storage/log/data-folder.js';
import { type ProcessorContext, Worker } from '../../src/worker/worker.js';
import { showFolder } from '../support/old-folder.js';
import { unpackFolder } from '../support/packed-folder.js';
import { poll } from '../support/poll.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import type { Test } from '../support/tap.js';
import { connected } from './kafka-logs.js';

const logger = new MemoryLogger();
const runtime = nodeRuntime(logger);
const cleanerPace = {
  checkMs: 20,
  roundMs: 50,
  records: 20,
  bytes: 1_000,
  gainBytes: 1_000,
  freedPerCopied: 1,
  pieceBytes: 512,
};

export async function move(
  direction: typeof moveToKafka,
  url: string,
  folder: string,
  prepare = (_: KafkaCluster): void => {},
): Promise<string> {
  const lines: string[] = [];
  const cluster = await kafkaCluster(runtime, parseKafkaUrl(url), 60_000, process.env);
  prepare(cluster);
  const options = { folder, keysFolder: undefined, history: historyDefaults, say: (line: string) => lines.push(line) };
  await direction(cluster, options).finally(() => cluster.close());
  return lines.join('\n');
}

/** Runs all roles in this process until `use` ends. */
export async function serve<T>(
  dataFolder: string,
  kafka: KafkaCluster | undefined,
  use: (client: TaskdClient, servers: string) => Promise<T>,
  isCleaned = true,
): Promise<T> {
  const roles = kafka === undefined ? roleNames : (['nameserver', 'scheduler', 'artifacts'] as const);
  const options = {
    roles,
    kafka,
    dataFolder,
    ...(isCleaned && { cleanerPace }),
    listen: { host: '127.0.0.1', port: 0 },
    nameServers: [],
    shards: 1,
  };
  const server = await startRoles(runtime, { ...options, nodeId: 'only' }, new MetricSet());
  const servers = formatAddress(server.address);
  const client = new TaskdClient({ servers, logger });
  try {
    return await use(client, servers);
  } finally {
    await client.close();
    await server.stop();
  }
}

/** Executes runs until the cleaner has trimmed the log beyond `offset`. Returns the ids and the lease tokens. */
async function work(
  client: TaskdClient,
  servers: string,
  isTrimmed: () => Promise<boolean>,
): Promise<{ ids: string[]; tokens: number[] }> {
  const processors = { token: async (_: unknown, { leaseToken }: { leaseToken: number }) => leaseToken };
  const worker = new Worker({ servers, app: 'shop', processors, logger });
  await worker.start();
  const done = { ids: [] as string[], tokens: [] as number[] };
  await poll(async () => {
    const submits = Array.from({ length: 20 }, () => client.runs.submit('shop', { processor: 'token' }));
    for (const { id } of await Promise.all(submits)) {
      done.ids.push(id);
      done.tokens.push((await client.runs.result(id)).value as number);
    }
    return isTrimmed();
  }, 50);
  await poll(async () => (await client.runs.historyPage({ text: done.ids.at(-1)! })).runs.length !== 0);
  await worker.drain();
  return done;
}

export async function testMoves(t: Test, kafka: LocalKafka): Promise<void> {
  const folders = t.testdir();

  await t.test(
    'a folder of the first release moves to Kafka and into a new folder, also after an interruption',
    async (t) => {
      const url = kafka.url('first');
      const [old, fresh] = [join(folders, 'old'), join(folders, 'fresh')];
      unpackFolder(join(root, 'test', 'golden', 'format-1-folder.bin'), old);
      const before = await showFolder(old, false);
      const interrupt = ({ client: { queues, brokers } }: KafkaCluster): void => {
        const send = queues.send.bind(queues);
        queues.send = async (purpose, partition, bytes) => {
          const produced = await send(purpose, partition, bytes);
          if (partition.topic === 'first.jobs') brokers.close();
          return produced;
        };
      };
      await t.rejects(move(moveToKafka, url, old, interrupt), /closed/);
      await t.rejects(connected(t, url), /is not complete/);
      await (await ClusterKeeper.open(old, Date.now)).invite({ host: 'x', port: 1 }, 'leaked', ['admin']);
      await t.rejects(move(moveToKafka, url, old, interrupt), /closed/);
      await new IssuedTokens(await TokenFile.open(new SecurityFolder(old))).revoke('leaked', 1);
      t.match(await move(moveToKafka, url, old), /equal: \d+ apps, [1-9]\d* jobs/);
      await t.rejects(move(moveToKafka, kafka.url('again'), old), /has already moved/);
      const broker = await runProgram('taskd', ['standalone', '--data', old, '--port', '0', '--admin-port', '0']);
      t.match(broker, { code: 8, err: /are in Kafka: start taskd with --log/ });
      t.match(await runProgram('taskd', ['move', '--data', fresh, '--from', url, '--keys', join(old, 'security')]), {
        code: 0,
        out: /^moved: /m,
      });
      t.same((await readMeta(runtime.files, fresh, undefined)).needs, floorRelease, 'a move is no upgrade');
      t.strictSame(await showFolder(fresh, false), before);
      await t.rejects(connected(t, url), /has moved from/);
      await t.rejects(move(moveFromKafka, url, fresh), /has jobs of its own/);
      await t.rejects(move(moveFromKafka, url, old), /has moved to another folder/);
      t.has(
        (await TokenFile.open(new SecurityFolder(fresh))).tokens,
        [{ name: 'leaked', revokedMs: 1 }],
        'a revocation between two tries is kept',
      );
    },
  );

  await t.test(
    'a cleaned cluster keeps its runs, history and artifacts, and its ids and tokens keep growing',
    async (t) => {
      const url = kafka.url('cleaned');
      const folder = join(folders, 'cleaned');
      const large = 'x'.repeat(2_000_000);
      const first = await serve(folder, undefined, async (client, servers) => {
        const waiting = await client.runs.submit('shop', { processor: 'absent', arguments: large });
        const isTrimmed = async () => (await client.topics.describe('taskd.jobs')).states[0]!.logStart > 0;
        return { waiting, ...(await work(client, servers, isTrimmed)) };
      });
      const check = async (client: TaskdClient, ids: readonly string[]): Promise<void> => {
        const history: string[] = [];
        for await (const { id } of client.runs.history({})) history.push(id);
        t.strictSame(history.sort(), ids.toSorted());
        t.ok(Buffer.from((await client.runs.get(first.waiting.id)).arguments).toString() === JSON.stringify(large));
      };
      await move(moveToKafka, url, folder);
      const cluster = await connected(t, url);
      const [base] = cluster.records.topics.get('taskd.jobs')!.bases;
      t.ok(base! > 0);
      const second = await serve(folder, cluster, async (client, servers) => {
        await check(client, first.ids);
        await t.rejects(move(moveFromKafka, url, join(folders, 'other')), /the cluster is running: stop only/);
        const [log] = (await (await connected(t, url)).open('taskd.jobs', { partitions: 1 })).logs;
        return work(client, servers, async () => (await log!.offsetAt(0)) > Math.max(...first.tokens));
      });
      cluster.close();
      t.ok(Math.min(...second.tokens) > Math.max(...first.tokens));
      rmSync(join(folder, 'kafka-history'), { recursive: true });
      await t.rejects(move(moveFromKafka, kafka.url('first'), folder), /belongs to the cluster at \S+cleaned/);
      const paused = await connected(t, url);
      const halts: string[] = [];
      Object.assign(paused.client, {
        runtime: { ...runtime, process: { halt: (cause: string) => halts.push(cause) } },
      });
      paused.serve();
      await move(moveFromKafka, url, folder);
      t.equal(halts[0], 'failed', 'a server that the move has not heard exits');
      await serve(folder, undefined, async (client, servers) => {
        await check(client, [...first.ids, ...second.ids]);
        const { tokens } = await work(client, servers, async () => true);
        t.ok(Math.min(...tokens) > Math.max(...second.tokens));
      });
    },
  );

  await t.test('a run keeps its steps and its wait on the way to Kafka and back', async (t) => {
    const url = kafka.url('steps');
    const [folder, fresh] = [join(folders, 'steps'), join(folders, 'steps-back')];
    const ran: string[] = [];
    const journey = async (_: unknown, { step, waitFor }: ProcessorContext): Promise<unknown[]> => {
      const values: unknown[] = [];
      for (const place of ['folder', 'kafka']) {
        values.push(await step(`in ${place}`, () => ran.push(place)), (await waitFor(`left ${place}`))?.value);
      }
      return values;
    };
    const withWorker =
      <T>(use: (client: TaskdClient) => Promise<T>) =>
      async (client: TaskdClient, servers: string): Promise<T> => {
        const worker = new Worker({ servers, app: 'shop', processors: { journey }, slots: 1, logger });
        await worker.start();
        return use(client).finally(() => worker.drain());
      };
    const waits = async ({ runs }: TaskdClient, id: string, name: string): Promise<string> => {
      await poll(async () => (await runs.get(id)).waitsFor.includes(name));
      return id;
    };
    const begin = async (client: TaskdClient): Promise<string> =>
      waits(client, (await client.runs.submit('shop', { processor: 'journey' })).id, 'left folder');
    const id = await serve(folder, undefined, withWorker(begin));
    await move(moveToKafka, url, folder);
    const cluster = await connected(t, url);
    t.same(cluster.records.needs, ownRelease);
    const goOn = async (client: TaskdClient): Promise<void> => {
      await client.runs.signal(id, 'left folder', 'a');
      await waits(client, id, 'left kafka');
    };
    await serve(folder, cluster, withWorker(goOn));
    cluster.close();
    await move(moveFromKafka, url, fresh);
    t.same((await readMeta(runtime.files, fresh, undefined)).needs, ownRelease, 'the mark has moved with the data');
    const end = async ({ runs }: TaskdClient): Promise<unknown> => {
      await runs.signal(id, 'left kafka', 'b');
      return (await runs.result(id)).value;
    };
    t.strictSame(await serve(fresh, undefined, withWorker(end)), [1, 'a', 2, 'b']);
    t.strictSame(ran, ['folder', 'kafka']);
  });

  await t.test('a restored cluster moves to Kafka and back with its unused offsets', async (t) => {
    const url = kafka.url('restored');
    const [folder, fresh] = [join(folders, 'restored'), join(folders, 'restored-back')];
    const ids: string[] = [];
    const submit = async (client: TaskdClient): Promise<void> => {
      ids.push((await client.runs.submit('shop', { processor: 'absent', arguments: ids.length })).id);
      const runs = await Promise.all(ids.map((id) => client.runs.get(id)));
      t.strictSame(
        runs.map((run) => client.decode(run.arguments)),
        [...ids.keys()],
      );
    };
    // The move itself begins the second timeline, so that skip follows the last record.
    for (let i = 0; i < 2; i++) {
      await serve(folder, undefined, submit, false);
      writeFileSync(join(folder, newTimelineName), '');
    }
    await move(moveToKafka, url, folder);
    const cluster = await connected(t, url);
    await serve(folder, cluster, submit, false);
    cluster.close();
    await move(moveFromKafka, url, fresh);
    await serve(fresh, undefined, submit, false);
    const offsets = ids.map((id) => Number(id.split(':')[1]));
    t.strictSame(
      offsets.slice(1).map((offset, i) => offset - offsets[i]! > 2 ** 32),
      [true, true, false],
    );
  });
}
