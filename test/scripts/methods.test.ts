import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { root } from '../../scripts/support/programs.js';
import t from '../support/tap.js';

const { readMethods } = createRequire(import.meta.url)(join(root, 'scripts', 'build-steps', 'methods.cjs'));

const rpc = (traits: string, signature = 'add(Hello) returns (Empty)'): string =>
  `rpc ${signature} { option (method) = { ${traits} }; }`;

t.test('the build reads an rpc line, and refuses a wrong one', async (t) => {
  const folder = t.testdir();
  cpSync(join(root, 'proto'), folder, { recursive: true });
  const file = join(folder, 'methods.proto');
  const existing = readFileSync(file, 'utf8');
  const read = (line: string): unknown => {
    writeFileSync(file, `${existing}service Trial {\n${line}\n}\n`);
    return readMethods(file).at(-1);
  };

  t.strictSame(read(`// Adds.\n${rpc('id: 0x7f01, role: ADMIN')}`), {
    constant: 'add',
    comment: 'Adds.',
    id: 0x7f01,
    name: 'trial.add',
    shape: 'call',
    request: 'taskd.Hello',
    answer: 'taskd.Empty',
    idempotent: false,
    size: 'control',
    role: 'admin',
    deadlineMs: 10_000,
  });
  for (const [line, error] of [
    ['rpc add(Hello) returns (Empty);', /trial.add has no id/],
    [rpc('id: 0x7f01'), /trial.add has no role/],
    [rpc('id: 0x7f01, role: ADMINS'), /trial.add can't have role: ADMINS/],
    [rpc('id: 0x7f01, role: ADMIN, idempotent: "no"'), /trial.add can't have idempotent: no/],
    [rpc('id: 0x7f01, role: ADMIN, deadline: 5'), /trial.add has the unknown option deadline/],
    [rpc('id: 0x7f01, role: ADMIN', 'add(Helo) returns (Empty)'), /no such type: Helo/],
    [rpc('id: 0x0001, role: ADMIN'), /connection.hello and trial.add have the same id/],
    [rpc('id: 0x7f01, role: ADMIN, alias: "hello"'), /connection.hello and trial.add have the same constant/],
  ] as const)
    t.throws(() => read(line), error, line);
});
