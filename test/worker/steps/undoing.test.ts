/** The entries and the timing of marks and undos. test/stories/table/undo.ts has what users see. */
import { ErrorCode } from '../../../src/base/errors.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { Throttled } from '../../../src/worker/attempts/run-error.js';
import t from '../../support/tap.js';
import { FakeJournal, type Flow } from './fake-journal.js';

const { Outcome, StepKind } = taskd;
const undo = (): void => {};
const never = (): Promise<never> => new Promise(() => {});
const decline = (): Promise<never> => Promise.reject(new Error('declined'));

/** Returns a journal in which the steps `a` and `b` have succeeded, and must now be undone. */
async function booked(): Promise<FakeJournal> {
  const journal = new FakeJournal();
  await journal.run(async ({ step }) => [await step('a', () => 1, { undo }), await step('b', () => 2, { undo })]);
  journal.isUndoing = true;
  return journal;
}

t.test('a try begins only when its mark is on disk, and each try has one', async (t) => {
  const journal = new FakeJournal();
  const seen: string[][] = [];
  const flow: Flow = ({ step }) =>
    step('a', () => (seen.push(journal.listed) < 2 ? decline() : 1), { undo, retry: {} });
  await journal.run(flow);
  journal.close('a');
  t.equal((await journal.run(flow)).value, 1);
  t.strictSame(seen, [['MARK a'], ['MARK a', 'RETRY a', 'DUE', 'MARK a']]);
});

t.test('a mark is taken back before the attempt ends, if its try has had no effect', async (t) => {
  const unmarked = ['MARK a', 'UNMARK a'];
  for (const fn of [decline, () => Promise.reject(new Throttled(5))]) {
    const journal = new FakeJournal();
    await journal.run(({ step }) => step('a', fn, { undo }).catch(() => 'caught'));
    t.strictSame(journal.listed, unmarked);
  }

  const draining = new FakeJournal();
  draining.isDraining = true;
  t.match(await draining.run(({ step }) => step('a', () => t.fail('began'), { undo })), { known: 2, isReady: true });
  t.strictSame(draining.listed, unmarked);

  const cancelled = new FakeJournal();
  cancelled.latency = async () => executed.attempt.stop('cancelled');
  const executed = cancelled.start(({ step }) => step('a', () => t.fail('began'), { undo }));
  await cancelled.clock.settle();
  t.strictSame([cancelled.listed, executed.known], [unmarked, 2]);

  const failing = new FakeJournal();
  const { report } = await failing.run(({ step }) =>
    Promise.all([
      step('a', () => t.fail('began'), { undo }),
      new Promise((_, reject) => (failing.latency = async () => reject(new Error('bug')))),
    ]),
  );
  t.strictSame([failing.listed, report?.outcome], [unmarked, Outcome.OUTCOME_FAILED]);
});

t.test("a result that can't be stored leaves the try unknown", async (t) => {
  for (const result of [Symbol(), 'refused']) {
    const journal = new FakeJournal();
    journal.refuses = ({ value }) =>
      String(value).includes('refused') ? { code: ErrorCode.TOO_LARGE, message: 'too large' } : undefined;
    await journal.run(({ step }) => step('a', () => result, { undo }).catch(() => step('b', () => 1)));
    t.strictSame(journal.listed, ['MARK a', 'FAILURE a', 'RESULT b']);
    t.equal(journal.entries[1]!.step.isUnknown, true);
  }
});

t.test('timeoutMs aborts the try and fails it, and its late result is ignored', async (t) => {
  const journal = new FakeJournal();
  let late = (_: string): void => {};
  let signal: AbortSignal | undefined;
  const executed = await journal.run(({ step }) =>
    step('a', (info) => new Promise((resolve) => ([signal, late] = [info.signal, resolve])), { timeoutMs: 500 }),
  );
  await journal.clock.advance(499);
  t.equal(signal?.aborted, false);
  await journal.clock.advance(1);
  const error = { name: 'TimeoutError', message: 'step "a" has not ended within its timeoutMs of 500' };
  t.match(signal?.reason, error);
  late('late');
  await journal.clock.settle();
  t.match(executed.report?.error, /^TimeoutError: step "a"/);
  t.strictSame(journal.listed, []);
});

t.test('wrong options are refused before anything is stored', async (t) => {
  for (const [options, message] of [
    [{ undo: 'refund' }, /undo of step "a" is "refund": give a function/],
    [{ undoRetry: {} }, /step "a" has undoRetry, but no undo/],
    [{ undo, undoRetry: 3 }, /undoRetry of step "a"/],
    [{ timeoutMs: -1 }, /timeoutMs of step "a"/],
  ] as const) {
    const journal = new FakeJournal();
    const { report } = await journal.run(({ step }) => step('a', () => 1, options as never));
    t.match(report, { error: message, nonRetryable: true });
    t.strictSame(journal.listed, []);
  }
});

t.test('the undos name their marks, store no value, and come before the deferred functions', async (t) => {
  const journal = await booked();
  const done: unknown[] = [];
  const { report } = await journal.run(async ({ step, defer }) => {
    defer(() => done.push('deferred'));
    for (const name of ['a', 'b']) await step(name, never, { undo: (result) => done.push(result) });
  });
  t.equal(report?.outcome, Outcome.OUTCOME_UNDONE);
  t.strictSame(done, [2, 1, 'deferred']);
  t.strictSame(
    journal.entries.slice(4).map(({ step: { kind, name, undoes, value } }) => [kind, name, undoes, value]),
    [
      [StepKind.STEP_KIND_RESULT, 'taskd.undo b', 102, undefined],
      [StepKind.STEP_KIND_RESULT, 'taskd.undo a', 100, undefined],
    ],
  );
});

t.test('the cancel waits for a slow branch, also after the processor has thrown', async (t) => {
  const journal = await booked();
  const executed = await journal.run(({ step, waitFor }) => {
    const slow = async (): Promise<void> => {
      await new Promise<void>((resolve) => journal.clock.timer(9_000, resolve));
      await step('b', never, { undo });
    };
    return Promise.all([slow(), (async () => await waitFor('paid'))(), step('a', never, { undo }).then(decline)]);
  });
  await journal.clock.advance(8_999);
  t.equal(journal.entries.length, 4);
  await journal.clock.advance(1);
  t.strictSame(journal.listed.slice(4), ['FAILURE paid', 'RESULT taskd.undo b', 'RESULT taskd.undo a']);
  t.equal(executed.report?.outcome, Outcome.OUTCOME_UNDONE);
});

t.test('code that hangs, or lacks a step, delays the other undos by 10 s each', async (t) => {
  const journal = await booked();
  const executed = await journal.run(({ step }) => step('a', never, { undo }).then(never));
  await journal.clock.advance(19_999);
  t.equal(executed.report, undefined);
  await journal.clock.advance(1);
  t.strictSame([journal.listed.slice(4), executed.report?.outcome], [['RESULT taskd.undo a'], Outcome.OUTCOME_UNDONE]);
});

t.test('an undoing that is stopped, or fails before its first step, is not reported as done', async (t) => {
  const journal = await booked();
  t.equal((await journal.run(decline)).report?.outcome, Outcome.OUTCOME_FAILED);
  const executed = await journal.run(async ({ step }) => {
    await step('a', never, { undo });
    await step('b', never, {
      undo: (_, { signal }) =>
        new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason))),
    });
  });
  executed.attempt.stop('timed-out');
  await journal.clock.settle();
  t.strictSame([journal.entries.length, executed.report?.outcome], [4, Outcome.OUTCOME_TIMED_OUT]);
});

t.test("without marks, another branch's steps don't store the failure that has ended the processor", async (t) => {
  const journal = new FakeJournal();
  journal.isCancelled = true;
  const spared = { cancellable: false };
  const { report } = await journal
    .run(({ step, waitFor }) => {
      const slow = async (): Promise<void> => {
        await step('release', () => new Promise<void>((resolve) => journal.clock.timer(5, resolve)), spared);
        await step('refund', () => 1, spared);
        await step('mail', () => t.fail('began'));
      };
      return Promise.all([waitFor('a').catch(slow), waitFor('b').catch(() => step('free', decline, spared))]);
    })
    .then((executed) => journal.clock.advance(5).then(() => executed));
  t.strictSame(journal.listed, ['FAILURE a', 'FAILURE b', 'RESULT release', 'RESULT refund']);
  t.match(report, { outcome: Outcome.OUTCOME_FAILED, error: /declined/, nonRetryable: false });
});
