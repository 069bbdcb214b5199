import { type Order, type PartitionWork, type Task, WorkQueue } from '../../../src/client/consumer/work-queue.js';
import fc from '../../support/seeded-check.js';
import t from '../../support/tap.js';

type Record = { readonly key: string | undefined; readonly offset: number };
type Work = PartitionWork<Record>;

const queueOf = (order: Order, concurrency: number, batchRecords = 1): WorkQueue<Record> =>
  new WorkQueue<Record>({ keyOf, order, concurrency, batchRecords });

const keyOf = ({ key }: Record): string | undefined => key;

function add(queue: WorkQueue<Record>, work: Work, offset: number, key?: string): void {
  queue.add(work, offset, 10, { key, offset });
}

const offsets = (tasks: readonly Task<Record>[]): number[] => tasks.map(({ offset }) => offset);

t.test("order 'partition': one record per partition at a time, partitions in parallel", async (t) => {
  const queue = queueOf('partition', 2);
  const a = queue.open(1, 0, 5);
  const b = queue.open(1, 1, 0);
  const c = queue.open(1, 2, 0);
  for (const offset of [5, 6]) add(queue, a, offset);
  for (const offset of [0, 1]) add(queue, b, offset);
  add(queue, c, 0);
  const first = queue.next();
  const second = queue.next();
  t.same([first[0]!.work, first[0]!.offset, second[0]!.work, second[0]!.offset], [a, 5, b, 0]);
  t.same(queue.next(), [], 'at most two handlers run at the same time');
  t.equal(queue.finished(first, true), true);
  t.same(queue.next()[0]!.work, c, 'in turn');
  t.same(queue.next(), []);
  queue.finished(second, true);
  t.same(offsets(queue.next()), [6]);
  t.equal(a.doneEnd, 6);
});

t.test("order 'key': one record per key at a time, other keys in parallel", async (t) => {
  const queue = queueOf('key', 10);
  const work = queue.open(1, 0, 0);
  for (const [offset, key] of [
    [0, 'x'],
    [1, 'x'],
    [2, 'y'],
    [3, undefined],
    [4, undefined],
    [5, 'x'],
  ] as const) {
    add(queue, work, offset, key);
  }
  const running: Task<Record>[][] = [];
  for (let tasks = queue.next(); tasks.length > 0; tasks = queue.next()) running.push(tasks);
  t.same(running.map(offsets), [[0], [2], [3], [4]]);
  queue.finished(running[1]!, true);
  t.equal(work.doneEnd, 0, 'records above the first unfinished one do not count');
  queue.finished(running[0]!, true);
  t.equal(work.doneEnd, 1);
  t.same(offsets(queue.next()), [1]);
  t.same(queue.next(), []);
});

t.test('batches: one batch per partition at a time', async (t) => {
  const queue = queueOf('partition', 2, 3);
  const work = queue.open(1, 0, 0);
  for (let offset = 0; offset < 5; offset++) add(queue, work, offset);
  const first = queue.next();
  t.same(offsets(first), [0, 1, 2]);
  t.same(queue.next(), []);
  queue.finished(first, true);
  t.equal(work.doneEnd, 3);
  t.same(offsets(queue.next()), [3, 4]);
});

t.test(
  'a stopped partition finishes the records below the highest started one, and a dropped one finishes none',
  async (t) => {
    const queue = queueOf('key', 2);
    const work = queue.open(1, 0, 0);
    for (const [offset, key] of [
      [0, 'x'],
      [1, 'x'],
      [2, 'y'],
      [3, 'y'],
      [4, 'z'],
    ] as const) {
      add(queue, work, offset, key);
    }
    const [x, y] = [queue.next(), queue.next()];
    queue.finished(y, true);
    queue.stop(work);
    add(queue, work, 5, 'z');
    t.equal(queue.isIdle(work), false);
    queue.finished(x, true);
    const rest = queue.next();
    t.same(offsets(rest), [1], 'offset 1 is below the highest started offset, 2');
    t.equal(queue.isIdle(work), false);
    queue.finished(rest, true);
    t.same(queue.next(), []);
    t.equal(queue.isIdle(work), true);
    t.equal(work.doneEnd, 3, 'the end covers exactly the started records');
    t.equal(queue.bytes, 0);

    const other = queue.open(1, 1, 0);
    add(queue, other, 0, 'x');
    add(queue, other, 1, 'x');
    const running = queue.next();
    queue.drop(other);
    t.equal(queue.isIdle(other), false);
    queue.finished(running, true);
    t.same(queue.next(), []);
    t.equal(queue.isIdle(other), true);
    t.equal(other.doneEnd, 1);
  },
);

t.test('a paused partition hands out no records, even after stop', async (t) => {
  const queue = queueOf('partition', 2);
  const work = queue.open(1, 0, 0);
  add(queue, work, 0);
  queue.pause(work, true);
  t.same(queue.next(), []);
  queue.pause(work, false);
  queue.pauseAll(true);
  t.same(queue.next(), []);
  queue.pauseAll(false);
  const first = queue.next();
  t.same(offsets(first), [0]);
  add(queue, work, 1);
  queue.pause(work, true);
  queue.stop(work);
  queue.finished(first, true);
  t.same(queue.next(), []);
  t.ok(queue.isIdle(work));
});

t.test('property: order, concurrency limit, and no unfinished record below doneEnd', async () => {
  const step = fc.oneof(
    { weight: 4, arbitrary: fc.record({ kind: fc.constant('add' as const), key: fc.integer({ min: 0, max: 3 }) }) },
    { weight: 4, arbitrary: fc.constant({ kind: 'next' as const }) },
    { weight: 4, arbitrary: fc.record({ kind: fc.constant('finish' as const), at: fc.nat(20) }) },
    { weight: 1, arbitrary: fc.record({ kind: fc.constant('skip' as const), by: fc.nat(3) }) },
    { weight: 1, arbitrary: fc.record({ kind: fc.constant('pause' as const), on: fc.boolean() }) },
  );
  await fc.assert(
    fc.property(
      fc.constantFrom<Order>('partition', 'key', 'none'),
      fc.integer({ min: 1, max: 4 }),
      fc.array(step, { maxLength: 120 }),
      fc.nat(120),
      (order, concurrency, steps, stopAt) => {
        const queue = queueOf(order, concurrency);
        const work = queue.open(1, 0, 0);
        const running: Task<Record>[][] = [];
        const done = new Set<number>();
        const started: Record[] = [];
        const added: number[] = [];
        let next = 0;
        let startedMax = -1;
        let isStopped = false;
        const check = (): void => {
          if (queue.runningCount !== running.length || running.length > concurrency) throw new Error('room');
          for (const offset of added) {
            if (offset < work.doneEnd && !done.has(offset)) throw new Error(`${offset} is not done`);
          }
        };
        const start = (): boolean => {
          const tasks = queue.next();
          const [task] = tasks;
          if (task === undefined) return false;
          const { record, offset } = task;
          if (isStopped && offset > startedMax) throw new Error('new after the stop');
          startedMax = Math.max(startedMax, offset);
          for (const [other] of running) {
            if (order === 'partition') throw new Error('two at the same time');
            const key = other!.record!.key;
            if (order === 'key' && key !== undefined && key === record!.key) throw new Error('key twice');
          }
          for (const before of started) {
            const isOrdered = order === 'partition' || (order === 'key' && before.key === record!.key && record!.key);
            if (isOrdered && before.offset > offset) throw new Error('out of order');
          }
          started.push(record!);
          running.push(tasks);
          return true;
        };
        const finish = (at: number): void => {
          const [tasks] = running.splice(at % running.length, 1);
          for (const { offset } of tasks!) done.add(offset);
          queue.finished(tasks!, true);
        };
        steps.forEach((each, i) => {
          if (i === stopAt) {
            queue.pause(work, false);
            queue.stop(work);
            isStopped = true;
          }
          if (each.kind === 'add') {
            const offset = next++;
            if (!isStopped) added.push(offset);
            add(queue, work, offset, each.key === 0 ? undefined : `k${each.key}`);
          } else if (each.kind === 'next') start();
          else if (each.kind === 'finish' && running.length > 0) finish(each.at);
          else if (each.kind === 'skip') queue.skipTo(work, (next += each.by));
          else if (each.kind === 'pause' && !isStopped) queue.pause(work, each.on);
          check();
        });
        if (!isStopped) {
          queue.pause(work, false);
          queue.stop(work);
          isStopped = true;
        }
        while (start() || running.length > 0) {
          if (running.length > 0) finish(0);
          check();
        }
        if (!queue.isIdle(work)) throw new Error('not idle');
        if (startedMax >= 0 && work.doneEnd <= startedMax) throw new Error('a started record is not below doneEnd');
        for (const offset of done)
          if (offset >= work.doneEnd)
            throw new Error('a finished record is above doneEnd, so it would be handled twice');
        if (queue.bytes !== 0) throw new Error(`${queue.bytes} bytes left`);
      },
    ),
    { numRuns: 400 },
  );
});

t.test('concurrencyPerKey: records of a key start in order, and none starts while one is blocking', async (t) => {
  const queue = new WorkQueue<Record>({ keyOf, order: 'key', concurrency: 10, concurrencyPerKey: 2, batchRecords: 1 });
  const work = queue.open(1, 0, 0);
  for (const offset of [0, 1, 2, 3]) add(queue, work, offset, 'x');
  const [first, second] = [queue.next(), queue.next()];
  t.same([first, second, queue.next()].map(offsets), [[0], [1], []]);
  queue.finished(second, true);
  queue.block(first[0]!);
  queue.putBack(first, new Map([[first[0]!, { record: { key: 'x', offset: 0 }, isDelayed: true }]]));
  t.same(queue.next(), [], 'the record that was ready waits again');
  t.same([queue.runningCount, work.doneEnd], [0, 0]);
  queue.retry(first);
  t.same([queue.next(), queue.next()].map(offsets), [[0], []]);
  queue.finished(first, true);
  const rest = [queue.next(), queue.next()];
  t.same(rest.map(offsets), [[2], [3]]);
  for (const tasks of rest) queue.finished(tasks, true);
  t.same([work.doneEnd, work.keys.size, work.blocking.size, queue.bytes], [4, 0, 0, 0]);
});

t.test(
  'property: in every order and in batches, no record starts before an earlier failed one of its key',
  async () => {
    const order = fc.constantFrom<Order>('partition', 'key', 'none');
    const records = fc.array(fc.record({ key: fc.constantFrom('a', 'b', 'c'), isResumed: fc.boolean() }), {
      maxLength: 25,
    });
    await fc.assert(
      fc.property(
        order,
        fc.constantFrom(1, 4),
        records,
        fc.array(fc.nat(999), { maxLength: 200 }),
        (order, batchRecords, records, choices) => {
          const queue = new WorkQueue<Record>({ keyOf, order, concurrency: 3, batchRecords });
          const work = queue.open(1, 0, 0);
          const running: Task<Record>[][] = [];
          const delayed: Task<Record>[] = [];
          const failed = new Set<Task<Record>>();
          const started = new Set<Task<Record>>();
          const tasks = records.map(({ key, isResumed }, offset) => {
            const task = queue.add(work, offset, 1, { key, offset })!;
            if (!isResumed) return task;
            queue.resume(task, task.record!, true);
            // It has started at an earlier consumer.
            started.add(task);
            delayed.push(task);
            return task;
          });
          const isParallel = order === 'none' && batchRecords === 1;
          const start = (): void => {
            const call = queue.next();
            if (call.length > 0) running.push(call);
            for (const task of call) {
              if (delayed.includes(task)) throw new Error(`${task.offset} starts during its delay`);
              const earlier = tasks.filter(
                (each) => each.record?.key === task.record!.key && each.offset < task.offset,
              );
              const mustWait = (each: Task<Record>): boolean =>
                isParallel ? failed.has(each) && !started.has(task) : !call.includes(each);
              if (earlier.some(mustWait)) throw new Error(`${task.offset} overtakes`);
              started.add(task);
            }
          };
          const end = (choice: number): void => {
            const [call] = running.splice(choice % running.length, 1);
            const failing = call!.filter((_, i) => (choice >> (i + 2)) & 1);
            for (const task of failing) queue.block(task);
            for (const task of failing) failed.add(task);
            queue.putBack(call!, new Map(failing.map((task) => [task, { record: task.record!, isDelayed: true }])));
            delayed.push(...failing);
          };
          for (const choice of choices) {
            if (choice % 3 === 0 && running.length > 0) end(choice);
            else if (choice % 3 === 1 && delayed.length > 0) queue.retry(delayed.splice(choice % delayed.length, 1));
            else start();
          }
          if (delayed.length > 0) queue.retry(delayed.splice(0));
          for (start(); running.length > 0; start()) end(0);
          const left = [
            work.tasks.length,
            work.keys.size,
            work.blocking.size,
            work.runningCount,
            queue.runningCount,
            queue.bytes,
          ];
          if (left.some((count) => count !== 0)) throw new Error(`left: ${left}`);
        },
      ),
      { numRuns: 1_000 },
    );
  },
);

t.test('a resumed record waits for an earlier one of its key, which then fails', (t) => {
  const queue = new WorkQueue<Record>({ keyOf, order: 'partition', concurrency: 1, batchRecords: 4 });
  const work = queue.open(1, 0, 0);
  const earlier = queue.add(work, 0, 1, { key: 'a', offset: 0 })!;
  const resumed = queue.add(work, 1, 1, { key: 'a', offset: 1 })!;
  queue.resume(resumed, resumed.record!, true);
  const call = queue.next();
  queue.block(earlier);
  queue.putBack(call, new Map([[earlier, { record: earlier.record!, isDelayed: true }]]));
  queue.retry([resumed]);
  t.same(queue.next(), []);
  queue.retry([earlier]);
  t.same(
    queue.next().map(({ offset }) => offset),
    [0, 1],
  );
  t.end();
});
