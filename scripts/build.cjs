'use strict';
/**
 * Brings build/ up to date. Each step runs only if its inputs have changed. Types are checked by `npm run typecheck`.
 *   node scripts/build.cjs              builds everything
 *   node scripts/build.cjs --package    builds only what the package contains: no tests, scripts or benchmarks
 *   node scripts/build.cjs --prepare    the same for npm's `prepare` script, which must not start another installation
 *
 * This is the first script to run in a fresh clone, so it installs the dependencies, and loads none of them before that.
 */
const { spawnSync } = require('node:child_process');
const { createHash } = require('node:crypto');
const { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } = require('node:fs');
const { join } = require('node:path');

// All paths are relative to the repository and have forward slashes, which Windows accepts too.
process.chdir(join(__dirname, '..'));

/** Maps each step to a hash of the inputs that its output was built from. Each TypeScript file is a step. */
const STATE = 'build/state.json';
const GENERATED = 'src/net/wire/generated';
const METHODS = 'proto/methods.proto';
const CATALOGUE = 'src/model/setting-catalogue.ts';
const SETTING_TYPES = 'src/model/generated';
const RECORDS = 'src/roles/scheduler/core/replay/records';
const GROWTHS = 'src/model/generated';
const ANSWERS = 'src/model/answers';
const ANSWER_TYPES = 'src/model/generated/answers';
const CONSOLE = 'src/admin/console';

/** Runs a program, with all its output on stderr: stdout belongs to the command that needed the build. */
function run(command, args, options) {
  const { status, error } = spawnSync(command, args, { stdio: ['ignore', 2, 2], ...options });
  if (status !== 0) throw error ?? new Error(`"${[command, ...args].join(' ')}" failed`);
}

/** False after `npm install --omit=dev`. */
const hasCompiler = () => existsSync('node_modules/typescript');

function install() {
  const installed = statSync('node_modules/.package-lock.json', { throwIfNoEntry: false });
  if (hasCompiler() && installed?.mtimeMs >= statSync('package-lock.json').mtimeMs) return;
  // `npm ci` would delete node_modules first, where a few packages may be all that is missing.
  const command = installed === undefined ? 'npm ci' : 'npm install --no-save';
  process.stderr.write(`taskd: installing dependencies (${command})\n`);
  // On Windows npm is a batch file, which only a shell can start.
  run(`${command} --include=dev --ignore-scripts --no-dry-run --loglevel=error`, [], { shell: true });
}

function filesIn(folder) {
  return readdirSync(folder, { withFileTypes: true })
    .filter(({ name }) => !name.startsWith('.') && name !== 'node_modules' && name !== 'generated')
    .flatMap((entry) => (entry.isDirectory() ? filesIn(`${folder}/${entry.name}`) : `${folder}/${entry.name}`))
    .sort();
}

function hash(paths, seed = '') {
  const digest = createHash('sha256').update(seed);
  for (const path of paths) digest.update(path).update(readFileSync(path));
  return digest.digest('base64url');
}

class State {
  #hashes = {};

  constructor() {
    if (existsSync(STATE)) this.#hashes = JSON.parse(readFileSync(STATE, 'utf8'));
    else rmSync('build', { recursive: true, force: true });
    mkdirSync('build', { recursive: true });
  }

  get steps() {
    return Object.keys(this.#hashes);
  }

  /** Calls `make` with the steps whose hash has changed. If it fails or is interrupted, they run again next time. */
  async update(hashes, make) {
    const stale = Object.keys(hashes).filter((step) => this.#hashes[step] !== hashes[step]);
    if (stale.length === 0) return;
    this.#save(stale, () => null);
    await make(stale);
    this.#save(stale, (step) => hashes[step]);
  }

  forget(steps) {
    if (steps.length > 0) this.#save(steps, () => undefined);
  }

  #save(steps, hashOf) {
    for (const step of steps) this.#hashes[step] = hashOf(step);
    writeFileSync(STATE, JSON.stringify(this.#hashes));
  }
}

/**
 * Compiles each file by itself, without reading its imports. The options `verbatimModuleSyntax` and
 * `isolatedDeclarations` of tsconfig.json make the output the same as that of a full compilation.
 */
function compile(files) {
  process.stderr.write(`taskd: compiling ${files.length === 1 ? files[0] : `${files.length} files`}\n`);
  const project = {
    extends: '../tsconfig.json',
    compilerOptions: { noCheck: true, noResolve: true, types: [], declarationDir: 'types' },
    files: files.map((path) => `../${path}`),
    include: [],
  };
  writeFileSync('build/tsconfig.json', JSON.stringify(project));
  run(process.execPath, ['node_modules/typescript/bin/tsc', '--project', 'build']);
}

function removeOutput(source) {
  const stem = source.replace(/\.ts$/, '');
  for (const path of [`${stem}.js`, `${stem}.js.map`, `types/${stem}.d.ts`]) {
    rmSync(`build/${path}`, { force: true });
  }
}

async function build(folders) {
  const state = new State();

  const protos = filesIn('proto').filter((path) => path.endsWith('.proto') && path !== METHODS);
  const generator = ['scripts/build-steps/messages.cjs', 'node_modules/protobufjs-cli/package.json'];
  const messages = hash([...protos, ...generator], GENERATED);
  if (!existsSync(GENERATED)) state.forget(['messages', 'methods']);
  await state.update({ messages }, () => require('./build-steps/messages.cjs').buildMessages(protos, GENERATED));

  const methods = hash([METHODS, 'scripts/build-steps/methods.cjs'], messages);
  await state.update({ methods }, () => require('./build-steps/methods.cjs').buildMethods(METHODS, GENERATED));

  const settings = hash([CATALOGUE, 'scripts/build-steps/settings.cjs']);
  if (!existsSync(SETTING_TYPES)) state.forget(['settings']);
  await state.update({ settings }, () => require('./build-steps/settings.cjs').buildSettings(CATALOGUE, SETTING_TYPES));

  const declared = filesIn(ANSWERS);
  const answers = hash([...declared, 'scripts/build-steps/answers.cjs'], settings);
  if (!existsSync(ANSWER_TYPES)) state.forget(['answers']);
  await state.update({ answers }, () => require('./build-steps/answers.cjs').buildAnswers(declared, ANSWER_TYPES));

  const deleted = state.steps.filter((step) => step.endsWith('.ts') && !existsSync(step));
  deleted.forEach(removeOutput);
  state.forget(deleted);
  const compiler = hash(['tsconfig.json', 'node_modules/typescript/package.json']);
  const sources = folders
    .flatMap(filesIn)
    .filter((path) => /(?<!\.d)\.ts$/.test(path) && !path.startsWith(`${CONSOLE}/`));
  await state.update(Object.fromEntries(sources.map((path) => [path, hash([path], compiler)])), compile);

  const growths = hash([...filesIn(RECORDS), 'scripts/build-steps/growths.cjs']);
  if (!existsSync(`${GROWTHS}/growths.d.ts`)) state.forget(['growths']);
  await state.update({ growths }, () => require('./build-steps/growths.cjs').buildGrowths(RECORDS, GROWTHS));

  const bundles = hash(
    [...filesIn('src'), ...filesIn('scripts/build-steps'), 'package.json', 'package-lock.json'],
    methods + settings + compiler,
  );
  await state.update({ bundles }, async () => {
    const ifChanged = (names, make) => state.update({ watchdogMessages: hash([], messages + names) }, make);
    await require('./build-steps/watchdog.cjs').buildWatchdog(protos, ifChanged);
    require('./build-steps/console.cjs').buildConsole(CONSOLE);
    await require('./build-steps/bundle.cjs').buildBundle();
    require('./build-steps/publish-types.cjs').publishTypes();
  });
}

async function main(mode) {
  if (mode !== '--prepare') install();
  if (!hasCompiler()) process.stderr.write('taskd: not built, as the development dependencies are missing\n');
  else await build(mode === undefined ? ['src', 'test', 'scripts'] : ['src']);
}

main(process.argv[2]).catch((error) => {
  process.stderr.write(`taskd: the build failed: ${error.message}\n`);
  process.exitCode = 1;
});
