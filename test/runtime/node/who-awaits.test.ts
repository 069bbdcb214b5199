import { setImmediate as turn } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { awaitingHandler, callHandler } from '../../../src/runtime/node/who-awaits.js';
import t from '../../support/tap.js';

/** Calls `handler`, which `awaitingHandler` then returns as `one`. Resolves or rejects with the result of the call. */
const run = (one: object, handler: () => unknown): Promise<unknown> =>
  new Promise((resolve, reject) => {
    callHandler(one, { call: handler, returned: (_, value) => resolve(value), threw: (_, error) => reject(error) });
  });

t.test('`awaitingHandler` returns the handler from which it is called, at any depth', async (t) => {
  const ask = async (): Promise<unknown> => {
    await turn();
    return awaitingHandler();
  };
  const ways: Record<string, () => unknown> = {
    'before the first await': () => awaitingHandler(),
    'after an await': async () => {
      await turn();
      return awaitingHandler();
    },
    'in a function that is awaited': async () => await ask(),
    'in Promise.all': async () => (await Promise.all([turn(), ask()]))[1],
    'in then': () => turn().then(() => awaitingHandler()),
  };
  const calls = Object.entries(ways).map(async ([way, handler]) => {
    const one = { way };
    t.equal(await run(one, handler), one, way);
  });
  await Promise.all(calls);
  t.equal(awaitingHandler(), undefined);
});

t.test('the settings of the program for stack traces have no effect, and are kept', async (t) => {
  const prepare = (_error: Error, sites: unknown[]): unknown => sites;
  const { stackTraceLimit } = Error;
  t.teardown(() => void (Error.stackTraceLimit = stackTraceLimit));
  Error.stackTraceLimit = 0;
  Error.prepareStackTrace = prepare;
  const one = {};
  const found = await run(one, async () => {
    await turn();
    return awaitingHandler();
  });
  const { prepareStackTrace } = Error;
  Reflect.deleteProperty(Error, 'prepareStackTrace');
  t.equal(found, one);
  t.equal(prepareStackTrace, prepare);
  t.equal(Error.stackTraceLimit, 0);
});

t.test('errors of a handler are passed on unchanged', async (t) => {
  const fault = new Error('a fault');
  const thrown = run({}, () => {
    throw fault;
  });
  await t.rejects(thrown, fault);
  await t.rejects(
    run({}, () => Promise.reject(fault)),
    fault,
  );
  t.equal(awaitingHandler(), undefined);
});

t.test('a handler whose promise can never settle is garbage-collected', async (t) => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const start = (one: object): WeakRef<object> => {
    void run(one, () => new Promise(() => {}));
    return new WeakRef(one);
  };
  const reference = start({});
  await turn();
  collect();
  t.equal(reference.deref(), undefined);
  t.equal(awaitingHandler(), undefined);
});
