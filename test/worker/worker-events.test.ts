import type { Logger } from '../../src/base/logger.js';
import { AttemptStopped } from '../../src/worker/attempts/run-error.js';
import t from '../support/tap.js';
import { dispatch, rig } from './worker-rig.js';

function listLogger(): Logger & { readonly lines: string[] } {
  const lines: string[] = [];
  const write = (fields: object, message: string): void => void lines.push(`${message} ${JSON.stringify(fields)}`);
  const logger = { lines, debug: () => {}, info: () => {}, warn: write, error: write, child: (): Logger => logger };
  return logger;
}

t.test('each started event is followed by one end event, with the thrown error itself', async (t) => {
  const thrown = new TypeError('no name');
  const { clock, owner, worker } = await rig({
    good: async () => ({ n: 1 }),
    bad: () => {
      throw thrown;
    },
    odd: async () => {
      throw 'text';
    },
    unwritable: () => Symbol(),
    deaf: () => new Promise(() => {}),
  });
  const told: unknown[][] = [];
  worker.events.on('started', (run: { id: string; ranMs: number }) => told.push(['started', run.id, run.ranMs]));
  for (const event of ['completed', 'failed', 'stopped'] as const) {
    worker.events.on(event, (run: { id: string }, what: unknown) => told.push([event, run.id, what]));
  }
  const take = (): unknown[][] => told.splice(0).filter(([event]) => event !== 'started');
  owner.session.push({ dispatches: [dispatch(101, 'good')] });
  await clock.settle();
  t.same(told.splice(0), [
    ['started', '3:100', 0],
    ['completed', '3:100', { n: 1 }],
  ]);
  owner.session.push({ dispatches: [dispatch(103, 'bad'), dispatch(105, 'odd'), dispatch(107, 'unwritable')] });
  await clock.settle();
  const failures = new Map(take().map(([event, id, error]) => [id, { event, error: error as Error }]));
  t.equal(failures.get('3:102')!.error, thrown, 'the same object, not a copy');
  t.match(failures.get('3:104'), { event: 'failed', error: { message: 'text', cause: 'text' } });
  t.match(failures.get('3:106')!.error.message, /can't have a symbol/);
  owner.session.push({ dispatches: [{ ...dispatch(109, 'deaf'), timeoutMs: 100 }, dispatch(111, 'deaf')] });
  await clock.settle();
  owner.session.push({ cancels: [111] });
  await clock.advance(10_200);
  const ends = take();
  t.same(ends.map(([event, id]) => [event, id]).sort(), [
    ['failed', '3:108'],
    ['stopped', '3:110'],
  ]);
  const timedOut = ends.find(([event]) => event === 'failed')![2];
  t.ok(timedOut instanceof AttemptStopped && timedOut.stopCause === 'timed-out');
  await worker.stop();
});

t.test('listeners that throw do not affect the run', async (t) => {
  const logger = listLogger();
  const { clock, owner, worker } = await rig({ work: () => 1 }, 8, logger);
  worker.events.on('started', () => {
    throw new Error('listener threw');
  });
  worker.events.on('completed', () => Promise.reject(new Error('listener rejected')));
  // This value can't be converted to a string.
  worker.events.on('completed', () => Promise.reject(Object.create(null)));
  owner.session.push({ dispatches: [dispatch(101)] });
  await clock.settle();
  t.match(owner.session.reports(), [{ token: 101, outcome: 1 }]);
  t.match(logger.lines, [/listener threw/, /listener rejected/, /{}/]);
  const stop = (): unknown => worker.stop();
  worker.events.on('started', stop);
  worker.events.off('started', () => {});
  owner.session.push({ dispatches: [dispatch(103)] });
  await clock.settle();
  t.match(
    owner.session.reports()[1],
    { token: 103, outcome: 5 },
    'the listener stopped the worker, so the processor was not called',
  );
});

t.test('without a listener, failures are logged at intervals', async (t) => {
  const logger = listLogger();
  const processors = {
    work: () => {
      throw new Error('always');
    },
  };
  const { clock, owner, worker } = await rig(processors, 8, logger);
  for (let token = 101; token < 121; token += 2) owner.session.push({ dispatches: [dispatch(token)] });
  await clock.settle();
  t.match(logger.lines, [/^a processor failed .*"run":"3:100","attempt":1,"error":"Error: always"/]);
  await clock.advance(10_000);
  owner.session.push({ dispatches: [dispatch(121)] });
  await clock.settle();
  t.equal(logger.lines.length, 2);
  await worker.stop();
});

t.test('the worker emits its own problems as error events, and does not throw without a listener', async (t) => {
  const logger = listLogger();
  const { clock, owner, worker } = await rig({ work: () => 1 }, 8, logger);
  owner.isReachable = false;
  owner.session.lose();
  await clock.advance(2_000);
  t.match(logger.lines[0], /no session with a scheduler/);
  const errors: Error[] = [];
  worker.events.on('error', (error: Error) => errors.push(error));
  await clock.advance(10_000);
  t.match(errors[0], { name: 'TaskdError', message: 'no server' });
  owner.isReachable = true;
  await clock.advance(10_000);
  t.match(logger.lines.at(-1), /reconnected to a scheduler/);
  t.throws(() => worker.events.on('fail' as never, () => {}), { message: /no event "fail": did you mean failed\?/ });
  t.throws(() => worker.events.on('failed', 7 as never), { message: /is 7: give a function/ });
  await worker.stop();
});
