/** An older copy of the broker's data folder is put back, while all other processes continue. */

import { ErrorCode, type TaskdClient } from '../../src/client/client.js';
import t from '../support/tap.js';
import { CopiedCluster } from './older-copy.js';

const texts = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, i) => `${prefix} ${i}`);

async function submit(client: TaskdClient, app: string, all: readonly string[]): Promise<string[]> {
  const ids: string[] = [];
  for (const text of all) ids.push((await client.runs.submit(app, { processor: 'work', arguments: text })).id);
  return ids;
}

function results(client: TaskdClient, ids: readonly string[]): Promise<unknown[]> {
  return Promise.all(ids.map(async (id) => (await client.runs.result(id)).value));
}

async function send(client: TaskdClient, topic: string, values: readonly string[]): Promise<void> {
  const producer = client.producer();
  for (const value of values) await producer.send(topic, { value });
}

for (const isApart of [false, true]) {
  t.test(`a worker keeps only the leases that the copy has (scheduler apart: ${isApart})`, async (t) => {
    const cluster = new CopiedCluster(isApart);
    const client = cluster.client('client');
    const started: string[] = [];
    const aborted: string[] = [];
    const ends: (() => void)[] = [];
    await cluster.worker('a', async (text, { signal }) => {
      started.push(text);
      signal.addEventListener('abort', () => aborted.push(text));
      await new Promise<void>((resolve) => ends.push(resolve));
      return text;
    });
    const start = async (all: readonly string[]): Promise<string[]> => {
      const ids = await cluster.finish(submit(client, 'a', all));
      await cluster.until(() => all.every((text) => started.includes(text)));
      return ids;
    };
    const kept = await start(['kept']);
    cluster.copy();
    await start(texts('lost', 8));
    // The worker sees an epoch that is higher than the first one after the restore.
    await cluster.restart();
    await cluster.elapse(3_000);
    await cluster.restore();
    const added = await start(texts('new', 8));
    for (const end of ends) end();
    t.same(await cluster.finish(results(client, [...kept, ...added])), ['kept', ...texts('new', 8)]);
    t.same(aborted, texts('lost', 8));
    t.equal(started.length, 17);
  });
}

t.test('ids of apps and topics from after the copy are not used for others', async (t) => {
  const cluster = new CopiedCluster(false);
  const [writer, reader, newcomer] = [cluster.client('writer'), cluster.client('reader'), cluster.client('newcomer')];
  await cluster.finish(submit(cluster.client('first'), 'kept', ['kept']));
  cluster.copy();
  await cluster.restart();
  await cluster.finish(submit(writer, 'mail', ['lost']));
  await cluster.finish(reader.apps.stats('mail'));
  await cluster.finish(writer.topics.create('orders', { partitions: 1 }));
  await cluster.finish(send(writer, 'orders', ['lost']));
  await cluster.restore();
  await cluster.finish(submit(newcomer, 'bank', texts('bank', 3)));
  await cluster.finish(newcomer.topics.create('audit', { partitions: 1 }));
  await cluster.finish(submit(writer, 'mail', ['mail']));
  t.match(await cluster.finish(reader.apps.stats('mail')), { submittedTotal: 1 });
  t.match(await cluster.finish(reader.apps.stats('bank')), { submittedTotal: 3 });
  await t.rejects(cluster.finish(send(writer, 'orders', ['order'])), { code: ErrorCode.NOT_FOUND });
});

t.test('a paused scheduler reads the log again, and the id of a lost run does not return another run', async (t) => {
  const cluster = new CopiedCluster(true);
  const [client, other] = [cluster.client('client'), cluster.client('other')];
  await cluster.finish(submit(other, 'a', ['first']));
  const kept = await cluster.finish(submit(client, 'a', ['kept']));
  cluster.copy();
  const lost = (await cluster.finish(submit(client, 'a', texts('lost', 5)))).at(-1)!;
  await cluster.finish(client.runs.get(lost));
  cluster.world.process('scheduler').pause(4_000);
  await cluster.restore();
  const added = await cluster.finish(submit(other, 'a', texts('new', 10)));
  await cluster.worker('a', (text) => text);
  t.same(await cluster.finish(results(other, added)), texts('new', 10));
  t.same(await cluster.finish(results(client, kept)), ['kept']);
  await t.rejects(cluster.finish(client.runs.get(lost)), { code: ErrorCode.DATA_REPLACED });
  await t.rejects(cluster.finish(client.runs.result(lost)), { code: ErrorCode.DATA_REPLACED });
});

t.test('a paused consumer skips nothing, and repeats only partitions that have lost records', async (t) => {
  const cluster = new CopiedCluster(false);
  const client = cluster.client('client');
  const consume = (topic: string, from: 'earliest' | 'latest'): string[] => {
    const read: string[] = [];
    void cluster
      .client('consumers')
      .consumer({ topics: [topic], from })
      .run((record) => {
        read.push(String(record.value));
      });
    return read;
  };
  for (const topic of ['busy', 'idle']) {
    await cluster.finish(client.topics.create(topic, { partitions: 1 }));
    await cluster.finish(send(client, topic, ['kept']));
  }
  const [busy, idle] = [consume('busy', 'earliest'), consume('idle', 'earliest')];
  await cluster.until(() => busy.length + idle.length === 2);
  cluster.copy();
  await cluster.restart();
  await cluster.finish(send(client, 'busy', ['lost']));
  const late = consume('busy', 'latest');
  await cluster.elapse(2_000);
  cluster.world.process('consumers').pause(4_000);
  await cluster.restore();
  const added = texts('new', 3);
  for (const topic of ['busy', 'idle']) await cluster.finish(send(client, topic, added));
  await cluster.until(() => [busy, idle, late].every((read) => read.includes('new 2')));
  t.same(busy, ['kept', 'lost', 'kept', ...added]);
  t.same(late, ['kept', ...added]);
  t.same(idle, ['kept', ...added]);
});

t.test('a submit does not count as a repeat of a producer that began after the copy was put back', async (t) => {
  const cluster = new CopiedCluster(false);
  const client = cluster.client('client');
  await cluster.finish(submit(cluster.client('first'), 'a', ['kept']));
  cluster.copy();
  await cluster.restart();
  await cluster.finish(submit(client, 'a', ['lost']));
  await cluster.restore();
  await cluster.finish(submit(cluster.client('newcomer'), 'a', texts('new', 3)));
  const ids = await cluster.finish(submit(client, 'a', ['last']));
  await cluster.worker('a', (text) => text);
  t.same(await cluster.finish(results(client, ids)), ['last']);
});

t.test('`result` waits for the original folder, but not for a folder that was used by mistake', async (t) => {
  const cluster = new CopiedCluster(false);
  const client = cluster.client('client');
  const original = await cluster.finish(submit(client, 'a', texts('original', 20)));
  await cluster.restartWith('/empty');
  const waiting = client.runs.result(original.at(-1)!);
  await cluster.finish(submit(client, 'a', ['mistaken']));
  const between = await cluster.finish(submit(cluster.client('other'), 'a', texts('other', 3)));
  const mistaken = await cluster.finish(submit(client, 'a', ['mistaken']));
  await cluster.elapse(5_000);
  await cluster.restartWith('/data');
  await cluster.worker('a', (text) => text);
  t.equal((await cluster.finish(waiting)).value, 'original 19');
  const unused = between.at(-1)!;
  t.equal((await cluster.finish(client.runs.result(unused))).value, `original ${original.indexOf(unused)}`);
  const reused = mistaken.at(-1)!;
  t.ok(original.includes(reused));
  await t.rejects(cluster.finish(client.runs.result(reused)), { code: ErrorCode.DATA_REPLACED, message: /new client/ });
});

t.test('a scheduler that has not read the copy yet does not say that a stored job is missing', async (t) => {
  const cluster = new CopiedCluster(true);
  const client = cluster.client('client');
  await cluster.finish(submit(client, 'a', ['kept']));
  cluster.copy();
  await cluster.finish(submit(cluster.client('other'), 'a', texts('lost', 8)));
  cluster.world.network.block('scheduler', 'server', 8_000);
  await cluster.restore();
  const put = client.jobs.put('a', 'new', { processor: 'work' });
  await t.rejects(cluster.finish(put), { code: ErrorCode.OUTCOME_UNKNOWN, message: /job new is stored/ });
  await cluster.elapse(20_000);
  t.match(await cluster.finish(client.jobs.get('a', 'new')), { name: 'new' });
});
