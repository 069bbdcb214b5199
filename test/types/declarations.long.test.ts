/** Checks that the type declarations of the package are complete and don't need protobufjs. */
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { root } from '../../scripts/support/programs.js';
import t from '../support/tap.js';
import { makeProject, typeCheck } from '../support/typescript-project.js';

const entries = [
  'client/client',
  'worker/worker',
  'worker/testing',
  'discovery/discovery',
  'embedded/embedded',
  'client/outbox/outbox',
];

/** Without `exactOptionalPropertyTypes`, which this repository sets, the compiler infers less. */
const schemas = `
import { type TaskOf, Worker } from 'taskd/worker';
import { z } from 'zod';
const schema = z.object({ n: z.number() });
new Worker<{ a: TaskOf<typeof schema, number> }>({ app: 'a', processors: { a: { schema, run: ({ n }) => n } } });
new Worker({ app: 'a', processors: { a: { schema: z.object({ n: z.number() }), run: ({ n }) => n.toFixed() } } });
interface Plain { a: { args: { n: number }; result: number } }
new Worker<Plain>({ app: 'a', processors: { a: { schema, run: ({ n }) => n } } });
const run = (all: { n: number }[]) => all.map(({ n }) => n);
new Worker<Plain>({ app: 'a', processors: { a: { batch: { size: 9, waitMs: 9 }, schema, run } } });
`;

t.test('no entry imports the types of the generated messages', (t) => {
  for (const entry of entries) {
    const seen = new Set<string>();
    const visit = (path: string): void => {
      if (seen.has(path)) return;
      seen.add(path);
      for (const [, from] of readFileSync(path, 'utf8').matchAll(/(?:from |import\()['"]([^'"]+)['"]/g)) {
        if (from!.startsWith('.')) visit(resolve(dirname(path), from!.replace(/\.js$/, '.d.ts')));
        else t.match(from, /^node:/, `${path} needs ${from}`);
      }
    };
    visit(join(root, 'build', 'bundle', `${entry}.d.ts`));
    t.same(
      [...seen].filter((path) => path.includes('/wire/')),
      [],
      entry,
    );
  }
  t.end();
});

const program = `
import { ErrorCode, isTaskdError, type Retry, type RunState, TaskdClient } from 'taskd/client';
import { Discovery } from 'taskd/discovery';
import { runProcessor } from 'taskd/testing';
import { Worker } from 'taskd/worker';

const retry: Retry = { attemptsMax: 3 };
const client = new TaskdClient({ servers: ['127.0.0.1:7400'] });
const { id } = await client.runs.submit('hello', { processor: 'greet', arguments: { name: 'you' }, retry });
const state: RunState = (await client.runs.result(id)).state;
const greet = async ({ name }: { name: string }): Promise<string> => \`hello \${name}\`;
const worker: Worker = new Worker({ app: 'hello', processors: { greet } });
const outcome = await runProcessor(greet, { name: 'you' });
if (outcome.outcome === 'succeeded') outcome.value.toUpperCase();
else if (isTaskdError(outcome.error, ErrorCode.BUSY)) await worker.stop();
// @ts-expect-error a state is one of a few words, not any string
if (state === 'FAILED') new Discovery().close();
`;

const extensions = `
import { TaskdClient, type WithCodec } from 'taskd/client';
import type { Plugin } from 'taskd/discovery';
import { checkCodec, checkPicker, runProcessor } from 'taskd/testing';
import { type PayloadCodec, type ProcessorType, type RetryRule, Worker } from 'taskd/worker';

interface Tasks {
  year: { args: Date; result: bigint };
}
declare const codec: PayloadCodec;
export const plugin: Plugin = ({ registerPicker }) =>
  registerPicker('gpu', ({ random }) => ({ pick: (_key, all) => all.find((one) => one.tags[random.below(2)]) }));
const retryRule: RetryRule = (error, { attempt }) => (error.name === 'Gone' ? false : attempt);
// @ts-expect-error a rule is synchronous
export const late: RetryRule = async () => 1;
const yearPlus: ProcessorType<number, Date, bigint> = (more) => ({ process: (at) => BigInt(at.getFullYear() + more) });
new Worker<WithCodec<Tasks>>({ app: 'a', codec, retryRule, processors: { year: yearPlus(1) } });
new Worker({ app: 'a', processors: { year: { process: ({ at }, context) => at + context.attempt, close() {} } } });
new Worker<Tasks>({ app: 'a', processors: { year: yearPlus(1) } });

export async function use(client: TaskdClient<WithCodec<Tasks>>): Promise<bigint | undefined> {
  await checkCodec(codec);
  checkPicker(() => ({ pick: (_key, all) => all[0] }), { spreads: false });
  const outcome = await runProcessor(yearPlus(1), new Date(), { codec });
  if (outcome.outcome === 'succeeded') return outcome.value + 1n;
  const { id } = await client.runs.submit('a', { processor: 'year', arguments: new Date() });
  return (await client.runs.result(id)).value;
}
`;

t.test('a strictly typed program compiles, and so do the examples', (t) => {
  const { folder, remove } = makeProject();
  t.teardown(remove);
  writeFileSync(join(folder, 'program.mts'), program);
  const examples = ['app.mjs', 'job.mjs', 'worker.mjs', 'queue.mjs', 'checkout.mjs'];
  for (const name of examples) cpSync(join(root, 'examples', name), join(folder, name));
  cpSync(join(root, 'examples', 'extending'), join(folder, 'extending'), { recursive: true });
  writeFileSync(join(folder, 'schemas.mts'), schemas);
  const bothSystems = ['extensions.mts', 'extensions.cts'];
  for (const name of bothSystems) writeFileSync(join(folder, name), extensions);
  t.equal(
    typeCheck(folder, ['program.mts', 'schemas.mts', ...bothSystems, ...examples, 'extending/check.mjs'], {
      allowJs: true,
      checkJs: true,
    }),
    '',
  );
  t.end();
});
