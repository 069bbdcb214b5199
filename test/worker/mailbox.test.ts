/** The mailbox in the test kit. The rules that all hosts share are in stories/table/mailbox.ts. */
import { z } from 'zod';
import { ErrorCode } from '../../src/base/errors.js';
import { runProcessor } from '../../src/worker/testing.js';
import { type TaskContext, task } from '../../src/worker/worker.js';
import { summing } from '../support/restarting-task.js';
import t from '../support/tap.js';

const run = (code: (context: TaskContext) => unknown, options = {}) =>
  runProcessor((_, context) => code(context), undefined, options);
const refused = (message: RegExp) => ({ outcome: 'failed', isRetryable: false, error: { message } });
const add = (value: unknown) => ({ name: 'add', value });

t.test('the option signals is checked', async (t) => {
  const declare =
    (signals: unknown, more = {}) =>
    () =>
      task({ app: 'a', name: 'n', signals: signals as never, ...more });
  t.throws(declare(['add']), /task "n": signals is .*: give a schema for each name/);
  t.throws(declare(z.null()), /signals is a single schema/);
  t.throws(declare({ add: Number }), /signal "add" has no Standard Schema/);
  t.throws(declare({ '': z.null() }), /a name of 0 characters/);
  t.throws(declare({}, { batch: { size: 2, waitMs: 1 } }), /batch can't be combined with signals/);
});

t.test('the kit goes through restarts, and shows the mailbox', async (t) => {
  const signals = [add(1), add(2), { name: 'stop', value: null }, add(4)];
  t.match(await runProcessor(summing(), { sum: 0 }, { signals }), {
    value: 3,
    status: 3,
    restarts: 2,
    unreadSignals: 1,
  });
  const replied = await run(async ({ waitFor }) => (await waitFor('add')).reply(7), {
    signals: [{ name: 'x' }, add(1)],
  });
  t.strictSame(replied.replies, [{ signal: 1, name: 'add', value: 7 }]);
});

t.test('the message of a single name spreads to its value alone', async (t) => {
  await run(
    async ({ waitFor, createdMs }) => {
      const message = await waitFor('add');
      t.strictSame({ ...message }, { value: 1 });
      t.strictSame([message.name, message.sentMs - createdMs], ['add', 5]);
      t.strictSame((await waitFor(['add'])).value, Buffer.from('2'), 'bytes stay bytes');
    },
    {
      signals: [
        { ...add(1), afterMs: 5 },
        { ...add(Buffer.from('2')), afterMs: 6 },
      ],
    },
  );
});

t.test('a signal without a value fits a schema that takes null', async (t) => {
  t.match(await runProcessor(summing(), { sum: 0 }, { signals: [add(1), { name: 'stop' }] }), { value: 1 });
});

t.test('a signal that fails its schema or its codec is set aside, and the wait goes on', async (t) => {
  const log: string[] = [];
  const onLog = (line: string) => log.push(line);
  const signals = [add('one'), add(2), { name: 'stop' }];
  t.match(await runProcessor(summing(), { sum: 0 }, { signals, onLog }), { value: 2, refusedSignals: 1 });
  const decode = (): never => {
    throw new Error('bad magic');
  };
  const options = { codec: { encode: () => Buffer.from('?'), decode }, signals: [add(1)], onLog };
  t.match(await run(async ({ waitFor }) => void (await waitFor('add', { timeoutMs: 5_000 })), options), {
    outcome: 'succeeded',
    refusedSignals: 1,
  });
  t.match(log, [/signal "add" was set aside.*don't match the schema/, /set aside.*can't decode.*bad magic/]);
});

t.test('an asynchronous schema does not change the winner of a race', async (t) => {
  const slow = z.string().transform(async (text) => {
    for (let i = 0; i < 5; i++) await new Promise(setImmediate);
    return text.length;
  });
  const racing = task({
    ...{ app: 'a', name: 'n', signals: { slow, add: z.number() } },
    run: async (_, { waitFor }) => (await Promise.race([waitFor('add'), waitFor('slow')])).value,
  });
  const signals = [{ name: 'slow', value: 'abc' }, add(1)];
  t.match(await runProcessor(racing, undefined, { signals }), { value: 3, unreadSignals: 1 });
});

t.test('wrong waits are refused', async (t) => {
  const misspelled = task({ app: 'a', name: 'n', signals: { checkout: z.null() } }).withRun((_, { waitFor }) =>
    waitFor(['chekout' as never]),
  );
  t.match(await runProcessor(misspelled), refused(/has no signal "chekout": did you mean "checkout"/));
  t.match(await run(({ waitFor }) => waitFor([])), refused(/a list of 0 names/));
  t.match(await run(({ waitFor }) => waitFor([''])), refused(/a name in the list of waitFor/));
  t.match(await run(({ waitFor }) => waitFor('a', { until: 5_000 })), refused(/for a duration, use timeoutMs/));
  t.match(await run(({ waitFor }) => waitFor('a', { until: new Date(), timeoutMs: 1 })), refused(/both timeoutMs/));
  await t.rejects(
    run(({ waitFor }) => waitFor(['a', 'b'])),
    /wait forever for waitFor\(\["a","b"\]\)/,
  );
});

t.test('a wrong restart or status is never silent', async (t) => {
  const tooMuch = await runProcessor(summing(), { sum: 100 }, { signals: [add(1)] });
  t.match(tooMuch, refused(/the arguments of restart don't match the schema: sum/));
  const lines: string[] = [];
  const failing = ({ setStatus }: TaskContext): never => {
    void setStatus('failed');
    throw new Error('no');
  };
  await run(failing, { onLog: (line: string) => lines.push(line) });
  t.match(lines, [/has thrown without waiting for "taskd.status #1"/]);
  t.match(await run(({ restart }) => void restart()), refused(/called restart, but returned another value/));
  t.match(await run(({ restart }) => void restart(Symbol())), refused(/called restart, but returned another value/));
  t.match(await run(({ restart }) => restart(Symbol()).catch(() => 'caught')), { value: 'caught' });
  t.match(await run(({ step, restart }) => step('s', () => restart())), refused(/in the function of a step/));
  const log: string[] = [];
  await run(
    async ({ restart, setStatus, sleep }) => {
      void setStatus('x'.repeat(70_000));
      void restart();
      await sleep('pause', 5_000);
    },
    { onLog: (line: string) => log.push(line) },
  );
  t.match(log, [
    /setStatus has stored nothing: the status has 70002 bytes/,
    /goes on to sleep "pause" after .* restart/,
  ]);
});

t.test('a value that is too large is not retried', async (t) => {
  const huge = new Uint8Array(64 * 1024 * 1024 + 1);
  const tooLarge = (message: RegExp) => ({ ...refused(message), error: { code: ErrorCode.TOO_LARGE, message } });
  t.match(await run(({ setStatus }) => setStatus('x'.repeat(70_000))), tooLarge(/the status has 70002 bytes/));
  t.match(await run(({ restart }) => restart(huge)), tooLarge(/the arguments of restart have \d+ bytes/));
  t.match(await run(({ call }) => call('child', { processor: 'p', arguments: huge })), tooLarge(/at most 67108864/));
  t.match(await run(({ restart }) => restart(huge).catch(() => 'caught')), { value: 'caught' });
});
