/** Installs real executors of XXL-JOB from their registries, once, into ~/.cache/taskd-tests. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { homedir } from 'node:os';
import { delimiter, join } from 'node:path';
import { promisify } from 'node:util';
import { root } from '../programs.js';

export interface ExecutorKind {
  readonly name: string;
  /** The command that starts it. */
  readonly command: readonly string[];
}

const cache = join(process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'), 'taskd-tests');
const sources = join(root, 'scripts', 'xxl');

export function installExecutors(): Promise<ExecutorKind[]> {
  return Promise.all([installSpring('2.4.1', '2.7.18'), installSpring('3.3.2', '3.5.8'), installPyxxl('0.4.8')]);
}

async function installSpring(version: string, bootVersion: string): Promise<ExecutorKind> {
  const [pom, source] = [join(sources, 'spring', 'pom.xml'), join(sources, 'spring', 'Executor.java')];
  const hash = createHash('sha256').update(readFileSync(pom)).update(readFileSync(source)).update(bootVersion);
  const folder = await cached(`xxl-job-${version}-${hash.digest('hex').slice(0, 8)}`, async (part) => {
    const versions = [`-Dxxl.version=${version}`, `-Dboot.version=${bootVersion}`];
    const goal = ['dependency:copy-dependencies', '-DincludeScope=runtime', `-DoutputDirectory=${part}`];
    await run('maven', ['mvn', '-q', '-B', '-f', pom, ...versions, ...goal]);
    const flags = ['-encoding', 'UTF-8', '-proc:none', '-cp', `${part}/*`, '-d', join(part, 'classes')];
    await run('default-jdk-headless', ['javac', ...flags, source]);
  });
  const quickStart = ['-XX:TieredStopAtLevel=1', '-Xshare:auto', '-XX:+UseSerialGC', '-Xmx256m'];
  const classPath = `${folder}/*${delimiter}${join(folder, 'classes')}`;
  return { name: `xxl-job-core-${version}`, command: ['java', ...quickStart, '-cp', classPath, 'Executor'] };
}

async function installPyxxl(version: string): Promise<ExecutorKind> {
  const name = `pyxxl-${version}`;
  const folder = await cached(name, async (part) => {
    await run('python3-venv', [process.env['TASKD_TEST_PYTHON'] ?? 'python3', '-m', 'venv', part]);
    await run('python3-venv', [join(part, 'bin', 'python'), '-m', 'pip', 'install', '-q', `pyxxl==${version}`]);
  });
  return { name, command: [join(folder, 'bin', 'python'), join(sources, 'executor.py')] };
}

/** Resolves with the path of the program. */
export async function installGoExecutor(): Promise<string> {
  const cwd = join(sources, 'go');
  const hash = createHash('sha256');
  for (const name of ['go.mod', 'main.go']) hash.update(readFileSync(join(cwd, name)));
  const folder = await cached(`xxl-go-${hash.digest('hex').slice(0, 8)}`, (part) =>
    run('golang-go', ['env', 'CGO_ENABLED=0', 'go', 'build', '-buildvcs=false', '-o', join(part, 'executor')], cwd),
  );
  return join(folder, 'executor');
}

/** Several tests may install at the same time, so each fills its own folder first. */
async function cached(name: string, fill: (part: string) => Promise<void>): Promise<string> {
  const folder = join(cache, name);
  if (existsSync(folder)) return folder;
  mkdirSync(cache, { recursive: true });
  const part = mkdtempSync(`${folder}.part`);
  try {
    await fill(part);
    if (!existsSync(folder)) renameSync(part, folder);
  } finally {
    rmSync(part, { recursive: true, force: true });
  }
  return folder;
}

async function run(debianPackage: string, [command, ...argv]: readonly string[], cwd?: string): Promise<void> {
  await promisify(execFile)(command!, argv, { cwd }).catch((error: Error & { stdout?: string }) => {
    const remedy = `it needs the Debian package ${debianPackage}, and access to Maven Central, PyPI and Go's module proxy`;
    throw new Error(`an executor could not be installed; ${remedy}: ${error.message}${error.stdout ?? ''}`);
  });
}
