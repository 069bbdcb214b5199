import { TailCache, TailCacheBudget } from '../../../src/storage/log/tail-cache.js';
import t from '../../support/tap.js';

const batchBytes = 600 * 1024;

/** Appends batches of 600 KiB and marks each as synced. Returns the memory of each batch. */
function fill(cache: TailCache, from: number, count: number): Uint8Array[] {
  const memory: Uint8Array[] = [];
  for (let offset = from; offset < from + count; offset++) {
    const slab = cache.slabFor(batchBytes);
    memory.push(slab.bytes);
    slab.bytes.fill(offset, slab.length, slab.length + batchBytes);
    slab.added(offset, offset + 1, batchBytes);
    cache.synced(offset + 1);
  }
  return memory;
}

t.test('the memory of dropped batches is reused', (t) => {
  const budget = new TailCacheBudget(1 << 30);
  const memory = fill(new TailCache(() => budget, 0), 0, 100);
  t.ok(new Set(memory).size < 25, `${new Set(memory).size} slabs for 100 batches`);
  t.end();
});

t.test('a view of a slab keeps its bytes while a reader holds it', (t) => {
  const budget = new TailCacheBudget(1 << 30);
  const cache = new TailCache(() => budget, 0);
  fill(cache, 0, 60);
  const views = cache.read(59, 1)!;
  fill(cache, 60, 100);
  t.equal(views.length, 1);
  t.ok(views[0]!.length === batchBytes && views[0]!.every((byte) => byte === 59));
  t.end();
});

t.test("batches that aren't synced are never dropped, whatever the budget", (t) => {
  const budget = new TailCacheBudget(1);
  const cache = new TailCache(() => budget, 0);
  const slab = cache.slabFor(batchBytes);
  slab.bytes.fill(7, 0, batchBytes);
  slab.added(0, 1, batchBytes);
  cache.synced(0);
  for (let i = 0; i < 20; i++) cache.slabFor(batchBytes * 2);
  t.ok(slab.bytes.every((byte, at) => byte === 7 || at >= batchBytes));
  cache.synced(1);
  t.equal(cache.read(0, 1), undefined, 'once it is synced, it is dropped');
  t.end();
});

t.test('a cache stays in the budget that it has used first', (t) => {
  const [first, second] = [new TailCacheBudget(1 << 30), new TailCacheBudget(1 << 30)];
  let budget = first;
  const cache = new TailCache(() => budget, 0);
  fill(cache, 0, 3);
  budget = second;
  while (cache.dropFirst()) {}
  t.same([first.bytes, second.bytes], [0, 0]);
  t.end();
});

t.test('the caches keep a quarter of their budget while memory is short', (t) => {
  let isShort = false;
  const budget = new TailCacheBudget(8 << 20, () => isShort);
  const cache = new TailCache(() => budget, 0);
  fill(cache, 0, 20);
  t.equal(budget.bytes, 8 << 20);
  isShort = true;
  fill(cache, 20, 1);
  t.equal(budget.bytes, 2 << 20);
  t.equal(cache.read(20, 1)![0]![0], 20);
  t.end();
});

t.test('logs that push each other out of a small budget take small slabs for small batches', (t) => {
  const budget = new TailCacheBudget(4 << 20);
  const caches = Array.from({ length: 16 }, () => new TailCache(() => budget, 0));
  for (const cache of caches) fill(cache, 0, 10);
  const slabs = new Set<Uint8Array>();
  for (let offset = 10; offset < 110; offset++) {
    for (const cache of caches) {
      const slab = cache.slabFor(100);
      slab.added(offset, offset + 1, 100);
      cache.synced(offset + 1);
      if (cache.read(offset, 1)) slabs.add(slab.bytes);
    }
  }
  const bytes = [...slabs].reduce((sum, { length }) => sum + length, 0);
  t.ok(bytes < 4 << 20, `readers hold ${bytes} bytes`);
  t.end();
});
