import { cpSync, existsSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { run } from '../package/tools.js';
import { cached } from './cached.js';

/** Returns the folder in the cache that has the dependencies of the pom.xml in `project`. */
export function mavenJars(project: string, ...properties: string[]): Promise<string> {
  const goal = ['-q', '-B', 'dependency:copy-dependencies', '-DincludeScope=runtime', ...properties];
  return cached('jars', [readFileSync(join(project, 'pom.xml'), 'utf8'), ...goal], (folder) =>
    run(project, 'mvn', ...goal, `-DoutputDirectory=${folder}`),
  );
}

/** Copies the dependencies to `project/jars`, unless that exists. */
export async function copyMavenJars(project: string): Promise<void> {
  const jars = join(project, 'jars');
  if (existsSync(jars)) return;
  const from = await mavenJars(project);
  const part = mkdtempSync(`${jars}.part`);
  cpSync(from, part, { recursive: true });
  if (existsSync(jars)) rmSync(part, { recursive: true });
  else renameSync(part, jars);
}
