/** Installs real executors of XXL-JOB from their registries into the cache. */
import { readFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { cached } from '../../cache/cached.js';
import { mavenJars } from '../../cache/maven.js';
import { identityOf, python } from '../../cache/python.js';
import { run } from '../../package/tools.js';
import { root } from '../../support/programs.js';

export interface ExecutorKind {
  readonly name: string;
  /** The command that starts it. */
  readonly command: readonly string[];
}

const sources = join(root, 'scripts', 'e2e', 'xxl');
const read = (path: string): string => readFileSync(join(sources, path), 'utf8');

export function installExecutors(): Promise<ExecutorKind[]> {
  return Promise.all([installSpring('2.4.1', '2.7.18'), installSpring('3.5.0', '4.2.1'), installPyxxl('0.4.8')]);
}

async function installSpring(version: string, bootVersion: string): Promise<ExecutorKind> {
  const jars = await mavenJars(join(sources, 'spring'), `-Dxxl.version=${version}`, `-Dboot.version=${bootVersion}`);
  const source = 'spring/Executor.java';
  const classes = await cached('xxl-spring', [jars, read(source)], (folder) =>
    run(sources, 'javac', '-encoding', 'UTF-8', '-proc:none', '-cp', `${jars}/*`, '-d', folder, source),
  );
  const quickStart = ['-XX:TieredStopAtLevel=1', '-Xshare:auto', '-XX:+UseSerialGC', '-Xmx256m'];
  const classPath = `${jars}/*${delimiter}${classes}`;
  return { name: `xxl-job-core-${version}`, command: ['java', ...quickStart, '-cp', classPath, 'Executor'] };
}

async function installPyxxl(version: string): Promise<ExecutorKind> {
  const folder = await cached('pyxxl', [version, await identityOf(python)], async (folder) => {
    await run(sources, python, '-m', 'venv', folder);
    await run(sources, join(folder, 'bin', 'python'), '-m', 'pip', 'install', '-q', `pyxxl==${version}`);
  });
  return { name: `pyxxl-${version}`, command: [join(folder, 'bin', 'python'), join(sources, 'executor.py')] };
}

/** Resolves with the path of the program. */
export async function installGoExecutor(): Promise<string> {
  const folder = await cached('xxl-go', [read('go/go.mod'), read('go/main.go')], (folder) =>
    run(join(sources, 'go'), 'env', 'CGO_ENABLED=0', 'go', 'build', '-buildvcs=false', '-o', join(folder, 'executor')),
  );
  return join(folder, 'executor');
}
