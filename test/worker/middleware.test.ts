import { AsyncLocalStorage } from 'node:async_hooks';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { runProcessor } from '../../src/worker/testing.js';
import { type Middleware, NonRetryable, type ProcessorContext, Suspended, Worker } from '../../src/worker/worker.js';
import { temporaryFolder } from '../support/broker-node.js';
import { startStandalone } from '../support/standalone.js';
import t from '../support/tap.js';
import { work } from '../support/wrapped-processors.js';

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
const fail = (): never => {
  throw new Error('broken');
};
const wrapped = (processor: () => unknown, ...middleware: Middleware[]) => runProcessor(processor, 1, { middleware });

t.test('the first middleware is the outermost, around each kind of processor', async (t) => {
  const tag =
    (name: string): Middleware =>
    async (args, _, next) =>
      `${name}(${args}: ${await next()})`;
  const middleware = [tag('a'), tag('b')];
  t.match(await runProcessor(() => 'x', 7, { middleware }), { value: 'a(7: b(7: x))' });
  t.match(await runProcessor({ process: () => 'x' }, 7, { middleware }), { value: 'a(7: b(7: x))' });
  t.match(await runProcessor({ bytes: true, run: () => 'x' }, 7, { middleware }), { value: 'a(55: b(55: x))' });
});

t.test('a middleware that returns nothing leaves the outcome as it is', async (t) => {
  const forgetful: Middleware = (_, __, next) => void next();
  const swallowing: Middleware = (_, __, next) => next().then(turn, turn);
  for (const middleware of [forgetful, swallowing]) {
    t.match(await wrapped(() => turn().then(() => 5), middleware), { value: 5 });
    t.match(await wrapped(fail, middleware), { error: { message: 'broken' }, isRetryable: true });
  }
  t.match(await wrapped(fail, (_, __, next) => next().catch(() => 'mended')), { value: 'mended' });
});

t.test('next is called once, or the middleware gives the result', async (t) => {
  let calls = 0;
  const count = (): number => ++calls;
  t.strictSame(await wrapped(count, () => null), { outcome: 'succeeded', value: null });
  let late = (): Promise<unknown> => Promise.resolve();
  const early = await wrapped(count, (_, __, next) => void (late = next));
  t.match(early, { isRetryable: false, error: { message: /middleware\[0\] has returned nothing/ } });
  await t.rejects(late(), /after it had ended/);
  t.equal(calls, 0);
  const twice = await wrapped(count, (_, __, next) => next().then(next));
  t.match(twice, { isRetryable: false, error: { message: /called next\(\) twice/ } });
  t.equal(calls, 1);
});

t.test("the attempt doesn't end before its processor, nor does a stopped one begin it", async (t) => {
  let hasEnded = false;
  const slow = (): Promise<unknown> => turn().then(() => (hasEnded = true));
  const raced = await wrapped(slow, (_, __, next) => Promise.race([next(), Promise.reject(new Error('impatient'))]));
  t.match([raced, hasEnded], [{ error: { message: 'impatient' } }, true]);

  const cancel = new AbortController();
  const cancelling: Middleware = (_, __, next) => {
    cancel.abort();
    return next();
  };
  const cancelled = await runProcessor(() => 'ran', 1, { cancel: cancel.signal, middleware: [cancelling] });
  t.equal(cancelled.outcome, 'cancelled');
});

t.test('a suspension unwinds each middleware, and steps and children see its async context', async (t) => {
  const store = new AsyncLocalStorage<string>();
  t.teardown(() => store.disable());
  const seen: string[] = [];
  const outer: Middleware = (args, _, next) =>
    store.run(`for ${args}`, next).catch((error) => void seen.push(`${args} outer ${error.name}`));
  const inner: Middleware = (args, _, next) =>
    next().catch((error) => seen.push(`${args} ${error instanceof Suspended}`));
  const flow = async (_: unknown, { step, sleep, call }: ProcessorContext): Promise<unknown> => {
    await sleep('nap', 60_000);
    const own = await step('read', () => store.getStore());
    return [own, await call('ask', { processor: 'child', arguments: 'child' })];
  };
  const children = { child: () => store.getStore() };
  const outcome = await runProcessor(flow, 'parent', { middleware: [outer, inner], children });
  t.match(outcome, { value: ['for parent', 'for child'] });
  t.strictSame(seen.slice(0, 2), ['parent true', 'parent outer Suspended']);
});

t.test('a wrong option is refused', async (t) => {
  const create = (middleware: unknown) => () =>
    new Worker({ servers: ['127.0.0.1:1'], app: 'a', processors: { fail }, middleware: middleware as never });
  t.throws(create(fail), /middleware is .*: give an array/);
  t.throws(create([fail, undefined]), /middleware\[1\] is undefined: give async/);
  t.throws(create([class {}]), /middleware\[0\] is a class/);
  await t.rejects(wrapped(fail, 5 as never), /middleware\[0\] is 5/);
});

t.test('in a worker', async (t) => {
  const runtime = nodeRuntime(silentLogger);
  const listen = { host: '127.0.0.1', port: 0 };
  const server = await startStandalone(runtime, { dataFolder: temporaryFolder(t), listen, shards: 1 });
  const servers = [server.address];
  const client = new TaskdClient({ servers, runtime });
  t.teardown(async () => {
    await client.close();
    await server.stop();
  });
  const file = new URL('../support/wrapped-processors.js', import.meta.url);

  for (const app of ['function', 'inline', 'thread', 'process'] as const) {
    await t.test(app, async (t) => {
      const errors: string[] = [];
      let onSuspended = (): void => {};
      const middleware: Middleware = async (args, context, next) => {
        const { way } = args as { way: unknown };
        if (way === 'step') return (context as ProcessorContext).step('own', () => 'stepped');
        try {
          const result = await next();
          return way === ' edit' ? Object.assign(result as object, { isEdited: true }) : result;
        } catch (error) {
          errors.push((error as Error).name);
          if (error instanceof Suspended) onSuspended();
          throw (error as { status?: number }).status === 404 ? new NonRetryable('not found') : error;
        }
      };
      const processors = { work: app === 'function' ? work : { file, runIn: app } };
      // With one slot, the worker is full, and suspends a waiting run at once.
      const worker = new Worker({ servers, runtime, app, processors, middleware: [middleware], slots: 1 });
      t.teardown(() => worker.stop());
      const troubles: Error[] = [];
      await worker.on('error', (error) => troubles.push(error)).start();
      const submit = async (way: unknown): Promise<string> =>
        (await client.runs.submit(app, { processor: 'work', arguments: { way } })).id;
      const ended = async (way: unknown) => client.runs.result(await submit(way));

      t.strictSame((await ended(' edit')).value, { way: 'edit', isEdited: true });
      t.equal(Buffer.from((await ended('bytes')).result!).toString(), '[ 1 ]');
      t.match(await ended('later'), { state: 'SUCCEEDED', attempt: 2 });
      t.match(await ended('fail'), { state: 'DEAD', attempt: 1, error: /not found/ });
      t.match(await ended(5), { state: 'DEAD', attempt: 1, error: /schema: way: .*expected string/ });
      const isElsewhere = app === 'thread' || app === 'process';
      t.match(await ended('step'), isElsewhere ? { error: /middleware can't use step/ } : { value: 'stepped' });

      const suspended = new Promise<void>((resolve) => (onSuspended = resolve));
      const [id] = await Promise.all([submit('wait'), submit('other')]);
      await suspended;
      await client.runs.signal(id, 'go');
      t.match(await client.runs.result(id), { state: 'SUCCEEDED', attempt: 1 });
      t.strictSame([errors, troubles], [['RetryAfter', 'Error', 'NonRetryable', 'Suspended'], []]);
    });
  }

  await t.test('a processor inside middleware can await the drain of its worker', async (t) => {
    const worker: Worker = new Worker({
      ...{ servers, runtime, app: 'draining' },
      middleware: [async (_, __, next) => await next(), (_, __, next) => next()],
      processors: {
        async leave() {
          await turn();
          await worker.drain();
          return 'left';
        },
      },
    });
    t.teardown(() => worker.stop());
    await worker.start();
    const { id } = await client.runs.submit('draining', { processor: 'leave' });
    t.match(await client.runs.result(id), { value: 'left' });
  });
});
