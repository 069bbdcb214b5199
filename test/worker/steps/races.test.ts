import { elapse } from '../../../src/runtime/waiting.js';
import t from '../../support/tap.js';
import { FakeJournal, type Flow } from './fake-journal.js';

const hourMs = 3_600_000;

/** Executes the flow once, and again after each event. A name ends that sleep; a pair is a signal. Returns the value. */
async function play(flow: Flow, ...events: (string | [string, unknown])[]): Promise<unknown> {
  const journal = new FakeJournal();
  let executed = await journal.run(flow);
  for (const event of events) {
    if (executed.known === undefined) throw new Error(`the run was not suspended before ${event}`);
    if (typeof event === 'string') journal.close(event);
    else journal.signal(...event);
    executed = await journal.run(flow);
  }
  return executed.report?.error ?? executed.value;
}

t.test('one wait that is raced with reminders gets its signal, whenever that comes', async (t) => {
  const wrappers = [
    (wait: Promise<unknown>) => wait,
    async (wait: Promise<unknown>) => await wait,
    (wait: Promise<unknown>) => Promise.all([wait]),
  ];
  for (const wrap of wrappers) {
    const flow: Flow = async ({ waitFor, sleep, call }) => {
      const paid = waitFor('paid');
      let day = 1;
      for (; !(await Promise.race([wrap(paid), sleep(`day ${day}`, hourMs)])); day++) {
        await call(`remind ${day}`, { processor: 'mail' });
      }
      return [day, (await paid)!.value];
    };
    t.same(await play(flow, ['paid', 7]), [1, 7]);
    t.same(await play(flow, 'day 1', ['paid', 7], 'remind 1'), [2, 7], 'during a reminder');
    t.same(await play(flow, 'day 1', 'remind 1', 'day 2', 'remind 2', ['paid', 7]), [3, 7]);
  }
});

t.test('a wait that is kept gets its signal in a later race', async (t) => {
  const flow: Flow = async ({ waitFor, sleep }) => {
    const wait = waitFor('paid');
    await Promise.any([wait, sleep('first', hourMs)]);
    await sleep('between', hourMs);
    return Promise.race([wait, sleep('second', hourMs)]);
  };
  t.match(await play(flow, 'first', 'between', ['paid', 1]), { value: 1 });
  t.match(await play(flow, 'first', ['paid', 1], 'between'), { value: 1 });
});

t.test('no second wait can take the signal of a loser', async (t) => {
  const again: Flow = async ({ waitFor, sleep }) => {
    await Promise.race([waitFor('paid'), sleep('limit', hourMs)]);
    return waitFor('paid');
  };
  t.match(await play(again, 'limit'), /"paid" is used twice.*cancel it first/);
  t.match(await play(({ waitFor }) => waitFor('a', { signalName: 'paid' } as never)), /no option signalName/);
});

t.test('the loser of a race does not suspend the work after it', async (t) => {
  const journal = new FakeJournal();
  const flow: Flow = async ({ waitFor, sleep, step }) => {
    await Promise.race([waitFor('go'), sleep('limit', hourMs).then(() => 'late')]);
    await elapse(journal.clock, 5_000);
    return step('last', () => 'done');
  };
  await journal.run(flow);
  journal.signal('go', 1);
  const executed = await journal.run(flow);
  await journal.clock.advance(5_000);
  t.same([executed.known, executed.value], [undefined, 'done']);
});
