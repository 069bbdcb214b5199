import { ErrorCode } from '../../../src/base/errors.js';
import { fillOf, limitFor } from '../../../src/base/memory-budget.js';
import { chunkRows } from '../../../src/roles/scheduler/core/containers/chunk-list.js';

import { RunTable } from '../../../src/roles/scheduler/core/tables/runs/run-table.js';
import { cgroupMemoryLimit } from '../../../src/runtime/cgroups.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';
import { MIB } from '../../support/model-memory.js';
import t from '../../support/tap.js';
import { withBacklog } from './memory-world.js';
import { range } from './policy-world.js';

const refused = { code: ErrorCode.STORAGE_FULL, message: /refused.*memory.*of 88 MiB.*is 224 MiB.*start workers/ };

t.test('low memory refuses what brings new work, and takes what finishes or removes work', (t) =>
  withBacklog(1_000, async ({ client: { runs, jobs, dead }, worker, logged, memory, use, submit }) => {
    await worker({ fail: () => Promise.reject(new Error('no')) });
    await jobs.put('a', 'yearly', { processor: 'p', cron: '0 0 1 1 *' });
    const [letter, unwanted] = [await submit('fail'), await submit()];
    await use(50);
    t.equal(memory.collections, 0, 'with plenty of memory, no collection is forced');
    await use(75);
    const wanted = await submit('late');
    await use(90);
    await t.rejects(submit(), refused);
    await t.rejects(runs.map('a', { processor: 'p', items: ['x'] }), refused);
    await t.rejects(jobs.run('a', 'yearly'), refused);
    await t.rejects(dead.replay(letter), refused);
    t.equal((await runs.cancel(unwanted)).state, 'CANCELLED');
    await dead.purge(letter);
    await worker({ late: () => 'finished' });
    t.equal((await runs.result(wanted)).value, 'finished');
    memory.limitBytes *= 2;
    await use(90);
    await t.resolves(submit(), 'a raised limit needs no restart');
    t.match(
      logged().filter((line) => line.includes('memory')),
      [/warn .*filling/, /error .*refused/, /info .*accepted/],
    );
  }),
);

t.test('parts and many calls go on while memory is low, and wait while it is full', (t) =>
  withBacklog(1_000, async ({ client: { runs }, worker, use, submit }) => {
    const ids = [await submit('caller'), (await runs.submit('a', { processor: 'leaf', broadcast: true })).id];
    await use(120);
    let leaves = 0;
    const caller = (_: unknown, context: ProcessorContext) =>
      Promise.all(range(9).map((i) => context.call(`child ${i}`, { processor: 'leaf' })));
    await worker({ caller, leaf: () => void leaves++ });
    await use(120);
    t.equal(leaves, 1, 'an execution stores its first step');
    await use(100);
    for (const id of ids) t.equal((await runs.result(id)).state, 'SUCCEEDED');
  }),
);

t.test('jobs are a backlog: a new one is refused, and the others can be changed and removed', (t) =>
  withBacklog(0, async ({ client: { jobs }, use }) => {
    const put = (name: string, cron = '0 0 1 1 *') =>
      jobs.put('a', name, { processor: 'p', cron, arguments: 'x'.repeat(30_000) });
    await Promise.all(range(40).map((n) => put(`job-${n}`)));
    await use(90);
    await t.rejects(put('new'), refused);
    t.equal((await put('job-0', '0 0 2 1 *')).cron, '0 0 2 1 *');
    for (const n of range(20)) await jobs.remove('a', `job-${n}`);
    await use(70);
    await t.resolves(put('new'));
  }),
);

t.test('full memory refuses runs whatever has filled it', (t) =>
  withBacklog(0, async ({ use, submit }) => {
    await use(120);
    await t.rejects(submit(), refused);
  }),
);

t.test('while memory is low, a processor with many sleeping runs starts no more, and others do', (t) =>
  withBacklog(0, async ({ client: { runs }, worker, use, submit, elapse }) => {
    let starts = 0;
    const sleeper = async (_: unknown, context: ProcessorContext) => {
      await context.step('first', () => void starts++);
      await context.sleep('long', 100_000);
    };
    const later = (processor: string) => runs.submit('a', { processor, delayMs: 40_000 });
    await Promise.all(range(1_000).map(() => submit('sleeper')));
    const [held, plain] = [await later('sleeper'), await later('plain')];
    await worker({ sleeper, plain: () => {} }, { slots: 1_000 });
    await elapse(20_000);
    await use(90);
    await elapse(20_000);
    t.equal(starts, 1_000);
    t.match((await runs.get(held.id))?.waitReason, { code: 'memory', processor: 'sleeper' });
    t.equal((await runs.get(plain.id))?.state, 'SUCCEEDED');
    await elapse(80_000);
    t.equal(starts, 1_001, 'it starts when the others have ended');
  }),
);

t.test('parents are split one after another, so that memory is measured in between', (t) =>
  withBacklog(0, async ({ client: { runs } }) => {
    const parents = await runs.submitMany(
      'a',
      range(20).map(() => ({ processor: 'p', parts: 10_000 })),
    );
    const [first, last] = [parents[0], parents[19]].map(
      (each) => (each as PromiseFulfilledResult<{ id: string }>).value,
    );
    while ((await runs.get(first!.id))?.waitReason?.code === 'partsCreated');
    t.match((await runs.get(last!.id))?.waitReason, { code: 'partsCreated' });
  }),
);

t.test('while memory is low, a parent is split only when its processor runs short of work', (t) =>
  withBacklog(5_000, async ({ client: { runs }, worker, use, elapse }) => {
    const { id } = await runs.submit('a', { processor: 'absent', parts: 2, delayMs: 20_000 });
    await use(90);
    await elapse(15_000);
    t.match((await runs.get(id))?.waitReason, { code: 'partsCreated' });
    await worker({ absent: () => {} }, { slots: 500 });
    t.equal((await runs.result(id)).state, 'SUCCEEDED');
  }),
);

t.test('keys count as a backlog until they expire, and forgotten runs keep their results', (t) =>
  withBacklog(0, async ({ client: { runs }, worker, use, submit, elapse }) => {
    await use(100);
    const keyed = (n: number) => runs.submit('a', { processor: 'p', idempotencyKey: `${n}`, idempotencyMs: 40_000 });
    const [first] = await Promise.all(range(1_000).map(keyed));
    await worker({ p: () => 'done' });
    await elapse(25_000);
    await t.rejects(submit(), refused);
    t.equal((await runs.result(first!.id)).value, 'done');
    await elapse(30_000);
    await t.resolves(submit());
  }),
);

t.test('a folder that is too large stops the start with the memory needed', (t) =>
  withBacklog(1_000, async ({ use, outage, elapse, logged }) => {
    await use(200);
    await outage(100);
    await elapse(3_000);
    t.match(logged().join('\n'), /don't fit.*is 224 MiB, and they need about 448 MiB/);
  }),
);

t.test('the tighter budget counts, and the recommended limit suffices', async (t) => {
  const limits = { totalBytes: 224 * MIB, source: 'setting', heapBytes: 96 * MIB } as const;
  const use = { totalBytes: 80 * MIB, heapBytes: 10 * MIB };
  t.equal(fillOf(limits, use).source, 'setting');
  t.equal(fillOf(limits, { ...use, heapBytes: 50 * MIB }).source, 'heap');
  t.equal(fillOf(limits, use, 70 * MIB).usedBytes, 58 * MIB);
  t.ok(fillOf({ ...limits, totalBytes: limitFor(999 * MIB, 'setting') }, { ...use, totalBytes: 999 * MIB }).share < 1);
});

t.test("a cgroup's limit is the lowest of it and its ancestors", async (t) => {
  const limit = (files: Record<string, string>): number => cgroupMemoryLimit((path) => files[path]);
  const v2 = { '/proc/self/cgroup': '0::/a/b', '/proc/self/mountinfo': '1 1 0:1 / /c rw - cgroup2 cgroup2 rw' };
  const v1 = { '/proc/self/cgroup': '4:memory:/a', '/proc/self/mountinfo': '1 1 0:1 /a /c rw - cgroup cgroup memory' };
  t.equal(limit({}), Number.POSITIVE_INFINITY);
  t.equal(limit({ ...v2, '/c/a/b/memory.max': 'max\n', '/c/a/memory.max': '500\n' }), 500);
  t.equal(limit({ ...v2, '/c/a/b/memory.high': '400\n', '/c/a/memory.max': '500\n' }), 400);
  t.equal(
    limit({ ...v1, '/c/memory.limit_in_bytes': '900\n', '/c/memory.stat': 'hierarchical_memory_limit 300' }),
    300,
  );
});

t.test('a run table frees its empty chunks, and uses each row once afterwards', async (t) => {
  const table = new RunTable();
  const rows = range(3.5 * chunkRows).map((id) => table.add(id));
  const kept = 2 * chunkRows + 5;
  table.state.set(kept, 3);
  for (const row of rows) if (row !== kept) table.remove(row);
  for (const _ of range(2)) t.equal(table.shrink(), rows.length - 1 - chunkRows);
  const again = range(rows.length).map((i) => table.add(1e6 + i));
  t.equal(new Set([0, kept, ...again]).size, rows.length + 2);
  t.equal(Math.max(...again), rows.length + 1);
  t.same([table.id.get(kept), table.state.get(kept), table.state.get(chunkRows + 5)], [kept - 1, 3, 0]);
});
