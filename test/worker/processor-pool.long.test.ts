import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import { context, trace } from '@opentelemetry/api';
import { resultValue } from '../../src/model/payload.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { NodeClock } from '../../src/runtime/node/node-clock.js';
import type { LogSink } from '../../src/worker/attempts/attempt.js';
import { Attempt, AttemptContext } from '../../src/worker/attempts/attempt.js';
import type { LogLine } from '../../src/worker/attempts/attempt-log.js';
import { failureReport } from '../../src/worker/attempts/report.js';
import { importingProcessor } from '../../src/worker/processors/processor-file.js';
import { ProcessorPool } from '../../src/worker/processors/processor-pool.js';
import { Worker } from '../../src/worker/worker.js';
import { temporaryFolder } from '../support/broker-node.js';
import { ManualClock } from '../support/manual-clock.js';
import t from '../support/tap.js';
import { registerTracer } from '../support/tracer.js';

const { LogSource } = taskd;
const file = new URL('../support/pooled-processor.js', import.meta.url);
const attemptOf = (processor: ProcessorPool, way: string, sign?: string, sink?: LogSink): Attempt => {
  const dispatch = { run: 5, token: 9, attempt: 2, job: 'nightly', processor: 'pooled', createdMs: 7 };
  const links = { labels: [{ name: '__proto__', value: 'acme' }] };
  const args = Buffer.from(JSON.stringify({ way, sign }));
  const attempt = new Attempt(taskd.Dispatch.create({ ...dispatch, links, arguments: args }), 3, processor, sink);
  return Object.assign(attempt, { app: 'shop' });
};

for (const runIn of ['thread', 'process'] as const) {
  t.test(`a processor runs in its own ${runIn}`, async (t) => {
    const clock = new ManualClock();
    const pool = new ProcessorPool(clock, 'pooled', { file, runIn, slots: 2 });
    const run = (way: string): Promise<Uint8Array> => attemptOf(pool, way).call() as Promise<Uint8Array>;
    const answer = await run('return');
    t.strictSame(JSON.parse(Buffer.from(answer).toString()), {
      way: 'return',
      job: 'nightly',
      attempt: 2,
      runId: '3:5',
    });
    t.equal(Buffer.from(await run('names')).toString(), '["shop","pooled",7]');
    t.equal(Buffer.from(await run('labels')).toString(), '{"__proto__":"acme"}');
    t.equal(String(resultValue(await run('bytes'))), '1.10');

    t.equal(
      String(Buffer.from(await run('talk'))),
      '"talked"',
      'other messages of the processor are not taken for results',
    );
    t.match(String(Buffer.from(await run('return'))), /nightly/, 'it still gets the next run');

    const logged: LogLine[] = [];
    await attemptOf(pool, 'log', undefined, { write: (_, line) => logged.push(line) }).call();
    t.match(logged.slice(0, 4), [
      { source: LogSource.LOG_SOURCE_LOG, text: 'by context' },
      { source: LogSource.LOG_SOURCE_STDOUT, text: 'two' },
      { source: LogSource.LOG_SOURCE_STDOUT, text: 'lines' },
      { source: LogSource.LOG_SOURCE_STDERR, text: 'in two parts' },
    ]);
    t.match(logged.at(-1), { source: LogSource.LOG_SOURCE_STDERR, text: 'no line break' });
    t.equal(
      logged.reduce((sum, { cut }) => sum + (cut || 1), 0),
      3_005,
      'missing lines are counted, and the flood stays there',
    );
    t.ok(logged.length < 1_300);

    const thrown = await run('throw').catch((error: unknown) => error);
    const report = failureReport(thrown, undefined);
    t.equal(report.nonRetryable, true);
    t.match(report.error, /^NonRetryable: no such customer[\s\S]*\[cause\]: Error: the row is gone/);

    await t.rejects(run('exit'), {
      message: new RegExp(`the ${runIn} of this run exited with code 3.*log has its output`),
    });

    const waits = attemptOf(pool, 'wait');
    const stopped = (waits.call() as Promise<unknown>).catch((error: unknown) => error);
    await run('return');
    waits.stop('cancelled');
    t.match(failureReport(await stopped, waits.stopCause).error, /the run was cancelled/);

    const sign = join(t.testdir({ sign: '' }), 'sign');
    const computes = attemptOf(pool, 'compute', sign);
    const killed = (computes.call() as Promise<unknown>).catch((error: unknown) => error);
    while (existsSync(sign)) await turn();
    computes.stop('timed-out');
    await clock.advance(5_000);
    t.match(await killed, { message: new RegExp(`the ${runIn} of this run was killed: .* \\(timed-out\\)`) });
    await run('return');
    pool.close();
  });
}

for (const runIn of ['thread', 'process'] as const) {
  t.test(
    `in a ${runIn}, a return after the timeout succeeds only if the processor has not seen the abort`,
    async (t) => {
      const pool = new ProcessorPool(new ManualClock(), 'pooled', { file, runIn });
      t.teardown(() => pool.close());
      const folder = t.testdir({ early: '', late: '' });
      const timedOut = async (way: string): Promise<unknown> => {
        const attempt = attemptOf(pool, way, join(folder, way));
        const ended = attempt.execute();
        while (existsSync(join(folder, way))) await turn();
        attempt.stop('timed-out');
        return ended;
      };
      await t.rejects(timedOut('early'), { message: /returned after it had seen its aborted signal/ });
      t.equal(resultValue((await timedOut('late')) as Uint8Array), 'all');
    },
  );
}

t.test('a processor from a file runs in the worker itself', async (t) => {
  const processor = importingProcessor('pooled', file);
  if (typeof processor === 'function') throw new Error('it takes bytes');
  const context = new AttemptContext(attemptOf(new ProcessorPool(new NodeClock(), 'pooled', { file }), 'return'));
  t.match(await processor.run(Buffer.from('{"way":"return"}'), context), { job: 'nightly' });
});

t.test('invalid options are refused', async (t) => {
  const cases: [object, RegExp][] = [
    [{ file: './resize.js' }, /file "\.\/resize\.js" is not an absolute path: give new URL/],
    [{ file: '/absent.js' }, /there is no file \/absent\.js/],
    [{ file, runIn: 'worker' }, /runIn is "worker"/],
    [{ file, runIn: 'thread', slots: 0 }, /slots is 0/],
    [{ file, runIn: 'thread', slots: 257 }, /slots is 257/],
    [{ file, concurrency: 2 }, /concurrency/],
  ];
  for (const [options, message] of cases)
    t.throws(() => new Worker({ servers: '127.0.0.1:1', app: 'a', processors: { p: options as never } }), { message });
});

for (const runIn of ['thread', 'process'] as const) {
  t.test(`an attempt in its own ${runIn} has one span`, async (t) => {
    const file = new URL('../support/traced-processor.js', import.meta.url);
    const pool = new ProcessorPool(new ManualClock(), 'traced', { file, runIn });
    t.teardown(() => {
      pool.close();
      trace.disable();
      context.disable();
    });
    const traceparent = `00-${'a'.repeat(32)}-${'c'.repeat(16)}-01`;
    const run = async (): Promise<unknown> => {
      const attempt = new Attempt(taskd.Dispatch.create({ processor: 'traced', traceparent }), 3, pool);
      return JSON.parse(Buffer.from((await attempt.call()) as Uint8Array).toString());
    };
    t.match(await run(), { started: ['process traced'] }, 'the worker has no tracer');
    const spans = registerTracer();
    t.strictSame(await run(), { traceparent, active: '0000000000000001', started: [] }, 'both have a tracer');
    t.match(spans, [{ name: 'process traced', parent: 'c'.repeat(16), isOver: true }]);
  });
}

t.test('the log has the output of programs that a process starts, and its unfinished line at an exit', async (t) => {
  const folder = t.testdir({
    'p.mjs': `import { execSync } from 'node:child_process';
      export default ({ way }) => {
        if (way === 'program') return void execSync('echo "# a program" >&2', { stdio: 'inherit' });
        process.stderr.write(' ');
        process.exit(3);
      };`,
  });
  const pool = new ProcessorPool(new NodeClock(), 'pooled', { file: join(folder, 'p.mjs'), runIn: 'process' });
  t.teardown(() => pool.close());
  const texts: unknown[] = [];
  const run = (way: string) => attemptOf(pool, way, undefined, { write: (_, { text }) => texts.push(text) }).call();
  await run('program');
  t.same(texts, ['# a program\n']);
  await t.rejects(run('exit') as Promise<unknown>, /exited with code 3/);
  t.equal(texts.at(-1), ' ');
});

for (const way of ['ignore', 'obey'])
  t.test(`programs that a stopped run has started end: ${way} the signal`, async (t) => {
    const folder = t.testdir({
      'p.mjs': `import { spawn } from 'node:child_process';
      export default ({ way, sign }, { signal }) => new Promise((_, reject) => {
        spawn(process.execPath, ['-e', 'net.connect(+process.argv[1], "127.0.0.1")', sign]);
        if (way === 'obey') signal.onabort = reject;
      });`,
    });
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    t.teardown(() => server.close());
    const clock = new ManualClock();
    const pool = new ProcessorPool(clock, 'pooled', { file: join(folder, 'p.mjs'), runIn: 'process' });
    const attempt = attemptOf(pool, way, String((server.address() as AddressInfo).port));
    const failed = t.rejects(attempt.call() as Promise<unknown>);
    const [program] = await once(server, 'connection');
    const ended = once(program.resume(), 'close');
    attempt.stop('timed-out');
    if (way === 'ignore') await clock.advance(5_000);
    await Promise.all([failed, ended]);
  });

t.test('a run is not lost if SIGTERM ends its process during the start', async (t) => {
  const folder = t.testdir({
    sign: '',
    'once.cjs': `try { require('node:fs').rmSync(__dirname + '/sign'); process.kill(process.pid); } catch {}`,
  });
  process.execArgv.push(`--require=${join(folder, 'once.cjs')}`);
  t.teardown(() => process.execArgv.pop());
  const pool = new ProcessorPool(new NodeClock(), 'pooled', { file, runIn: 'process' });
  t.teardown(() => pool.close());
  t.equal(String(resultValue((await attemptOf(pool, 'bytes').call()) as Uint8Array)), '1.10');
  t.notOk(existsSync(join(folder, 'sign')));
});

t.test('a file that could not be loaded is loaded again for the next run', async (t) => {
  for (const runIn of ['inline', 'thread', 'process'] as const) {
    const folder = temporaryFolder(t);
    const config = join(folder, 'config');
    const options = { file: join(folder, 'p.mjs'), runIn };
    writeFileSync(
      options.file,
      `const text = (await import('node:fs')).readFileSync(${JSON.stringify(config)}); export default () => text;`,
    );
    const processor =
      runIn === 'inline'
        ? importingProcessor('pooled', options.file)
        : new ProcessorPool(new NodeClock(), 'pooled', options);
    if (processor instanceof ProcessorPool) t.teardown(() => processor.close());
    const run = () => attemptOf(processor as ProcessorPool, '').call() as Promise<Uint8Array>;
    await t.rejects(run(), runIn);
    writeFileSync(config, 'there');
    t.equal(String(Buffer.from(await run())), 'there', runIn);
  }
});

t.test('a process that has ended its output or changed its folder is not reused', async (t) => {
  const pool = new ProcessorPool(new ManualClock(), 'pooled', { file, runIn: 'process', slots: 1 });
  t.teardown(() => pool.close());
  const run = async (way: string) => String(Buffer.from((await attemptOf(pool, way).call()) as Uint8Array));
  for (const way of ['return', 'end', 'chdir']) {
    const pid = await run('pid');
    await run(way);
    t.equal((await run('pid')) === pid, way === 'return', way);
  }
});
