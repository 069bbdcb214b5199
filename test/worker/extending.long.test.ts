/** Retry rules, codecs and processor types in real workers. Threads and processes need a real server and clock. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { root } from '../../scripts/support/programs.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { runProcessor } from '../../src/worker/testing.js';
import {
  type ManagedProcessor,
  type PayloadCodec,
  type ProcessorType,
  type RetryRule,
  type TaskContext,
  Worker,
  type WorkerOptions,
} from '../../src/worker/worker.js';
import { onStage } from '../roles/scheduler/policy-world.js';
import { temporaryFolder } from '../support/broker-node.js';
import { echo, flaky } from '../support/extended-processors.js';
import { startStandalone } from '../support/standalone.js';
import t from '../support/tap.js';

const example = (name: string) => import(pathToFileURL(join(root, 'examples', 'extending', name)).href);
const codec: PayloadCodec = (await example('v8-codec.mjs')).default;
const fullJitter: (settings: object) => RetryRule = (await example('full-jitter.mjs')).fullJitter;
const classMethod: ProcessorType<object> = (await example('class-method.mjs')).classMethod;
const file = new URL('../support/extended-processors.js', import.meta.url);
const onlySignal = (_args: unknown, { signal }: TaskContext): Promise<never> =>
  new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));

t.test('with a real server', async (t) => {
  const runtime = nodeRuntime(silentLogger);
  const listen = { host: '127.0.0.1', port: 0 };
  const server = await startStandalone(runtime, { dataFolder: temporaryFolder(t), listen, shards: 1 });
  const servers = [server.address];
  const [client, jsonClient] = [new TaskdClient({ servers, runtime, codec }), new TaskdClient({ servers, runtime })];
  const workers: Worker[] = [];
  t.teardown(async () => {
    await Promise.all([...workers.map((worker) => worker.stop()), client.close(), jsonClient.close()]);
    await server.stop();
  });
  const start = async (options: Omit<WorkerOptions, 'servers'>): Promise<Worker> => {
    const worker = new Worker({ servers, runtime, ...options });
    workers.push(worker);
    await worker.start();
    return worker;
  };
  type Echo = Pick<TaskContext, 'key' | 'fireMs' | 'part' | 'parts' | 'after'> & { args: unknown };
  const echoed = async (run: { id: string }): Promise<Echo> => (await client.runs.result(run.id)).value as Echo;
  const rich = new Map<unknown, unknown>([[1n, new Date(5)]]);

  for (const runIn of ['function', 'inline', 'thread', 'process'] as const) {
    const app = runIn;
    const where =
      runIn === 'inline' ? { file } : ({ file, runIn: runIn === 'thread' ? runIn : 'process', slots: 1 } as const);
    const seen: Error[] = [];
    const worker = await start({
      app,
      codec,
      processors: runIn === 'function' ? { echo, flaky } : { echo: where, flaky: where },
      retryRule(error) {
        seen.push(error);
        return error.message === 'again' ? 0 : false;
      },
    });

    await t.test(`${runIn}: the codec encodes all payloads, and the context is complete`, async (t) => {
      const results: unknown[] = [];
      worker.on('completed', (_run, result) => results.push(result));
      const plain = await echoed(await client.runs.submit(app, { processor: 'echo', arguments: rich, key: 'k' }));
      t.strictSame([plain.args, plain.key], [rich, 'k']);
      t.strictSame(results, [plain], 'the event has the value');

      const large = new Set([BigInt(7), 'x'.repeat(100_000)]);
      t.strictSame((await echoed(await client.runs.submit(app, { processor: 'echo', arguments: large }))).args, large);

      const map = await client.runs.map(app, { processor: 'echo', items: [1n, 2n], summary: 'echo', arguments: 3n });
      const summary = await echoed(map);
      t.strictSame([summary.args, summary.parts], [3n, { total: 2, succeeded: 2, failed: 0 }]);
      const parts = [];
      for await (const { value } of client.runs.parts(map.id)) parts.push([(value as Echo).args, (value as Echo).part]);
      t.strictSame(
        parts,
        [1n, 2n].map((item, index) => [item, { parent: map.id, index, total: 2 }]),
      );

      await client.jobs.put(app, 'yearly', { processor: 'echo', arguments: rich, cron: '0 0 1 1 *', paused: true });
      await client.jobs.update(app, 'yearly', { priority: 1 });
      const fireMs = Date.UTC(2020, 0, 1);
      const [past] = await client.jobs.backfill(app, 'yearly', { fromMs: fireMs, toMs: fireMs });
      const backfilled = await echoed(past!);
      t.strictSame([backfilled.args, backfilled.fireMs], [rich, fireMs], 'an update keeps the arguments');

      await client.jobs.put(app, 'first', { processor: 'echo' });
      await client.jobs.put(app, 'second', { processor: 'echo', after: ['first'] });
      await client.jobs.update(app, 'second', { arguments: 4n });
      const second = new Promise<Echo>((resolve) =>
        worker.on('completed', ({ job }, result) => job === 'second' && resolve(result as Echo)),
      );
      const first = await client.jobs.run(app, 'first', { arguments: rich });
      const { args, after } = await second;
      t.strictSame([args, after!['first']!.runId, (after!['first']!.value as Echo).args], [4n, first.id, rich]);

      await client.jobs.put(app, 'later', { processor: 'echo', after: ['yearly'] });
      const later = new Promise<Echo>((resolve) =>
        worker.on('completed', ({ job }, result) => job === 'later' && resolve(result as Echo)),
      );
      await client.jobs.backfill(app, 'yearly', { fromMs: fireMs, toMs: fireMs });
      t.equal((await later).after!['yearly']!.fireMs, fireMs);

      const json = await jsonClient.runs.submit(app, { processor: 'echo', arguments: { a: 1 } });
      t.match(await client.runs.result(json.id), { state: 'DEAD', attempt: 1, error: /can't decode .* same codec/ });
      t.type((await jsonClient.runs.result(first.id)).value, Uint8Array, 'a client without the codec gets bytes');
    });

    await t.test(`${runIn}: the retry rule decides, unless the processor has`, async (t) => {
      const end = async (way: string): Promise<string> => {
        const retry = { delaysMs: [3_600_000] };
        const { id } = await client.runs.submit(app, { processor: 'flaky', arguments: way, retry });
        return (await client.runs.result(id)).state;
      };
      t.same([await end('NonRetryable'), await end('RetryAfter'), seen.length], ['DEAD', 'SUCCEEDED', 0]);
      t.same([await end('again'), await end('never')], ['SUCCEEDED', 'DEAD']);
      const { name, status, cause } = seen[0] as Error & { status: number; cause: { code: string } };
      t.same([name, status, cause.code], ['RangeError', 503, 'ECONNRESET']);
    });
    await worker.drain();
  }

  await t.test('without a codec, a thread gets the results in `after` from JSON', async (t) => {
    const worker = await start({ app: 'json', processors: { echo: { file, runIn: 'thread', slots: 1 } } });
    await jsonClient.jobs.put('json', 'first', { processor: 'echo', arguments: [1] });
    await jsonClient.jobs.put('json', 'second', { processor: 'echo', after: ['first'] });
    const second = new Promise((resolve) =>
      worker.on('completed', ({ job }, value) => job === 'second' && resolve(value)),
    );
    const { id } = await jsonClient.jobs.run('json', 'first');
    t.strictSame(JSON.parse(JSON.stringify(((await second) as Echo).after)), {
      first: { runId: id, value: { args: [1] } },
    });
  });

  await t.test('invalid extensions are refused with a remedy', async (t) => {
    const refuses = (options: object, message: RegExp): unknown =>
      t.throws(() => new Worker({ servers, app: 'a', processors: { echo }, ...options }), {
        codeName: 'INVALID',
        message,
      });
    refuses({ codec: JSON }, /encode and decode/);
    refuses({ retryRule: 5 }, /retryRule is 5: give a function/);
    refuses({ processors: { a: { process: echo, close: true } } }, /"a": close is true/);
    const processors = { echo: { file, runIn: 'thread' } };
    refuses({ processors, codec: { ...codec, file: undefined } }, /file: import.meta.url/);
    refuses({ processors, codec: { ...codec, file: 'codec.js' } }, /codec's file: .* not an absolute path/);
    t.throws(() => new TaskdClient({ servers, codec: 'v8' as never }), { message: /codec is "v8"/ });
  });

  await t.test('a processor that is starting when its worker stops is closed afterwards', async (t) => {
    const calls: string[] = [];
    let finishStart = (): void => {};
    let onClose = (): void => {};
    const closed = new Promise<void>((resolve) => (onClose = resolve));
    const slow = {
      start: () => new Promise<void>((resolve) => (finishStart = resolve)),
      process: echo,
      close: onClose,
    };
    const worker = new Worker({ servers, app: 'a', processors: { slow, later: recording('later', calls) } });
    const starting = worker.start();
    await t.rejects(worker.start(), { message: /only once/ });
    await Promise.all([worker.drain(), starting]);
    finishStart();
    await closed;
    t.same(calls, []);
  });
});

t.test('runProcessor takes the whole context, a codec and a managed processor', async (t) => {
  const related = {
    ...{ key: 'k', fireMs: 5, part: { parent: '0:1', index: 1, total: 2 } },
    ...{ parts: { total: 2, succeeded: 1, failed: 1 }, after: { a: { runId: '0:2', value: 3, fireMs: 4 } } },
  };
  t.strictSame(await runProcessor(echo, 1n, { ...related, codec }), {
    outcome: 'succeeded',
    value: { args: 1n, ...related },
  });
  const calls: string[] = [];
  t.match(await runProcessor(recording('a', calls)), { outcome: 'succeeded' });
  t.same(calls, ['start a', 'process a', 'close a']);
  t.match(await runProcessor(() => () => {}, 1, { codec }), {
    isRetryable: false,
    error: { message: /can't encode the results/ },
  });
});

t.test('the example rule doubles its limit up to the maximum, and also delays timeouts', async (t) => {
  const rule = fullJitter({ firstMs: 100, maxMs: 500 });
  for (const [i, limit] of [100, 200, 400, 500].entries()) {
    const delays = Array.from({ length: 200 }, () => rule(new Error(), { attempt: i + 1 } as never) as number);
    t.ok(Math.min(...delays) < limit / 2 && Math.max(...delays) > limit / 2 && Math.max(...delays) <= limit);
  }
  await onStage(async ({ client, worker }) => {
    await worker({ onlySignal }, { retryRule: rule });
    const retry = { attemptsMax: 3, delaysMs: [7_200_000] };
    const { id } = await client.runs.submit('a', { processor: 'onlySignal', timeoutMs: 50, retry });
    t.match(await client.runs.result(id), { state: 'TIMED_OUT', attempt: 3 });
  });
});

t.test("the rule's delay is used, and the rule isn't asked after a cancel", async (t) => {
  await onStage(async ({ client, worker, now, elapse }) => {
    const failed: number[] = [];
    await worker({ flaky, onlySignal }, { retryRule: () => failed.push(now()) && 60_000.4 });
    const { id } = await client.runs.submit('a', { processor: 'flaky', arguments: 'x' });
    t.equal(Math.floor(((await client.runs.result(id)).endedMs - failed[0]!) / 1_000), 60);
    const waiting = await client.runs.submit('a', { processor: 'onlySignal' });
    await elapse(1_000);
    await client.runs.cancel(waiting.id);
    t.same([(await client.runs.result(waiting.id)).state, failed.length], ['CANCELLED', 1]);
  });
});

t.test("after a broken rule, the run's own delays apply", async (t) => {
  const broken: Record<string, () => unknown> = {
    'threw Error: bug': () => {
      throw new Error('bug');
    },
    'returned NaN': () => Number.NaN,
    'returned -1': () => -1,
    'returned "5"': () => '5',
    'returned a promise': () => Promise.reject(new Error('late')),
  };
  await onStage(async ({ client, worker }) => {
    const errors: string[] = [];
    const retryRule = (error: Error): unknown => broken[error.message]?.();
    (await worker({ flaky }, { retryRule: retryRule as RetryRule })).on('error', ({ message }) => errors.push(message));
    for (const way of [...Object.keys(broken), 'undefined']) {
      const submission = { processor: 'flaky', arguments: way, retry: { delaysMs: [20_000] } };
      const twice = await Promise.all([1, 2].map(() => client.runs.submit('a', submission)));
      for (const { id } of twice) {
        const { value, endedMs, createdMs } = await client.runs.result(id);
        t.ok(value === 'recovered' && endedMs - createdMs >= 20_000, way);
      }
    }
    t.equal(errors.length, 5, 'one warning in 10 s');
    for (const [i, way] of Object.keys(broken).entries()) t.match(errors[i], `the retry rule ${way}`);
  });
});

function recording(name: string, calls: string[], more: Partial<ManagedProcessor> = {}): ManagedProcessor {
  const record = (what: string) => async (): Promise<void> => void calls.push(`${what} ${name}`);
  return { start: record('start'), process: record('process'), close: record('close'), ...more };
}

t.test('the example type is started before its first run, and closed after its last', async (t) => {
  await onStage(async ({ client, worker, elapse }) => {
    const calls: string[] = [];
    class Reports {
      async open(): Promise<void> {
        await elapse(5_000);
        calls.push('open');
      }
      async monthly(month: number): Promise<number> {
        await elapse(5_000);
        return calls.push(`month ${month}`);
      }
      close(): void {
        calls.push('close');
      }
    }
    const { id } = await client.runs.submit('a', { processor: 'monthly', arguments: 3 });
    const started = await worker({ monthly: classMethod({ Class: Reports, method: 'monthly' }) });
    await elapse(1_000);
    await started.drain();
    await started.stop();
    t.same(calls, ['open', 'month 3', 'close']);
    t.equal((await client.runs.result(id)).value, 2);
  });
});

t.test('a failed start or close leaves no other processor open', async (t) => {
  await onStage(async ({ worker }) => {
    const calls: string[] = [];
    const fail = (): Promise<never> => Promise.reject(new Error('no database'));
    const a = recording('a', calls);
    await t.rejects(worker({ a, b: recording('b', calls, { start: fail }), c: recording('c', calls) }), {
      codeName: 'NOT_READY',
      message: /"b" could not start \(Error: no database\)/,
    });
    t.same(calls.splice(0), ['start a', 'close a']);

    const hangs = recording('c', calls, { close: () => new Promise(() => {}) });
    const started = await worker({ a, again: a, b: recording('b', calls, { close: fail }), c: hangs });
    await started.on('error', ({ message }) => calls.push(message)).stop();
    t.same(calls, ['start a', 'start b', 'start c', 'close did not end within 10000 ms', 'no database', 'close a']);
  });
});
