import type { TaskdClient } from '../../../src/client/client.js';
import { NonRetryable } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { onStage, range } from './policy-world.js';

async function partIds(client: TaskdClient, parent: string): Promise<string[]> {
  const ids: string[] = [];
  for await (const { id } of client.runs.parts(parent)) ids.push(id!);
  return ids;
}

/** A processor for parts. It fails for the indexes in `broken`, and notes the others in `done`. */
function partsWith(broken: Set<number>, done: number[] = []) {
  return (_: unknown, { part }: { part?: { index: number } | undefined }): void => {
    if (broken.has(part!.index)) throw new NonRetryable('no');
    done.push(part!.index);
  };
}

t.test("a parent's replay leaves out a purged part, and a part whose own replay was cancelled", (t) =>
  onStage(async ({ client, worker, outage }) => {
    const failing = await worker({ p: partsWith(new Set(range(3))) });
    const { id } = await client.runs.submit('a', { processor: 'p', parts: 3 });
    await client.runs.result(id);
    await failing.drain();
    const [purged, cancelled] = await partIds(client, id);
    await client.dead.purge(purged!);
    await client.runs.cancel((await client.dead.replay(cancelled!)).id);
    await outage(1_000);
    const done: number[] = [];
    await worker({ p: partsWith(new Set(), done) });
    const replay = await client.dead.replay(id);
    t.match(await client.runs.result(replay.id), { state: 'DEAD', parts: { succeeded: 1, failed: 2 } });
    t.same(done, [2]);
  }),
);

t.test('a replay waits for an unfinished run with its idempotency key, and then takes the key', (t) =>
  onStage(async ({ client, worker }) => {
    const failing = await worker({ p: () => Promise.reject(new NonRetryable('no')) });
    const submit = () => client.runs.submit('a', { processor: 'p', idempotencyKey: 'order-1', idempotencyMs: 0 });
    const dead = await client.runs.result((await submit()).id);
    await failing.drain();
    const second = await submit();
    await t.rejects(client.dead.replay(dead.id), { codeName: 'CONFLICT', message: /idempotency key "order-1"/ });
    await client.runs.cancel(second.id);
    const replay = await client.dead.replay(dead.id);
    t.same(await submit(), { id: replay.id, isDuplicate: true });
    await client.runs.cancel(replay.id);
    t.notOk((await submit()).isDuplicate);
  }),
);

t.test("a replay continues its key's period, and a part's replay respects the key of its parent", (t) =>
  onStage(async ({ client, worker, elapse }) => {
    await worker({ p: partsWith(new Set([0])) });
    const key = { idempotencyKey: 'k', idempotencyMs: 60_000 };
    const { id } = await client.runs.submit('a', { processor: 'p', parts: 1, ...key });
    await client.runs.result(id);
    const replay = await client.runs.result((await client.dead.replay(id)).id);
    t.equal((await client.runs.withKey('a', 'k'))?.id, replay.id);
    await elapse(60_000);
    await client.runs.submit('a', { processor: 'other', ...key });
    await t.rejects(client.dead.replay((await partIds(client, replay.id))[0]!), { message: /idempotency key "k"/ });
  }),
);

t.test('the replay of the last dead part replays the parent, and later jobs run', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const broken = new Set([1, 2]);
    const done: number[] = [];
    let published = 0;
    await worker({ p: partsWith(broken, done), publish: () => void published++ });
    await client.jobs.put('a', 'load', { processor: 'p', parts: 3 });
    await client.jobs.put('a', 'publish', { processor: 'publish', after: ['load'] });
    const { id } = await client.runs.result((await client.jobs.run('a', 'load')).id);
    broken.clear();
    const [, second, third] = await partIds(client, id);
    await client.dead.replay(second!);
    await elapse(1_000);
    t.same([done, published], [[0, 1], 0]);
    await client.dead.replay(third!);
    await elapse(1_000);
    t.same([done, published, await client.dead.list('a')], [[0, 1, 2], 1, []]);
    const [newest] = await client.runs.list('a', { job: 'load', limit: 1 });
    t.match(await client.runs.get(newest!.id), { state: 'SUCCEEDED', replayOf: id, parts: { succeeded: 3 } });
  }),
);

for (const first of ['fails', 'succeeds', 'still runs']) {
  t.test(`a summary that ${first} without a part is repeated with it`, (t) =>
    onStage(async ({ client, worker, elapse }) => {
      const broken = new Set([0]);
      const seen: unknown[] = [];
      await worker({
        p: partsWith(broken),
        async sum(given, { parts }) {
          seen.push([given, parts!.failed]);
          if (first === 'fails' && parts!.failed > 0) throw new NonRetryable('a part is missing');
          if (first === 'still runs') await elapse(5_000);
        },
      });
      const { id } = await client.runs.map('a', {
        processor: 'p',
        items: range(2),
        summary: 'sum',
        allowFailures: true,
        arguments: 'x',
      });
      await elapse(1_000);
      broken.clear();
      await client.dead.replay((await partIds(client, id))[0]!);
      await elapse(20_000);
      t.same(seen, [
        ['x', 1],
        ['x', 0],
      ]);
      t.same(await client.dead.list('a'), []);
    }),
  );
}

t.test('neither a purged parent nor the purge of the last dead part causes a replay', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const broken = new Set([0, 1]);
    let summaries = 0;
    await worker({ p: partsWith(broken), sum: () => Promise.reject(new NonRetryable(`${++summaries}`)) });
    const submit = async () =>
      (
        await client.runs.result(
          (
            await client.runs.submit('a', { processor: 'p', parts: 2, summary: 'sum', allowFailures: true })
          ).id,
        )
      ).id;
    const [purged, kept] = [await submit(), await submit()];
    broken.clear();
    await client.dead.purge(purged);
    for (const part of await partIds(client, purged)) await client.dead.replay(part);
    const [first, last] = await partIds(client, kept);
    await client.runs.result((await client.dead.replay(first!)).id);
    await client.dead.purge(last!);
    await elapse(5_000);
    t.equal(summaries, 2);
  }),
);

t.test("each new worker replaces one that is gone, and another worker takes a dead part's replay", (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const done: string[] = [];
    const start = (workerId: string, tags = ['db']) =>
      worker(
        {
          p(_, { part }) {
            if (workerId.startsWith('old')) throw new Error('later');
            done.push(`${part!.index} ${workerId}`);
          },
        },
        { workerId, tags },
      );
    await start('kept');
    const leaving = [await start('old1'), await start('old2')];
    const settings = { broadcast: true, tags: ['db'], retry: { delaysMs: [2_000] } };
    const { id } = await client.runs.submit('a', { processor: 'p', ...settings });
    await elapse(5_000);
    for (const each of leaving) await each.drain();
    await start('new');
    await start('without-tag', []);
    t.match(await client.runs.result(id), { state: 'DEAD', parts: { succeeded: 2, failed: 1 } });
    t.same(done, ['0 kept', '1 new']);
    t.match(await client.dead.list('a'), [{ error: /old2 has been disconnected for 30 s/ }, { id }]);
    t.equal((await client.runs.result((await client.dead.replay(id)).id, 10_000)).state, 'SUCCEEDED');
    t.match(done.slice(2), [/^2 (kept|new)$/]);
  }),
);

t.test('the part of a connected worker stays with it, also when it is replayed', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const ran: string[] = [];
    const p = (workerId: string) => () => Promise.reject(new Error(`${ran.push(workerId)}`));
    await worker({ p: p('first') });
    const retry = { attemptsMax: 2, delaysMs: [40_000] };
    const { id } = await client.runs.submit('a', { processor: 'p', broadcast: true, retry });
    await elapse(5_000);
    await worker({ p: p('second') });
    await client.runs.result((await client.dead.replay((await client.runs.result(id)).id)).id);
    t.same(ran, ['first', 'first', 'first', 'first']);
  }),
);
