/** How each file of a release is built and checked. */
import { copyFileSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { cp } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { freePort, root, startTaskd, type Taskd, whenReady } from '../support/programs.js';
import { writeClientPackage } from './client-package.js';
import { writeServerWheel } from './server-wheel.js';
import { installOptions, launch, run } from './tools.js';

export interface Product {
  /** Writes one file into `out`. Both folders are empty. */
  build(out: string, work: string): Promise<unknown>;
  /** Installs `file` in the empty folder `project`, and uses it. Returns what it has seen, or throws. */
  check(file: string, project: string): Promise<string>;
}

const isWindows = process.platform === 'win32';
const clientBytesMax = 7_000_000;

function npmPack(folder: string, out: string): Promise<string> {
  return run(folder, 'npm', 'pack', '--ignore-scripts', '--loglevel=error', '--pack-destination', out);
}

/** Copies a script of this folder into `project`. */
function copyScript(project: string, script: string, name: string = script): void {
  copyFileSync(join(root, 'scripts', 'package', script), join(project, name));
}

/** Runs scripts in `project`, and gives them the address of a new server. */
async function runScripts(
  project: string,
  command: string,
  scripts: readonly string[],
  address: (server: Taskd) => string,
): Promise<string> {
  const ports = ['--port', '0', '--admin-port', String(await freePort())];
  const server = await startTaskd(['standalone', '--data', join(project, 'data'), ...ports]);
  try {
    const seen: string[] = [];
    for (const script of scripts) seen.push((await run(project, command, script, address(server))).trim());
    return seen.join('; ');
  } finally {
    await server.program.stop('SIGKILL');
  }
}

/** Compiles an `.mts` file in `project`, with this repository's TypeScript, zod and types of Node.js. */
async function compile(project: string, file: string): Promise<void> {
  // A link would need special rights on Windows.
  await cp(join(root, 'node_modules', 'zod'), join(project, 'node_modules', 'zod'), { recursive: true });
  const types = ['--typeRoots', join(root, 'node_modules', '@types'), '--types', 'node'];
  const options = ['--strict', '--module', 'nodenext', '--target', 'es2025', ...types];
  await run(project, process.execPath, join(root, 'node_modules/typescript/bin/tsc'), ...options, file);
}

export const taskd: Product = {
  build: (out) => npmPack(root, out),
  async check(file, project) {
    await run(project, process.execPath, join(root, 'build/scripts/try-install.js'), file, ...installOptions);
    return 'ran the first job on its own server';
  },
};

/** The space that `folder` takes on a disk with blocks of 4 KiB. */
function diskBytes(folder: string): number {
  const sizes = readdirSync(folder, { recursive: true, encoding: 'utf8' }).map(
    (name) => statSync(join(folder, name)).size,
  );
  return sizes.reduce((sum, size) => sum + Math.ceil(size / 4_096) * 4_096, 0);
}

export const client: Product = {
  build(out, work) {
    writeClientPackage(work);
    return npmPack(work, out);
  },
  async check(file, project) {
    writeFileSync(join(project, 'package.json'), '{ "private": true }\n');
    await run(project, 'npm', 'install', ...installOptions, file);
    const modules = join(project, 'node_modules');
    const bytes = diskBytes(modules);
    const size = `${(bytes / 1e6).toFixed(1)} MB`;
    if (bytes > clientBytesMax) {
      const limit = `at most ${clientBytesMax / 1e6} MB are allowed`;
      throw new Error(`it installs ${size}, but ${limit}: look for new imports`);
    }
    copyScript(project, 'first-job.mjs');
    copyScript(project, 'typed-tasks.mjs', 'typed-tasks.mts');
    await compile(project, 'typed-tasks.mts');
    const scripts = ['first-job.mjs', 'typed-tasks.mjs'];
    return `${size}; ${await runScripts(project, process.execPath, scripts, ({ listen }) => listen)}`;
  },
};

/** Creates a virtual environment in `folder`, and returns its interpreter. */
async function newPython(folder: string): Promise<string> {
  await run(folder, isWindows ? 'python' : 'python3', '-m', 'venv', 'venv');
  return join(folder, 'venv', isWindows ? 'Scripts/python.exe' : 'bin/python');
}

function pipWheel(python: string, folder: string, out: string): Promise<string> {
  copyFileSync(join(root, 'LICENSE'), join(folder, 'LICENSE'));
  return run(folder, python, '-m', 'pip', 'wheel', '--no-deps', '--wheel-dir', out, '.');
}

async function buildClientWheel(python: string, work: string, out: string): Promise<string> {
  for (const name of ['pyproject.toml', 'README.md', 'src']) {
    await cp(join(root, 'clients', 'python', name), join(work, name), { recursive: true });
  }
  return pipWheel(python, work, out);
}

export const wheel: Product = {
  build: async (out, work) => buildClientWheel(await newPython(work), work, out),
  async check(file, project) {
    const python = await newPython(project);
    await run(project, python, '-m', 'pip', 'install', '--no-compile', file);
    copyScript(project, 'first_job.py');
    return runScripts(project, python, ['first_job.py'], ({ ready }) => String(ready['admin']));
  },
};

/** The code blocks of the installation page in one language. */
function examplesIn(language: string): string[] {
  const page = readFileSync(join(root, 'docs', 'install.md'), 'utf8');
  return [...page.matchAll(/^```(\w+)\n(.*?)^```/gms)]
    .filter((block) => block[1] === language)
    .map((block) => block[2]!);
}

/** Splits a command line that has no quotes, and expands `*.whl` as a shell in `cwd` would. */
function wordsOf(line: string, cwd: string): [command: string, ...args: string[]] {
  const [command, ...args] = line.split(' ');
  const filesIn = (folder: string): string[] => readdirSync(folder).map((name) => join(folder, name));
  return [command!, ...args.flatMap((word) => (basename(word) === '*.whl' ? filesIn(join(cwd, dirname(word))) : word))];
}

export const server: Product = {
  async build(out, work) {
    await writeServerWheel(work);
    await pipWheel(await newPython(work), work, out);
  },
  /** Follows the installation page, with only the new environment on the PATH. `project` stands in for the clone. */
  async check(file, project) {
    const python = await newPython(project);
    const packages = join(project, 'build', 'packages');
    await buildClientWheel(python, join(project, 'client'), join(packages, 'wheel'));
    await cp(file, join(packages, 'server', basename(file)));
    const [install, start] = examplesIn('sh')
      .find((block) => block.startsWith('pip'))!
      .replaceAll('/path/to/the/clone', '.')
      .split('\n');
    const [worker, submit] = examplesIn('python');
    writeFileSync(join(project, 'hello.py'), worker!);
    writeFileSync(join(project, 'main.py'), submit!);
    copyScript(project, 'from_pip.py');

    const port = await freePort();
    const variables = { PATH: dirname(python), TASKD_HTTP: `http://127.0.0.1:${port}`, PIP_COMPILE: 'false' };
    const place = { cwd: project, variables };
    const output = async (line: string): Promise<string> => (await run(place, ...wordsOf(line, project))).trim();

    await output(install!);
    const program = launch(place, ...wordsOf(`${start} --port 0 --admin-port ${port}`, project));
    const programs = [program];
    let serverPid: number | undefined;
    try {
      const { listen, ready } = await whenReady(program);
      serverPid = Number(ready['pid']);
      programs.push(launch(place, 'python', 'hello.py'));
      const greeting = await output('python main.py');
      if (greeting !== 'hello you') throw new Error(`the first job printed "${greeting}" instead of "hello you"`);
      const seen = await output(`python from_pip.py ${listen}`);
      // On Windows, SIGTERM kills at once.
      if (!isWindows) {
        const { code, signal } = await program.stop('SIGTERM');
        if (code !== 0) throw new Error(`after SIGTERM, the server ended with ${signal ?? code} instead of 0`);
      }
      return `${(statSync(file).size / 1e6).toFixed(1)} MB; ran the first job without Node.js; ${seen}`;
    } finally {
      // On Windows the server is a child of Python, and would outlive it.
      if (isWindows && serverPid !== undefined && program.isRunning) process.kill(serverPid);
      await Promise.all(programs.map((each) => each.stop('SIGKILL')));
    }
  },
};

/** The values for each kind of installation. */
const chartValues: Readonly<Record<string, readonly string[]>> = {
  'one server': [],
  'three replicas': ['replicas=3'],
  Kafka: ['replicas=2', 'kafka.url=kafka://kafka:9092/taskd'],
};

export const chart: Product = {
  build: (out, work) => run(work, 'helm', 'package', join(root, 'examples/deploy/chart'), '--destination', out),
  async check(file, project) {
    for (const [kind, values] of Object.entries(chartValues)) {
      const flags = values.flatMap((value) => ['--set', value]);
      await run(project, 'helm', 'lint', '--strict', file, ...flags);
      const manifests = await run(project, 'helm', 'template', 'taskd', file, ...flags);
      if (!/^kind: StatefulSet$/m.test(manifests)) throw new Error(`it renders no StatefulSet for ${kind}`);
    }
    return `linted and rendered for ${Object.keys(chartValues).join(', ')}; not installed in a cluster`;
  },
};

/** Builds and checks a product below `folder`. */
export async function make(product: Product, folder: string): Promise<{ file: string; seen: string }> {
  const [out, work, project] = [join(folder, 'out'), join(folder, 'work'), join(folder, 'project')];
  for (const each of [out, work, project]) mkdirSync(each);
  await product.build(out, work);
  const file = join(out, readdirSync(out)[0]!);
  return { file, seen: await product.check(file, project) };
}
