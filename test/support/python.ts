/** Runs the Python examples. TASKD_TEST_PYTHON names another interpreter than `python3`. */
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { root } from '../../scripts/programs.js';
import { needs } from './needs.js';
import type { Test } from './tap.js';

const run = promisify(execFile);
const packageFolder = join(root, 'clients', 'python');

/** The folder with the Python files. */
export const pythonFolder: string = join(root, 'examples', 'prices');
export const python: string = process.env['TASKD_TEST_PYTHON'] ?? 'python3';

export interface Ran {
  /** -1 if the program was killed or could not start. */
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

/** Runs Python in the folder of the examples until it ends. */
export function runPython(argv: readonly string[], environment: Readonly<Record<string, string>>): Promise<Ran> {
  return new Promise((resolve) => {
    const env = { ...process.env, PYTHONDONTWRITEBYTECODE: '1', ...environment };
    execFile(python, argv, { env, cwd: pythonFolder, timeout: 60_000 }, (error, out, err) => {
      const code = error === null ? 0 : typeof error.code === 'number' ? error.code : -1;
      resolve({ code, out, err });
    });
  });
}

export function needsPython(): void {
  needs('Python 3.10 or later', 'python3', [python, '-c', 'import ssl, sys; sys.exit(sys.version_info < (3, 10))']);
}

/** Installs clients/python into a new virtual environment in `folder`, and returns its interpreter. */
export async function installPackage(folder: string): Promise<string> {
  needsPython();
  needs("Python's module venv", 'python3-venv', [python, '-c', 'import ensurepip']);
  await run(python, ['-m', 'venv', folder]);
  return pipInstall(folder, []);
}

async function pipInstall(folder: string, pipArguments: readonly string[]): Promise<string> {
  const installed = join(folder, 'bin', 'python');
  const install = ['-m', 'pip', 'install', '--disable-pip-version-check', '--no-compile', '.', ...pipArguments];
  await run(installed, install, { cwd: packageFolder, timeout: 180_000 });
  return installed;
}

interface PytestOptions {
  /** A package of conda-forge, such as `python=3.10`. Without a version, it is the newest. */
  readonly interpreter: string;
  /** A file in clients/python. */
  readonly requirements: string;
  readonly argv: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
}

/** Installs a Python with clients/python into a temporary folder, and runs pytest. Each of its tests is an assertion. */
export async function pytest(t: Test, { interpreter, requirements, argv, environment }: PytestOptions): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-pytest-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const prefix = join(folder, 'python');
  const create = ['create', '-y', '-q', '--no-pyc', '-p', prefix, '--override-channels', '-c', 'conda-forge'];
  await run('micromamba', [...create, interpreter, 'pip'], { timeout: 180_000 }).catch((cause: unknown) => {
    throw new Error(`this test needs micromamba, to install "${interpreter}" from conda-forge`, { cause });
  });
  const installed = await pipInstall(prefix, ['-r', requirements]);
  const flags = ['-q', '-rpfE', '--tb=short', '-p', 'no:cacheprovider', '--basetemp', join(folder, 'tmp')];
  const env = { PATH: `${process.env['PATH']}:/usr/sbin:/sbin`, ...environment };
  const { error, out } = await new Promise<{ error: unknown; out: string }>((resolve) => {
    // End before the runner's limit for the file. At SIGINT, pytest stops its servers and reports its failures.
    const timeout = Math.max(1, 520 - Math.round(process.uptime())) * 1_000;
    const options = { cwd: packageFolder, env, timeout, killSignal: 'SIGINT' as const, maxBuffer: 64 << 20 };
    execFile(installed, ['-m', 'pytest', ...flags, ...argv], options, (error, out, err) => {
      resolve({ error, out: out + err });
    });
  });
  for (const [, name] of out.matchAll(/^PASSED (.*)/gm)) t.pass(name!);
  t.equal(error, null, out.replace(/^PASSED .*\n/gm, ''));
}

/** The Python examples of docs/guide/python.md: a worker, and a client. */
export function guideExamples(): string[] {
  const page = readFileSync(join(root, 'docs', 'guide', 'python.md'), 'utf8');
  return [...page.matchAll(/^```python\n(.*?)^```/gms)].map(([, code]) => code!);
}
