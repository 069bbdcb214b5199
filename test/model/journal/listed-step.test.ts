import { stepList } from '../../../src/model/journal/listed-step.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import t from '../../support/tap.js';

type Kind = 'RESULT' | 'FAILURE' | 'RETRY' | 'SLEEP' | 'WAIT' | 'CALL' | 'DUE' | 'SIGNAL' | 'MARK' | 'UNMARK';
type Entry = readonly [kind: Kind, fields?: taskd.Step.$Properties, childRun?: string];

/** The entries have the ids 0, 1, … and are stored at 100 ms, 200 ms, … */
function stepsOf(entries: readonly Entry[], isOver = false): object[] {
  const stored = entries.map(([kind, fields = {}, childRun = ''], id) => {
    const name = fields.closes === undefined ? 's' : '';
    const step = Object.assign(new taskd.Step(), { name, kind: taskd.StepKind[`STEP_KIND_${kind}`] }, fields);
    return Object.assign(new taskd.StepEntry(), { id, appendMs: 100 * (id + 1), step, childRun });
  });
  return stepList(stored, isOver).map(({ step }) => step);
}

const retry: Entry = ['RETRY', { error: 'first', delayMs: 50 }];
const due: Entry = ['DUE', { closes: 0 }];
const call: Entry = ['CALL', { child: { processor: 'p' } }];
const child = { processor: 'p', runId: '4:2' };

t.test('the entries of a step give its state, times, tries and error', async (t) => {
  const rows: [entries: Entry[], kind: string, state: string, more: object][] = [
    [[['RESULT', { ranMs: 30 }]], 'step', 'succeeded', { startedMs: 70, endedMs: 100, tries: 1 }],
    [[retry], 'step', 'waiting', { dueMs: 150, tries: 1, error: 'first' }],
    [[retry, due], 'step', 'waiting', { tries: 1, error: 'first' }],
    [[retry, due, retry], 'step', 'waiting', { dueMs: 350, tries: 2, error: 'first' }],
    [
      [retry, due, retry, ['DUE', { closes: 2 }], ['RESULT']],
      'step',
      'succeeded',
      { endedMs: 500, tries: 3, error: 'first' },
    ],
    [[retry, due, ['FAILURE', { error: 'last' }]], 'step', 'failed', { endedMs: 300, tries: 2, error: 'last' }],
    [[['FAILURE', { isCancel: true }]], 'step', 'cancelled', { endedMs: 100 }],
    [[['FAILURE', { isCancel: true, errorCopy: '{}' }]], 'step', 'failed', { endedMs: 100 }],
    [[['SLEEP', { delayMs: 0 }]], 'sleep', 'waiting', { dueMs: 100 }],
    [[['SLEEP', { untilMs: 900 }]], 'sleep', 'waiting', { dueMs: 900 }],
    [[['SLEEP', { delayMs: 50 }], due], 'sleep', 'succeeded', { endedMs: 200 }],
    [[['WAIT']], 'waitFor', 'waiting', {}],
    [[['WAIT'], ['SIGNAL', { closes: 0 }]], 'waitFor', 'succeeded', { endedMs: 200 }],
    [[['WAIT', { delayMs: 50 }], due], 'waitFor', 'timed-out', { endedMs: 200 }],
    [[call], 'call', 'waiting', { child: { processor: 'p' } }],
    [[call, ['RESULT', { closes: 0 }, '4:2']], 'call', 'succeeded', { endedMs: 200, child }],
    [[['CALL', call[1]!, '4:2'], due], 'call', 'timed-out', { endedMs: 200, child }],
  ];
  for (const [entries, kind, state, more] of rows) {
    t.strictSame(stepsOf(entries), [{ name: 's', kind, state, startedMs: 100, ...more }], JSON.stringify(entries));
  }
});

t.test('steps keep the order of their first entries, and the end of the run cancels open waits', async (t) => {
  t.strictSame(stepsOf([['SLEEP'], ['WAIT', { name: 'open', delayMs: 50 }], due], true), [
    { name: 's', kind: 'sleep', state: 'succeeded', startedMs: 100, endedMs: 300 },
    { name: 'open', kind: 'waitFor', state: 'cancelled', startedMs: 200 },
  ]);
});

t.test('a mark is no try, and shows only if its try may have had an effect', async (t) => {
  const [mark, unmark, result]: Entry[] = [['MARK'], ['UNMARK'], ['RESULT']];
  const lost: Entry = ['RETRY', { isUnknown: true }];
  const rows: [entries: (Entry | undefined)[], isOver: boolean, step: object | undefined][] = [
    [[mark], false, undefined],
    [[mark, unmark], true, undefined],
    [[mark], true, { state: 'cancelled', isUnknown: true }],
    [[mark, mark, unmark], false, { state: 'waiting', isUnknown: true }],
    [[mark, mark, result], true, { state: 'succeeded', tries: 1, endedMs: 300 }],
    [[mark, retry, ['DUE', { closes: 1 }], mark], false, { state: 'waiting', tries: 1, error: 'first' }],
    [[mark, lost, mark, ['FAILURE']], true, { state: 'failed', tries: 2, endedMs: 400, isUnknown: true }],
    [[mark, ['FAILURE', { isCancel: true }]], true, { state: 'cancelled', endedMs: 200, isUnknown: true }],
  ];
  for (const [entries, isOver, step] of rows) {
    const expected = step ? [{ name: 's', kind: 'step', startedMs: 100, hasUndo: true, ...step }] : [];
    t.strictSame(stepsOf(entries as Entry[], isOver), expected, JSON.stringify(entries));
  }
});

t.test('an undo names its step, which is undone once the undo has succeeded', async (t) => {
  const steps = stepsOf([
    ['MARK'],
    ['RESULT'],
    ['CALL', { name: 'c', hasUndo: true }],
    ['RESULT', { closes: 2 }],
    ['MARK', { name: 'lost' }],
    ['FAILURE', { name: 'taskd.undo c', undoes: 2 }],
    ['RESULT', { name: 'taskd.undo s', undoes: 0 }],
  ]);
  t.match(steps, [
    { name: 's', state: 'succeeded', isUndone: true },
    { name: 'c', hasUndo: true, isUndone: undefined },
    { name: 'lost', isUnknown: true },
    { undoes: 'c', state: 'failed' },
    { undoes: 's', state: 'succeeded' },
  ]);
});
