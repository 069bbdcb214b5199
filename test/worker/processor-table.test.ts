import { silentLogger } from '../../src/base/logger.js';
import { ProcessorTable } from '../../src/worker/processors/processor-table.js';
import { ownSlots } from '../../src/worker/slots.js';
import { runProcessor } from '../../src/worker/testing.js';
import { task } from '../../src/worker/worker.js';
import { ManualClock } from '../support/manual-clock.js';
import t from '../support/tap.js';

const runtime = { clock: new ManualClock(), logger: silentLogger };

class Counter {
  /** Fields with the names of options, for the object's own use. */
  readonly batch = [];
  readonly file = 'counts.txt';
  #count = 0;

  start(): void {
    this.#count += 10;
  }

  process(): number {
    return ++this.#count;
  }
}

t.test('a function without options is called directly, also that of a task', async (t) => {
  const run = (): void => {};
  const { processors } = new ProcessorTable(runtime, { plain: run }, [task({ app: 'a', name: 'task', run })], {});
  t.equal(processors.get('plain'), run);
  t.equal(processors.get('task'), run);
});

t.test('the methods of a processor get their object', async (t) => {
  t.match(await runProcessor(new Counter()), { value: 11 });
});

t.test('an object that serves two names is started once', async (t) => {
  const counter = new Counter();
  t.same([...new ProcessorTable(runtime, { a: counter, b: counter }, [], {}).managed.values()], ['a']);
});

t.test('slots limits a file processor that runs inline, as it does a task', async (t) => {
  const { processors } = new ProcessorTable(runtime, { p: { file: import.meta.url, slots: 2 } }, [], {});
  t.equal(ownSlots(processors.get('p'))?.limit, 2);
});
