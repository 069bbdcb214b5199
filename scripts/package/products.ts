/** How each file of a release is built and checked. */
import {
  copyFileSync,
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { freePort, root, startTaskd, type Taskd } from '../programs.js';
import { writeClientPackage } from './client-package.js';
import { run } from './tools.js';

export interface Product {
  /** Writes one file into `out`. Both folders are empty. */
  build(out: string, work: string): Promise<unknown>;
  /** Installs `file` in the empty folder `project`, and uses it. Returns what it has seen, or throws. */
  check(file: string, project: string): Promise<string>;
}

const clientPackagesMax = 4;
const clientBytesMax = 12_000_000;
const installOptions = ['--prefer-offline', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error'];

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
  mkdirSync(join(project, 'node_modules', '@types'), { recursive: true });
  for (const name of ['@types/node', 'zod']) {
    symlinkSync(join(root, 'node_modules', name), join(project, 'node_modules', name));
  }
  const options = ['--strict', '--module', 'nodenext', '--target', 'es2022', '--types', 'node'];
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
    const { packages } = JSON.parse(readFileSync(join(modules, '.package-lock.json'), 'utf8')) as { packages: object };
    const count = Object.keys(packages).length;
    const bytes = diskBytes(modules);
    const size = `${count} packages, ${(bytes / 1e6).toFixed(1)} MB`;
    if (count > clientPackagesMax || bytes > clientBytesMax) {
      const limit = `at most ${clientPackagesMax} packages and ${clientBytesMax / 1e6} MB are allowed`;
      throw new Error(`it installs ${size}, but ${limit}: look for new imports and dependencies`);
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
  await run(folder, 'python3', '-m', 'venv', 'venv');
  return join(folder, 'venv', 'bin', 'python');
}

export const wheel: Product = {
  async build(out, work) {
    for (const name of ['pyproject.toml', 'README.md', 'src']) {
      cpSync(join(root, 'clients', 'python', name), join(work, name), { recursive: true });
    }
    copyFileSync(join(root, 'LICENSE'), join(work, 'LICENSE'));
    await run(work, await newPython(work), '-m', 'pip', 'wheel', '--no-deps', '--wheel-dir', out, '.');
  },
  async check(file, project) {
    const python = await newPython(project);
    await run(project, python, '-m', 'pip', 'install', '--no-compile', file);
    copyScript(project, 'first_job.py');
    return runScripts(project, python, ['first_job.py'], ({ ready }) => String(ready['admin']));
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
