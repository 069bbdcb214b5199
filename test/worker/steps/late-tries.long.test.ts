/** The function of a step goes on after its timeout. These tests have a real scheduler, and simulated time. */
import { NonRetryable, type StepInfo, type TaskContext } from '../../../src/worker/worker.js';
import { onStage, type Stage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';
import { FakeJournal } from './fake-journal.js';

const timeoutMs = 1_000;
const retry = { attemptsMax: 2, delaysMs: [100] };

/** A function for steps whose first call takes `firstMs`, and ignores its signal. */
function slowOnce({ elapse }: Stage, firstMs: number, did: string[]): () => Promise<void> {
  let calls = 0;
  return async () => {
    const call = ++calls;
    did.push(`begin ${call}`);
    if (call === 1) await elapse(firstMs);
    did.push(`end ${call}`);
  };
}

t.test('the next try waits for a late one, but only for 10 s', async (t) => {
  const orders = { 9000: ['begin 1', 'end 1', 'begin 2', 'end 2'], 14000: ['begin 1', 'begin 2', 'end 2'] };
  for (const [firstMs, order] of Object.entries(orders)) {
    await onStage(async (stage) => {
      const did: string[] = [];
      const fetch = slowOnce(stage, Number(firstMs), did);
      await stage.worker({ p: (_, { step }) => step('fetch', fetch, { timeoutMs, retry }) });
      const { id } = await stage.client.runs.submit('a', { processor: 'p' });
      t.match(await stage.client.runs.result(id), { state: 'SUCCEEDED', attempt: 1 });
      t.same(did, order);
    });
  }
});

t.test("the next run of a key, or of a step's concurrency, waits for a late try", async (t) => {
  const ways = [{ run: { key: 'k', ordered: true } }, { run: { key: 'k', concurrency: 1 } }, { uses: { one: 1 } }];
  const ends: ((context: TaskContext) => unknown)[] = [
    () => 'returns',
    () => Promise.reject(new NonRetryable('fails')),
    ({ sleep }) => sleep('pause', 8_000),
  ];
  for (const { run, uses } of ways) {
    for (const end of ends) {
      await onStage(async (stage) => {
        const { client, worker, elapse } = stage;
        const did: string[] = [];
        const write = slowOnce(stage, 6_000, did);
        await client.budgets.put('a', 'one', { concurrency: 1 });
        await worker({
          p: (_, context) => context.step('write', write, { timeoutMs, uses }).catch(() => end(context)),
        });
        for (let i = 0; i < 2; i++) await client.runs.submit('a', { processor: 'p', ...run });
        await elapse(20_000);
        t.same(did, ['begin 1', 'end 1', 'begin 2', 'end 2']);
      });
    }
  }
});

t.test('the code goes on beside a late try, also through its waits', (t) =>
  onStage(async (stage) => {
    const did: string[] = [];
    const fetch = slowOnce(stage, 8_000, did);
    await stage.worker({
      async p(_, { step, sleep }) {
        await step('fetch', fetch, { timeoutMs }).catch(() => sleep('pause', 2_000));
        await step('fallback', () => did.push('fallback'));
      },
    });
    await stage.client.runs.result((await stage.client.runs.submit('a', { processor: 'p' })).id);
    t.same(did, ['begin 1', 'fallback', 'end 1']);
  }),
);

/** Books with a first try of `firstMs`, and a second that succeeds. Resolves with what happened, and the ended run. */
async function trip(stage: Stage, firstMs: number, rest: (context: TaskContext) => unknown, settings: object = {}) {
  const { client, worker } = stage;
  const did: string[] = [];
  const book = slowOnce(stage, firstMs, did);
  await worker({
    async p(_, context) {
      await context.step('room', book, { timeoutMs, retry, undo: () => did.push('undo') });
      return rest(context);
    },
  });
  const { id } = await client.runs.submit('a', { processor: 'p', ...settings });
  const run = await client.runs.result(id);
  return { did, run, isUnknown: (await client.runs.steps(id))[0]!.isUnknown };
}

const fail = (): Promise<never> => Promise.reject(new NonRetryable('no seats'));
const tries = ['begin 1', 'begin 2', 'end 2'];

t.test('an undo waits for a late try, after a failure for good and after a cancel', async (t) => {
  const stops: [(stage: Stage, context: TaskContext) => unknown, object?][] = [
    [fail],
    [() => Promise.reject(new Error('last attempt')), { retry: { attemptsMax: 1 } }],
    [
      ({ client, elapse }, { runId, step }) =>
        step('cancel', () => client.runs.cancel(runId).then(() => elapse(500))).then(() => step('next', () => {})),
    ],
  ];
  for (const [stop, settings] of stops) {
    await onStage(async (stage) => {
      const ended = await trip(stage, 120_000, (context) => stop(stage, context), settings);
      t.same(ended.did, [...tries, 'end 1', 'undo']);
      t.match(ended, { run: { isUndoIncomplete: undefined }, isUnknown: undefined });
    });
  }
});

t.test('a late try that is given up stays unknown, although the next one has succeeded', async (t) => {
  const ways: [(context: TaskContext) => unknown, object][] = [
    [fail, { timeoutMs: 60_000 }],
    [({ sleep }) => sleep('pause', 60_000).then(fail), {}],
  ];
  for (const [rest, settings] of ways) {
    await onStage(async (stage) => {
      const ended = await trip(stage, 200_000, rest, settings);
      t.same(ended.did, [...tries, 'undo']);
      const error = /the outcome of "room" is unknown.*no seats/s;
      t.match(ended, { run: { state: 'DEAD', isUndoIncomplete: true, error }, isUnknown: true });
    });
  }
});

t.test('a run that has failed for good waits for a late try with an undo for an hour at most', async (t) => {
  const journal = new FakeJournal();
  const hang = (): Promise<never> => new Promise(() => {});
  const executed = await journal.run(({ step }) => step('room', hang, { timeoutMs, undo: () => {} }).catch(fail));
  await journal.clock.advance(timeoutMs);
  await journal.clock.advance(3_599_999);
  t.equal(executed.report, undefined);
  await journal.clock.advance(1);
  t.match([executed.report, journal.entries.at(-1)!.step], [{ nonRetryable: true }, { isLate: true }]);
});

t.test('a late try stays unknown if the next attempt succeeds with its step, unless it has ended', async (t) => {
  for (const firstMs of [5_000, 60_000]) {
    await onStage(async (stage) => {
      const book = slowOnce(stage, firstMs, []);
      await stage.worker({ p: (_, { step }) => step('room', book, { timeoutMs, undo: () => {} }).then(fail) });
      const { id } = await stage.client.runs.submit('a', { processor: 'p' });
      const isUndoIncomplete = firstMs > 11_000 || undefined;
      t.match(await stage.client.runs.result(id), { state: 'DEAD', attempt: 2, isUndoIncomplete });
    });
  }
});

t.test("a step that returns after it has noticed the attempt's timeout is tried again", async (t) => {
  const ways: [(info: StepInfo, context: TaskContext) => unknown, string][] = [
    [({ signal }) => signal.aborted, 'all'],
    [(_, { signal }) => signal.aborted, 'all'],
    [() => false, 'late'],
  ];
  for (const [looks, value] of ways) {
    await onStage(async ({ client, worker, elapse }) => {
      const work = async (info: StepInfo, context: TaskContext): Promise<string> => {
        if (context.attempt > 1) return 'all';
        await elapse(3_000);
        return looks(info, context) ? 'half' : 'late';
      };
      await worker({ p: (_, context) => context.step('import', (info) => work(info, context)) });
      const { id } = await client.runs.submit('a', { processor: 'p', timeoutMs: 2_000 });
      t.match(await client.runs.result(id), { state: 'SUCCEEDED', value });
    });
  }
});
