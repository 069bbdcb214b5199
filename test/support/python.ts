/** Runs the Python examples. TASKD_TEST_PYTHON names another interpreter than `python3`. */
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { packageFolder, python, withPackage } from '../../scripts/cache/python.js';
import { root } from '../../scripts/support/programs.js';
import { needs } from './needs.js';
import type { Test } from './tap.js';

/** The folder with the Python files. */
export const pythonFolder: string = join(root, 'examples', 'prices');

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
  needs('Python 3.15 or later', 'python3', [python, '-c', 'import ssl, sys; sys.exit(sys.version_info < (3, 15))']);
}

/** Returns the interpreter of a virtual environment in which clients/python and `requirements` are installed. */
export function installPackage(requirements: readonly string[] = []): Promise<string> {
  needsPython();
  needs("Python's module venv", 'python3-venv', [python, '-c', 'import ensurepip']);
  return withPackage(python, requirements);
}

interface PytestOptions {
  /** A file in clients/python. */
  readonly requirements: string;
  readonly argv: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
}

/** Runs pytest on the installed package. Each of its tests is an assertion. */
export async function pytest(t: Test, { requirements, argv, environment }: PytestOptions): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-pytest-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const installed = await installPackage([requirements]);
  const flags = ['-q', '-rpfE', '--tb=short', '-p', 'no:cacheprovider', '--basetemp', join(folder, 'tmp')];
  const env = { PATH: `${process.env['PATH']}:/usr/sbin:/sbin`, ...environment };
  const { error, out } = await new Promise<{ error: unknown; out: string }>((resolve) => {
    // End before the runner's limit for the file. At SIGINT, pytest stops its servers and reports its failures.
    const timeout =
      Math.max(1, Number(process.env['TAP_TIMEOUT'] ?? 2_100) - 30 - Math.round(process.uptime())) * 1_000;
    const options = { cwd: packageFolder, env, timeout, killSignal: 'SIGINT' as const, maxBuffer: 64 << 20 };
    execFile(installed, ['-m', 'pytest', ...flags, ...argv], options, (error, out, err) => {
      resolve({ error, out: out + err });
    });
  });
  for (const [, name] of out.matchAll(/^PASSED (.*)/gm)) t.pass(name!);
  t.equal(error, null, out.replace(/^PASSED .*\n/gm, ''));
  if (argv.includes('--replays')) t.ok(/^PASSED .*\[replayed/m.test(out), 'some tests were repeated with replays');
}

/** The Python examples of docs/install.md: a worker, and a client. */
export function guideExamples(): string[] {
  const page = readFileSync(join(root, 'docs', 'install.md'), 'utf8');
  return [...page.matchAll(/^```python\n(.*?)^```/gms)].map(([, code]) => code!);
}
