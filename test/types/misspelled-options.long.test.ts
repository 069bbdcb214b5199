/** The compiler and the library must both name an option that is misspelled. */
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '../support/tap.js';
import { makeProject, typeCheck } from '../support/typescript-project.js';

const head = [
  "import { task, Worker } from 'taskd/worker';",
  "import { z } from 'zod';",
  "const [app, name, schema] = ['a', 'x', z.object({ n: z.number() })];",
];
/** A call, its misspelled option, and the right name. */
const cases = [
  ['task({ app, name, timeotMs: 5, run: (_, { attempt }) => attempt })', 'timeotMs', 'timeoutMs'],
  ['task({ app, name, schema, run: ({ n }) => n.toFixed(), concurency: 1 })', 'concurency', 'concurrency'],
  [
    'task({ app, name, batch: { size: 9, waitMs: 9 }, schema, run: (all) => all.map(({ n }) => n), prioriti: 1 })',
    'prioriti',
    'priority',
  ],
  ['task({ app, name, batch: { size: 9, waitMs: 9, use: { db: 1 } } })', 'use', 'uses'],
  ["task({ app, name, file: import.meta.url, runin: 'thread', run: () => 1 })", 'runin', 'runIn'],
  ['task({ app, name }).withRun(() => 1, { slotts: 1 })', 'slotts', 'slots'],
  ['new Worker({ tasks: [task({ app, name, run: () => 1 })], prefech: 1 })', 'prefech', 'prefetch'],
] as const;

t.test('each misspelled option gets one error, with its name and the right one', async (t) => {
  const { folder, remove } = makeProject();
  t.teardown(remove);
  const tried = cases.map(([call]) => `try { ${call}; } catch (error) { console.log(String(error)); }`);
  for (const file of ['wrong.mts', 'wrong.mjs']) writeFileSync(join(folder, file), [...head, ...tried].join('\n'));
  const ofCompiler = typeCheck(folder, ['wrong.mts']).trim().split('\n');
  const { stdout } = spawnSync(process.execPath, ['wrong.mjs'], { cwd: folder, encoding: 'utf8' });
  t.match(
    ofCompiler,
    cases.map(
      ([, wrong, right]) => new RegExp(`TS2561: .*'${wrong}' does not exist .* Did you mean to write '${right}'`),
    ),
  );
  t.equal(ofCompiler.length, cases.length);
  t.match(
    stdout.trim().split('\n'),
    cases.map(([, wrong, right]) => new RegExp(`there is no option ${wrong}: did you mean ${right}`)),
  );
});

t.test('the error of runProcessor names the wrong argument or option, of a task or a function', async (t) => {
  const { folder, remove } = makeProject();
  t.teardown(remove);
  const calls = ['task({ app, name, schema, run: () => 1 })', '(args: { n: number }) => args.n'].flatMap((tested) => [
    `runProcessor(${tested}, { m: 1 });`,
    `runProcessor(${tested}, { n: 1 }, { atempt: 2 });`,
  ]);
  const lines = ["import { runProcessor } from 'taskd/testing';", ...head, ...calls];
  writeFileSync(join(folder, 'wrong.mts'), lines.join('\n'));
  const named = typeCheck(folder, ['wrong.mts']).match(/\w+(?=' does not exist)/g);
  t.same(named, ['m', 'atempt', 'm', 'atempt']);
});
