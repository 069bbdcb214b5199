/** The types of tasks that generic functions declare. The compiler must refuse the code after each `@ts-expect-error`. */
import { z } from 'zod';
import type { TaskdClient } from '../../src/client/client.js';
import { type BatchSettings, task, type WorkerTask } from '../../src/worker/worker.js';
import t from '../support/tap.js';

const [app, name, batch] = ['mail', 'x', { size: 9, waitMs: 0 }];
const Mail = z.object({ to: z.string(), copies: z.number().default(1) });
const mail = { to: 'ops' };

export async function withAnySchema(client: TaskdClient): Promise<number[]> {
  type Run<S, R> = (args: z.output<S>) => Promise<R>;
  const passed = <S extends z.ZodType, R>(schema: S, run: Run<S, R>) => task({ app, name, schema, run });
  const inline = <S extends z.ZodType, R>(schema: S, run: Run<S, R>) =>
    task({ app, name, schema, run: (args, { step }) => step('a', () => run(args)) });
  const annotated = <S extends z.ZodType, R>(schema: S, run: Run<S, R>) =>
    task({ app, name, schema, run: (args: z.output<S>, { sleep }) => sleep('a', 1).then(() => run(args)) });
  const spread = <S extends z.ZodType, R>(options: { schema: S; run: Run<S, R> }) => task({ app, name, ...options });
  const later = <S extends z.ZodType, R>(schema: S, run: Run<S, R>): WorkerTask<z.input<S>, R, z.output<S>> =>
    task({ app, name, schema }).returns<R>().withRun(run);
  const keyed = <S extends z.ZodType>(schema: S, key: (args: z.output<S>) => string) =>
    task({ app, name, schema, key, run: (_, { attempt }) => attempt });
  const batched = <S extends z.ZodType, R>(schema: S, run: Run<S, R>) =>
    task({ app, name, schema, batch, run: (items) => items.map(run) });
  const same = <S extends z.ZodType>(schema: S) => task({ app, name, schema, run: (args) => args });

  const run: Run<typeof Mail, number> = async ({ copies }) => copies;
  // @ts-expect-error the arguments keep their type
  await client.run(passed(Mail, run), { to: 1 });
  return [
    await client.run(passed(Mail, run), mail),
    await client.run(inline(Mail, run), mail),
    await client.run(annotated(Mail, run), mail),
    await client.run(spread({ schema: Mail, run }), mail),
    await client.run(later(Mail, run), mail),
    await client.run(keyed(Mail, String), mail),
    await client.run(batched(Mail, run), mail),
    await client.run(same(z.number()), 1),
  ];
}

export async function withoutSchema(client: TaskdClient): Promise<number[]> {
  const passed = <T>(run: (args: Exclude<T, null>) => Extract<T, number>) => task({ app, name, run });
  const flow = <A extends { to: string }>(count: (args: A) => number) =>
    task({ app, name, run: async (args: A, { restart }) => count(args) || restart(args) });
  const batched = <B extends BatchSettings>(batch: B) =>
    task({ app, name, batch, run: (texts: string[]) => texts.map(Number) });

  const parse = passed<string | number | null>(Number);
  // @ts-expect-error the arguments keep their type
  await client.run(parse, null);
  return [await client.run(parse, '1'), await client.run(flow(Number), mail), await client.run(batched(batch), '1')];
}

t.test('the compiler checks this file', async (t) => t.equal(typeof withAnySchema, 'function'));
