import { AsyncResource } from 'node:async_hooks';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { elapse } from '../../../src/runtime/waiting.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { FakeJournal, type Flow } from './fake-journal.js';

const dayMs = 86_400_000;
const forever = (): Promise<never> => new Promise(() => {});
const untilAborted = ({ signal }: { signal: AbortSignal }): Promise<never> =>
  new Promise((_, reject) => signal.addEventListener('abort', () => reject(new DOMException('no', 'AbortError'))));

t.test('deferred functions end before the execution does, the latest first', async (t) => {
  const ends: Record<string, Flow> = {
    value: () => 1,
    error: () => Promise.reject(new Error('down')),
    report: ({ step }) => step('a', () => Promise.reject(new Error('down'))),
    known: ({ sleep }) => sleep('s', dayMs),
  };
  for (const [field, end] of Object.entries(ends)) {
    const journal = new FakeJournal();
    const done: string[] = [];
    const executed = await journal.run((context) => {
      const { defer } = { ...context };
      defer(() => done.push('first'));
      defer(() => Promise.reject(new Error('closed twice')));
      defer(() => elapse(journal.clock, 5).then(() => done.push('last')));
      return end(context);
    });
    t.notOk(field in executed);
    await journal.clock.advance(5);
    t.same([field in executed, done], [true, ['last', 'first']]);
    t.match(journal.warnings, [/defer has failed: closed twice/]);
  }
});

t.test('a deferred function that hangs or uses a step neither keeps nor wakes the run', async (t) => {
  const journal = new FakeJournal();
  const executed = await journal.run(({ defer, step, sleep }) => {
    defer(forever);
    defer(() => step('clean', () => 1));
    return sleep('s', dayMs);
  });
  await journal.clock.advance(10_000);
  t.same([executed.known, journal.busyMs], [1, 0]);
  t.match(journal.warnings, [/use finally for steps/, /not ended within 10000 ms/]);
});

t.test('code that works beside a wait wakes its run, and then gets the time that it needs', async (t) => {
  const ends: Flow[] = [() => 1, () => Promise.reject(new Error('down')), ({ step }) => step('next', () => 1)];
  for (const end of ends) {
    const journal = new FakeJournal();
    const flow: Flow = async (context) => {
      await Promise.race([context.sleep('limit', dayMs), elapse(journal.clock, 3_000)]);
      context.log(`patched: ${await context.patched('late')}`);
      return end(context);
    };
    await journal.run(flow);
    await journal.clock.advance(3_000);
    t.equal(journal.busyMs, 3_000);
    const woken = await journal.run(flow);
    await journal.clock.advance(3_000);
    t.ok(woken.value ?? woken.error);
    t.same(journal.lines, ['patched: true']);
  }
});

t.test('a call that a step awaits is found, and a deadlock fails the attempt', async (t) => {
  const ways: ((child: Promise<unknown>) => Promise<unknown>)[] = [
    (child) => child,
    async (child) => await child,
    async (child) => child,
    (child) => child.then(String).catch(String),
    (child) => Promise.all([child]),
    (child) => Promise.allSettled([child]),
  ];
  for (const way of ways) {
    const journal = new FakeJournal();
    const executed = await journal.run(({ step, call }) => {
      const label = call('label', { processor: 'p' }).catch((error) => Promise.reject(error));
      return step('ship', async () => [await elapse(journal.clock, 500), await way(label)]);
    });
    await journal.clock.advance(2_000);
    t.same(journal.inSteps?.ids, [100], String(way));
    journal.inSteps!.deadlock();
    await journal.clock.settle();
    t.match(executed.report, { nonRetryable: false, error: /awaits call "label".*before the step/ });
    t.same(journal.listed, ['CALL label'], 'what the step made of the error is not stored');
  }
  const beside = new FakeJournal();
  await beside.run(({ step, call }) => Promise.all([step('slow', forever), call('label', { processor: 'p' })]));
  await beside.clock.advance(60_000);
  t.same([beside.inSteps, beside.warnings], [undefined, []]);
});

t.test('a step that awaits a wait is warned of, and a cancel ends it', async (t) => {
  const journal = new FakeJournal();
  const executed = await journal.run(({ step, waitFor }) => {
    const paid = waitFor('paid');
    return step('ship', () => paid);
  });
  t.match(journal.warnings, [/awaits waitFor "paid", so the run keeps its slot/]);
  executed.attempt.stop('cancelled');
  await journal.clock.advance(100);
  t.match(executed.report, { outcome: taskd.Outcome.OUTCOME_CANCELLED });
});

t.test('after a cancel, the code sees nothing until all steps have ended, or have stalled', async (t) => {
  for (const options of [{}, { retry: {} }]) {
    const journal = new FakeJournal();
    const seen: string[] = [];
    const executed = await journal.run(({ step }) =>
      Promise.all([step('quick', untilAborted, options), step('slow', () => elapse(journal.clock, 9_000))]).catch(
        ({ name }) => seen.push(name),
      ),
    );
    executed.attempt.stop('cancelled');
    await journal.clock.advance(8_999);
    t.same([seen, executed.attempt.flow.delaysUndoing], [[], true]);
    await journal.clock.advance(1);
    t.same([seen, journal.listed], [['AttemptStopped'], ['RESULT slow']]);
  }
});

t.test('a step that fails after the cancel keeps its error as the cause, and is not tried again', async (t) => {
  for (const options of [{}, { retry: { attemptsMax: 1 } }, { retry: {} }]) {
    const journal = new FakeJournal();
    let tries = 0;
    const seen: string[] = [];
    const charge = () => ++tries && elapse(journal.clock, 20_000).then(() => Promise.reject(new Error('declined')));
    const flow: Flow = ({ step }) =>
      step('charge', charge, options).catch(({ name, cause }) =>
        step('undo', () => seen.push(name, cause.message), { cancellable: false }),
      );
    (await journal.run(flow)).attempt.stop('cancelled');
    await journal.clock.advance(20_000);
    journal.close('charge');
    journal.isCancelled = true;
    await journal.run(flow);
    t.same([seen, tries], [['AttemptStopped', 'declined'], 1]);
  }
});

t.test('no step begins after a hold', async (t) => {
  const journal = new FakeJournal();
  const executed = await journal.run(({ step }) =>
    Promise.all([
      step('slow', () => elapse(journal.clock, 900)),
      elapse(journal.clock, 5).then(() => step('b', String)),
    ]),
  );
  await executed.attempt.flow.hold();
  await journal.clock.advance(900);
  t.same([journal.listed, executed.isReady], [['RESULT slow'], true]);
});

t.test('an error that only repeats a stored failure uses no more attempts, and names both remedies', async (t) => {
  const reportOf = async (wrap: (error: Error, context: ProcessorContext) => unknown) => {
    const { report } = await new FakeJournal().run(async (context) => {
      const [settled] = await Promise.allSettled([context.step('pay', () => Promise.reject(new Error('ECONNRESET')))]);
      await context.step('unlock', () => {});
      throw await wrap((settled as PromiseRejectedResult).reason, context);
    });
    return report;
  };
  const error = /failure of "pay".*fromStep.*stepRetry/;
  t.match(await reportOf((cause) => cause), { error, nonRetryable: true });
  t.match(await reportOf((cause) => new Error('no order', { cause })), { error, nonRetryable: true });
  t.match(await reportOf((cause) => new AggregateError([cause])), { error, nonRetryable: true });
  t.match(await reportOf(({ message }) => new Error(`no order: ${message}`)), { error, nonRetryable: false });
  t.match(await reportOf(() => new Error('ECONNRESET')), { error, nonRetryable: false }, 'this may be a new error');
  const undoing = (cause: Error, { step }: ProcessorContext) =>
    step('release', () => Promise.reject(new Error('down'))).catch(() => new Error('not undone', { cause }));
  t.match(await reportOf(undoing), { nonRetryable: false }, 'the next attempt tries the release again');
  t.match(await reportOf((cause, { step }) => step('mail', () => Promise.reject(cause))), { nonRetryable: false });
});

t.test('a step is nested if it is asked for in the scope of one that executes, however it is awaited', async (t) => {
  const ways: ((inner: () => Promise<unknown>) => unknown)[] = [
    (inner) => inner(),
    (inner) => Promise.resolve().then(inner).catch(Promise.reject.bind(Promise)),
    (inner) => new Promise((resolve) => queueMicrotask(() => resolve(inner()))),
  ];
  for (const way of ways) {
    const { report } = await new FakeJournal().run(({ step }) => step('outer', () => way(() => step('inner', String))));
    t.match(report, { error: /step "inner" was called in the function of step "outer".*queue.*AsyncResource.bind/ });
  }
});

t.test(
  "a shared queue may begin a step in another step's scope if it is bound, or if that step has ended",
  async (t) => {
    for (const isBound of [true, false]) {
      const journal = new FakeJournal();
      const { value } = await journal.run(({ step }) => {
        let queued!: () => void;
        const second = new Promise((resolve) => (queued = () => resolve(step('second', () => 2))));
        const begin = isBound ? AsyncResource.bind(queued) : () => first.then(queued);
        const first: Promise<unknown> = step('first', () => void begin());
        return Promise.all([first, second]);
      });
      t.same([value, journal.warnings], [[undefined, 2], []]);
    }
  },
);
