import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { BatchClass } from '../../../src/storage/batch/header.js';
import type { StoredRecord } from '../../../src/storage/batch/record.js';
import { type Shard, ShardRuntime } from '../../../src/storage/state-machine/shard-runtime.js';
import type { LogReader, TaskLog } from '../../../src/storage/state-machine/task-log.js';
import { MemoryTaskLog } from '../../support/memory-task-log.js';
import t from '../../support/tap.js';

const { clock } = nodeRuntime(silentLogger);

/** Accepts only the first record of each type. */
class FirstWins implements Shard<boolean> {
  readonly taken: Map<number, number> = new Map<number, number>();

  replay(record: StoredRecord): boolean {
    if (this.taken.has(record.type)) return false;
    this.taken.set(record.type, record.offset);
    return true;
  }
}

t.test('a write resolves with the verdicts of replay', async (t) => {
  const log = new MemoryTaskLog(clock);
  const one = new ShardRuntime(log, new FirstWins());
  const two = new ShardRuntime(log, new FirstWins());
  one.start();
  two.start();
  const answers = await Promise.all([
    one.write([{ type: 1 }, { type: 2 }], BatchClass.OWNER),
    two.write([{ type: 2 }, { type: 3 }], BatchClass.OWNER),
    one.write([{ type: 3 }, { type: 4 }], BatchClass.OWNER),
  ]);
  t.strictSame(answers, [
    [true, true],
    [false, true],
    [false, true],
  ]);
  t.equal(one.nextOffset, 6);
  one.close();
  two.close();
});

t.test('an empty write resolves immediately; a closed runtime rejects writes', async (t) => {
  const runtime = new ShardRuntime(new MemoryTaskLog(clock), new FirstWins());
  runtime.start();
  t.strictSame(await runtime.write([], BatchClass.OWNER), []);
  const write = runtime.write([{ type: 1 }], BatchClass.OWNER);
  runtime.close();
  await t.rejects(write, { code: ErrorCode.NOT_OWNER });
  await t.rejects(runtime.write([{ type: 1 }], BatchClass.OWNER), { code: ErrorCode.NOT_OWNER });
});

t.test('a failed append rejects only its own write', async (t) => {
  const inner = new MemoryTaskLog(clock);
  let refuse = true;
  const log: TaskLog = {
    append: (records, batchClass) => (refuse ? Promise.reject(new Error('full')) : inner.append(records, batchClass)),
    read: (offset, reader) => inner.read(offset, reader),
    offsetAt: (timeMs) => inner.offsetAt(timeMs),
    trimBefore: () => Promise.resolve(),
  };
  const runtime = new ShardRuntime(log, new FirstWins());
  runtime.start();
  const refused = runtime.write([{ type: 1 }], BatchClass.OWNER);
  refuse = false;
  const written = runtime.write([{ type: 1 }], BatchClass.OWNER);
  await t.rejects(refused, /full/);
  t.strictSame(await written, [true]);
  runtime.close();
});

t.test('the runtime closes when the beginning of its log is lost', async (t) => {
  let reader: LogReader | undefined;
  const log: TaskLog = {
    append: () => new Promise(() => {}),
    read: (_, each) => {
      reader = each;
      return { hold() {}, poke() {}, close() {} };
    },
    offsetAt: () => Promise.resolve(0),
    trimBefore: () => Promise.resolve(),
  };
  let lostAt = -1;
  const runtime = new ShardRuntime<number>(log, {
    replay: () => 0,
    lost: (logStart) => {
      lostAt = logStart;
    },
  });
  runtime.start();
  const write = runtime.write([{ type: 1 }], BatchClass.OWNER);
  reader!.lost(17, new TaskdError(ErrorCode.OFFSET_OUT_OF_RANGE, 'gone'));
  t.equal(lostAt, 17);
  await t.rejects(write, { code: ErrorCode.NOT_OWNER });
});
