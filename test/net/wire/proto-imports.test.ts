/** protoc resolves a type only in a file and its direct imports. taskd's generator searches all files. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../../scripts/support/programs.js';
import t from '../../support/tap.js';

const captured = (text: string, pattern: RegExp): string[] => [...text.matchAll(pattern)].map((match) => match[1]!);

const files = new Map(
  readdirSync(join(root, 'proto')).map((name) => {
    const text = readFileSync(join(root, 'proto', name), 'utf8').replace(/\/\/.*/g, '');
    const file = {
      imports: captured(text, /^import "(?!google\/)(.+)";/gm),
      defined: captured(text, /\b(?:message|enum) (\w+)/g),
      used: [...captured(text, /\b([A-Z]\w*)[\w.]*>? +\w+ = \d+/g), ...captured(text, /\((?:stream )?([A-Z]\w*)\)/g)],
    };
    return [name, file];
  }),
);

t.test('each .proto file imports the types that it uses', async (t) => {
  const missing: string[] = [];
  for (const [name, { imports, used }] of files) {
    const known = [name, ...imports].flatMap((each) => files.get(each)!.defined);
    for (const type of used) if (!known.includes(type)) missing.push(`${name} uses ${type}`);
  }
  t.same(missing, []);
  t.ok(files.get('scheduler-records.proto')!.used.includes('Endpoint'));
  t.ok(files.get('methods.proto')!.used.includes('WatchEvent'));
});

t.test('the imports of .proto files form no cycle', async (t) => {
  const cycles = (name: string, path: string[]): string[] =>
    path.includes(name)
      ? [[...path, name].join(' > ')]
      : files.get(name)!.imports.flatMap((each) => cycles(each, [...path, name]));
  t.same(
    [...files.keys()].flatMap((name) => cycles(name, [])),
    [],
  );
});
