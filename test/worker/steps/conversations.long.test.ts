/** What stories can't tell of conversations: schemas on several workers, outages, hanging steps, and the ways to catch a child. */
import { z } from 'zod';
import { ErrorCode } from '../../../src/base/errors.js';
import { inboxSignalsMax } from '../../../src/model/steps.js';
import { runProcessor } from '../../../src/worker/testing.js';
import { NonRetryable, StepCancelled, type TaskContext, task } from '../../../src/worker/worker.js';
import { onStage, type Stage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const cartOf = (item: z.ZodType) =>
  task({
    ...{ app: 'a', name: 'cart', signals: { add: item } },
    async run(_, { waitFor }) {
      const items: unknown[] = [];
      for (;;) {
        const message = await waitFor('add', { timeoutMs: 60_000 });
        if (message === undefined) return items;
        items.push(message.value);
        await message.reply(items.length);
      }
    },
  });
const serve = (stage: Stage, item: z.ZodType) => stage.worker({}, { tasks: [cartOf(item)] } as object);

t.test('a signal goes to a worker whose schema accepts it, and one that none accepts fails its sender', (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    await Promise.all([z.string(), z.string(), z.string().or(z.number())].map((item) => serve(stage, item)));
    const { id } = await client.runs.submit('a', { processor: 'cart', retry: { attemptsMax: 1 } });
    t.equal(await client.runs.ask(id, 'add', 'tea'), 1);
    await t.rejects(client.runs.ask(id, 'add', true), { code: ErrorCode.INVALID, message: /don't match the schema/ });
    t.equal(await client.runs.ask(id, 'add', 'milk'), 2);
    t.equal(await client.runs.ask(id, 'add', 7), 3);
    await stage.outage(1_000);
    await stage.elapse(120_000);
    t.match(await client.runs.get(id), { state: 'SUCCEEDED', value: ['tea', 'milk', 7], refusedSignals: 1, lost: 0 });
  }),
);

t.test('a wait keeps its time limit through the signals that are set aside', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    await serve(stage, z.string());
    const { id } = await client.runs.submit('a', { processor: 'cart', retry: { attemptsMax: 1 } });
    for (let i = 0; i < 50; i++, await elapse(1_000)) await client.runs.signal(id, 'add', i);
    await elapse(15_000);
    t.match(await client.runs.get(id), { state: 'SUCCEEDED', refusedSignals: 50, unreadSignals: undefined });
  }),
);

t.test('a bad signal beside a step that executes lets that step finish, once', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    let answers = 0;
    const chat = task({
      ...{ app: 'a', name: 'chat', signals: { stop: z.null() } },
      async run(_, { step, waitFor }) {
        const [answer, stop] = [step('answer', () => elapse(5_000).then(() => ++answers)), waitFor('stop')];
        await Promise.race([answer, stop]);
        return Promise.all([answer.cancel(), stop.cancel()]);
      },
    });
    await stage.worker({}, { tasks: [chat] } as object);
    const { id } = await client.submit(chat);
    await elapse(1_000);
    await client.runs.signal(id, 'stop', 'now');
    t.match([await client.runs.result(id), answers], [{ value: [false, true], refusedSignals: 1, attempt: 1 }, 1]);
  }),
);

t.test('a step that ignores its cancel keeps its result, and one that hangs is given up', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const undone: string[] = [];
    const flow = async (ms: number, { step, sleep }: TaskContext): Promise<never> => {
      const charge = step('charge', () => elapse(ms).then(() => 'receipt'), {
        undo: (receipt) => undone.push(receipt),
      });
      await sleep('patience', 1_000);
      const isStopped = await charge.cancel();
      throw new NonRetryable(`${isStopped} ${await charge.catch((error) => error instanceof StepCancelled)}`);
    };
    await stage.worker({ flow });
    const end = async (ms: number) =>
      client.runs.result((await client.runs.submit('a', { processor: 'flow', arguments: ms })).id);
    t.match(await end(3_000), { error: /false receipt/, isUndoIncomplete: undefined });
    t.match(await end(30_000), { error: /the outcome of "charge" is unknown.*true true/, isUndoIncomplete: true });
    t.same(undone, ['receipt']);
  }),
);

t.test("a child's failure stops a restart, unless it has reached code that handles it", async (t) => {
  const fail = (): never => {
    throw new NonRetryable('no');
  };
  const restartsAfter = async (use: (child: Promise<unknown>, context: TaskContext) => unknown): Promise<boolean> => {
    const flow = async (isFirst: boolean, context: TaskContext): Promise<unknown> => {
      if (!isFirst) return 'restarted';
      await use(context.call('child', { processor: 'child', delayMs: 60_000 }), context);
      return context.restart(false);
    };
    return (await runProcessor(flow, true, { children: { child: fail } })).outcome === 'succeeded';
  };
  const ignore = (): void => {};
  const raced = (child: Promise<unknown>, { sleep }: TaskContext) => Promise.race([child, sleep('short', 1_000)]);
  t.notOk(await restartsAfter(ignore));
  t.notOk(await restartsAfter(raced));
  t.notOk(await restartsAfter((child, context) => raced(child.then(ignore), context)));
  t.notOk(await restartsAfter((child, context) => raced(child.finally(ignore), context)));
  t.notOk(await restartsAfter((child) => void child.then(ignore)));
  t.notOk(
    await restartsAfter(async (child, context) => raced(child, context).then(() => context.sleep('long', 90_000))),
  );
  t.notOk(await restartsAfter((child) => void (async () => await child)()));
  t.ok(await restartsAfter((child) => void (async () => await child)().catch(ignore)));
  t.ok(await restartsAfter((child) => void child.catch(ignore)));
  t.ok(await restartsAfter((child) => void child.then(ignore).catch(ignore)));
  t.ok(await restartsAfter((child) => Promise.allSettled([child])));
});

t.test("a step's failure that is an unhandled rejection fails its run, and not the process", async (t) => {
  const listeners = process.listeners('unhandledRejection');
  process.removeAllListeners('unhandledRejection');
  const outcome = await runProcessor(async (_, { step, sleep }) => {
    const charge = step('charge', () => Promise.reject(new NonRetryable('declined')), { retry: { attemptsMax: 1 } });
    void charge.finally(() => {});
    await charge.catch(() => {});
    await sleep('later', 1_000);
  }, undefined);
  for (const listener of listeners) process.on('unhandledRejection', listener);
  t.match(outcome, { outcome: 'failed', isRetryable: false, error: { message: /declined/ } });
});

t.test('answers that came too late make room in the inbox of a flow that restarts', (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    const chat = async (turn: number, { waitFor, restart }: TaskContext): Promise<unknown> => {
      await (await waitFor('message')).reply(turn);
      return restart(turn + 1);
    };
    const worker = await stage.worker({ chat });
    const { id } = await client.runs.submit('a', { processor: 'chat', arguments: 1 });
    await Promise.all(
      Array.from({ length: inboxSignalsMax }, (_, i) => client.runs.signal(id, 'stop', null, { about: `${i}` })),
    );
    await t.rejects(client.runs.signal(id, 'other'), { code: ErrorCode.QUOTA });
    await client.runs.ask(id, 'message');
    await stage.elapse(1_000);
    await worker.drain();
    await client.runs.signal(id, 'other');
    t.match(await client.runs.get(id), { restarts: 1, unreadSignals: 1 });
  }),
);

t.test('about and cancel refuse what they cannot do', async (t) => {
  const errorOf = async (code: (context: TaskContext) => unknown) =>
    ((await runProcessor((_, context) => code(context), undefined)) as { error: Error }).error.message;
  t.match(await errorOf(({ waitFor }) => waitFor('a', { about: '' })), /about is empty/);
  t.match(
    await errorOf(({ waitFor }) => waitFor('a', { about: 7 as never })),
    /about of waitFor "a" is 7: give a string/,
  );
  t.match(await errorOf(({ waitFor }) => waitFor('a', { about: 'x'.repeat(5_000) })), /about has 5000 bytes/);
  t.match(await errorOf(({ waitFor }) => Promise.all([waitFor('a'), waitFor('a')])), /cancel it first/);
  const inStep = ({ step, sleep }: TaskContext) => {
    const nap = sleep('nap', 1_000);
    return step('outer', () => nap.cancel());
  };
  t.match(await errorOf(inStep), /cancel of "nap" was called in the function of step "outer"/);
});
