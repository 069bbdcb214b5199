import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { HistoryStore } from '../../../../src/roles/broker/history/history-store.js';
import { searchBlocks } from '../../../../src/roles/broker/history/search.js';
import type { MirrorTerm } from '../../../../src/roles/broker/mirror/mirror-term.js';
import { replaceFile } from '../../../../src/runtime/whole-file.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import { MemoryTaskLog } from '../../../support/memory-task-log.js';
import t from '../../../support/tap.js';
import { data, ids, MirrorRig } from './mirror-rig.js';

/** A block is full after this many of this test's runs. */
const blockRuns = 4_096;
const batchRuns = 512;

/** The value at an offset of the topic. With `hasDead`, the runs 7, 1007, … are dead letters. */
function valueAt(i: number, hasDead: boolean): Uint8Array {
  const state = hasDead && i % 1_000 === 7 ? taskd.RunState.DEAD : taskd.RunState.SUCCEEDED;
  return taskd.EndedRun.encode({ run: { run: i, app: 'shop', endedMs: 1_000 + i, state }, cause: i + 1 }).finish();
}

/** Describes ascending numbers as ranges, such as "0-9 20-29". A repeated number begins a new range. */
function rangesOf(numbers: readonly number[]): string {
  const ranges: [number, number][] = [];
  for (const number of numbers) {
    const last = ranges.at(-1);
    if (last?.[1] === number - 1) last[1] = number;
    else ranges.push([number, number]);
  }
  return ranges.map(([from, to]) => (from === to ? from : `${from}-${to}`)).join(' ');
}

interface Topic {
  readonly start: number;
  readonly end: number;
  readonly hasDead?: boolean;
}

/** The history store of a leader. */
class Leader {
  readonly store: HistoryStore;
  readonly #rig: MirrorRig;
  readonly #id: number;
  readonly #mirrorTerm: MirrorTerm | undefined;

  private constructor(rig: MirrorRig, id: number, store: HistoryStore, mirrorTerm: MirrorTerm | undefined) {
    this.#rig = rig;
    this.#id = id;
    this.store = store;
    this.#mirrorTerm = mirrorTerm;
  }

  /** The retention is such that `expire` keeps only the newest file and dead letters. */
  static start(rig: MirrorRig, id: number, { start, end, hasDead = true }: Topic, hasMirror = true): Promise<Leader> {
    rig.elect(id);
    return rig.on(rig.broker(id), async (runtime) => {
      const log = new MemoryTaskLog(runtime.clock);
      const appends: Promise<unknown>[] = [];
      for (let base = 0; base < end; base += batchRuns) {
        const records = Array.from({ length: batchRuns }, (_, i) => ({ value: valueAt(base + i, hasDead) }));
        appends.push(log.append(records, BatchClass.OWNER));
      }
      await Promise.all(appends);
      await log.trimBefore(start);
      const mirrorTerm = hasMirror ? rig.mirrors[id]!.lead() : undefined;
      const options = { retentionMs: 1e12, retentionBytes: 1 };
      return new Leader(
        rig,
        id,
        await HistoryStore.open(runtime, `${data}/history`, log, options, { mirrorTerm }),
        mirrorTerm,
      );
    });
  }

  runs(): Promise<string> {
    const query = {
      ...{ app: '', job: '', worker: '', text: undefined, bits: [], id: undefined, maySee: () => true },
      ...{
        states: new Set<number>(),
        sinceMs: 0,
        untilMs: Number.POSITIVE_INFINITY,
        countMax: 1e9,
        withPayloads: true,
      },
    };
    return this.#rig.on(this.#rig.broker(this.#id), async ({ clock }) => {
      const found: number[] = [];
      for (let before: number | undefined = Number.POSITIVE_INFINITY; before !== undefined;) {
        const page = await this.store.read((view) => searchBlocks(clock, view, { ...query, before: before! }));
        for (const { run } of page.runs) found.push(run!.run!);
        before = page.next as number | undefined;
      }
      return rangesOf(found.reverse());
    });
  }

  expire(): Promise<void> {
    return this.#rig.on(this.#rig.broker(this.#id), () => this.store.expire());
  }

  async stop(): Promise<void> {
    await this.#rig.on(this.#rig.broker(this.#id), () => Promise.all([this.#mirrorTerm?.stop(), this.store.stop()]));
  }
}

/** Returns a broker's blocks, such as "0-4096-4096 4096-8192-4096". */
function blocksOf(rig: MirrorRig, id: number): string {
  const names = rig.files(id, `${data}/history`).filter((path) => path.endsWith('.runs'));
  return names.map((path) => path.match(/\d+/g)!.map(Number).join('-')).join(' ');
}

const untilAllHave = (rig: MirrorRig, blocks: string): Promise<void> =>
  rig.until(() => ids.every((id) => blocksOf(rig, id) === blocks));

const three = '0-4096-4096 4096-8192-4096 8192-12288-4096';

t.test('blocks and retention reach the followers, and an old copy brings no expired run back', async (t) => {
  const rig = await MirrorRig.start();
  const topic = { start: 0, end: 3 * blockRuns + batchRuns, hasDead: false };
  let leader = await Leader.start(rig, 0, topic);
  await untilAllHave(rig, three);
  await rig.until(() => rig.mirrors[0]!.missing === 0);
  rig.broker(2).kill();
  await leader.expire();
  const expired = '0-8192-0 8192-12288-4096';
  await rig.until(() => blocksOf(rig, 1) === expired);
  const runs = await leader.runs();
  t.equal(runs, '8192-12799');
  await leader.stop();
  await rig.boot(2);
  leader = await Leader.start(rig, 2, { ...topic, start: 3 * blockRuns });
  await untilAllHave(rig, expired);
  t.equal(await leader.runs(), runs);
});

t.test('a leader with an empty folder continues after the newest block, and gets the others', async (t) => {
  const rig = await MirrorRig.start();
  rig.broker(1).kill();
  const first = await Leader.start(rig, 0, { start: 0, end: 3 * blockRuns });
  await rig.until(() => blocksOf(rig, 2) === three);
  await first.stop();
  await rig.boot(1);
  // This broker's copy must not be used.
  const damaged = rig.files(0, `${data}/history`)[0]!;
  await rig.on(rig.broker(0), ({ files }) => replaceFile(files, damaged, Buffer.from('damaged')));
  const leader = await Leader.start(rig, 1, { start: 2 * blockRuns + batchRuns, end: 4 * blockRuns });
  await untilAllHave(rig, `${three} 12288-16384-4096`);
  await rig.pass(2_000);
  t.equal(await leader.runs(), '0-16383');
});

t.test('a gap stays open while a broker is away, and overlapping blocks show each run once', async (t) => {
  const rig = await MirrorRig.start();
  const single = await Leader.start(rig, 0, { start: 0, end: 3 * blockRuns }, false);
  await rig.until(() => blocksOf(rig, 0) === three);
  await single.stop();
  rig.broker(0).kill();
  const leader = await Leader.start(rig, 1, { start: 2 * blockRuns + batchRuns, end: 4 * blockRuns + batchRuns });
  await rig.pass(60_000);
  await leader.expire();
  const later = '8704-12800-4096 12800-16896-4096';
  t.equal(blocksOf(rig, 1), later, 'retention waits');
  t.equal(blocksOf(rig, 2), later);
  await t.rejects(
    rig.on(rig.broker(1), () => leader.store.artifactsOf('shop')),
    { message: /still copying the history/ },
  );
  await rig.boot(0);
  await untilAllHave(rig, `${three} ${later}`);
  t.equal(await leader.runs(), '0-16895');
  t.same(await rig.on(rig.broker(1), () => leader.store.artifactsOf('shop')), []);
  await leader.expire();
  await untilAllHave(rig, '0-12800-13 12800-16896-4096');
});

t.test('a gap that no broker can fill is closed, and retention merges it', async (t) => {
  const rig = await MirrorRig.start();
  const leader = await Leader.start(rig, 0, { start: 4 * batchRuns, end: 4 * batchRuns + 2 * blockRuns });
  await untilAllHave(rig, '0-2048-0 2048-6144-4096 6144-10240-4096');
  t.equal(await leader.runs(), '2048-10239');
  await leader.expire();
  await untilAllHave(rig, '0-6144-4 6144-10240-4096');
});
