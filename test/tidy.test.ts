/**
 * Checks rules for the source code, among them the allowed imports of each layer and the maximum length of a file. It
 * reads the TypeScript files, not the build.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, posix, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';

const root = join(dirname(fileURLToPath(import.meta.url)), '..', '..');
const linesMax = 500;

/** What each layer may import, besides itself and `base`. */
const layers: Record<string, readonly string[]> = {
  base: [],
  runtime: [],
  batch: [],
  wire: ['runtime'],
  timer: ['runtime'],
  log: ['batch', 'runtime'],
  follow: ['runtime'],
  transport: ['wire', 'runtime', 'timer'],
  rpc: ['transport', 'wire', 'runtime', 'timer'],
  raft: ['batch', 'log', 'timer', 'runtime'],
  coordinator: ['batch', 'timer', 'runtime'],
  discovery: ['rpc', 'transport', 'wire', 'runtime', 'timer'],
  watch: ['discovery', 'rpc', 'transport', 'wire', 'runtime', 'timer'],
  client: ['batch', 'discovery', 'rpc', 'transport', 'watch', 'wire', 'runtime', 'timer'],
  nameserver: ['rpc', 'transport', 'wire', 'runtime', 'timer'],
  broker: [
    'coordinator',
    'raft',
    'log',
    'batch',
    'client',
    'discovery',
    'rpc',
    'transport',
    'wire',
    'runtime',
    'timer',
  ],
  scheduler: ['coordinator', 'discovery', 'client', 'batch', 'rpc', 'transport', 'wire', 'runtime', 'timer'],
  worker: ['follow', 'discovery', 'client', 'batch', 'rpc', 'transport', 'watch', 'wire', 'runtime', 'timer'],
  agent: ['follow', 'discovery', 'client', 'batch', 'rpc', 'transport', 'wire', 'runtime', 'timer'],
  kafka: ['broker', 'scheduler', 'coordinator', 'log', 'discovery', 'client', 'batch', 'rpc', 'wire', 'runtime'],
  console: [],
};

/** For each package: the layers that may import it. `cli` may import every package. */
const packages: Record<string, readonly string[]> = {
  protobufjs: ['wire'],
  'cron-parser': ['timer'],
  pino: [],
  'pino-pretty': [],
  commander: [],
  'prom-client': [],
  zod: [],
  yaml: [],
  picomatch: [],
  koffi: ['runtime'],
  '@platformatic': ['kafka'],
  '@opentelemetry': ['runtime'],
  preact: ['console'],
  'lossless-json': ['console'],
};

/** Modules of Node.js that other layers may import, because they only use pure functions from them. */
const nodeModules: Record<string, readonly string[]> = {
  base: ['node:crypto', 'node:util', 'node:zlib'],
};

/** True if the file may use clocks, files, sockets and the process directly. */
const isSeam = (path: string): boolean => path.startsWith('src/runtime/node/') || path.startsWith('src/cli/');

/** Globals that read a clock, wait, return random numbers, print, or belong to the process. */
const bannedGlobals =
  /(?<![.\w$'"#])(?:Date\.now|new Date\(|performance\.|setTimeout\(|setInterval\(|setImmediate\(|queueMicrotask\(|Math\.random|randomUUID|process\.(?!js)|console\.)/;

interface Source {
  readonly path: string;
  readonly text: string;
  /** Text without comments. */
  readonly code: string;
  readonly imports: readonly { readonly from: string; readonly typeOnly: boolean }[];
}

function walk(folder: string, into: string[] = []): string[] {
  for (const entry of readdirSync(join(root, folder), { withFileTypes: true })) {
    const path = posix.join(folder, entry.name);
    if (entry.isDirectory()) {
      if (entry.name !== 'generated' && entry.name !== 'node_modules') walk(path, into);
    } else if (/\.tsx?$/.test(entry.name)) into.push(path);
  }
  return into;
}

function withoutComments(text: string): string {
  return text
    .replace(/\/\*[\s\S]*?\*\//g, (comment) => comment.replace(/[^\n]/g, ' '))
    .replace(/(^|\s)\/\/.*$/gm, '$1');
}

function load(path: string): Source {
  const text = readFileSync(join(root, path), 'utf8');
  const code = withoutComments(text);
  const imports: { from: string; typeOnly: boolean }[] = [];
  for (const match of code.matchAll(/^\s*(?:import|export)\s+(type\s+)?(?:[^'";]*?\sfrom\s+)?['"]([^'"]+)['"]/gm)) {
    imports.push({ from: match[2]!, typeOnly: match[1] !== undefined });
  }
  for (const match of code.matchAll(/\bimport\(\s*['"]([^'"]+)['"]\s*\)/g))
    imports.push({ from: match[1]!, typeOnly: false });
  return { path, text, code, imports };
}

const sources = walk('src').map(load);
const tests = walk('test').map(load);
const scripts = walk('scripts').map(load);
const layerOf = (path: string): string => path.split('/')[1]!;
const paths = new Set(sources.map(({ path }) => path));

/** The source file that an import means. */
function resolve(from: string, to: string): string {
  const path = posix.join(posix.dirname(from), to).replace(/\.js$/, '.ts');
  return paths.has(`${path}x`) ? `${path}x` : path;
}

t.test('each layer imports only what the tables in this file allow', (t) => {
  const wrong: string[] = [];
  for (const { path, imports } of sources) {
    const layer = layerOf(path);
    if (layer === 'cli') continue;
    const allowed = layers[layer];
    if (allowed === undefined) {
      wrong.push(`${path}: ${layer} is not in the table of layers`);
      continue;
    }
    for (const { from } of imports) {
      if (from.startsWith('.')) {
        const target = layerOf(resolve(path, from));
        if (target !== layer && target !== 'base' && !allowed.includes(target)) wrong.push(`${path} imports ${target}`);
      } else if (from.startsWith('node:')) {
        if (!isSeam(path) && !(nodeModules[layer] ?? []).includes(from)) wrong.push(`${path} imports ${from}`);
      } else {
        const name = from.split('/')[0]!;
        if (!(packages[name] ?? []).includes(layer)) wrong.push(`${path} imports the package ${from}`);
      }
    }
  }
  t.same(wrong, []);
  t.end();
});

t.test(
  'only src/runtime/node, src/cli and src/console use clocks, timers, random numbers, the process and the console',
  (t) => {
    const wrong: string[] = [];
    for (const { path, code } of sources) {
      // The console runs in a browser, so its tests need no simulated clock.
      if (isSeam(path) || path.startsWith('src/console/')) continue;
      code.split('\n').forEach((line, i) => {
        if (bannedGlobals.test(line)) wrong.push(`${path}:${i + 1}: ${line.trim()}`);
      });
    }
    t.same(wrong, []);
    t.end();
  },
);

t.test('imports form no cycle', (t) => {
  const graph = new Map(
    sources.map(({ path, imports }) => [
      path,
      imports.filter(({ from, typeOnly }) => from.startsWith('.') && !typeOnly).map(({ from }) => resolve(path, from)),
    ]),
  );
  const state = new Map<string, 'open' | 'done'>();
  const cycles: string[] = [];
  const visit = (path: string, trail: readonly string[]): void => {
    if (state.get(path) === 'done') return;
    if (state.get(path) === 'open') {
      cycles.push([...trail.slice(trail.indexOf(path)), path].join(' -> '));
      return;
    }
    state.set(path, 'open');
    for (const next of graph.get(path) ?? []) visit(next, [...trail, path]);
    state.set(path, 'done');
  };
  for (const path of graph.keys()) visit(path, []);
  t.same(cycles, []);
  t.end();
});

t.test(`no file has more than ${linesMax} lines, or a name like utils.ts or index.ts`, (t) => {
  const wrong: string[] = [];
  for (const { path, text } of [...sources, ...tests, ...scripts]) {
    const lines = text.split('\n').length;
    if (lines > linesMax) wrong.push(`${path}: ${lines} lines`);
    if (/\/(?:utils?|helpers?|types|common|misc|index)\.ts$/.test(path)) wrong.push(`${path}: its name is too general`);
  }
  t.same(wrong, []);
  t.end();
});

t.test('no test is skipped or sleeps, and no file contains a TODO', (t) => {
  const wrong: string[] = [];
  for (const { path, code } of tests) {
    if (path === 'test/tidy.test.ts') continue;
    code.split('\n').forEach((line, i) => {
      if (/\.(?:skip|todo|only)\(|\b(?:skip|todo|only): *true|c8 ignore|istanbul ignore/.test(line)) {
        wrong.push(`${path}:${i + 1}: ${line.trim()}`);
      }
      if (/\bsleep\(|setTimeout\((?:resolve|r|res|done)\b/.test(line))
        wrong.push(`${path}:${i + 1}: sleeps: ${line.trim()}`);
    });
  }
  for (const { path, text } of [...sources, ...tests, ...scripts]) {
    if (path === 'test/tidy.test.ts') continue;
    text.split('\n').forEach((line, i) => {
      if (/\bTODO\b|\bFIXME\b|\bXXX\b|@ts-ignore|@ts-nocheck/.test(line))
        wrong.push(`${path}:${i + 1}: ${line.trim()}`);
    });
  }
  t.same(wrong, []);
  t.end();
});

t.test('every test is in a folder with the name of the layer that it tests', (t) => {
  const folders = new Set([
    'support',
    'conformance',
    'golden',
    'sim',
    'e2e',
    'types',
    ...sources.map(({ path }) => layerOf(path)),
  ]);
  const wrong = tests
    .map(({ path }) => relative('test', path))
    .filter((path) => path.includes('/') && !folders.has(path.split('/')[0]!) && !path.startsWith('scripts/'));
  t.same(wrong, []);
  t.end();
});
