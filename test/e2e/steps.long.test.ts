/** Durable steps with real servers and workers. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePort, Program, root, runProgram, startTaskd } from '../../scripts/support/programs.js';
import { mayRepeat } from '../../src/base/errors.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { temporaryFolder } from '../support/broker-node.js';
import t, { type Test } from '../support/tap.js';

const monthMs = 30 * 86_400_000;

async function newShop(t: Test) {
  const programs: Program[] = [];
  const servers = `127.0.0.1:${await freePort()}`;
  const client = new TaskdClient({ servers, logger: silentLogger });
  const folder = temporaryFolder(t);
  t.teardown(() => Promise.all([client.close(), ...programs.map((each) => each.stop('SIGKILL'))]));
  const bankFile = join(folder, 'bank');
  writeFileSync(bankFile, '');
  return {
    servers,
    client,
    folder,
    async startServer(data = 'data'): Promise<Program> {
      const argv = ['--listen', servers, '--data', join(folder, data), '--admin-port', '0', '--shards', '1'];
      const { program } = await startTaskd(['standalone', ...argv]);
      programs.push(program);
      return program;
    },
    startWorker(slots: number): Program {
      const script = join(root, 'build', 'test', 'support', 'checkout-worker.js');
      programs.push(new Program('worker', script, [servers, bankFile, String(slots)]));
      return programs.at(-1)!;
    },
    /** The idempotency key of each call of a step, by action and order, such as `charge 7`. */
    effects(): Map<string, string[]> {
      const keys = new Map<string, string[]>();
      for (const [, effect, key] of readFileSync(bankFile, 'utf8').matchAll(/^(\w+ \d+) (.+)$/gm))
        keys.set(effect!, [...(keys.get(effect!) ?? []), key!]);
      return keys;
    },
  };
}

/** Repeats a call that has failed because the server was killed. */
const repeated = <T>(call: () => Promise<T>): Promise<T> =>
  call().catch((error: unknown) => (mayRepeat(error) ? repeated(call) : Promise.reject(error)));

await t.test('500 checkouts end right and are charged under one key, while processes are killed', async (t) => {
  const orders = 500;
  const shop = await newShop(t);
  const { runs } = shop.client;
  let server = await shop.startServer();
  const workers = [shop.startWorker(16), shop.startWorker(16)];
  // Every fifth order is never packed.
  const isPacked = (order: number): boolean => order % 5 > 0;
  const checkout = async (order: number): Promise<unknown> => {
    const submission = {
      processor: 'checkout',
      arguments: { order, patienceMs: isPacked(order) ? monthMs : 100 },
      idempotencyKey: `order-${order}`,
    };
    const { id } = await repeated(() => runs.submit('shop', submission));
    if (isPacked(order)) await repeated(() => runs.signal(id, 'packed', order, { idempotencyKey: 'packed' }));
    const run = await runs.result(id);
    return run.state === 'SUCCEEDED' ? run.value : `${run.state}: ${run.error}`;
  };
  const results: Promise<unknown>[] = [];
  for (let round = 0; results.length < orders; round++) {
    const wave = Array.from({ length: orders / 5 }, (_, i) => checkout(results.length + i));
    results.push(...wave);
    // When the first checkout of a wave has ended, the others are at all stages.
    await Promise.race(wave);
    if (round % 2 === 1) {
      await server.stop('SIGKILL');
      server = await shop.startServer();
    } else {
      await workers.shift()!.stop('SIGKILL');
      workers.push(shop.startWorker(16));
    }
  }
  const values = await Promise.all(results);
  const effects = shop.effects();
  const wanted = values.map((_, order) => ({
    charge: effects.get(`charge ${order}`)?.[0],
    ...(isPacked(order) && { label: `label ${order}`, value: order }),
  }));
  t.strictSame(values, wanted);
  t.strictSame(
    [...effects.keys()].sort(),
    values.flatMap((_, i) => [`reserve ${i}`, `charge ${i}`, `${isPacked(i) ? 'ship' : 'refund'} ${i}`]).sort(),
  );
  t.strictSame(
    [...effects].filter(([, keys]) => new Set(keys).size > 1),
    [],
    'no effect has two keys',
  );
  t.equal(new Set([...effects.values()].flat()).size, effects.size, 'no two effects have the same key');
  t.ok((await shop.client.apps.stats('shop')).lostTotal > 0, 'the kills have interrupted attempts');
});

await t.test('1,000 parents with two children each finish on one worker with 4 slots', async (t) => {
  const parents = 1_000;
  const shop = await newShop(t);
  const { runs, apps } = shop.client;
  await shop.startServer();
  const submitted: { id: string }[] = [];
  const submit = (_: unknown, i: number) =>
    runs.submit('shop', { processor: 'parent', arguments: submitted.length + i });
  while (submitted.length < parents) submitted.push(...(await Promise.all(Array.from({ length: 100 }, submit))));
  shop.startWorker(4);
  const wrong: unknown[] = [];
  for (let from = 0; from < parents; from += 100) {
    const ended = await Promise.all(submitted.slice(from, from + 100).map(({ id }) => runs.result(id)));
    wrong.push(...ended.filter(({ value }, i) => String(value) !== `${from + i + 1},${2 * (from + i) + 1}`));
  }
  t.strictSame(wrong.slice(0, 3), []);
  t.match(await apps.stats('shop'), { succeededTotal: 3 * parents, failedAttemptsTotal: 0 });
});

await t.test('a waiting run keeps its steps through a backup and a restore', async (t) => {
  const shop = await newShop(t);
  const { runs } = shop.client;
  const server = await shop.startServer();
  shop.startWorker(1);
  const { id } = await runs.submit('shop', { processor: 'checkout', arguments: { order: 1, patienceMs: monthMs } });
  while (!(await runs.get(id)).waitsFor.includes('packed'));
  await runs.signal(id, 'unwanted');
  const before = await runs.timeline(id);
  t.match(before, {
    steps: [{ name: 'reserve' }, { name: 'charge' }, { state: 'waiting' }],
    inbox: [{ name: 'unwanted' }],
  });

  const backup = join(shop.folder, 'backup');
  t.match(await runProgram('taskctl', ['--server', shop.servers, 'cluster', 'backup', backup]), { code: 0 });
  await server.stop('SIGKILL');
  t.match(await runProgram('taskctl', ['cluster', 'restore', backup, join(shop.folder, 'restored')]), { code: 0 });
  await shop.startServer('restored');

  t.strictSame(await repeated(() => runs.timeline(id)), before);
  await repeated(() => runs.signal(id, 'packed', 'box', { idempotencyKey: 'packed' }));
  const charge = before.steps[1]!.value;
  t.strictSame((await runs.result(id)).value, { charge, label: 'label 1', value: 'box' });
  t.strictSame(shop.effects().get('charge 1'), [charge], 'the charge has run once');
});
