'use strict';
/**
 * Runs the tests, which are written with tap.
 *   npm test                              the quick suite: all *.test.ts except *.long.test.ts, with fewer random cases
 *   npm test -- test/base test/x.test.ts  these folders and files
 *   npm run test:long                     all *.long.test.ts: those that take long, or need other programs than Node.js
 *   npm test -- --all                     both kinds of files, with all random cases
 * Options: --grep REGEXP runs only the top-level tests with a matching name, --verbose prints every assertion, and
 * --jobs N limits the number of processes. --save-times writes the time of each file to test/times.json. On Linux,
 * --as-macos imitates macOS.
 *
 * tap's own command starts a process for each file, and loads hooks into every process that a test starts. Both take
 * longer than most of the tests. Here related files share a process.
 */
const { spawn } = require('node:child_process');
const { once } = require('node:events');
const {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} = require('node:fs');
const { availableParallelism, tmpdir } = require('node:os');
const { dirname, join, relative, resolve, sep } = require('node:path');
const { pathToFileURL } = require('node:url');
const { inspect, parseArgs } = require('node:util');
const { Parser } = require('tap-parser');
const { keepCoresBusy } = require('./test-jobs.cjs');

const root = join(__dirname, '..');
/** For each file. */
const TIMEOUT_SECONDS = 2_100;
/** The seconds that each file took. It lacks new files, and the quick ones below a second. */
const TIMES = join(root, 'test', 'times.json');
const SLOWEST_SHOWN = 10;
/**
 * Tests make much short-lived garbage, and keep all cores busy. So collect less often, and without helper threads. By
 * default, their buffers alone cause a full collection after each 64 MB. Most of their code doesn't run long enough to
 * repay the time that V8 takes for inlining.
 */
const V8_FLAGS = [
  '--min-semi-space-size=32',
  '--max-semi-space-size=32',
  '--no-parallel-scavenge',
  '--initial-old-space-size=512',
  '--heap-growing-percent=200',
  '--external-memory-accounted-in-global-limit',
  '--external-memory-max-growing-factor=3',
  '--no-memory-reducer',
  '--no-turbo-inlining',
];
/** The quick files of each row's folders share a process, because they run much of the same code. */
const RELATED = [
  ['model', 'roles/scheduler', 'timer'],
  ['link', 'roles/broker', 'storage'],
  ['admin', 'gateway', 'processors', 'programs', 'text'],
  ['client', 'server', 'sim', 'worker'],
  ['discovery', 'net', 'roles/nameserver'],
  ['base', 'follow', 'runtime'],
].map((row) => row.map((folder) => `test/${folder}`));

const isLong = (file) => file.endsWith('.long.test.ts');
/** npm runs scripts in the repository's root, but a path is relative to the folder in which it was typed. */
const typedPath = (given) => resolve(process.env.INIT_CWD ?? '.', given);

/** The test files at a path, relative to the repository. They are listed from test/, so a deleted test never runs. */
function testFiles(given, { long, all }) {
  const path = typedPath(given);
  const status = statSync(path, { throwIfNoEntry: false });
  if (status === undefined) throw new Error(`${given} does not exist: name a folder or a *.test.ts file in test/`);
  const paths = status.isFile() ? [path] : readdirSync(path, { recursive: true }).map((name) => join(path, name));
  const files = paths
    .map((each) => relative(root, each).replaceAll(sep, '/'))
    .filter((file) => /^test\/.*\.test\.ts$/.test(file));
  const chosen = files.filter((file) => all || status.isFile() || isLong(file) === long);
  if (chosen.length > 0) return chosen.sort();
  if (files.length > 0) throw new Error(`the tests in ${given} belong to "npm ${long ? 'test' : 'run test:long'}"`);
  throw new Error(`${given} has no tests: name a folder or a *.test.ts file in test/`);
}

/**
 * The long files of test/e2e/, which wait for programs, get a process each, and so does each *.alone.long.test.ts. The
 * others share one for each test/FOLDER, because loading and optimizing taskd's code takes seconds. Two folders are
 * divided further: roles/ would take too long, and in worker/ several files register a tracer for the whole process.
 */
function groupOf(file) {
  if (file.startsWith('test/e2e/') && isLong(file)) return file;
  if (file.endsWith('.alone.long.test.ts')) return file;
  const depth = /^test\/(roles|worker)\//.test(file) ? 3 : 2;
  return dirname(file).split('/', depth).join('/');
}

const savedTimes = () => JSON.parse(readFileSync(TIMES, 'utf8'));

function saveTimes(measured) {
  const kept = Object.entries({ ...savedTimes(), ...Object.fromEntries(measured) })
    .filter(([file, seconds]) => (seconds >= 1 || isLong(file)) && existsSync(join(root, file)))
    .map(([file, seconds]) => [file, Math.round(seconds)]);
  writeFileSync(TIMES, `${JSON.stringify(Object.fromEntries(kept.sort()), null, 2)}\n`);
}

/**
 * Divides the files among processes, and returns pairs of a name and files. The slowest come first, so that all cores are
 * busy until the end. Long and quick files never share a process, so a file has the same neighbours with every command.
 */
function groups(files) {
  const byKey = new Map();
  for (const file of files) {
    const group = groupOf(file);
    const key = isLong(file) ? `long ${group}` : (RELATED.find((row) => row.includes(group)) ?? group);
    byKey.set(key, [...(byKey.get(key) ?? []), file]);
  }
  const times = savedTimes();
  const seconds = (members) => members.reduce((sum, file) => sum + (times[file] ?? (isLong(file) ? 20 : 0.3)), 0);
  return [...byKey.values()]
    .sort((a, b) => seconds(b) - seconds(a))
    .map((members) => [members.length === 1 ? members[0] : [...new Set(members.map(groupOf))].join(' '), members]);
}

/** The details that tap gives with a failure. */
function explanation({ at, ...details }) {
  const lines = at?.fileName ? [`at ${at.fileName}:${at.lineNumber}`] : [];
  for (const [name, value] of Object.entries(details)) {
    const text = typeof value === 'string' ? value.trimEnd() : inspect(value, { depth: 6 });
    lines.push(
      ...(text.includes('\n') ? [`${name}:`, ...text.replace(/^/gm, '  ').split('\n')] : [`${name}: ${text}`]),
    );
  }
  return lines.map((line) => `    ${line}\n`).join('');
}

/** Runs files in one process, and prints a line for it, followed by its failures. Returns its counts, times and outcomes. */
async function runGroup(name, files, { all, grep, verbose, isOnly }) {
  const started = performance.now();
  const built = files.map((file) => join(root, 'build', file.replace(/ts$/, 'js')));
  const child = spawn(process.execPath, [...V8_FLAGS, join(__dirname, 'test-process.cjs'), ...built], {
    cwd: root,
    env: {
      TAP_TIMEOUT: String(TIMEOUT_SECONDS),
      ...process.env,
      TEST_CASES: all || isLong(files[0]) ? 'all' : 'few',
      ...(grep && { TAP_GREP: grep }),
    },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  // tap's timeout can't end a test that blocks its event loop.
  const killer = setTimeout(() => child.kill('SIGKILL'), (TIMEOUT_SECONDS + 30) * 1000);
  const counts = { passed: 0, failed: 0, skipped: 0 };
  const times = [];
  const outcomes = files.map(() => ({ ran: 0, skipped: 0 }));
  const current = () => outcomes[times.length] ?? outcomes.at(-1);
  let report = '';
  let stderr = '';
  const parser = new Parser();
  parser.on('pass', () => {
    counts.passed++;
    current().ran++;
  });
  parser.on('skip', ({ fullname, skip }) => {
    if (String(skip).startsWith('filter')) return;
    counts.skipped++;
    current().skipped++;
    report += `  skipped: ${fullname}: ${skip}\n`;
  });
  parser.on('fail', (result) => {
    counts.failed++;
    current().ran++;
    if (!verbose) report += `  not ok: ${result.fullname}\n${explanation(result.diag ?? {})}`;
  });
  parser.on('comment', (line) => {
    const ms = /^# file took (\d+) ms/.exec(line)?.[1];
    if (ms === undefined) return;
    times.push([files[times.length], ms / 1000]);
    killer.refresh();
  });
  parser.on(verbose ? 'line' : 'extra', (line) => (report += line));
  child.stdout.pipe(parser);
  child.stderr.setEncoding('utf8').on('data', (text) => (stderr += text));

  const [code, signal] = await once(child, 'close');
  clearTimeout(killer);
  if (counts.failed === 0 && (code !== 0 || !parser.ok || parser.count === 0)) {
    counts.failed++;
    report += `  not ok: the process ended with ${signal ?? `exit code ${code}`} after ${parser.count} tests\n`;
  }
  const seconds = ((performance.now() - started) / 1000).toFixed(1);
  const line = `${counts.failed > 0 ? 'FAIL' : 'ok  '} ${name} (${counts.passed} passed, ${seconds} s)`;
  // Many passing tests provoke warnings.
  process.stdout.write(`${line}\n${report}${counts.failed > 0 || verbose || isOnly ? stderr : ''}`);
  return { ...counts, times, outcomes };
}

function printSlowest(times) {
  const slowest = times.toSorted((a, b) => b[1] - a[1]).slice(0, SLOWEST_SHOWN);
  const lines = slowest.map(([file, seconds]) => `${seconds.toFixed(1).padStart(7)} s  ${file}\n`);
  process.stdout.write(`\nThe slowest files:\n${lines.join('')}`);
}

function printSkippedFiles(outcomes) {
  const files = outcomes.filter(({ skipped }) => skipped > 0);
  if (files.length === 0) return;
  const whole = files.filter(({ ran }) => ran === 0).length;
  process.stdout.write(`\nSkipped files: ${whole} wholly and ${files.length - whole} partly, of ${outcomes.length}\n`);
}

/** Changes the environment, so that the processes that tests start inherit the imitation too. */
function imitateMacos() {
  if (process.platform !== 'linux') throw new Error('the imitation of macOS needs Linux: leave out --as-macos');
  // The temporary folder of macOS has a path of 48 characters, which leads through a symbolic link.
  const folder = mkdtempSync(join(tmpdir(), 'taskd-macos-'));
  process.on('exit', () => rmSync(folder, { recursive: true, force: true }));
  const link = join(folder, 'T').padEnd(48, 'T');
  mkdirSync(join(folder, 'private'));
  symlinkSync('private', link);
  const imitation = pathToFileURL(join(root, 'build/test/support/other-system.js'));
  const NODE_OPTIONS = `${process.env.NODE_OPTIONS ?? ''} --import=${imitation}`;
  Object.assign(process.env, { IMITATED_SYSTEM: 'darwin', NODE_OPTIONS, TMPDIR: link });
}

/** Lets the processes of tests, and those that they start, compile each module only once between them. */
function shareCompiledCode() {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-test-code-'));
  process.on('exit', () => rmSync(folder, { recursive: true, force: true }));
  process.env.NODE_COMPILE_CACHE ??= folder;
}

async function main() {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      long: { type: 'boolean', default: false },
      all: { type: 'boolean' },
      'save-times': { type: 'boolean' },
      'as-macos': { type: 'boolean' },
      grep: { type: 'string' },
      verbose: { type: 'boolean' },
      jobs: { type: 'string', default: String(3 * availableParallelism() + 1) },
    },
  });
  if (!/^[1-9]\d*$/.test(values.jobs)) throw new Error(`--jobs is "${values.jobs}": give a number of 1 or more`);
  if (values.grep && values['save-times']) throw new Error('--save-times needs whole files: leave out --grep');
  const paths = positionals.length > 0 ? positionals : [join(root, 'test')];
  const queue = groups([...new Set(paths.flatMap((path) => testFiles(path, values)))]);

  // Cached code would make coverage less exact.
  if (queue.length > 1 && !process.env.NODE_V8_COVERAGE) shareCompiledCode();
  if (values['as-macos']) imitateMacos();
  const options = { ...values, isOnly: queue.length === 1 };
  const results = [];
  await keepCoresBusy(queue, Number(values.jobs), async ([name, files]) => {
    results.push({ name, ...(await runGroup(name, files, options)) });
  });

  const times = results.flatMap((result) => result.times);
  if (times.length > 1) printSlowest(times);
  if (values['save-times']) saveTimes(times);
  printSkippedFiles(results.flatMap((result) => result.outcomes));

  const total = (count) => results.reduce((sum, result) => sum + result[count], 0);
  const failed = results.filter((result) => result.failed > 0).map(({ name }) => name);
  const command = values.all ? 'test -- --all' : values.long ? 'run test:long --' : 'test --';
  const repeated = [...(values['as-macos'] ? ['--as-macos'] : []), ...failed];
  if (failed.length > 0) process.stdout.write(`\nTo repeat the failures: npm ${command} ${repeated.join(' ')}\n`);
  const skipped = total('skipped') > 0 ? `, ${total('skipped')} skipped` : '';
  process.stdout.write(`\n${total('passed')} passed, ${total('failed')} failed${skipped}\n`);
  if (failed.length > 0 || total('passed') + total('skipped') === 0) process.exitCode = 1;
}

main().catch((error) => {
  process.stderr.write(`taskd: ${error.message}\n`);
  process.exitCode = 2;
});
