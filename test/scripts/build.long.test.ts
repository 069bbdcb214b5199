import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { Clone } from '../support/clone.js';
import t from '../support/tap.js';

t.test('the build needs only Node.js, and then redoes only what has changed', async (t) => {
  const clone = new Clone(t, ['bin', 'proto', 'scripts', 'src', 'package.json', 'package-lock.json', 'tsconfig.json']);
  const build = () => clone.node('scripts/build.cjs', '--prepare');
  const built = (path: string): string => join(clone.folder, 'build', path);

  t.match(build(), { code: 0, err: /generating the Protobuf messages\n.*compiling \d+ files\n$/ });
  t.notOk(existsSync(built('scripts')), 'an installation compiles only src/');
  for (const name of ['taskd', 'taskctl']) t.match(clone.node(`bin/${name}.cjs`, '--help'), { code: 0, out: /Usage/ });
  t.match(clone.node('-p', "typeof require('taskd/client').TaskdClient"), { code: 0, out: /^function\n$/ });
  t.strictSame(build(), { code: 0, out: '', err: '' });

  const valid = 'export const answer: number = 42;\n';
  clone.write('src/added.ts', valid);
  t.strictSame(build(), { code: 0, out: '', err: 'taskd: compiling src/added.ts\n' });
  clone.write('src/added.ts', 'export const answer: number = 43; }\n');
  t.match(build(), { code: 1, err: /src\/added.ts.*error/ });
  clone.write('src/added.ts', valid);
  t.equal(build().code, 0);
  t.match(readFileSync(built('src/added.js'), 'utf8'), /answer = 42/, 'the output of the failed build is replaced');

  rmSync(join(clone.folder, 'src', 'added.ts'));
  clone.write('proto/added.proto', 'syntax = "proto3"; package taskd; message Added { uint64 id = 1; }\n');
  t.strictSame(build(), { code: 0, out: '', err: 'taskd: generating the Protobuf messages\n' });
  t.notOk(existsSync(built('src/added.js')));
  const { taskd } = await import(pathToFileURL(built('src/net/wire/generated/messages.js')).href);
  t.equal(taskd.Added.decode(Uint8Array.of(8, 7)).id, 7);
});
