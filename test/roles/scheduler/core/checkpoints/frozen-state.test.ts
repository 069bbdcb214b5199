/** A state is read while its shard goes on. The worlds `standstill` and `together` check that with all features. */
import { NumberList } from '../../../../../src/base/number-list.js';
import { atOnce, type Sliced } from '../../../../../src/base/sliced.js';
import { replayRulesNewest } from '../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../src/net/wire/generated/messages.js';
import { chunkRows } from '../../../../../src/roles/scheduler/core/containers/chunk-list.js';
import { DoubleColumn } from '../../../../../src/roles/scheduler/core/containers/columns.js';
import {
  type CopyRoom,
  copyRoomOf,
  Freeze,
  thawed,
} from '../../../../../src/roles/scheduler/core/containers/freeze.js';
import { RowBytes } from '../../../../../src/roles/scheduler/core/containers/row-bytes.js';
import { SeededRandom } from '../../../../../src/runtime/seeded-random.js';
import { BatchClass } from '../../../../../src/storage/batch/header.js';
import t from '../../../../support/tap.js';
import { appId, encode, Harness } from '../harness.js';

const chunkBytes = 8 * chunkRows;
const removal = {
  type: taskd.RecordType.APP_DELETE,
  value: taskd.AppDelete.encode({ appId, erase: true, force: true }).finish(),
};

function submit(h: Harness, count: number): void {
  const run = (_: unknown, i: number) => {
    const text = `${h.nextOffset + i}`;
    const policy = { key: `key ${text}`, labels: [{ name: 'order', value: text }] };
    return encode.submit({ arguments: Uint8Array.of(1), idempotencyKey: text, idempotencyMs: 1_000, policy });
  };
  h.append(Array.from({ length: count }, run), BatchClass.CLIENT);
  h.settle();
}

function frozenShard(room: CopyRoom) {
  const h = new Harness();
  h.acquire('me', replayRulesNewest);
  submit(h, 9_000);
  const { checkpoints } = h.core;
  const expected = { bytes: Buffer.concat(checkpoints.save()), needed: checkpoints.needed([]).join() };
  const [parts, needed] = [[] as Uint8Array[], new NumberList()];
  const frozen = checkpoints.freeze({ add: (part) => parts.push(part), needed }, room);
  atOnce(frozen.whileStill());
  const isAsExpected = (): boolean =>
    Buffer.concat(parts).equals(expected.bytes) && atOnce(needed.takeSortedSet()).join() === expected.needed;
  return { h, frozen, isAsExpected };
}

function advance(work: Sliced, steps: number): void {
  for (let i = 0; i < steps; i++) work.next();
}

t.test('a frozen state stays as it was, although all its runs are erased and others take their room', async (t) => {
  const room = copyRoomOf(2 ** 30);
  const { h, frozen, isAsExpected } = frozenShard(room);
  const reading = frozen.afterwards();
  submit(h, 500);
  advance(reading, 300);
  h.client(removal);
  h.core.memory.tidy(h.wallMs);
  submit(h, 9_000);
  atOnce(reading);
  t.ok(isAsExpected());
  t.ok(room.bytes < 2 ** 30);
  frozen.end();
  submit(h, 500);
  t.equal(room.bytes, 2 ** 30, 'its end returns the room, and ends the copying');
});

t.test('copies that outgrow their room end the freeze, and leave the live state whole', async (t) => {
  const room = copyRoomOf(3 * chunkBytes);
  const { h, frozen } = frozenShard(room);
  const reading = frozen.afterwards();
  advance(reading, 10);
  h.client(removal);
  t.throws(() => atOnce(reading), thawed);
  t.equal(room.bytes, 3 * chunkBytes);
  const other = frozenShard(copyRoomOf(2 ** 30));
  other.frozen.end();
  other.h.client(removal);
  t.ok(Buffer.concat(h.core.checkpoints.save()).equals(Buffer.concat(other.h.core.checkpoints.save())));
});

t.test('a chunk is copied once, only for a real change, and for each freeze that has it', async (t) => {
  const column = new DoubleColumn();
  for (let i = 0; i < 2; i++) column.grow();
  column.set(1, 1);
  const room = copyRoomOf(10 * chunkBytes);
  const [early, late] = [new Freeze(room), new Freeze(room)];
  const first = column.frozen(early);
  column.set(1, 1);
  column.set(chunkRows, 5);
  t.equal(room.bytes, 10 * chunkBytes);
  for (const value of [2, 3]) column.set(1, value);
  t.equal(room.bytes, 9 * chunkBytes);
  const second = column.frozen(late);
  early.end();
  column.set(1, 4);
  t.same([second.get(1), second.get(chunkRows), column.get(1)], [3, 5, 4]);
  t.throws(() => first.get(1), 'an ended freeze gives no values');
});

t.test('frozen byte strings stay while cells move and chunks go', async (t) => {
  const random = new SeededRandom(1);
  const strings = new RowBytes();
  const model = new Map<number, string>();
  const change = (count: number, deletedInTen: number): void => {
    for (let i = 0; i < count; i++) {
      const row = 1 + random.below(3_000);
      strings.delete(row);
      model.delete(row);
      if (random.below(10) < deletedInTen) continue;
      model.set(row, `${i} `.repeat(random.below(40)));
      strings.add(row, Buffer.from(model.get(row)!));
    }
  };
  const textsOf = (from: Pick<RowBytes, 'get'>) =>
    Array.from({ length: 3_001 }, (_, row) => from.get(row) && Buffer.from(from.get(row)!).toString());
  change(10_000, 1);
  const before = textsOf(strings);
  const frozen = strings.frozen(new Freeze());
  change(10_000, 9);
  change(10_000, 1);
  t.strictSame(textsOf(frozen), before);
  t.ok(textsOf(strings).every((text, row) => text === model.get(row)));
});
