import { ErrorCode } from '../../../src/base/errors.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { elapse } from '../../../src/runtime/waiting.js';
import {
  AttemptStopped,
  NonRetryable,
  type ProcessorContext,
  RetryAfter,
  StepFailed,
} from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { FakeJournal, type Flow } from './fake-journal.js';

const { StepKind, Outcome } = taskd;
const hourMs = 3_600_000;

function fail(message: string): never {
  throw Object.assign(new Error(message), { name: 'Declined', code: 402 });
}

t.test('a stored step is not done again, and gives the decoded value each time', async (t) => {
  const journal = new FakeJournal();
  const keys: string[] = [];
  const seen: unknown[] = [];
  const flow: Flow = async (context) => {
    const { step, waitFor } = { ...context };
    seen.push(await step('date', ({ idempotencyKey }) => keys.push(idempotencyKey) && new Date(0)));
    seen.push(await step('bytes', ({ idempotencyKey }) => keys.push(idempotencyKey) && Buffer.from('12')));
    return waitFor('packed');
  };
  t.equal((await journal.run(flow)).known, 3);
  journal.signal('packed', 7);
  t.match((await journal.run(flow)).value, { name: 'packed', value: 7 });
  const values = [new Date(0), Buffer.from('12')];
  t.strictSame(seen, [...values, ...values]);
  t.equal(new Set(keys).size, 2);
  t.match(keys[0], /^[0-9a-f]{8}-[0-9a-f]{4}-5[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/);
  await new FakeJournal().run(flow);
  t.same(keys.slice(2), keys.slice(0, 2), 'a key depends only on the origin and the name');
});

t.test('a run is not suspended while a step executes, nor by a wait that it does not await', async (t) => {
  const journal = new FakeJournal();
  const executed = await journal.run(async ({ step, sleep }) => {
    const later = sleep('later', hourMs);
    await elapse(journal.clock, 10);
    await Promise.all([later, step('slow', () => elapse(journal.clock, 10))]);
  });
  await journal.clock.advance(19);
  t.equal(executed.known, undefined);
  await journal.clock.advance(1);
  t.equal(executed.known, 2);
});

t.test('a run lingers only for waits that may end soon', async (t) => {
  const journal = new FakeJournal();
  journal.lingers = true;
  const executed = await journal.run(async ({ sleep }) => [await sleep('short', 5), await sleep('long', hourMs)]);
  t.equal(executed.known, undefined);
  journal.close('short');
  await journal.clock.settle();
  t.equal(executed.known, 3);
});

t.test('a step with retries waits between its tries, and its last failure ends the run', async (t) => {
  const journal = new FakeJournal();
  let tries = 0;
  const work = (): never => {
    if (++tries === 2) throw new RetryAfter(77, 'later');
    return fail('no money');
  };
  const flow: Flow = ({ step }) => step('charge', work, { retry: { attemptsMax: 3, delaysMs: [5] } });
  for (const known of [1, 3]) {
    t.equal((await journal.run(flow)).known, known);
    journal.close('charge');
  }
  const { report } = await journal.run(flow);
  t.match(report, { nonRetryable: true, redoSteps: [100], error: /^StepFailed: step "charge" failed: no money/ });
  t.same([tries, journal.entries[0]!.step.delayMs, journal.entries[2]!.step.delayMs], [3, 5, 77]);
  const undone = await journal.run(async (context) => {
    const error = await (flow(context) as Promise<never>).catch((error: StepFailed) => error);
    t.ok(error instanceof StepFailed);
    t.match([error.step, error.cause.name, error.cause.message], ['charge', 'Declined', 'no money']);
    await context.step('undo', () => {});
    throw error;
  });
  t.match(undone.report, { nonRetryable: true, error: /no money.*\nA plain replay keeps .* fromStep/ });
  t.same(undone.report!.redoSteps, [], 'a step began after it');

  const final = new FakeJournal();
  await final.run(({ step }) => step('a', () => Promise.reject(new NonRetryable('never')), { retry: {} }));
  t.same(final.listed, ['FAILURE a']);
});

t.test('a report names all failures for the replay, unless the processor has gone on after one', async (t) => {
  const three = ({ step }: ProcessorContext): Promise<unknown>[] =>
    ['a', 'b', 'c'].map((name) => step(name, () => fail('down'), { retry: { attemptsMax: 1 } }));
  const redone = async (flow: Flow, journal = new FakeJournal()): Promise<unknown> =>
    (await journal.run(flow)).report!.redoSteps ?? [];
  t.same(await redone((context) => Promise.all(three(context))), [100, 101, 102]);
  t.same(await redone((context) => Promise.any(three(context))), [100, 101, 102]);
  const journal = new FakeJournal();
  const undoing: Flow = (context) =>
    Promise.all(three(context)).catch(() => context.step('undo', () => {}).then(() => fail('undone')));
  t.same(await redone(undoing, journal), []);
  const early: Flow = (context) => Promise.all(three(context)).catch(() => fail('before the stored undo'));
  t.same(await redone(early, journal), []);
});

t.test('a replay makes a failed call again, unless its child was cancelled', async (t) => {
  const flow: Flow = ({ call }) => call('pay', { processor: 'pay' });
  const reportAfter = async (errorName: string) => {
    const journal = new FakeJournal();
    await journal.run(flow);
    journal.close('pay', { kind: StepKind.STEP_KIND_FAILURE, error: 'down', errorName });
    return (await journal.run(flow)).report!;
  };
  t.same((await reportAfter('')).redoSteps, [100]);
  const report = await reportAfter('ChildCancelled');
  t.same(report.redoSteps, []);
  t.match(report.error, /"pay", because its child was cancelled.* fromStep/);
});

t.test('the tries of a step keep their key if the origin changes', async (t) => {
  const journal = new FakeJournal();
  const keys: string[] = [];
  const flow: Flow = ({ step }) =>
    step('a', ({ idempotencyKey }) => keys.push(idempotencyKey) && fail('down'), { retry: { attemptsMax: 2 } });
  await journal.run(flow);
  journal.close('a');
  journal.originMs++;
  await journal.run(flow);
  t.same(keys, [keys[0], keys[0]]);
});

t.test('a throw without retries fails the attempt, after the other steps are stored', async (t) => {
  const journal = new FakeJournal();
  const executed = await journal.run(({ step }) =>
    Promise.all([step('bad', () => fail('down')), step('slow', () => elapse(journal.clock, 10))]),
  );
  t.equal(executed.report, undefined);
  await journal.clock.advance(10);
  t.match(executed.report, { nonRetryable: false, error: /^Declined: down/ });
  t.same(journal.listed, ['RESULT slow']);
});

t.test('a failure is reported even if a step awaits a wait', async (t) => {
  const journal = new FakeJournal();
  const executed = await journal.run(({ step, waitFor }) => {
    const never = waitFor('never');
    return Promise.all([step('stuck', async () => await never), step('bad', () => fail('down'))]);
  });
  await journal.clock.advance(10_000);
  t.match(executed.report, { error: /down/ });
});

t.test('a caught failure is stored before the next step, and keeps its place in a race', async (t) => {
  const journal = new FakeJournal();
  let tries = 0;
  const flow: Flow = async ({ step, sleep }) => {
    const slow = step('slow', () => elapse(journal.clock, 1));
    const bad = step('bad', () => ++tries && fail('down'));
    const winner = await Promise.race([slow, bad]).catch(({ name, code, message }) => `${name} ${code} ${message}`);
    await slow;
    await sleep('s', 5);
    return winner;
  };
  await journal.run(flow);
  await journal.clock.advance(1);
  t.same(journal.listed, ['RESULT slow', 'FAILURE bad', 'SLEEP s']);
  journal.close('s');
  t.same([(await journal.run(flow)).value, tries], ['Declined 402 down', 1]);
});

t.test("a call gives its child's result or failure", async (t) => {
  const journal = new FakeJournal();
  const flow: Flow = ({ call }) =>
    Promise.all([
      call('a', { processor: 'label', arguments: 1, app: 'other' }),
      call('b', { processor: 'mail' }).catch(({ runId, cause }: StepFailed) => [runId, cause.name, cause.message]),
    ]);
  await journal.run(flow);
  t.match(journal.entries[0]!.step, { app: 'other', child: { processor: 'label' } });
  journal.close('b', { kind: StepKind.STEP_KIND_FAILURE, error: 'TypeError: bad\n    at x' }, '3:9');
  journal.close('a', { kind: StepKind.STEP_KIND_RESULT, value: Buffer.from('"ok"') });
  t.same((await journal.run(flow)).value, ['ok', ['3:9', 'TypeError', 'bad']]);
});

t.test('the loser of a race is aborted when the processor returns, and its rejection is ignored', async (t) => {
  const journal = new FakeJournal();
  let signal!: AbortSignal;
  const executed = await journal.run(({ step, sleep }) => {
    void step('forgotten', () => fail('late'));
    const loser = step('loser', (info) => {
      signal = info.signal;
      return new Promise((_, reject) => signal.addEventListener('abort', reject));
    });
    return Promise.race([loser, sleep('limit', 5).then(() => 'too slow')]);
  });
  journal.close('limit');
  await journal.clock.settle();
  t.same([executed.value, signal.aborted], ['too slow', true]);
});

t.test('a drain suspends between steps, and the run is ready although a wait is open', async (t) => {
  const journal = new FakeJournal();
  journal.isDraining = true;
  const { isReady } = await journal.run(({ step, sleep }) =>
    Promise.race([sleep('limit', hourMs), step('a', () => 1).then(() => step('b', () => 2))]),
  );
  t.same([journal.listed, isReady], [['SLEEP limit', 'RESULT a'], true]);
});

t.test('a stopped attempt stores the step that ends, and begins no other', async (t) => {
  const journal = new FakeJournal();
  const executed = await journal.run(async ({ step }) => {
    await step('a', ({ signal }) => new Promise((resolve) => signal.addEventListener('abort', () => resolve(1))));
    await step('b', () => 2);
  });
  executed.attempt.stop('cancelled');
  await journal.clock.settle();
  t.same([journal.listed, executed.isReady], [['RESULT a'], true]);
});

t.test('a run that was under way before the upgrade compensates with ordinary steps and calls', async (t) => {
  const journal = new FakeJournal();
  journal.beginsStepsAfterCancel = true;
  const errors: unknown[] = [];
  const flow: Flow = async ({ step, waitFor, sleep, call }) => {
    await step('charge', () => 1);
    try {
      await Promise.all([waitFor('packed'), call('label', { processor: 'label' })]);
    } catch (error) {
      errors.push(error, await sleep('pause', 5).catch((error: unknown) => error));
      await step('refund', ({ signal }) => signal.throwIfAborted());
      await call('mail', { processor: 'mail' });
      throw error;
    }
  };
  await journal.run(flow);
  journal.isCancelled = true;
  await journal.run(flow);
  journal.close('mail', { kind: StepKind.STEP_KIND_RESULT });
  t.match((await journal.run(flow)).report, { outcome: Outcome.OUTCOME_CANCELLED });
  const after = ['FAILURE packed', 'FAILURE label', 'FAILURE pause', 'RESULT refund', 'CALL mail', 'RESULT'];
  t.same(journal.listed.slice(3), after);
  t.equal(errors.filter((error) => error instanceof AttemptStopped && error.stopCause === 'cancelled').length, 4);
});

t.test('an AggregateError ends the run as cancelled only if it has nothing but the cancel', async (t) => {
  for (const others of [[], [new Error('not undone')]]) {
    const journal = new FakeJournal();
    journal.isCancelled = true;
    const { report } = await journal.run(({ waitFor }) =>
      Promise.any([waitFor('a'), waitFor('b'), ...others.map((error) => Promise.reject(error))]),
    );
    t.equal(report!.outcome, others.length === 0 ? Outcome.OUTCOME_CANCELLED : Outcome.OUTCOME_FAILED);
  }
});

t.test("a cancel hits the next step, and not a child's earlier cancel", async (t) => {
  const journal = new FakeJournal();
  const names: string[] = [];
  const flow: Flow = async ({ step, call, sleep }) => {
    await call('child', { processor: 'p' }).catch(({ name }) => names.push(name));
    await sleep('s', 5);
    await step('next', () => names.push('ran')).catch(({ name }) => names.push(name));
  };
  await journal.run(flow);
  journal.close('child', { kind: StepKind.STEP_KIND_FAILURE, error: 'the child was cancelled' });
  await journal.run(flow);
  journal.close('s');
  journal.isCancelled = true;
  t.match((await journal.run(flow)).report, { outcome: Outcome.OUTCOME_CANCELLED });
  t.same(names, ['StepFailed', 'StepFailed', 'AttemptStopped']);
});

t.test('a call that was open at the cancel throws, also if it is asked for later', async (t) => {
  const journal = new FakeJournal();
  const child: Flow = ({ call }) => call('child', { processor: 'p' });
  await journal.run(child);
  journal.isCancelled = true;
  const { report } = await journal.run((context) => context.step('new', () => 1).catch(() => child(context)));
  t.match(report, { outcome: Outcome.OUTCOME_CANCELLED });
});

t.test('a first cancel waits for the steps that are not cancellable, and for their retries', async (t) => {
  const journal = new FakeJournal();
  const aborted: boolean[] = [];
  const refund = async ({ signal }: { signal: AbortSignal }): Promise<void> => {
    await elapse(journal.clock, 10);
    if (aborted.push(signal.aborted) === 1) fail('down');
  };
  const flow: Flow = async ({ step, waitFor }) => {
    void waitFor('other').catch(() => {});
    await step('refund', refund, { cancellable: false, retry: {} });
    await step('mail', () => fail('down'), { cancellable: false }).catch(() => {});
    await step('next', () => 1);
  };
  (await journal.run(flow)).attempt.stop('cancelled');
  await journal.clock.advance(10);
  journal.isCancelled = true;
  t.equal((await journal.run(flow)).known, 2);
  journal.close('refund');
  const executed = await journal.run(flow);
  await journal.clock.advance(10);
  t.match(executed.report, { outcome: Outcome.OUTCOME_CANCELLED });
  t.same(aborted, [false, false]);
  const listed = ['RETRY refund', 'DUE', 'RESULT refund', 'FAILURE mail', 'FAILURE other', 'FAILURE next'];
  t.same(journal.listed.slice(1), listed);
});

t.test('a second cancel and a timeout abort a step that is not cancellable', async (t) => {
  for (const cause of ['cancelled', 'timed-out'] as const) {
    const journal = new FakeJournal();
    journal.isCancelled = cause === 'cancelled';
    let signal!: AbortSignal;
    const work = (info: { signal: AbortSignal }): Promise<never> => new Promise(() => (signal = info.signal));
    (await journal.run(({ step }) => step('a', work, { cancellable: false }))).attempt.stop(cause);
    t.ok(signal.aborted);
  }
});

t.test('a call that was open at the cancel is closed after the cancels of other waits', async (t) => {
  const journal = new FakeJournal();
  const child: Flow = ({ call }) => call('child', { processor: 'p' });
  await journal.run((context) => Promise.all([child(context), context.waitFor('w')]));
  journal.isCancelled = true;
  await journal.run((context) => context.waitFor('w').catch(() => child(context)));
  t.same([journal.listed.slice(2), journal.open.size], [['FAILURE w', 'FAILURE child'], 0]);
});

t.test('a caught error is the same in each execution, and an uncaught one is the original', async (t) => {
  class Declined extends Error {}
  const journal = new FakeJournal();
  const seen: unknown[] = [];
  const flow: Flow = async ({ step, sleep }) => {
    const error = await step('a', () => Promise.reject(new Declined('no'))).catch((error: Error) => error);
    seen.push([error.name, error.message, error.stack]);
    await sleep('s', 5);
  };
  await journal.run(flow);
  await journal.run(flow);
  t.match(seen[0], ['Declined', 'no', /execution\.test/]);
  t.strictSame(seen[1], seen[0]);

  const original = new RetryAfter(77, 'later');
  const { error, report } = await new FakeJournal().run(({ step }) => step('a', () => Promise.reject(original)));
  t.equal(error, original);
  t.match(report, { retryAfterMs: 77, error: /execution\.test/ });
});

t.test('a processor can assign to the names of the functions for steps', async (t) => {
  const { value } = await new FakeJournal().run((context) => {
    Object.assign(context, { step: 1, sleep: 2 });
    const before = { ...context };
    Object.assign(context, { step: 3, waitFor: 4, call: 5 });
    return [before.step, context.sleep, context.step, context.waitFor, { ...context }.call];
  });
  t.same(value, [1, 2, 3, 4, 5]);
});

t.test(
  'steps and calls that the processor leaves behind cause a warning, but the losers of races do not',
  async (t) => {
    const journal = new FakeJournal();
    const race: Flow = ({ step }) => Promise.race([step('slow', () => new Promise(() => {})), step('fast', () => 1)]);
    await journal.run(race);
    await journal.run(race);
    t.same(journal.warnings, []);
    await journal.run(async ({ step, call }) => {
      await step('fast', () => 1);
      void call('mail', { processor: 'p' });
      void step('late', () => 1).then(() => {});
    });
    t.match(journal.warnings, [/without waiting for call "mail" and 1 more, .*: await each/]);
  },
);

t.test('bad input is refused with cause and remedy', async (t) => {
  const one = (): number => 1;
  const cases: [Flow, RegExp][] = [
    [({ step, sleep }) => step('a', one).then(() => sleep('a', 1)), /"a" is used twice.*id or index/],
    [({ step }) => step('', one), /name of a step is "": give a non-empty string/],
    [({ step }) => step(one as never, one), /name of a step is the function one/],
    [({ waitFor }) => waitFor('x'.repeat(257)), /has 257 characters; at most 256/],
    [({ step }) => step('😀'.slice(0, 1), one), /half of a character/],
    [({ step }) => step('a', Promise.resolve() as never), /instead of a function: write/],
    [({ step }) => step('a', () => Symbol()), /results of step "a" can't have a symbol: leave it out/],
    [({ step }) => step('a', one, { retries: 3 } as never), /no option retries: write retry:/],
    [({ step }) => step('a', one, { retry: { attemptsMax: 0 } }), /attemptsMax is 0/],
    [({ step }) => step('a', one, { cancellable: 0 } as never), /cancellable of step "a" is 0: give true or false/],
    [({ call }) => call('a', { processor: 'p', cancellable: 0 } as never), /cancellable of call "a" is 0/],
    [({ sleep }) => sleep('a', '5s' as never), /is "5s": give milliseconds/],
    [({ sleep }) => sleep('a', Number.NaN), /is NaN: give milliseconds/],
    [({ sleep }) => sleep('a', 1_800_000_000_000), /at most 10 years, or a Date/],
    [({ sleep }) => sleep('a', new Date(Number.NaN)), /an invalid Date/],
    [({ waitFor }) => waitFor('a', { timeout: 5 } as never), /did you mean timeoutMs/],
    [({ call }) => call('a', { processor: 'p', idempotencyKey: 'k' } as never), /only once/],
    [({ call }) => call('a', {} as never), /the processor is not specified/],
    [({ step, sleep }) => step('a', () => sleep('b', 1)), /sleep "b" was called in the function of step "a"/],
    [({ step }) => step('a', async () => [await one(), await step('b', one)]), /in the function of step "a"/],
  ];
  for (const [flow, error] of cases) t.match((await new FakeJournal().run(flow)).report, { error, nonRetryable: true });

  const journal = new FakeJournal();
  for (const flow of [one, ({ step }: ProcessorContext) => step('a', one)]) {
    let kept!: ProcessorContext;
    await journal.run((context) => flow((kept = context)));
    await t.rejects(kept.step('late', one), { message: /"late" was called after the processor had returned/ });
  }
});

t.test('a limit ends the run', async (t) => {
  const full = new FakeJournal();
  full.refuses = () => ({ code: ErrorCode.QUOTA, message: 'too many' });
  let calls = 0;
  const flow: Flow = async ({ step }) => {
    await step('a', () => ++calls).catch(() => {});
    await step('b', () => ++calls).catch(() => {});
  };
  t.match((await full.run(flow)).report, { error: /too many/, nonRetryable: true });
  t.equal(calls, 1);
});
