/** What `runProcessor` adds to the stories about undoing: its outcome, codecs, middleware and real time. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { deserialize, serialize } from 'node:v8';
import { runProcessor } from '../../src/worker/testing.js';
import { type Middleware, NonRetryable, type TaskContext, task } from '../../src/worker/worker.js';
import t from '../support/tap.js';

const refuse = (): Promise<never> => Promise.reject(new NonRetryable('no'));

t.test("a failed undo gives an error that names it, with the run's own as its cause", async (t) => {
  const own = new NonRetryable('sold out');
  const outcome = await runProcessor(async (_, { step }) => {
    await step('charge', () => 1, { undo: refuse });
    throw own;
  });
  const message = /^the undoing is incomplete: the undo of "charge" has failed \(NonRetryable: no\).*sold out/;
  t.match(outcome, { outcome: 'failed', isRetryable: false, isUndoIncomplete: true, error: { message, cause: own } });
});

t.test('a run whose only step with an undo has failed leaves nothing undone', async (t) => {
  const outcome = await runProcessor((_, { step }) => step('charge', refuse, { undo: refuse }));
  t.match(outcome, { outcome: 'failed', isUndoIncomplete: false });
});

t.test("an undo gets the codec's value and the middleware's context, and the middleware ends after it", async (t) => {
  const tenant = new AsyncLocalStorage<string>();
  const seen: unknown[] = [];
  const middleware: Middleware = (_, __, next) =>
    tenant.run('acme', next).catch((error: Error) => {
      seen.push(error.name);
      return 'swallowed';
    });
  const cancel = new AbortController();
  const seat = task({ app: 'air', name: 'seat', run: (row: number) => new Set([row]) });
  const undo = (result: unknown): unknown => seen.push([result, tenant.getStore()]);
  const flow = async (_: unknown, { step, call }: TaskContext): Promise<void> => {
    await call('seat', seat, 4, { undo });
    await step('room', () => 12n, { undo });
    await step('last', () => cancel.abort());
  };
  const codec = { encode: serialize, decode: deserialize };
  const options = { codec, middleware: [middleware], cancel: cancel.signal, children: { seat } };
  t.match(await runProcessor(flow, undefined, options), { outcome: 'cancelled', isUndoIncomplete: false });
  t.strictSame(seen, ['Suspended', [12n, 'acme'], [new Set([4]), 'acme'], 'AttemptStopped']);
});

t.test("a task's finishWithinMs also stops a step that hangs", async (t) => {
  const undone: unknown[] = [];
  const trip = task({
    app: 'travel',
    name: 'trip',
    finishWithinMs: 1_000_050,
    async run(_: undefined, { step, sleep }) {
      await step('room', () => 12, { undo: (room) => undone.push(room) });
      await sleep('pause', 1_000_000);
      await step('hang', ({ signal }) => new Promise((end) => signal.addEventListener('abort', () => end(1))));
    },
  });
  t.match(await runProcessor(trip), { outcome: 'timed-out', isUndoIncomplete: false });
  t.strictSame(undone, [12]);
});

t.test("a try that has timed out adds nothing to the next try's output", async (t) => {
  const output: unknown[] = [];
  let goOn: ((done: (error: unknown) => void) => void) | undefined;
  const outcome = await runProcessor(
    (_, { step, emit }) => {
      const work = async (): Promise<unknown> => {
        if (goOn !== undefined) return new Promise(goOn).then(String);
        const done = await new Promise<(error: unknown) => void>((resolve) => (goOn = resolve));
        return emit('late').then(done, done);
      };
      return step('stream', work, { timeoutMs: 50 }).catch(() => step('again', work));
    },
    undefined,
    { onOutput: (value) => output.push(value) },
  );
  t.match(outcome, { value: /after its try of a step had ended/ });
  t.strictSame(output, []);
});
