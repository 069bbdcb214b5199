import { isDeepStrictEqual } from 'node:util';
import { usedBytes } from '../../../../../../scripts/bench/used-bytes.js';
import { atOnce } from '../../../../../../src/base/sliced.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { Freeze } from '../../../../../../src/roles/scheduler/core/containers/freeze.js';
import { KeyTable } from '../../../../../../src/roles/scheduler/core/containers/key-table.js';
import { unpackNumbers } from '../../../../../../src/roles/scheduler/core/formats/packed-numbers.js';
import { RunTable } from '../../../../../../src/roles/scheduler/core/tables/runs/run-table.js';
import {
  decodeKeys,
  IdempotencyKeys,
  IdempotencyStore,
} from '../../../../../../src/roles/scheduler/core/tables/submissions/idempotency-keys.js';
import { SeededRandom } from '../../../../../../src/runtime/seeded-random.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Harness, RunState } from '../../harness.js';

/** What replay must do with the keys of an app, including which expired keys it removes when. */
class Model {
  readonly holders = new Map<string, { run: number; untilMs: number }>();
  passed = 0;
  #cursor = this.holders.keys();
  readonly #live: ReadonlySet<number>;

  constructor(live: ReadonlySet<number>) {
    this.#live = live;
  }

  find(key: string, atMs: number): number | undefined {
    const holder = this.holders.get(key);
    return holder && (atMs < holder.untilMs || this.#live.has(holder.run)) ? holder.run : undefined;
  }

  add(key: string, run: number, atMs: number, periodMs: number): void {
    for (let i = 0; i < 4; i++) {
      const { done, value } = this.#cursor.next();
      if (done) [this.#cursor, this.passed] = [this.holders.keys(), 0];
      else if (this.find(value, atMs) === undefined) this.holders.delete(value);
      else this.passed++;
    }
    this.holders.set(key, { run, untilMs: periodMs && atMs + periodMs });
  }

  handOver(key: string, run: number, atMs: number): void {
    const holder = this.holders.get(key);
    if (holder === undefined) this.add(key, run, atMs, 0);
    else holder.run = run;
  }
}

const texts = ['a', 'A', '\0', 'ÿ', '\ufeff', '\ufffd', '😀'].flatMap((letter) =>
  [1, 4, 8, 15, 16, 17, 36, 37, 256].map((count) => letter.repeat(count)),
);
const uuid = (n: number): string => `00000000-0000-4000-8000-${String(n).padStart(12, '0')}`;

function savedOf(keys: IdempotencyKeys, store: IdempotencyStore): taskd.SavedIdempotencyKeys[] {
  const freeze = new Freeze();
  const parts = [...keys.saved(1, store.frozen(freeze))];
  freeze.end();
  return parts as taskd.SavedIdempotencyKeys[];
}

function restore(keys: IdempotencyKeys, parts: readonly taskd.SavedIdempotencyKeys[]): void {
  for (const part of parts) keys.restore(decodeKeys(taskd.SavedIdempotencyKeys.encode(part).finish()));
}

function isSavedLike(keys: IdempotencyKeys, store: IdempotencyStore, { holders, passed }: Model): boolean {
  const parts = savedOf(keys, store);
  const entries = parts.flatMap((part) => {
    const [runs, times] = [part.runs, part.untilMs].map(unpackNumbers);
    return part.keys.map((key, i) => [key, { run: runs![i], untilMs: times![i] }]);
  });
  const savedPassed = parts.reduce((sum, part) => sum + part.passed, 0);
  return keys.size === holders.size && savedPassed === passed && isDeepStrictEqual(entries, [...holders]);
}

function firstDifference(seed: number): string | undefined {
  const random = new SeededRandom(seed);
  const pick = <T>(list: readonly T[]): T => list[random.below(list.length)]!;
  const runs = new RunTable();
  let store = new IdempotencyStore(seed);
  const live = new Set<number>();
  const keysByRow = new Map<number, string>();
  const appsByRow = new Map<number, number>();
  const apps = [1, 2 ** 32 + 1].map((id) => ({
    id,
    keys: new IdempotencyKeys(runs, store, id),
    model: new Model(live),
  }));
  let nowMs = 1_700_000_000_000;
  for (let step = 0; step < 2_000; step++) {
    // The clock is sometimes set back.
    nowMs += random.below(10) - 2;
    const app = pick(apps);
    const key = pick(texts);
    const choice = random.below(200);
    if (app.keys.find(key, nowMs) !== app.model.find(key, nowMs)) return `the holder in step ${step}`;
    if (choice < 80) {
      const row = runs.add(step);
      runs.state.set(row, RunState.READY);
      live.add(step);
      const periodMs = pick([0, 10, 100 * seed]);
      for (const each of [app.keys, app.model]) {
        if (choice < 15) each.handOver(key, step, nowMs);
        else each.add(key, step, nowMs, periodMs);
      }
      store.set(row, app.id, key);
      keysByRow.set(row, key);
      appsByRow.set(row, app.id);
    } else if (choice < 195 && keysByRow.size > 0) {
      const row = pick([...keysByRow.keys()]);
      if (store.get(row) !== keysByRow.get(row)) return `the key of a run in step ${step}`;
      live.delete(runs.id.get(row));
      runs.state.set(row, RunState.DEAD);
      if (choice < 120) continue;
      for (const each of [store, keysByRow]) each.delete(row);
      runs.remove(row);
    } else {
      if (!isSavedLike(app.keys, store, app.model)) return `the checkpoint in step ${step}`;
      if (choice === 199) {
        atOnce(app.keys.clear());
        app.model = new Model(live);
        continue;
      }
      const saved = apps.map(({ keys }) => savedOf(keys, store));
      store = new IdempotencyStore(seed);
      for (const [i, each] of apps.entries())
        restore((each.keys = new IdempotencyKeys(runs, store, each.id)), saved[i]!);
      atOnce(store.table.index());
      for (const [row, key] of keysByRow) {
        const { buffer, length } = new TextEncoder().encode(key);
        store.restore(row, appsByRow.get(row)!, new DataView(buffer), 0, length);
      }
      for (const { keys } of apps) atOnce(keys.loaded());
    }
  }
  for (const { keys } of apps) atOnce(keys.clear());
  for (const row of keysByRow.keys()) store.delete(row);
  return store.table.size === 0 ? undefined : 'keys are left over';
}

t.test('keys agree with a model through expiry, replays, evictions, deletions and checkpoints', async (t) => {
  for (let seed = 1; seed <= 30; seed++) t.equal(firstDifference(seed), undefined, `seed ${seed}`);
});

t.test('a checkpoint of several messages restores the position of the sweep', async (t) => {
  const stores = [1, 2].map((seed) => new IdempotencyStore(seed));
  const [keys, loaded] = stores.map((store) => new IdempotencyKeys(new RunTable(), store, 1));
  const model = new Model(new Set());
  for (let n = 0; n < 2 * 8_192; n++) for (const each of [keys!, model]) each.add(uuid(n), n, 0, 1 + (n % 2));
  restore(loaded!, savedOf(keys!, stores[0]!));
  atOnce(stores[1]!.table.index());
  atOnce(loaded!.loaded());
  for (let n = 0; n < 1_000; n++) for (const each of [loaded!, model]) each.add(`new ${n}`, n, 1, 5);
  t.ok(isSavedLike(loaded!, stores[1]!, model));
});

t.test('appended keys are found after the index, and the table goes on growing and shrinking', async (t) => {
  const table = new KeyTable(1);
  const texts = Array.from({ length: 60_000 }, (_, n) => `${'é'.repeat(n % 30)}${n}`);
  const slots = texts.map((text, n) => {
    if (n === 40_000) atOnce(table.index());
    if (n < 10_000 || n >= 40_000) return table.intern(1, text);
    const { buffer, length } = new TextEncoder().encode(text);
    return table.append(1, new DataView(buffer), 0, length);
  });
  t.ok(texts.every((text, n) => table.find(1, text) === slots[n] && table.text(slots[n]!) === text));
  for (const slot of slots) table.release(slot);
  t.ok(texts.every((text) => table.find(1, text) === 0));
});

t.test('keys with the same hash stay apart', async (t) => {
  // About 18 pairs of this many keys have the same 30 bits.
  const count = 200_000;
  const table = new KeyTable(1);
  for (let n = 0; n < count; n++) table.intern(0, uuid(n));
  t.equal(table.size, count);
});

t.test('keys of another length reuse the memory of expired keys', async (t) => {
  const count = 50_000;
  const keys = new IdempotencyKeys(new RunTable(), new IdempotencyStore(1), 1);
  for (let n = 0; n < count; n++) keys.add(uuid(n).repeat(2), n, 0, 1);
  const before = await usedBytes();
  for (let n = 0; n < 3 * count; n++) keys.add(uuid(n), n, 1 + n, count / 2);
  const bytes = ((await usedBytes()) - before) / count;
  t.ok(bytes < 20 && keys.size < count, `${bytes} bytes more for each key`);
});

t.test('a UUID takes about 100 bytes, also after a checkpoint, and is freed with its app', async (t) => {
  const count = 50_000;
  const shards: Harness[] = [];
  const bytesOf = async (fill: (shard: Harness) => void): Promise<number> => {
    const before = await usedBytes();
    shards.push(new Harness({ endedRunsMax: 1 }));
    fill(shards.at(-1)!);
    return ((await usedBytes()) - before) / count;
  };
  const submit = (shard: Harness, keyOf: (n: number) => string): void => {
    shard.acquire();
    for (let n = 0; n < count; shard.log.length = 0) {
      const next = () => encode.submit({ idempotencyKey: keyOf(n++), idempotencyMs: 60_000 });
      shard.append(Array.from({ length: 500 }, next), BatchClass.CLIENT);
    }
  };
  const plain = await bytesOf((shard) => submit(shard, () => ''));
  const keyed = (await bytesOf((shard) => submit(shard, uuid))) - plain;
  t.ok(keyed < 130, `${keyed} bytes after replay`);
  const full = shards[1]!;
  const loaded =
    (await bytesOf(({ core }) => core.checkpoints.load(Buffer.concat(full.core.checkpoints.save()), 0))) - plain;
  t.ok(loaded < 130, `${loaded} bytes after a checkpoint`);
  const again = await bytesOf(() => {
    full.client({ type: taskd.RecordType.APP_DELETE, value: taskd.AppDelete.encode({ appId }).finish() });
    submit(full, (n) => uuid(count + n));
  });
  t.ok(again < 60, `${again} bytes after the app was deleted`);
});
