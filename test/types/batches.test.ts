/** The types of batch processors. The compiler must refuse the code after each `@ts-expect-error`. */
import { z } from 'zod';
import { TaskdClient } from '../../src/client/client.js';
import { runProcessor } from '../../src/worker/testing/run-processor.js';
import { type BatchProcessor, type TaskContext, type TaskOf, Worker } from '../../src/worker/worker.js';
import t from '../support/tap.js';

const day = z.string().transform((text) => new Date(text));

interface Tasks {
  measure: { args: { text: string }; result: number; output: string };
  year: TaskOf<ReturnType<typeof daySchema>, number>;
  flow: { args: undefined; result: number };
}
declare function daySchema(): z.ZodType<Date, string>;

export async function compiles(): Promise<void> {
  const batch = { size: 10, waitMs: 5 };
  new Worker<Tasks>({
    app: 'a',
    processors: {
      measure: {
        batch: { size: 10, waitMs: 5 },
        run: async (items, contexts) => items.map(({ text }, i) => text.length || new Error(contexts[i]!.runId)),
      },
      year: {
        batch: { size: 10, waitMs: 5 },
        schema: day,
        run: (days: Date[]) => days.map((each) => each.getFullYear()),
      },
      flow: (_, { call }) => call('one', { processor: 'measure', arguments: { text: 'x' } }),
    },
  });
  // @ts-expect-error: one result for each item
  new Worker<Tasks>({ app: 'a', processors: { measure: { batch, run: (items) => items.length } } });
  // @ts-expect-error: the results are numbers
  new Worker<Tasks>({ app: 'a', processors: { measure: { batch, run: (items) => items.map(({ text }) => text) } } });
  // @ts-expect-error: this task needs its schema
  new Worker<Tasks>({ app: 'a', processors: { year: { batch, run: (days: Date[]) => days.map(Number) } } });
  new Worker<Tasks>({
    app: 'a',
    processors: { measure: { batch, run: (_, [one]) => one!.emit('x').then(() => [1]) } },
  });
  // @ts-expect-error: the output is text
  new Worker<Tasks>({ app: 'a', processors: { measure: { batch, run: (_, [one]) => one!.emit(1).then(() => [1]) } } });
  // @ts-expect-error: a batch has no steps
  new Worker({ app: 'a', processors: { p: { batch, run: (_, [context]) => [context!.sleep('a', 1)] } } });
  new Worker({
    app: 'a',
    processors: {
      plain: { batch: { size: 10, waitMs: 5 }, run: (items, contexts) => items.map((_, i) => contexts[i]!.attempt) },
      checked: { batch: { size: 10, waitMs: 5 }, schema: day, run: (days: Date[], _: TaskContext[]) => days },
      single: { schema: day, run: (date, { step }) => step('year', () => date.getFullYear()) },
      // @ts-expect-error: beside batches, the argument is still inferred from the schema
      wrong: { schema: day, run: (date) => date.length },
      bytes: { bytes: true, run: (bytes) => bytes.byteLength },
    },
  });

  const client = new TaskdClient<Tasks>();
  const { id } = await client.runs.submit('a', { processor: 'measure', arguments: { text: 'x' } });
  (await client.runs.result(id)).value satisfies number | undefined;

  const measure: BatchProcessor<string, number> = { batch, run: (texts) => texts.map(({ length }) => length) };
  const [first] = await runProcessor(measure, ['x']);
  if (first?.outcome === 'succeeded') first.value satisfies number;
  const [inferred] = await runProcessor({ batch, run: (texts: string[]) => texts.map((x) => x || new Error()) }, ['x']);
  if (inferred?.outcome === 'succeeded') inferred.value satisfies string;
}

t.test('the compiler checks this file', async (t) => t.equal(typeof compiles, 'function'));
