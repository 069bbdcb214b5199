import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { ErrorCode } from '../../../src/base/errors.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import t from '../../support/tap.js';
import { FakeJournal, type Flow } from './fake-journal.js';

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;

t.test('an execution holds no result of a step, a child or a signal that the code has dropped', async (t) => {
  const journal = new FakeJournal();
  journal.lingers = true;
  let results: WeakRef<object>[] = [];
  const note = <T>(result: T): T => {
    results.push(new WeakRef(result as object));
    return result;
  };
  const flow: Flow = async ({ step, call, waitFor }) => {
    await (async () => {
      const page = note(await step('read', () => ({ rows: 1 })));
      await step('write', () => page.rows, { undo: () => {} });
      note(await call('child', { processor: 'p' }));
      note(await waitFor('more'));
    })();
    await step('last', () => 1);
    await waitFor('end');
  };
  const held = async (): Promise<boolean[]> => {
    await new Promise(setImmediate);
    collect();
    return results.map((each) => each.deref() !== undefined);
  };
  const first = await journal.run(flow);
  journal.close('child', { kind: taskd.StepKind.STEP_KIND_RESULT, value: Buffer.from('{}') });
  await journal.clock.settle();
  journal.signal('more', {});
  await journal.clock.settle();
  t.same(await held(), [false, false, false]);
  first.isDead = true;
  results = [];
  const second = await journal.run(flow);
  t.same(await held(), [false, false, false]);
  t.equal(second.known, undefined, 'it is still executing');
});

t.test(
  "a value that can't be loaded fails the attempt, and the code can't take that for the step's error",
  async (t) => {
    const journal = new FakeJournal();
    const flow: Flow = async ({ step, waitFor }) => {
      await step('read', () => 1).catch(() => step('instead', () => 2));
      await waitFor('end');
    };
    await journal.run(flow);
    journal.leavesOut = () => true;
    journal.loadRefusal = { code: ErrorCode.NOT_FOUND, message: 'the artifact is gone' };
    t.match((await journal.run(flow)).report, { error: /the artifact is gone/ });
    t.same(journal.listed, ['RESULT read', 'WAIT end']);
  },
);
