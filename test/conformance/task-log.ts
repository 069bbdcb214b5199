import { BatchClass } from '../../src/storage/batch/header.js';
import type { StoredRecord } from '../../src/storage/batch/record.js';
import type { CommittedBatch, LogSubscription, TaskLog } from '../../src/storage/state-machine/task-log.js';
import { poll } from '../support/poll.js';
import { recordAt } from '../support/record-at.js';
import type { Test } from '../support/tap.js';

/** An empty log of one implementation, for one test. */
export interface TaskLogFixture {
  /** The first offset may be above 0, because the log may begin with control batches. */
  readonly log: TaskLog;
  readonly monotonicMs: () => number;
  close(): Promise<void>;
}

const value = (text: string): Uint8Array => new TextEncoder().encode(text);
const text = (record: StoredRecord | undefined): string => new TextDecoder().decode(record?.value);

/** Reads a log and records all callbacks, so that tests can wait for them. */
class Gatherer {
  readonly batches: CommittedBatch[] = [];
  readonly looks: { nextOffset: number; beganMs: number; records: number }[] = [];
  readonly subscription: LogSubscription;
  #waiting: { isDone: () => boolean; resolve: () => void }[] = [];

  constructor(log: TaskLog, offset: number) {
    this.subscription = log.read(offset, {
      batch: (batch) => {
        this.batches.push(batch);
        this.#settle();
      },
      caughtUp: (nextOffset, beganMs) => {
        this.looks.push({ nextOffset, beganMs, records: this.records.length });
        this.#settle();
      },
      lost: () => {},
    });
  }

  get records(): StoredRecord[] {
    return this.batches.flatMap((batch) => [...batch.records]);
  }

  until(isDone: () => boolean): Promise<void> {
    if (isDone()) return Promise.resolve();
    return new Promise((resolve) => this.#waiting.push({ isDone, resolve }));
  }

  #settle(): void {
    const done = this.#waiting.filter((each) => each.isDone());
    this.#waiting = this.#waiting.filter((each) => !done.includes(each));
    for (const each of done) each.resolve();
  }
}

/** Tests that every implementation of `TaskLog` must pass. */
export function taskLogConformance(t: Test, name: string, open: () => Promise<TaskLogFixture>): void {
  t.test(`${name}: readers get all records in order, whether they start before or after the appends`, async (t) => {
    const { log, close } = await open();
    const early = new Gatherer(log, 0);
    const first = await log.append(
      [
        { type: 1, value: value('a') },
        { type: 2, value: value('b') },
      ],
      BatchClass.CLIENT,
    );
    const second = await log.append([{ type: 3, value: value('c') }], BatchClass.OWNER);
    t.equal(first.length, 2);
    t.equal(first[1], first[0]! + 1);
    t.ok(second[0]! > first[1]!);
    await early.until(() => early.records.length >= 3);
    const late = new Gatherer(log, 0);
    await late.until(() => late.records.length >= 3);
    for (const reader of [early, late]) {
      t.strictSame(reader.records.map(text), ['a', 'b', 'c']);
      t.strictSame(
        reader.records.map(({ offset }) => offset),
        [...first, ...second],
      );
      t.strictSame(
        reader.records.map(({ type }) => type),
        [1, 2, 3],
      );
      const owner = reader.batches.find((batch) => batch.batchClass === BatchClass.OWNER);
      t.equal(text(owner?.records[0]), 'c');
      let stamp = 0;
      for (const { appendTimestampMs } of reader.batches) {
        t.ok(appendTimestampMs >= stamp, 'append times never decrease');
        stamp = appendTimestampMs;
      }
      reader.subscription.close();
    }
    await close();
  });

  t.test(`${name}: records are found by the time of their append`, async (t) => {
    const { log, close } = await open();
    // The log may begin with a control batch. Wait, so that the records get a later append time than that batch.
    await log.append([{ type: 1 }], BatchClass.OWNER);
    const beforeMs = Date.now();
    await poll(() => Date.now() > beforeMs + 1, 1);
    const [first] = await log.append([{ type: 1 }, { type: 1 }], BatchClass.OWNER);
    const reader = new Gatherer(log, first!);
    await reader.until(() => reader.records.length >= 2);
    reader.subscription.close();
    const { appendTimestampMs } = reader.batches[0]!;
    t.equal(await log.offsetAt(appendTimestampMs), first);
    t.ok((await log.offsetAt(0)) <= first!);
    t.equal(await log.offsetAt(appendTimestampMs + 3_600_000), first! + 2, 'the end of the log');
    await close();
  });

  t.test(`${name}: a trim deletes the records below an offset, and keeps the offsets of the others`, async (t) => {
    const { log, close } = await open();
    const [old] = await log.append([{ type: 1, value: value('old') }], BatchClass.OWNER);
    const [kept] = await log.append([{ type: 1, value: value('kept') }], BatchClass.OWNER);
    const reader = new Gatherer(log, old!);
    await reader.until(() => reader.records.length >= 2);
    await log.trimBefore(kept!);
    await log.trimBefore(old!);
    reader.subscription.close();
    t.equal(await log.offsetAt(0), kept);
    t.equal(await recordAt(log, old!), undefined);
    t.equal(text(await recordAt(log, kept!)), 'kept');
    const logStart = await new Promise((lost) => {
      log.read(old!, { batch: () => lost('a batch'), caughtUp: () => lost('the end'), lost });
    });
    t.equal(logStart, kept, 'a reader of deleted records is told where the log begins');
    await close();
  });

  t.test(`${name}: concurrent appends are stored in the order of the calls`, async (t) => {
    const { log, close } = await open();
    const appends: Promise<readonly number[]>[] = [];
    for (let i = 0; i < 50; i++) appends.push(log.append([{ type: 1, value: value(`${i}`) }], BatchClass.CLIENT));
    const offsets = (await Promise.all(appends)).map(([offset]) => offset!);
    t.ok(offsets.every((offset, i) => i === 0 || offset > offsets[i - 1]!));
    const reader = new Gatherer(log, offsets[10]!);
    await reader.until(() => reader.records.length >= 40);
    t.equal(text(reader.records[0]), '10', 'reading can begin in the middle of a batch');
    reader.subscription.close();
    await close();
  });

  t.test(`${name}: if caughtUp reports a time after an append, the reader has got the record`, async (t) => {
    const { log, monotonicMs, close } = await open();
    const reader = new Gatherer(log, 0);
    for (let i = 1; i <= 5; i++) {
      const [offset] = await log.append([{ type: 1, value: value(`${i}`) }], BatchClass.CLIENT);
      const afterMs = monotonicMs();
      reader.subscription.poke();
      await reader.until(() => reader.looks.some((look) => look.beganMs >= afterMs));
      const look = reader.looks.find(({ beganMs }) => beganMs >= afterMs)!;
      t.ok(look.nextOffset > offset!, 'its offset is after the record');
      t.equal(look.records, i, 'the batch was passed on before');
    }
    reader.subscription.close();
    await close();
  });

  t.test(`${name}: a held reader falls behind, and then gets every record once`, async (t) => {
    const { log, close } = await open();
    const [free, held] = [new Gatherer(log, 0), new Gatherer(log, 0)];
    await held.until(() => held.looks.length > 0);
    held.subscription.hold(true);
    for (let count = 1; count <= 6; count++) {
      await log.append([{ type: 1, value: value(`${count}`) }], BatchClass.CLIENT);
      await free.until(() => free.records.length === count);
    }
    t.ok(held.records.length < 6);
    held.subscription.hold(false);
    await held.until(() => held.records.length >= 6);
    t.same(held.records.map(text), free.records.map(text));
    for (const { subscription } of [free, held]) subscription.close();
    await close();
  });

  t.test(`${name}: a closed reader gets no more records`, async (t) => {
    const { log, close } = await open();
    const open1 = new Gatherer(log, 0);
    const closed = new Gatherer(log, 0);
    await log.append([{ type: 1, value: value('1') }], BatchClass.CLIENT);
    await closed.until(() => closed.records.length === 1);
    closed.subscription.close();
    await log.append([{ type: 1, value: value('2') }], BatchClass.CLIENT);
    await open1.until(() => open1.records.length === 2);
    t.equal(closed.records.length, 1);
    open1.subscription.close();
    await close();
  });

  t.test(`${name}: more records than one batch can hold are split and stay in order`, async (t) => {
    const { log, close } = await open();
    const records = Array.from({ length: 70_000 }, (_, i) => ({ type: 1 + (i % 100) }));
    const offsets = await log.append(records, BatchClass.CLIENT);
    t.equal(offsets.length, records.length);
    t.ok(offsets.every((offset, i) => i === 0 || offset > offsets[i - 1]!));
    const reader = new Gatherer(log, offsets[0]!);
    await reader.until(() => reader.records.length >= records.length);
    t.ok(reader.records.every(({ type }, i) => type === 1 + (i % 100)));
    reader.subscription.close();
    await close();
  });
}
