import type { ByteQueue } from '../../../../src/base/byte-queue.js';
import type { Sliced } from '../../../../src/base/sliced.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { packNumbers } from '../../../../src/roles/scheduler/core/formats/packed-numbers.js';
import type { ShardCore } from '../../../../src/roles/scheduler/core/shard-core.js';
import { LoadQueue } from '../../../../src/roles/scheduler/shard/load-queue.js';
import { loadCheckpoint, readLog } from '../../../../src/roles/scheduler/shard/shard-loader.js';
import { NodeClock } from '../../../../src/runtime/node/node-clock.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import type { CommittedBatch, TaskLog } from '../../../../src/storage/state-machine/task-log.js';
import { MemoryTaskLog } from '../../../support/memory-task-log.js';
import t from '../../../support/tap.js';

const { RecordType } = taskd;
const clock = new NodeClock();
const MIB = 1024 * 1024;
const pieceBytes = 64 * 1024;

/** A trimmed log, whose checkpoints consist of one byte, many times. */
class Shard {
  readonly log = new MemoryTaskLog(clock);

  static async trimmed(): Promise<Shard> {
    const shard = new Shard();
    await shard.submit(1);
    await shard.submit(1);
    await shard.read(0);
    await shard.log.trimBefore(1);
    return shard;
  }

  submit(count: number, bytes = 10): Promise<unknown> {
    const record = { type: RecordType.RUN_SUBMIT, value: Buffer.alloc(bytes, 7) };
    return this.log.append(Array(count).fill(record), BatchClass.CLIENT);
  }

  /** Returns its `asOf`. `between` is called before each batch of pieces. */
  async checkpoint(byte: number, mib: number, between = () => this.submit(3)): Promise<number> {
    const asOf = this.log.nextOffset;
    const piece = { type: RecordType.CHECKPOINT_PIECE, value: Buffer.alloc(pieceBytes, byte) };
    const pieces: number[] = [];
    for (let i = 0; i < mib; i++) {
      await between();
      pieces.push(...(await this.log.append(Array(MIB / pieceBytes).fill(piece), BatchClass.OWNER)));
    }
    const value = taskd.Checkpoint.encode({ asOf, pieces, bytes: mib * MIB }).finish();
    await this.log.append([{ type: RecordType.CHECKPOINT, value }], BatchClass.OWNER);
    return asOf;
  }

  async carry(from: number, to: number): Promise<void> {
    const values = [Buffer.alloc(pieceBytes)];
    for (let index = from; index < to; index++) {
      const value = taskd.Carry.encode({ index, offsets: packNumbers([0]), values }).finish();
      await this.log.append([{ type: RecordType.CARRY, value }], BatchClass.OWNER);
    }
  }

  async read(from: number): Promise<CommittedBatch[]> {
    const batches: CommittedBatch[] = [];
    await readLog(this.log, from, Number.POSITIVE_INFINITY, (batch) => batches.push(batch));
    return batches;
  }

  async load(): Promise<{ loaded: Uint8Array; readMib: number; first: readonly CommittedBatch[] }> {
    let [loaded, readMib]: [Uint8Array, number] = [new Uint8Array(0), 0];
    const counted = {
      offsetAt: (timeMs) => this.log.offsetAt(timeMs),
      read: (offset, reader) =>
        this.log.read(offset, {
          ...reader,
          batch(batch) {
            for (const { value } of batch.records) readMib += value!.length / MIB;
            reader.batch(batch);
          },
        }),
    } as TaskLog;
    function* loading(pieces: ByteQueue): Sliced {
      loaded = pieces.take(pieces.bytes);
      yield;
    }
    const first = await loadCheckpoint(counted, { checkpoints: { loading } } as unknown as ShardCore, clock);
    return { loaded, readMib, first };
  }
}

/** All that replay uses of the batches. */
const replayed = (batches: readonly CommittedBatch[]): unknown[] =>
  batches.map(({ records, ...batch }) => ({
    ...batch,
    records: records.map(({ offset, type, value }) => [
      ...[offset, type],
      type === RecordType.CHECKPOINT_PIECE ? value!.length : Buffer.from(value!).toString('hex'),
    ]),
  }));

t.test('a load reads the newest checkpoint once, and little of what is before and after it', async (t) => {
  const shard = await Shard.trimmed();
  await shard.checkpoint(1, 40);
  const asOf = await shard.checkpoint(2, 40);
  await shard.carry(0, 640);
  await shard.submit(20_000);
  const { loaded, readMib, first } = await shard.load();
  t.ok(Buffer.alloc(40 * MIB, 2).equals(loaded));
  t.ok(readMib < 55, `${readMib} of 120 MiB were read`);
  t.same(replayed(first), replayed((await shard.read(asOf)).slice(0, 80)), 'replay needs no piece again');
});

t.test('a load keeps only the first of many records between the pieces', async (t) => {
  const shard = await Shard.trimmed();
  const asOf = await shard.checkpoint(1, 8, () => shard.submit(6, 100_000));
  const { loaded, first } = await shard.load();
  t.equal(loaded.length, 8 * MIB);
  t.same(replayed(first), replayed((await shard.read(asOf)).slice(0, 3)));
});

t.test("a deposed owner's late Carry hides no checkpoint", async (t) => {
  const shard = await Shard.trimmed();
  await shard.checkpoint(1, 1);
  await shard.carry(1_000, 1_200);
  t.equal((await shard.load()).loaded[0], 1);
});

t.test('checkpoints are decoded one at a time, and a smaller one goes first', async (t) => {
  const queue = new LoadQueue(Object.assign(new NodeClock(), { breakMs: () => 1 }));
  let steps = '';
  function* work(letter: string, fails = false): Sliced {
    for (let i = 0; i < 3; i++, yield) steps += letter;
    if (fails) throw new Error('malformed');
  }
  const stopped = (): never => {
    throw new Error('stopped');
  };
  await Promise.all([
    queue.run(300, work('L')),
    t.rejects(queue.run(200, work('m', true)), /malformed/),
    t.rejects(queue.run(150, work('x'), stopped), /stopped/),
    queue.run(100, work('s')),
  ]);
  await queue.run(400, work('n'));
  t.equal(steps, 'LsssmmmLLnnn');
});
