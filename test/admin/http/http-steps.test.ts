import { HttpSteps } from '../../../src/admin/http/http-steps.js';
import { ErrorCode } from '../../../src/base/errors.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import type { Step } from '../../../src/worker/steps/journal-link.js';
import t from '../../support/tap.js';

const { STEP_KIND_RESULT, STEP_KIND_RETRY, STEP_KIND_DUE, STEP_KIND_SLEEP, STEP_KIND_CALL, STEP_KIND_FAILURE } =
  taskd.StepKind;
const result = (name: string) => ({ kind: STEP_KIND_RESULT, name });

/** The ids of the entries count from 1. */
function stepsOf(journal: Step[], refusal?: object, isCancelled = false): HttpSteps {
  const link = {
    read: async (from: number) => ({
      entries: journal.map((step, i) => ({ id: i + 1, step })).slice(from),
      length: journal.length,
    }),
    store: async (steps: Step[]) => ({ ids: [journal.push(...steps)], length: journal.length, refusal }),
  };
  return new HttpSteps(
    link as never,
    { shard: 1, originRun: 2, originMs: 3, length: journal.length, isCancelled } as never,
    () => {},
  );
}

t.test('a failed try is stored once, with the key of the first try', async (t) => {
  const retry = { kind: STEP_KIND_RETRY, name: 'pay', error: 'no', delayMs: 5 };
  const journal: Step[] = [
    { ...retry, idempotencyKey: 'first' },
    { kind: STEP_KIND_DUE, closes: 1 },
  ];
  const steps = stepsOf(journal);
  t.has(await steps.load(), [{ retry: { tries: 1, isDue: true, idempotencyKey: 'first' } }]);
  for (let i = 0; i < 2; i++) await steps.addTogether([{ kind: 'step', step: retry, number: 1 }]);
  t.same(steps.tell('pay').retry, { tries: 2, isDue: false, idempotencyKey: 'first' });
  await steps.addTogether([{ kind: 'step', step: result('pay'), number: 1 }]);
  t.same(journal.slice(2), [{ ...retry, idempotencyKey: 'first' }, result('pay')]);
});

t.test('a worker knows the journal up to the first entry that it has missed', async (t) => {
  const journal: Step[] = ['a', 'b'].map((name) => ({ kind: STEP_KIND_SLEEP, name, delayMs: 5 }));
  const steps = stepsOf(journal);
  await steps.load();
  journal.push({ kind: STEP_KIND_RESULT, closes: 2 }, { kind: STEP_KIND_RESULT, closes: 1 });
  await steps.addTogether([{ kind: 'step', step: result('c'), number: 1 }]);
  t.same(
    ['c', 'b', 'a'].map((name) => steps.tell(name) && steps.known),
    [2, 3, 5],
  );
  t.same(
    (await stepsOf(journal).load()).map(({ step }) => step.name),
    ['b', 'a', 'c'],
    'steps are listed as they ended',
  );
});

t.test('a cancel that was stored for only some sleeps reaches the others in the next execution', async (t) => {
  const journal: Step[] = ['a', 'b'].map((name) => ({ kind: STEP_KIND_SLEEP, name, delayMs: 5 }));
  journal.push({ kind: taskd.StepKind.STEP_KIND_FAILURE, name: 'a', isCancel: true, closes: 1 });
  journal.push({ kind: STEP_KIND_RETRY, name: 'undo', error: 'no', delayMs: 5 });
  const told = await stepsOf(journal, undefined, true).load();
  t.same(
    told.map(({ step }) => `${step.name} ${step.state}`),
    ['a cancelled', 'undo waiting', 'b cancelled'],
  );
});

t.test('an execution that has stored a step at another server takes the new code of a patch', async (t) => {
  for (const hasStored of [true, false]) {
    const steps = stepsOf([result('a')]);
    await steps.resume(hasStored);
    t.equal(await steps.patched('tax', []), hasStored);
  }
});

t.test('without memory for waits, an execution stores none, but still its results', async (t) => {
  const sent: string[] = [];
  const store = async ([step]: Step[]) => {
    sent.push(step!.name!);
    return step!.kind === STEP_KIND_SLEEP ? { ids: [], length: 0, defersWaits: true } : { ids: [1], length: 1 };
  };
  const steps = new HttpSteps({ store } as never, { length: 0 } as never, () => {});
  for (const name of ['a', 'b'])
    await steps.addTogether([{ kind: 'sleep', step: { kind: STEP_KIND_SLEEP, name, delayMs: 5 }, number: 1 }]);
  await steps.addTogether([{ kind: 'step', step: result('c'), number: 1 }]);
  t.same(sent, ['a', 'c']);
  t.same([steps.find('a'), steps.find('c')?.step.state], [undefined, 'succeeded']);
});

t.test('a step without a lease gets NOT_FOUND, on which a worker gives its run up', async (t) => {
  const steps = stepsOf([], { code: ErrorCode.CONFLICT, message: 'no' });
  await t.rejects(steps.addTogether([{ kind: 'step', step: result('a'), number: 1 }]), { code: ErrorCode.NOT_FOUND });
});

const opened = (name: string): Step => ({ kind: STEP_KIND_CALL, name });
const closed = (closes: number, kind = STEP_KIND_RESULT): Step => ({ kind, closes });

t.test('a change counts as told only when the worker says that it knows it', async (t) => {
  const journal = [opened('a')];
  const steps = stepsOf(journal);
  await steps.load();
  journal.push(closed(1));
  await steps.changed(1);
  t.has(steps.changesSince(1), { entries: 2, steps: [{ step: { name: 'a' }, order: { index: 1, place: 1 } }] });
  t.equal(steps.known, 1);
  steps.knows(2);
  t.equal(steps.known, 2);
});

t.test('a worker that sends no trail gets the answers of patched that its names allow', async (t) => {
  const cases: [string, Step[], string[], boolean][] = [
    ['after a step that was dropped', [result('old'), opened('a'), closed(2)], ['a'], true],
    ['before a stored step', [opened('a'), closed(1), result('next')], ['a'], false],
    [
      'after a race whose loser ended later',
      [opened('a'), opened('b'), closed(1), result('next'), closed(2)],
      ['a', 'b'],
      false,
    ],
  ];
  for (const [what, journal, reached, expected] of cases) {
    const steps = stepsOf(journal);
    await steps.load();
    t.equal(await steps.patched('tax', reached), expected, what);
  }
});

t.test('without a trail, a replay redoes all failed children, unless the code has gone on after them', async (t) => {
  const steps = stepsOf([
    opened('a'),
    closed(1, STEP_KIND_FAILURE),
    opened('b'),
    opened('c'),
    closed(3, STEP_KIND_FAILURE),
    closed(4),
  ]);
  await steps.load();
  t.same(steps.toRedo({}).redoSteps, [1, 3]);
  await steps.addTogether([{ kind: 'step', step: result('undo'), number: 1 }]);
  t.same(steps.toRedo({}).redoSteps, []);
});

t.test('an execution ends what an interrupted one has left open from before the cancel', async (t) => {
  const cancel = (name: string, closes: number) => ({ kind: STEP_KIND_FAILURE, isCancel: true, name, closes });
  const journal: Step[] = [
    { kind: STEP_KIND_CALL, name: 'first' },
    { kind: STEP_KIND_CALL, name: 'second' },
    { kind: STEP_KIND_RETRY, name: 'pay', delayMs: 5 },
    { kind: STEP_KIND_CALL, name: 'spared', isUncancellable: true },
    cancel('first', 1),
    { kind: STEP_KIND_CALL, name: 'refund' },
  ];
  await stepsOf(journal, undefined, true).load();
  t.match(journal.slice(6), [cancel('second', 2), cancel('pay', 3)]);
});

t.test('cancels of open parts share a write, and each is stored once', async (t) => {
  const names = Array.from({ length: 50 }, (_, i) => `c${i}`);
  const journal = names.map(opened);
  const link = {
    read: async (from: number) => ({ entries: journal.map((step, i) => ({ id: i + 1, step })).slice(from) }),
    async store(steps: Step[]) {
      writes++;
      return { ids: steps.map((step) => journal.push(step)), length: journal.length };
    },
  };
  let writes = 0;
  const steps = new HttpSteps(link as never, { length: names.length } as never, () => {});
  await steps.load();
  const cancel = (name: string, kind: 'call' | 'sleep' = 'call'): Promise<void> =>
    steps.cancel({ kind, step: { name }, number: 1 });
  await Promise.all([
    steps.addTogether([{ kind: 'step', step: result('done'), number: 1 }]),
    ...names.map((name) => cancel(name)),
    cancel('c7'),
    steps.addTogether([{ kind: 'call', step: { kind: STEP_KIND_CALL, name: 'late' }, number: 1 }]),
    cancel('late'),
  ]);
  t.same(
    journal.flatMap(({ cancels }) => (cancels ? journal[cancels - 1]!.name : [])),
    [...names, 'late'],
  );
  t.equal(writes, 3, 'one for the step and the call, one for the open parts, and one for that call');
  await Promise.all([t.rejects(cancel('c8', 'sleep'), { code: ErrorCode.INVALID }), cancel('c9')]);
});
