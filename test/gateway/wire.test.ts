import { runArgumentsBytesMax } from '../../src/base/limits.js';
import {
  callbackIn,
  isBusy,
  lacksHandler,
  leaseOf,
  logIdOf,
  logPageIn,
  parameterOf,
  replyIn,
  reportOf,
} from '../../src/gateway/wire.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import t from '../support/tap.js';

t.test('a logId names a lease, and no id of the old admin does', async (t) => {
  const lease = { shard: 1_023, token: 7e12 };
  t.same(leaseOf(logIdOf(lease)), lease);
  t.same([123_456, -1, 2 ** 53, 1e15 + 0.5].map(leaseOf), [undefined, undefined, undefined, undefined]);
});

t.test('parameters', async (t) => {
  const texts = ['"a \\"b\\""', '{"id":12345678901234567890}', 'plain', '', '7'];
  t.same(
    texts.map((text) => parameterOf(Buffer.from(text))),
    ['a "b"', ...texts.slice(1)],
  );
  t.equal(parameterOf(Uint8Array.of(0xff)), undefined);
});

t.test('callbacks of each version', async (t) => {
  const report = (fields: object): ReturnType<typeof reportOf> => reportOf(callbackIn({ logId: 1, ...fields })!);
  const { OUTCOME_FAILED, OUTCOME_TIMED_OUT } = taskd.Outcome;
  t.same(report({ executeResult: { code: 500, msg: 'no' } }), { outcome: OUTCOME_FAILED, error: 'no' });
  const undelivered = { handleCode: 500, handleMsg: 'Connection error after retry times 3' };
  t.same(report(undelivered), report({ handleCode: 200 }), "pyxxl's second callback after a success");
  t.equal(report({ handleCode: 502 }).outcome, OUTCOME_TIMED_OUT);
  t.equal(report({ handleCode: 500, handleMsg: 'TimeoutError' }).outcome, OUTCOME_TIMED_OUT);
  t.equal(report({ handleCode: 200, handleMsg: null }).result!.length, 0);
  t.equal(String(report({ handleCode: 200, handleMsg: { rows: 2 } }).result), '{"rows":2}');
  const long = report({ handleCode: 200, handleMsg: '好'.repeat(50_000) }).result!;
  t.ok(long.length <= runArgumentsBytesMax);
  t.match(JSON.parse(String(long)), /好… \(the message has 50000 characters\)$/);
  t.same([null, 'x', { logId: 1 }].map(callbackIn), [undefined, undefined, undefined]);
});

t.test("an error begins with the handler's own exception", async (t) => {
  const errorOf = (message: string): unknown => reportOf({ logId: 1, code: 500, message }).error;
  const wrapper = 'java.lang.reflect.InvocationTargetException\r\n\tat Method.invoke';
  const own = 'java.io.IOException: no\n\tat Shop.settle\nCaused by: deeper';
  t.equal(errorOf(`${wrapper}\nCaused by: ${own}`), own);
  t.equal(
    errorOf(`java.util.concurrent.ExecutionException: ${wrapper}\nCaused by: ${wrapper}\nCaused by: ${own}`),
    own,
  );
  t.equal(errorOf(wrapper), wrapper);
});

t.test('replies of each version', async (t) => {
  t.ok(isBusy(replyIn([{ logId: 1, handleCode: 500, handleMsg: 'There are tasks running' }])!));
  const refusals = ['job handler [a] not found.', 'handler a not found.', 'Task not registered', 'queue full'];
  t.same(
    refusals.map((message) => lacksHandler({ message })),
    [true, true, true, false],
  );
  t.same([null, [], { code: '200' }].map(replyIn), [undefined, undefined, undefined]);
  const page = (fields: object): unknown => logPageIn(replyIn({ code: 200, ...fields })!, 3);
  t.same(page({ data: { toLineNum: 4, logContent: 'a<br>b\nc\n' } }), { text: 'a b\nc\n', lastLine: 4, isFull: false });
  t.equal(page({ content: { toLineNum: 0, logContent: 'the file is missing', isEnd: true } }), undefined);
  t.equal(page({ content: { toLineNum: 3, logContent: '' } }), undefined);
  t.equal(page({ content: { toLineNum: 3, logContent: 'No such logid logs.' } }), undefined);
});

t.test("pyxxl's logger for Redis claims lines that it hasn't sent", async (t) => {
  const page = (logContent: string): unknown =>
    logPageIn(replyIn({ code: 200, data: { toLineNum: 1_002, logContent } })!, 3);
  t.match(page('a\nb\n'), { lastLine: 4, isFull: false });
  t.match(page('2026-01-02 03:04:05 failed\nTraceback\n2026-01-02 03:04:06 next\n'), { lastLine: 4 });
  t.match(page('a\n'.repeat(1_000)), { lastLine: 1_002, isFull: true });
});
