import { budgetOf, cacheBytesOf } from '../../src/base/memory-budget.js';
import { MemoryPool } from '../../src/base/memory-pool.js';
import { ampleBytes, cachePools, type PoolName, poolBytes, transitPools } from '../../src/base/pool-sizes.js';
import t from '../support/tap.js';

const MIB = 2 ** 20;

t.test('all pools and the budget fit into the memory limit together', async (t) => {
  for (const totalBytes of [192 * MIB, 256 * MIB, 512 * MIB, 1_024 * MIB, 2_048 * MIB, ampleBytes - 1]) {
    const sum = (pools: object): number =>
      Object.keys(pools).reduce((all, name) => all + poolBytes({ memoryLimitBytes: totalBytes }, name as PoolName), 0);
    t.ok(budgetOf(totalBytes) + sum(transitPools) <= totalBytes - 32 * MIB, 'Node.js keeps 32 MiB');
    // Two tail caches, and twice that size for arguments.
    const logCacheBytes = 4 * cacheBytesOf({ totalBytes, heapBytes: totalBytes, source: 'setting' });
    t.ok(sum(cachePools) + logCacheBytes <= budgetOf(totalBytes) / 2, 'caches leave half of the budget');
  }
});

t.test('a large server and a client have the full sizes', async (t) => {
  for (const server of [{}, { memoryLimitBytes: ampleBytes }]) {
    const names = ['largeBodies', 'frames', 'unread', 'produce', 'pages'] as const;
    t.same(
      names.map((name) => poolBytes(server, name) / MIB),
      [130, 256, 512, 256, Number.POSITIVE_INFINITY],
    );
  }
});

t.test('work waits in its order, urgent work first, and work above the size runs alone', async (t) => {
  const pool = new MemoryPool(10);
  const order: string[] = [];
  const reserve = (name: string, bytes: number, isUrgent = false) =>
    pool.reserve(bytes, () => order.push(name), isUrgent);
  const [first, leaving, huge] = [reserve('first', 6), reserve('leaving', 6), reserve('huge', 11)];
  reserve('small', 1);
  const urgent = reserve('urgent', 5, true);
  leaving.release();
  t.same(order.splice(0), ['first']);
  first.release(5);
  first.release();
  first.release();
  t.same(order.splice(0), ['urgent']);
  urgent.release();
  t.same(order.splice(0), ['huge']);
  huge.release();
  t.same(order, ['small']);
});
