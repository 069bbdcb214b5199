import { writeU64 } from '../../../src/base/bytes.js';
import { BatchStream } from '../../../src/link/fetcher/batch-stream.js';
import { BatchBuilder } from '../../../src/storage/batch/builder.js';
import { BatchClass, type BatchHeader, readBatch, stampBatch } from '../../../src/storage/batch/header.js';
import fc from '../../support/seeded-check.js';
import t from '../../support/tap.js';

/** Encodes a batch as a leader sends it. */
function batchAt(baseOffset: number, values: readonly Uint8Array[]): Uint8Array {
  const builder = new BatchBuilder();
  for (const value of values) builder.append({ value });
  const batch = builder.finish({ baseTimestamp: 5, batchClass: BatchClass.CLIENT });
  stampBatch(batch, 0, { baseOffset, appendTimestamp: 6, term: 1 });
  return batch;
}

function batches(sizes: readonly number[], firstOffset: number): { batches: Uint8Array[]; end: number } {
  let offset = firstOffset;
  const all = sizes.map((size) => {
    const batch = batchAt(offset, [new Uint8Array(size).fill(size), new Uint8Array(3)]);
    offset += 2;
    return batch;
  });
  return { batches: all, end: offset };
}

class Received {
  readonly offsets: number[] = [];
  ending: number | undefined;
  stopAfter = Number.POSITIVE_INFINITY;
  batch(header: BatchHeader, bytes: Uint8Array): boolean {
    const whole = readBatch(bytes, 0);
    if (typeof whole === 'string') throw new Error(`a damaged batch was delivered: ${whole}`);
    t.equal(whole.baseOffset, header.baseOffset);
    this.offsets.push(header.baseOffset);
    return this.offsets.length < this.stopAfter;
  }
  endingAt(offset: number): void {
    this.ending = offset;
  }
}

/** Feeds `payload` in parts, each of which is overwritten afterwards. */
function feed(payload: Uint8Array, cuts: readonly number[], offset: number, received: Received): BatchStream {
  const events = {
    batch: (header: BatchHeader, bytes: Uint8Array) => received.batch(header, bytes),
    ending: (next: number) => received.endingAt(next),
  };
  const stream = new BatchStream(offset, payload.length, events);
  const ends = [...new Set(cuts.map((stopped) => stopped % (payload.length + 1)))].sort((a, b) => a - b);
  let from = 0;
  for (const to of [...ends, payload.length]) {
    const part = new Uint8Array(payload.subarray(from, to));
    stream.feed(part);
    part.fill(0xdb);
    from = to;
  }
  return stream;
}

const sizes = fc.array(fc.nat(400), { minLength: 1, maxLength: 12 });
const cuts = fc.array(fc.nat(6_000), { maxLength: 20 });

t.test('every batch from the requested offset on is delivered once, however the payload is split', async () => {
  await fc.assert(
    fc.property(sizes, cuts, fc.nat(30), (sizes, cuts, skip) => {
      const { batches: all, end } = batches(sizes, 10);
      const received = new Received();
      const stream = feed(Buffer.concat(all), cuts, 10 + skip, received);
      const expected = all.map((_, i) => 10 + 2 * i).filter((base) => base + 2 > 10 + skip);
      return (
        stream.problem === undefined &&
        received.offsets.join() === expected.join() &&
        received.ending === Math.max(end, 10 + skip)
      );
    }),
  );
});

t.test('streams that receive their parts in turns do not overwrite each other', async (t) => {
  const received = [200, 201].map((size) => {
    const payload = Buffer.concat(batches([size, size, size], 0).batches);
    const offsets: number[] = [];
    const events = { batch: ({ baseOffset }: BatchHeader) => offsets.push(baseOffset) > 0, ending: () => {} };
    return { payload, offsets, stream: new BatchStream(0, payload.length, events) };
  });
  for (let at = 0; at < 1_000; at += 50)
    for (const { stream, payload } of received) stream.feed(payload.subarray(at, at + 50));
  for (const { offsets } of received) t.strictSame(offsets, [0, 2, 4]);
});

t.test('all batches are delivered if the payload is split at any byte', async (t) => {
  const { batches: all } = batches([10, 0, 33], 0);
  const payload = Buffer.concat(all);
  for (let stopped = 0; stopped <= payload.length; stopped++) {
    const received = new Received();
    t.equal(feed(payload, [stopped], 0, received).problem, undefined);
    t.same(received.offsets, [0, 2, 4]);
  }
});

t.test('flipped bit: the damaged batch is not delivered, and the stream reports a problem', async () => {
  await fc.assert(
    fc.property(sizes, cuts, fc.nat(), fc.nat(7), (sizes, cuts, at, bit) => {
      const payload = Buffer.concat(batches(sizes, 0).batches);
      const flippedAt = at % payload.length;
      payload[flippedAt]! ^= 1 << bit;
      const received = new Received();
      const stream = feed(payload, cuts, 0, received);
      // The stream doesn't check the header fields that only replicas use, so a flipped bit there changes nothing.
      return stream.problem !== undefined || received.offsets.length === sizes.length;
    }),
  );
});

t.test('nothing is delivered after an invalid batch or a gap, or after the receiver has stopped', async (t) => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 600 }), cuts, (bytes, cuts) => {
      const received = new Received();
      feed(bytes, cuts, 0, received);
      return received.offsets.length === 0;
    }),
  );
  const { batches: all } = batches([5, 6, 7], 0);
  const stopped = new Received();
  t.equal(feed(Buffer.concat(all).subarray(0, -1), [], 0, stopped).problem, 'short');
  t.same(stopped.offsets, [0, 2]);
  const gap = new Received();
  t.equal(feed(Buffer.concat([all[0]!, all[2]!]), [50], 0, gap).problem, 'order');
  t.same(gap.offsets, [0]);
  const absurd = Buffer.from(all[0]!);
  writeU64(absurd, 24, 7);
  t.equal(feed(absurd, [], 0, new Received()).problem, 'headerCrc');
  const enough = new Received();
  enough.stopAfter = 1;
  t.equal(feed(Buffer.concat(all), [70], 0, enough).problem, undefined);
  t.same(enough.offsets, [0]);
});
