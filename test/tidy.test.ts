/** Checks rules for the tree that the linters don't know. It reads the TypeScript files, not the build. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { root } from '../scripts/support/programs.js';
import t from './support/tap.js';

interface Source {
  readonly path: string;
  readonly text: string;
}

function load(folder: string): Source[] {
  return readdirSync(join(root, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = posix.join(folder, entry.name);
    if (entry.isDirectory()) return ['generated', 'node_modules'].includes(entry.name) ? [] : load(path);
    const isChecked = /\.tsx?$/.test(path) && path !== 'test/tidy.test.ts';
    return isChecked ? { path, text: readFileSync(join(root, path), 'utf8') } : [];
  });
}

const tests = load('test');
const all = [...load('src'), ...tests, ...load('scripts')];

/** The lines of `sources` that match, each with its place. */
function linesWith(pattern: RegExp, sources: readonly Source[]): string[] {
  return sources.flatMap(({ path, text }) =>
    text.split('\n').flatMap((line, i) => (pattern.test(line) ? `${path}:${i + 1}: ${line.trim()}` : [])),
  );
}

/** The lines that wait for real time, except those below a comment that begins with "Real time:". */
function sleepsIn({ path, text }: Source): string[] {
  const found = (pattern: RegExp): string[] => Array.from(text.matchAll(pattern), ([, name]) => name!);
  const imports = found(/(?:import|const) ([^;=]*)(?:from |= [\w ]+\()['"](?:node:)?timers\/promises/g).join();
  const aliases = [
    ...Array.from(imports.matchAll(/(setTimeout|setInterval)(?:(?: as|:) (\w+))?/g), ([, name, as]) => as ?? name),
    ...found(/(\w+) = (?:\w+\.)?promisify\(setTimeout\)/g),
    ...found(/\bsleep as (\w+)/g),
  ];
  const resolvers = ['resolve', 'r', 'res', 'done', ...found(/new Promise(?:<.*?>)?\(\(?(\w+)/g)];
  const patterns = [
    // The durable `sleep` of a processor takes a name first, and waits for no real time in these tests.
    /\bsleep\((?!['`]|name\b|c,)/.source,
    /await [\w.]*setTimeout\(|\btimers\.setTimeout\(|promises['"]\)+\.setTimeout\(|scheduler\.wait\(/.source,
    `setTimeout\\((?:\\(\\) => )?(?:${resolvers.join('|')})\\b`,
    ...aliases.map((name) => `(?<![.\\w])${name}\\(`),
  ];
  const sleeps = new RegExp(patterns.join('|'));
  return text
    .split('\n')
    .flatMap((line, i, lines) =>
      sleeps.test(line) && !lines[i - 1]?.includes('// Real time: ') ? `${path}:${i + 1}: ${line.trim()}` : [],
    );
}

t.test('a sleep is found under any name', async (t) => {
  const count = (text: string): number => sleepsIn({ path: 'a.ts', text }).length;
  for (const text of [
    'await setTimeout(5);',
    "import { setTimeout } from 'node:timers/promises';\nawait Promise.race([setTimeout(5), end]);",
    "import {\n  setImmediate,\n  setTimeout as nap,\n} from 'timers/promises';\nreturn nap(5);",
    "const { setTimeout: nap } = await import('node:timers/promises');\nawait nap(5);",
    "import * as clock from 'node:timers/promises';\nawait clock.setTimeout(5);",
    "await require('node:timers/promises').setTimeout(5);",
    'const nap = promisify(setTimeout);\nawait nap(5);',
    'await scheduler.wait(5);',
    'await new Promise<void>((wake) => setTimeout(() => wake(), 5));',
    'await sleep(5);',
  ])
    t.equal(count(text), 1, text);
  for (const text of [
    "import { setImmediate as turn } from 'node:timers/promises';\nawait turn();",
    'setTimeout(kill, 60_000).unref();',
    "await sleep('nap', 5);",
    '// Real time: the timer is what this tests.\nawait setTimeout(5);',
  ])
    t.equal(count(text), 0, text);
});

t.test('no file has a name like utils.ts or index.ts', async (t) => {
  const isGeneral = (path: string): boolean => /\/(?:utils?|helpers?|types|common|misc|index)\.ts$/.test(path);
  t.same(all.map(({ path }) => path).filter(isGeneral), []);
});

t.test('no test is skipped or sleeps, and no file contains a TODO', async (t) => {
  t.same(linesWith(/\.(?:skip|todo|only)\(|\b(?:skip|todo|only): *true|c8 ignore|istanbul ignore/, tests), []);
  t.same(tests.flatMap(sleepsIn), [], 'wait for a signal, for simulated time, or with support/poll.ts');
  t.same(linesWith(/\bTODO\b|\bFIXME\b|\bXXX\b|@ts-ignore|@ts-nocheck/, all), []);
});

t.test('the simulated code takes random numbers from the seam', async (t) => {
  const isOuter = /^src\/(?:runtime\/node|programs|admin|processors)\//;
  t.same(
    linesWith(
      /Math\.random\(|randomUUID\(/,
      all.filter(({ path }) => path.startsWith('src/') && !isOuter.test(path)),
    ),
    [],
  );
});

t.test("no two files of the scheduler's core have the same name", async (t) => {
  const names = all
    .filter(({ path }) => path.startsWith('src/roles/scheduler/core/'))
    .map(({ path }) => posix.basename(path));
  t.ok(names.length > 0);
  t.same(
    names.filter((name, i) => names.indexOf(name) !== i),
    [],
  );
});

t.test('test/ has the same folders as src/', async (t) => {
  const own = /^test\/(?:support|conformance|golden|sim|stories|e2e|types|docs|scripts)\//;
  const hasTwin = (path: string): boolean => existsSync(join(root, posix.dirname(path).replace('test', 'src')));
  const strays = tests.map(({ path }) => path).filter((path) => !own.test(path) && !hasTwin(path));
  t.same(strays, []);
});
