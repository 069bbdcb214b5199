import { ErrorCode } from '../../../src/base/errors.js';
import { NonRetryable, type ProcessorContext } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { onStage } from './policy-world.js';

const newest = { key: 'page', overlap: 'cancel-previous' } as const;

class Page {
  isDown = true;
  readonly versions: number[] = [];
  readonly write = (version: number): void => {
    if (this.isDown) throw new NonRetryable('the store is down');
    this.versions.push(version);
  };
}

t.test('a bulk replay skips outdated runs and their children, also those that a replay has called', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const page = new Page();
    const edit = (version: number, { call }: ProcessorContext) =>
      call('write', { processor: 'write', arguments: version });
    await worker({ edit, write: page.write });
    const submit = (version: number) => client.runs.submit('a', { processor: 'edit', arguments: version, ...newest });
    const first = await submit(1);
    await client.runs.result(first.id);
    const { id } = await client.dead.replay(first.id, { fromStep: 'write' });
    await client.runs.result(id);
    await client.runs.result((await submit(2)).id);
    page.isDown = false;
    await t.rejects(client.dead.replay(id), { code: ErrorCode.CONFLICT, hint: 'superseded', message: /key "page"/ });
    await (await client.bulk.runs('a', 'replay')).apply();
    await elapse(2_000);
    t.same([page.versions, (await client.dead.list('a')).length], [[2], 3]);
  }),
);

t.test("a caller's replay neither replays nor recreates a superseded child, except from its step", (t) =>
  onStage(async ({ client, worker }) => {
    const page = new Page();
    const write = (version: number) => ({ processor: 'write', arguments: version, ...newest });
    await worker({ edit: (_: unknown, { call }: ProcessorContext) => call('write', write(1)), write: page.write });
    let { id } = await client.runs.submit('a', { processor: 'edit' });
    await client.runs.result(id);
    const [child] = await client.dead.list('a');
    page.isDown = false;
    await client.runs.result((await client.runs.submit('a', write(2))).id);
    for (let round = 0; round < 4; round++) {
      if (round === 2) await client.dead.purge(child!.id);
      ({ id } = await client.dead.replay(id));
      t.match(await client.runs.result(id), { state: 'DEAD', error: /superseded by a newer run/ });
    }
    t.same(page.versions, [2]);
    await client.runs.result((await client.dead.replay(id, { fromStep: 'write' })).id);
    t.same(page.versions, [2, 1]);
  }),
);

t.test("a caller's replay does not replay a child whose cost no longer fits its budget", (t) =>
  onStage(async ({ client, worker }) => {
    const page = new Page();
    const child = { processor: 'write', arguments: 1, uses: { store: 5 } };
    await worker({ edit: (_: unknown, { call }: ProcessorContext) => call('write', child), write: page.write });
    await client.budgets.put('a', 'store', { concurrency: 5 });
    const dead = await client.runs.submit('a', { processor: 'edit' });
    await client.runs.result(dead.id);
    await client.budgets.put('a', 'store', { concurrency: 4 });
    const { id } = await client.dead.replay(dead.id);
    t.match(await client.runs.result(id, { timeoutMs: 10_000 }), { state: 'DEAD', error: /the cost 5/ });
  }),
);

for (const fate of ['is dead', 'was purged', 'has caught the failure']) {
  t.test(`a child in another app is superseded with its caller, which ${fate}`, (t) =>
    onStage(async ({ client, worker, elapse, outage }) => {
      const page = new Page();
      const edit = (version: number, { call }: ProcessorContext) => {
        const child = call('write', { app: 'b', processor: 'write', arguments: version });
        return fate === 'has caught the failure' ? child.catch(() => {}) : child;
      };
      await worker({ edit });
      await worker({ write: page.write }, { app: 'b' });
      for (const version of [1, 2]) {
        const { id } = await client.runs.submit('a', { processor: 'edit', arguments: version, ...newest });
        await client.runs.result(id);
        if (fate === 'was purged') await client.dead.purge(id);
      }
      // The wipe after an erasure makes the server start from a checkpoint.
      await client.runs.erase((await client.runs.submit('a', { processor: 'none' })).id);
      await client.apps.wipe('a');
      await outage(100);
      page.isDown = false;
      const older = (await client.dead.list('b')).at(-1)!;
      await t.rejects(client.dead.replay(older.id), { code: ErrorCode.CONFLICT, hint: 'superseded' });
      await (await client.bulk.runs('b', 'replay')).apply();
      await elapse(5_000);
      t.same(page.versions, [2]);
    }),
  );
}

for (const fate of ['was erased', 'was erased first', 'has expired', 'was purged long ago', 'was replayed long ago']) {
  t.test(`a caller's replay does not recreate a superseded child that ${fate}`, (t) =>
    onStage(
      async ({ client, worker, elapse, outage }) => {
        const { runs, dead, apps } = client;
        const page = new Page();
        const write = (version: number) => ({ processor: 'write', arguments: version, ...newest });
        await worker({ edit: (_: unknown, { call }: ProcessorContext) => call('write', { app: 'b', ...write(1) }) });
        await worker({ write: page.write, noop() {} }, { app: 'b' });
        let { id } = await runs.submit('a', { processor: 'edit' });
        await runs.result(id);
        const child = (await dead.list('b'))[0]!.id;
        if (fate === 'was replayed long ago') await dead.purge((await runs.result((await dead.replay(child)).id)).id);
        if (fate === 'was erased first') await runs.erase(child);
        page.isDown = false;
        await runs.result((await runs.submit('b', write(2))).id);
        if (fate === 'was erased') await runs.erase(child);
        if (fate === 'was purged long ago') await dead.purge(child);
        if (fate === 'has expired') await apps.setRetention('b', { failedMs: 60_000 });
        await elapse(61_000);
        // The wipe after an erasure makes the server start from a checkpoint.
        for (let i = 0; i < 4; i++) await runs.erase((await runs.submit('b', { processor: 'noop' })).id);
        await apps.wipe('b');
        await outage(100);
        for (let round = 0; round < 2; round++) {
          ({ id } = await dead.replay(id));
          t.match(await runs.result(id), { state: 'DEAD', error: /superseded by a newer run/ });
          if (page.versions.length > 1) return;
        }
        await runs.result((await dead.replay(id, { fromStep: 'write' })).id);
        t.same(page.versions, [2, 1]);
      },
      { endedRunsMax: fate.endsWith('long ago') ? 1 : 100 },
    ),
  );
}

t.test("a caller's replay recreates an erased child unless a newer run of its key is unfinished", (t) =>
  onStage(async ({ client: { runs, dead }, worker }) => {
    const page = new Page();
    const write = (version: number) => ({ processor: 'write', arguments: version, ...newest });
    await worker({ edit: (_: unknown, { call }: ProcessorContext) => call('write', write(1)), write: page.write });
    const first = await runs.submit('a', { processor: 'edit' });
    await runs.result(first.id);
    await runs.erase((await dead.list('a')).find(({ id }) => id !== first.id)!.id);
    page.isDown = false;
    const newer = await runs.submit('a', { ...write(2), delayMs: 600_000 });
    const { id } = await dead.replay(first.id);
    t.match(await runs.result(id), { state: 'DEAD', error: /superseded by a newer run/ });
    await runs.cancel(newer.id);
    await runs.result((await dead.replay(id)).id);
    t.same(page.versions, [1]);
  }),
);
