/** Runs the Python examples. TASKD_TEST_PYTHON names another interpreter than `python3`. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { root } from '../../scripts/programs.js';
import { needs } from './needs.js';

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
export async function installPackage(folder: string, ...pipArguments: string[]): Promise<string> {
  needsPython();
  needs("Python's module venv", 'python3-venv', [python, '-c', 'import ensurepip']);
  const run = promisify(execFile);
  await run(python, ['-m', 'venv', folder]);
  const installed = join(folder, 'bin', 'python');
  const install = [
    '-m',
    'pip',
    'install',
    '--disable-pip-version-check',
    '--no-compile',
    './clients/python',
    ...pipArguments,
  ];
  await run(installed, install, { cwd: root, timeout: 180_000 });
  return installed;
}

/** The Python examples of docs/guide/python.md: a worker, and a client. */
export function guideExamples(): string[] {
  const page = readFileSync(join(root, 'docs', 'guide', 'python.md'), 'utf8');
  return [...page.matchAll(/^```python\n(.*?)^```/gms)].map(([, code]) => code!);
}
