import { deflateRawSync } from 'node:zlib';
import { ErrorCode, isTaskdError, Retry, TaskdError } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import { Partition } from '../../../src/roles/broker/partitions/partition.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import type { SimDisk } from '../../../src/runtime/sim/sim-disk.js';
import type { SimProcess } from '../../../src/runtime/sim/sim-process.js';
import { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import { journalReserveName, reserveName } from '../../../src/storage/log/disk-space.js';
import { LogStore } from '../../../src/storage/log/log-store.js';
import type { PartitionLog } from '../../../src/storage/log/partition-log.js';
import t, { type Test } from '../../support/tap.js';
import { allValues, batchOf, synced } from './batches.js';

const MIB = 1024 * 1024;
const options = { space: { minFreeBytes: 2 * MIB, reserveBytesMax: MIB } };
const folder = '/var/taskd';

/** Runs `life` in a simulated process to its end. */
async function run(world: SimWorld, host: SimProcess, life: (runtime: Runtime) => Promise<void>): Promise<void> {
  let isOver = false;
  host.start(async (runtime) => {
    await life(runtime);
    isOver = true;
  });
  const done = await world.run({ untilMs: world.nowMs + 600_000, until: () => isOver });
  host.kill();
  if (!done) throw new Error('the simulated process did not finish');
}

const pause = (runtime: Runtime, ms: number): Promise<void> =>
  new Promise((resolve) => runtime.clock.timer(ms, resolve));

function setFree(disk: SimDisk, bytes: number): void {
  disk.limitBytes = Number.POSITIVE_INFINITY;
  const { freeBytes, totalBytes } = disk.space();
  disk.limitBytes = totalBytes - freeBytes + bytes;
}

async function opened(store: LogStore, topicId: number, isInternal: boolean): Promise<PartitionLog> {
  const known = store.replicas().some((replica) => replica.topicId === topicId);
  const log = known ? await store.open(topicId, 0) : await store.create(topicId, 0);
  log.isInternal = isInternal;
  return log;
}

/** The error of an append, or undefined if it succeeded. */
function refusal(log: PartitionLog, bytes = 10): TaskdError | undefined {
  try {
    log.append(batchOf('x'.repeat(bytes)));
    return undefined;
  } catch (error) {
    if (error instanceof TaskdError) return error;
    throw error;
  }
}

function isFull(t: Test, error: TaskdError | undefined): void {
  t.ok(isTaskdError(error, ErrorCode.STORAGE_FULL), String(error));
  t.equal(error?.retry, Retry.AFTER);
}

t.test("low disk space: only taskd's own records are accepted, until there is enough space again", async (t) => {
  const world = new SimWorld(1);
  const host = world.process('broker');
  setFree(host.disk, 10 * MIB);
  await run(world, host, async (runtime) => {
    const store = await LogStore.open(runtime, folder, options);
    const users = await opened(store, 1, false);
    const own = await opened(store, 2, true);
    t.equal(refusal(users), undefined);
    // The append that crosses the limit notices it, without waiting for the next measurement.
    let appended = 0;
    while (refusal(users, 100_000) === undefined) appended++;
    t.ok(appended > 60 && appended < 90, `${appended} times 100 kB of 8 MiB`);
    const error = refusal(users);
    isFull(t, error);
    t.match(
      error?.message,
      /the disk has 1 MiB free, .* only while more than 2 MiB is free \(--min-free\); free some space or delete topics/,
    );
    t.equal(refusal(own), undefined);
    await synced(users);
    await synced(own);
    t.equal(users.problem, undefined);
    setFree(host.disk, 10 * MIB);
    await pause(runtime, 1_500);
    t.equal(refusal(users), undefined, 'users can append again');
    await store.close();
  });
});

t.test('full disk: taskd writes its own records into the space of the reserve', async (t) => {
  const world = new SimWorld(2);
  const host = world.process('broker');
  setFree(host.disk, 20 * MIB);
  await run(world, host, async (runtime) => {
    const store = await LogStore.open(runtime, folder, options);
    const users = await opened(store, 1, false);
    const own = await opened(store, 2, true);
    await store.maintain();
    await pause(runtime, 3_000);
    t.equal(store.space.reserveBytes, MIB);
    t.equal(host.disk.file(`${folder}/${reserveName}`).size, MIB);
    refusal(users, 50_000);
    setFree(host.disk, 0);
    await pause(runtime, 500);
    t.equal(refusal(own, 50_000), undefined);
    await synced(own);
    t.equal(store.space.reserveBytes, 0, 'the reserve was deleted');
    t.notOk(host.disk.exists(`${folder}/${reserveName}`));
    t.ok(users.syncedEnd < users.logEnd, "the users' records still wait");
    await own.raiseTerm();
    setFree(host.disk, 20 * MIB);
    await synced(users);
    await pause(runtime, 1_500);
    await store.maintain();
    await pause(runtime, 3_000);
    t.equal(store.space.reserveBytes, MIB, 'the reserve is created again');
    await store.close();
  });
});

t.test('start on a full disk: records can be read, and appends work once there is space', async (t) => {
  const world = new SimWorld(3);
  const host = world.process('broker');
  const shared = { logger: silentLogger, snapshotBytes: MIB };
  // This batch fills a page, so that the next batch needs another one.
  const kept = 'kept'.padEnd(3_980);
  await run(world, host, async (runtime) => {
    const store = await LogStore.open(runtime, folder, options);
    const log = await opened(store, 1, false);
    log.append(batchOf(kept));
    await synced(log);
    // The process ends without closing the log, so there is no clean end.
  });
  setFree(host.disk, 0);
  await run(world, host, async (runtime) => {
    const store = await LogStore.open(runtime, folder, options);
    const log = await store.open(1, 0);
    const partition = new Partition(log, false, shared);
    await partition.activate();
    t.equal(partition.problem, undefined);
    t.equal(partition.isActive, false);
    t.equal(partition.isReadable, true);
    t.same(await allValues(log), [kept]);
    t.throws(() => partition.appendOwn(batchOf('x'), 1), { code: ErrorCode.STORAGE_FULL, retry: Retry.AFTER });
    setFree(host.disk, 20 * MIB);
    await new Promise<void>((resolve) => {
      partition.onCommitted = () => {
        if (partition.isActive) resolve();
      };
    });
    await pause(runtime, 1_500);
    partition.appendOwn(batchOf('x'), 1);
    await synced(log);
    await store.close();
  });
});

t.test('a log can be closed while its disk is full, and is recovered as after a crash', async (t) => {
  const world = new SimWorld(8);
  const host = world.process('broker');
  await run(world, host, async (runtime) => {
    const store = await LogStore.open(runtime, folder);
    const log = await opened(store, 1, false);
    log.append(batchOf('kept'));
    await synced(log);
    setFree(host.disk, 4_096);
    log.append(batchOf('x'.repeat(100_000)));
    await store.close();
  });
  host.disk.limitBytes = Number.POSITIVE_INFINITY;
  await run(world, host, async (runtime) => {
    const log = await opened(await LogStore.open(runtime, folder), 1, false);
    t.equal(log.problem, undefined);
    t.same(await allValues(log), ['kept']);
    t.equal(refusal(log), undefined);
    await synced(log);
  });
});

t.test('a reserve file that a crash left incomplete is completed', async (t) => {
  const world = new SimWorld(9);
  const host = world.process('broker');
  await run(world, host, async (runtime) => {
    await (await LogStore.open(runtime, folder)).close();
    const handle = await runtime.files.open(`${folder}/${reserveName}`, 'create');
    await handle.write([new Uint8Array(1_000)], 0);
    await handle.close();
    const store = await LogStore.open(runtime, folder, options);
    t.equal(store.space.reserveBytes, 1_000);
    await store.maintain();
    await pause(runtime, 1_000);
    t.equal(store.space.reserveBytes, MIB);
    t.equal(host.disk.file(`${folder}/${reserveName}`).size, MIB);
    await store.close();
  });
});

t.test('copy-on-write: on a full disk, the state journal is written into the space of its reserve', async (t) => {
  const world = new SimWorld(10);
  const host = world.process('broker');
  const { disk } = host;
  disk.copiesOnWrite = true;
  setFree(disk, 20 * MIB);
  const failures: TaskdError[] = [];
  await run(world, host, async (runtime) => {
    const store = await LogStore.open(runtime, folder, options);
    store.onFailed = (error) => void failures.push(error);
    const log = await opened(store, 1, true);
    await store.maintain();
    await pause(runtime, 3_000);
    setFree(disk, 0);
    for (let term = 1; term <= 5; term++) t.equal(await log.raiseTerm(), term);
    await pause(runtime, 3_000);
    t.equal(disk.file(`${folder}/${journalReserveName}`).size, MIB / 16, 'the reserve of the journal is there again');
    t.equal(store.space.reserveBytes, MIB, 'the other reserve was not needed');
    // The process ends without closing the store.
  });
  await run(world, host, async (runtime) => {
    const store = await LogStore.open(runtime, folder, options);
    t.equal(await (await opened(store, 1, true)).raiseTerm(), 6, 'taskd starts on the full disk');
  });
  t.same(failures, []);
});

t.test('copy-on-write: without any reserve, the state journal waits for space', async (t) => {
  const world = new SimWorld(11);
  const host = world.process('broker');
  const { disk } = host;
  disk.copiesOnWrite = true;
  const failures: TaskdError[] = [];
  await run(world, host, async (runtime) => {
    const store = await LogStore.open(runtime, folder, { space: { reserveBytesMax: 0 } });
    store.onFailed = (error) => void failures.push(error);
    const log = await opened(store, 1, true);
    setFree(disk, 0);
    let term: number | undefined;
    const raised = log.raiseTerm().then((value) => {
      term = value;
    });
    await pause(runtime, 30_000);
    t.equal(term, undefined);
    setFree(disk, 20 * MIB);
    await raised;
    t.equal(term, 1);
    setFree(disk, 0);
    log.append(batchOf('x'));
    await store.close();
  });
  t.same(failures, [], 'also while the store closes');
  setFree(disk, 20 * MIB);
  await run(world, host, async (runtime) => {
    const log = await opened(await LogStore.open(runtime, folder), 1, true);
    t.equal(await log.raiseTerm(), 2);
  });
});

t.test('a large reserve is written slowly, so that it does not delay the logs', async (t) => {
  const world = new SimWorld(12);
  await run(world, world.process('broker'), async (runtime) => {
    const store = await LogStore.open(runtime, folder, { space: { minFreeBytes: 2 * MIB, reserveBytesMax: 8 * MIB } });
    await store.maintain();
    await pause(runtime, 150);
    t.ok(store.space.reserveBytes > 4 * MIB && store.space.reserveBytes < 7 * MIB, `${store.space.reserveBytes}`);
    await pause(runtime, 1_000);
    t.equal(store.space.reserveBytes, 8 * MIB);
    await store.close();
  });
});

t.test('a full disk deletes the reserve while it is being created', async (t) => {
  const world = new SimWorld(12);
  const host = world.process('broker');
  await run(world, host, async (runtime) => {
    const large = { space: { minFreeBytes: 2 * MIB, reserveBytesMax: 64 * MIB } };
    const store = await LogStore.open(runtime, folder, large);
    await store.maintain();
    while (store.space.reserveBytes === 0) await pause(runtime, 0);
    t.ok(store.space.reserveBytes < 64 * MIB);
    t.same(
      await Promise.all([store.space.makeRoom(), store.space.makeRoom()]),
      [true, true],
      'every caller tries again',
    );
    t.notOk(host.disk.exists(`${folder}/${reserveName}`));
    t.equal(await store.space.makeRoom(), false);
    await store.close();
  });
});

t.test('a reserve file of zeros is replaced, because compressed zeros take no space', async (t) => {
  const world = new SimWorld(13);
  const host = world.process('broker');
  await run(world, host, async (runtime) => {
    await (await LogStore.open(runtime, folder)).close();
    const old = await runtime.files.open(`${folder}/${reserveName}`, 'create');
    await old.write([new Uint8Array(MIB)], 0);
    await old.close();
    const store = await LogStore.open(runtime, folder, options);
    t.equal(store.space.reserveBytes, MIB, 'it is used as long as there is no other');
    await store.maintain();
    await pause(runtime, 3_000);
    const bytes = new Uint8Array(MIB);
    host.disk.file(`${folder}/${reserveName}`).read(bytes, 0);
    t.ok(deflateRawSync(bytes).length > 0.99 * MIB);
    await store.close();
  });
});

t.test('a store whose folder has vanished fails, and accepts no more records', async (t) => {
  const world = new SimWorld(1);
  await run(world, world.process('broker'), async (runtime) => {
    const store = await LogStore.open(runtime, folder, options);
    const failures: TaskdError[] = [];
    store.onFailed = (error) => failures.push(error);
    const log = await opened(store, 1, true);
    await runtime.files.remove(`${folder}/meta`);
    await pause(runtime, 5_000);
    const gone = { code: ErrorCode.STORAGE_FAILED, message: /var.taskd was moved or deleted/ };
    t.equal(failures.length, 1);
    t.match(failures[0], gone);
    t.match(refusal(log), gone);
  });
});

t.test('the default minimum follows the size of the folder, and what is spared does not', async (t) => {
  const world = new SimWorld(1);
  await run(world, world.process('broker'), async (runtime) => {
    const GIB = 1024 * MIB;
    const disk = { totalBytes: 256 * GIB, freeBytes: 9 * GIB, folderBytes: MIB };
    let walks = 0;
    runtime.files.space = async () => disk;
    runtime.files.folderBytes = async (_folder, bytesMax) => {
      walks++;
      return Math.min(bytesMax, disk.folderBytes);
    };
    const store = await LogStore.open(runtime, folder, { space: { reserveBytesMax: 0 } });
    const { space } = store;
    const log = await opened(store, 7, false);
    const grow = (bytes: number): Promise<void> => {
      disk.folderBytes += bytes;
      disk.freeBytes -= bytes;
      return pause(runtime, 3_000);
    };
    await pause(runtime, 30_000);
    t.same([space.minFreeBytes, space.isShort, refusal(log)], [256 * MIB, false, undefined], 'a laptop');
    t.equal(walks, 1, 'an unchanged disk needs no new measurement');

    await grow(space.artifactRoom);
    t.ok(disk.folderBytes > 2.9 * GIB);
    t.same(
      [space.minFreeBytes, space.isShort],
      [disk.folderBytes, false],
      'the largest artifact leaves twice the minimum',
    );

    await grow(2 * GIB);
    isFull(t, refusal(log));
    t.equal(space.pressure?.sparedBytes, 5 * GIB);
    await grow(-4 * GIB);
    t.equal(refusal(log), undefined, 'a deletion lowers the minimum');

    disk.freeBytes = 100 * GIB;
    await grow(50 * GIB);
    await pause(runtime, 60_000);
    t.same([space.minFreeBytes, space.artifactRoom], [10 * GIB, 30 * GIB], 'a large folder');
    disk.totalBytes = 2_000 * MIB;
    await grow(0);
    t.equal(space.minFreeBytes, 100 * MIB, 'a small disk');
    await store.close();
  });
});
