/** Processors with a schema. The compiler must refuse the code after each `@ts-expect-error`. */
import { z } from 'zod';
import { z as z3 } from 'zod/v3';
import type { StandardSchema, TaskdClient, TaskOf } from '../../src/client/client.js';
import { arrivalOf, withParsed } from '../../src/model/schema-check.js';
import { runProcessor } from '../../src/worker/testing.js';
import { type ProcessorContext, type Processors, Worker } from '../../src/worker/worker.js';
import t from '../support/tap.js';

const order = z.object({
  items: z.array(z.object({ count: z.string().transform(Number) })),
  note: z.string().default(''),
});
const byHand = (validate: StandardSchema['~standard']['validate']): StandardSchema =>
  Object.assign(() => {}, { '~standard': { version: 1 as const, validate } });
const errorOf = async (schema: StandardSchema, args?: unknown): Promise<unknown> =>
  runProcessor({ schema, run: () => 'ran' }, args);

t.test("run gets the schema's output", async (t) => {
  const given = { items: [{ count: '2' }] };
  const outcome = await runProcessor({ schema: order, run: ({ items, note }) => [items[0]!.count + 1, note] }, given);
  t.strictSame(outcome, { outcome: 'succeeded', value: [3, ''] });
  const child = { schema: z.number().transform(async (n) => n * 2), run: (n: number) => n };
  const parent = (_: unknown, { call }: ProcessorContext) => call('a', { processor: 'child', arguments: 4 });
  t.match(await runProcessor(parent, undefined, { children: { child } }), { value: 8 });
});

t.test('wrong arguments fail for good, and name their fields', async (t) => {
  const refusal = (message: RegExp) => ({ isRetryable: false, error: { message } });
  t.match(await errorOf(order, { items: [{ count: 2 }], note: 1 }), refusal(/: items\[0\]\.count: .*; note: /));
  t.match(await errorOf(order), refusal(/schema: Invalid input: expected object/));
  t.match(await errorOf(z.array(z.null()), Array(25).fill(1)), refusal(/\[9\]: [^;]*; and 15 more$/));
  const issues = [{ message: `two\n  lines${'x'.repeat(1_000)}`, path: [{ key: 'a' }, { key: 1 }, Symbol('b')] }];
  const slow = byHand(async () => ({ value: 1, issues }));
  t.match(await errorOf(slow), refusal(/: a\[1\]\.Symbol\(b\): two linesx{200,300}…$/));
});

t.test('a schema that throws fails only the attempt', async (t) => {
  const schema = byHand(() => Promise.reject(new Error('the database is away')));
  t.match(await errorOf(schema), { isRetryable: true, error: { message: 'the database is away' } });
});

t.test('an asynchronous check of zod runs once, and its error fails only the attempt', async (t) => {
  let checks = 0;
  const check = (): Promise<boolean> => Promise.reject(new Error(`check ${++checks} failed`));
  for (const [i, schema] of [z.number().refine(check), z3.number().refine(check)].entries()) {
    t.match(await errorOf(schema, 1), { isRetryable: true, error: { message: `check ${i + 1} failed` } });
  }
  t.equal(
    withParsed(z.number(), arrivalOf(Buffer.from('1'), 'they', undefined), String, Error),
    '1',
    'a synchronous schema stays synchronous',
  );
});

t.test('a wrong processor is refused', async (t) => {
  await t.rejects(errorOf({ type: 'object' } as never), /schema is not a Standard Schema/);
  await t.rejects(runProcessor({ schema: order } as never), /has no run/);
});

interface Tasks {
  sum: TaskOf<typeof order, number>;
  greet: { args: { name: string }; result: string };
}

async function types({ runs }: TaskdClient<Tasks>, loose: Processors, typed: Processors<Tasks>): Promise<void> {
  const { id } = await runs.submit('a', { processor: 'sum', arguments: { items: [{ count: '1' }] } });
  (await runs.result(id)).value?.toFixed();
  // @ts-expect-error clients submit the input
  await runs.submit('a', { processor: 'sum', arguments: { items: [{ count: 1 }] } });
  // @ts-expect-error so do tests
  await runProcessor({ schema: order, run: () => 1 }, { items: [{ count: 1 }] });

  new Worker<Tasks>({
    app: 'a',
    processors: {
      sum: { schema: order, run: ({ items }) => items[0]!.count },
      greet: { schema: z.object({ name: z.string() }), run: ({ name }, { step }) => step('a', () => name) },
    },
  });
  // @ts-expect-error the map promises a check
  new Worker<Tasks>({ app: 'a', processors: { sum: () => 1 } });
  // @ts-expect-error the schema's output isn't that of the map
  new Worker<Tasks>({ app: 'a', processors: { greet: { schema: order, run: () => '' } } });

  new Worker({
    app: 'a',
    processors: {
      sum: { schema: order, run: ({ items }) => items[0]!.count.toFixed() },
      // @ts-expect-error count is a number
      wrong: { schema: order, run: ({ items }) => items[0]!.count.trim() },
      plain: (args, { step }) => step('a', () => args.anything),
      bytes: { bytes: true, run: (bytes) => bytes.byteLength },
      managed: { process: (args, { sleep }) => sleep('a', args.ms) },
    },
  });
  new Worker({ app: 'a', processors: loose });
  new Worker({ app: 'a', processors: typed });
}
void types;
