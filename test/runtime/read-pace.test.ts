import {
  backgroundBytesPerSecondMin,
  backgroundReadBytesMax,
  clearMs,
  freeReadsMax,
  ReadPace,
  yieldMsMax,
} from '../../src/runtime/read-pace.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import fc from '../support/seeded-check.js';
import t from '../support/tap.js';

const bytes = backgroundReadBytesMax;

t.test('while there are no syncs, reads begin immediately, up to a limit', (t) => {
  const pace = new ReadPace();
  for (let i = 0; i < freeReadsMax; i++) {
    t.equal(pace.waitMs(0, 0), 0);
    pace.readBegan(bytes, 0);
  }
  t.equal(pace.waitMs(0, 0), Number.POSITIVE_INFINITY, 'the next read must wait until one ends');
  t.equal(pace.bytesPerSecond(0), undefined);
  pace.readEnded(1);
  t.equal(pace.waitMs(0, 1), 0);
  t.end();
});

t.test('while there are syncs, only one read runs at a time, and it waits only briefly for a sync', (t) => {
  const pace = new ReadPace();
  pace.syncBegan();
  t.equal(pace.waitMs(10, 10), yieldMsMax);
  t.equal(pace.waitMs(10, 11), yieldMsMax - 1);
  t.equal(pace.waitMs(10, 10 + yieldMsMax), 0, 'otherwise constant syncs would block it forever');
  pace.syncEnded(10, 11);
  t.equal(pace.waitMs(10, 11), 0);
  pace.readBegan(bytes, 11);
  t.equal(pace.waitMs(11, 11), Number.POSITIVE_INFINITY);
  pace.readEnded(12);
  t.equal(pace.waitMs(12, 12), 0);
  t.equal(pace.waitMs(1_200, 1_200), 0, 'one second after the last sync, the limits end');
  pace.readBegan(bytes, 1_200);
  t.equal(pace.waitMs(1_200, 1_200), 0);
  t.end();
});

/**
 * A simulated disk that serves one request after another. A sync begins each millisecond, or when the last one has
 * ended.
 */
interface World {
  readonly seconds: number;
  readonly syncMs: number;
  readonly readMs: number;
  /** Reads delay a sync by `hitMs`. `hitShare` is the probability of that while reads run all the time. */
  readonly hitMs: number;
  readonly hitShare: number;
  /** Other causes delay a sync by `noiseMs`, with the probability `noiseShare`. */
  readonly noiseMs: number;
  readonly noiseShare: number;
}

interface Seen {
  readonly bytesPerSecond: number;
  readonly longestWaitMs: number;
  readonly clear: number[];
  readonly all: number[];
}

/** Simulates in steps of 0.1 ms. Results are counted only in the second half, when the rate has settled. */
function run(seed: number, world: World): Seen {
  const random = new SeededRandom(seed);
  const pace = new ReadPace();
  const chance = (share: number): boolean => random.below(1_000_000) < share * 1_000_000;
  const halfMs = world.seconds * 500;
  const seen = { bytesPerSecond: 0, longestWaitMs: 0, clear: [] as number[], all: [] as number[] };
  let sync: { readonly beganMs: number; untilMs: number } | undefined;
  let readUntilMs: number | undefined;
  let askedMs = 0;
  let busy = 0;
  let nextSyncMs = 0;
  let read = 0;
  for (let tick = 0; tick < world.seconds * 10_000; tick++) {
    const nowMs = tick / 10;
    busy *= 0.98;
    if (readUntilMs !== undefined) {
      busy += 0.02;
      if (nowMs >= readUntilMs) {
        pace.readEnded(nowMs);
        readUntilMs = undefined;
        askedMs = nowMs;
      }
    }
    if (sync !== undefined && nowMs >= sync.untilMs) {
      pace.syncEnded(sync.beganMs, nowMs);
      if (nowMs > halfMs) seen.all.push(nowMs - sync.beganMs);
      sync = undefined;
    }
    if (sync === undefined && nowMs >= nextSyncMs) {
      nextSyncMs = nowMs + 1;
      let untilMs = Math.max(nowMs, readUntilMs ?? 0) + world.syncMs;
      if (chance(world.noiseShare)) untilMs += world.noiseMs;
      if (chance(world.hitShare * busy)) untilMs += world.hitMs;
      sync = { beganMs: nowMs, untilMs };
      pace.syncBegan();
    }
    if (readUntilMs === undefined && pace.waitMs(askedMs, nowMs) === 0) {
      seen.longestWaitMs = Math.max(seen.longestWaitMs, nowMs - askedMs);
      pace.readBegan(bytes, nowMs);
      readUntilMs = nowMs + world.readMs;
      if (nowMs > halfMs) read += bytes;
    }
  }
  return { ...seen, bytesPerSecond: read / (world.seconds / 2) };
}

function percentile(values: number[], percent: number): number {
  values.sort((a, b) => a - b);
  return values[Math.ceil((values.length * percent) / 100) - 1]!;
}

const quiet: World = {
  seconds: 60,
  syncMs: 0.4,
  readMs: 0.3,
  hitMs: 0,
  hitShare: 0,
  noiseMs: 2,
  noiseShare: 0.02,
};

t.test('reads that do not delay syncs are not slowed down, even if syncs are late for other reasons', (t) => {
  const { bytesPerSecond, all } = run(1, quiet);
  t.ok(bytesPerSecond > 200e6, `${Math.round(bytesPerSecond / 1e6)} MB/s`);
  t.ok(percentile(all, 99) < 4, 'syncs take as long as without reads');
  t.end();
});

t.test('reads that delay syncs are slowed down until only a few syncs are late', (t) => {
  const hurt = { ...quiet, hitMs: 20, hitShare: 0.2 };
  const { bytesPerSecond, all } = run(1, hurt);
  const late = all.filter((ms) => ms > 4.8).length / all.length;
  t.ok(late < 0.02, `${(late * 100).toFixed(2)} % of the syncs are late; without a limit, about 10 % would be`);
  t.ok(bytesPerSecond > backgroundBytesPerSecondMin * 0.85, `${Math.round(bytesPerSecond / 1e6)} MB/s`);
  t.end();
});

t.test('however long syncs take, reads never wait long and reach their minimum rate', async () => {
  const worlds = fc.record({
    syncMs: fc.double({ min: 0.1, max: 30, noNaN: true }),
    readMs: fc.double({ min: 0.1, max: 2, noNaN: true }),
    hitMs: fc.integer({ min: 0, max: 100 }),
    hitShare: fc.double({ min: 0, max: 1, noNaN: true }),
    noiseMs: fc.integer({ min: 0, max: 100 }),
    noiseShare: fc.double({ min: 0, max: 0.5, noNaN: true }),
  });
  const atFloorMs = (bytes * 1_000) / backgroundBytesPerSecondMin;
  await fc.assert(
    fc.property(fc.nat(), worlds, (seed, world) => {
      const { bytesPerSecond, longestWaitMs } = run(seed, { ...world, seconds: 12 });
      // The steps of the simulation make each wait a little longer.
      if (longestWaitMs > clearMs + atFloorMs + yieldMsMax + 1) return false;
      const perReadMs = Math.max(atFloorMs, world.readMs + yieldMsMax) + 0.5;
      return bytesPerSecond >= ((bytes * 1_000) / perReadMs) * 0.85;
    }),
    { numRuns: 40 },
  );
});
