import { ErrorCode, TaskdError } from '../../src/base/errors.js';
import { logFloodSendBytes, logLinesPerSecondMax, logSendBytesMax, logSendMs } from '../../src/model/run-log-limits.js';
import type { taskd } from '../../src/net/wire/generated/messages.js';
import type { Attempt } from '../../src/worker/attempts/attempt.js';
import { type LogLine, lineBytes } from '../../src/worker/attempts/attempt-log.js';
import { HostLog } from '../../src/worker/processors/host-log.js';
import type { TaskContext } from '../../src/worker/processors/processor.js';
import t from '../support/tap.js';
import { dispatch, type FakeOwner, rig } from './worker-rig.js';

const sentLines = (owner: FakeOwner): taskd.RunLogLine.$Properties[] =>
  (owner.session.named('worker.storeRunLogs') as taskd.StoreRunLogsRequest.$Properties[]).flatMap(({ parts }) =>
    parts!.flatMap(({ lines }) => lines!),
  );

t.test('lines are sent before the report of their attempt, and none after it', async (t) => {
  let kept: TaskContext | undefined;
  const { clock, owner } = await rig({
    work: (_: unknown, context) => {
      kept = context;
      context.log('one');
      context.log(new Error('two') as unknown as string);
      context.progress(7);
    },
  });
  owner.session.push({ dispatches: [dispatch(101)] });
  await clock.settle();
  t.same(
    owner.session.sent.map(({ name }) => name).filter((name) => /storeRunLogs|reports/.test(name)),
    ['worker.storeRunLogs', 'worker.reports'],
  );
  t.match(owner.session.named('worker.storeRunLogs')[0], { shard: 3, parts: [{ run: 100, attempt: 1 }] });
  const lines = sentLines(owner);
  t.match(
    [lines[0], lines[1], lines.at(-1)],
    [{ text: 'one' }, { text: 'Error: two' }, { text: /from 0 to 1, but is 7/, progress: 1 }],
  );
  kept!.log('too late');
  await clock.advance(1_000);
  t.equal(sentLines(owner).length, lines.length);
});

t.test('a flood is sent slowly, and lines that were not stored are counted', async (t) => {
  let finish = (): void => {};
  const { clock, owner } = await rig({
    work: (_: unknown, { log }) => {
      for (let i = 0; i < 900; i++) log('x'.repeat(1_000));
      return new Promise<void>((resolve) => {
        finish = resolve;
      });
    },
  });
  owner.storeError = new TaskdError(ErrorCode.BUSY, 'too many');
  owner.session.push({ dispatches: [dispatch(101)] });
  await clock.settle();
  await clock.advance(logSendMs);
  const first = sentLines(owner);
  t.ok(first.length > 0);
  t.ok(first.reduce((sum, line) => sum + lineBytes(line), 0) <= logSendBytesMax);
  owner.storeError = undefined;
  await clock.advance(10 * logSendMs);
  const later = sentLines(owner).slice(first.length);
  t.equal(
    later.reduce((sum, { cut }) => sum + (cut || 1), 0),
    900,
  );
  finish();
  await clock.settle();
  t.equal(owner.session.reports().length, 1);
});

t.test('an attempt that exceeds a limit sends small parts, and the rest when it ends', async (t) => {
  let finish = (): void => {};
  const { clock, owner } = await rig({
    work: (_: unknown, { log }) => {
      for (let i = 0; i < 1_100; i++) log('x'.repeat(100));
      return new Promise<void>((resolve) => {
        finish = resolve;
      });
    },
  });
  owner.session.push({ dispatches: [dispatch(101)] });
  await clock.settle();
  await clock.advance(logSendMs);
  t.equal(sentLines(owner).length, Math.floor(logFloodSendBytes / 116));
  finish();
  await clock.settle();
  t.equal(sentLines(owner).length, 1_100);
});

t.test('the latest progress is sent again if its write has failed', async (t) => {
  const { clock, owner } = await rig({ work: (_: unknown, { progress }) => new Promise(() => progress(0.5)) });
  owner.storeError = new TaskdError(ErrorCode.BUSY, 'too many');
  owner.session.push({ dispatches: [dispatch(101)] });
  await clock.settle();
  await clock.advance(logSendMs);
  owner.storeError = undefined;
  await clock.advance(10 * logSendMs);
  t.match(sentLines(owner), [{ progress: 0.5 }, { cut: 1 }, { progress: 0.5 }]);
  t.match(owner.session.named('worker.storeRunLogs').at(-1), { parts: [{ progress: 0.5 }] });
});

t.test("a processor's own thread passes on few lines of a flood of progress, but the last one", async (t) => {
  const { clock } = await rig({ work() {} });
  const sent: LogLine[] = [];
  const log = new HostLog(clock, (_, lines) => sent.push(...lines));
  const attempt = { run: 100, attempt: 1, token: 101 } as Attempt;
  log.begin(attempt);
  for (let row = 1; row <= 9_000; row++) log.write(attempt, { progress: row / 10_000, text: 'x'.repeat(500) });
  await clock.advance(logSendMs);
  t.equal(sent.length, logLinesPerSecondMax + 1);
  t.match(sent.at(-1), { progress: 0.9, text: /has 500 characters/ });
});
