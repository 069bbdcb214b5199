import { ByteQueue } from '../../../../src/base/byte-queue.js';
import { NumberList } from '../../../../src/base/number-list.js';
import { atOnce, type Sliced } from '../../../../src/base/sliced.js';
import { replayRulesNewest } from '../../../../src/model/replay-rules.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { ByteColumn, DoubleColumn, WordColumn } from '../../../../src/roles/scheduler/core/containers/columns.js';
import { copyRoomOf } from '../../../../src/roles/scheduler/core/containers/freeze.js';
import { unpackNumbers } from '../../../../src/roles/scheduler/core/formats/packed-numbers.js';
import type { ShardCore } from '../../../../src/roles/scheduler/core/shard-core.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../../src/storage/batch/record.js';
import { spy } from '../../../support/spy.js';
import t from '../../../support/tap.js';
import { appId, encode, Harness, stored } from './harness.js';

const removal = {
  type: taskd.RecordType.APP_DELETE,
  value: taskd.AppDelete.encode({ appId, erase: true, force: true }).finish(),
};

function withRuns(count: number, rules?: number): Harness {
  const h = new Harness();
  h.acquire('me', rules);
  h.append(Array(count).fill(encode.submit({ arguments: Uint8Array.of(1) })), BatchClass.CLIENT);
  h.settle();
  return h;
}

function replaying(h: Harness, record: NewRecord, batchClass: BatchClass): Sliced {
  const baseOffset = h.nextOffset++;
  const records = [stored(record, baseOffset)];
  return h.core.replaying({ baseOffset, appendTimestampMs: h.wallMs, batchClass, records }, h.nowMs);
}

const acquire = ({ core }: Harness) => core.acquire('me', 'host', 1, Uint8Array.of(99), replayRulesNewest);
const partsOf = (core: ShardCore) => taskd.SavedStates.decode(Buffer.concat(core.checkpoints.save())).parts;

function reloaded(core: ShardCore): ShardCore {
  const loaded = new Harness().core;
  loaded.checkpoints.load(core.checkpoints.save(), 0);
  return loaded;
}

t.test('a long queue is saved in parts, and its order stays', async (t) => {
  const { core, log } = withRuns(9_000);
  const dueIn = (each: ShardCore) => partsOf(each).flatMap(({ order }) => (order ? [unpackNumbers(order.due!)] : []));
  t.equal(dueIn(core).length, 2);
  const submitted = log.at(-1)!.records.map(({ offset }) => offset);
  t.ok(dueIn(reloaded(core)).join() === submitted.join());
});

t.test('a large erasure is saved in parts, and stays one', async (t) => {
  const h = withRuns(3);
  h.client(removal);
  const { records } = h.core.erasures.unrelayed[0]!;
  for (let i = 0; i < 40_000; i++) records.push(i);
  h.client(removal);
  const saved = partsOf(h.core).flatMap(({ erasures }) => erasures!.filter(({ unrelayed }) => unrelayed));
  t.equal(saved.length, 3);
  const entriesOf = ({ erasures }: ShardCore) =>
    erasures.unrelayed.map((each) => ({ ...each, records: each.records.slice(0, each.records.length).join() }));
  t.same(entriesOf(reloaded(h.core)), entriesOf(h.core));
});

t.test('a takeover that is given up at any break leaves a follower, which can take over again', async (t) => {
  for (let breaks = 1; ; breaks++) {
    const h = new Harness();
    h.acquire();
    for (const name of ['a', 'b', 'c']) h.client(encode.put({ name, cron: 'every 3600000' }));
    const run = h.client(encode.submit({ delayMs: 5_000 }));
    h.take('active');
    const work = replaying(h, acquire(h), BatchClass.OWNER);
    for (let i = 0; i < breaks; i++) if (work.next().done) return void t.ok(breaks > 1, 'it has breaks');
    h.core.abandon();
    atOnce(work);
    h.drain();
    t.same([h.core.isActive, h.take('active'), h.core.nextOffset], [false, [], h.nextOffset]);
    h.acquire();
    h.pass(6_000, [h.worker()]);
    t.equal(h.dispatch().run, run);
  }
});

t.test('the work between two breaks does not grow with the runs', async (t) => {
  // Work on a run reads its columns, so the reads stand for the time.
  let reads = 0;
  for (const { prototype } of [ByteColumn, DoubleColumn, WordColumn]) spy(t, prototype, 'get', () => reads++);
  const longest = (work: Sliced<unknown>): number => {
    let most = 0;
    for (let isDone = false; !isDone; most = Math.max(most, reads)) {
      reads = 0;
      isDone = work.next().done === true;
    }
    return most;
  };
  // Both are larger than a part of a checkpoint.
  const [small, large] = [8_500, 17_000].map((count): Record<string, number> => {
    const h = withRuns(count, replayRulesNewest);
    const pieces = new ByteQueue();
    return {
      saving: longest(h.core.checkpoints.freeze({ add: (part) => pieces.add(part) }).whileStill()),
      loading: longest(new Harness().core.checkpoints.loading(pieces, 0)),
      'finding the needed records': longest(h.core.checkpoints.freeze({ needed: new NumberList() }).whileStill()),
      takeover: longest(replaying(h, acquire(h), BatchClass.OWNER)),
      removal: longest(replaying(h, removal, BatchClass.CLIENT)),
    };
  });
  for (const [name, most] of Object.entries(small!))
    t.ok(large![name]! < 1.1 * most, `${name}: ${most} reads, and ${large![name]} with twice the runs`);
});

t.test('the standstill for a checkpoint reads no column of a waiting run', async (t) => {
  const { checkpoints } = withRuns(9_000, replayRulesNewest).core;
  let reads = 0;
  for (const { prototype } of [ByteColumn, DoubleColumn, WordColumn]) spy(t, prototype, 'get', () => reads++);
  atOnce(checkpoints.freeze({ add: () => {}, needed: new NumberList() }, copyRoomOf(2 ** 30)).whileStill());
  t.equal(reads, 0);
});
