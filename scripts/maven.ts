import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';

/** Downloads the dependencies of the pom.xml in `folder` to `folder/jars`, unless that exists. */
export async function fetchMavenJars(folder: string, name: string): Promise<void> {
  const jars = join(folder, 'jars');
  if (existsSync(jars)) return;
  process.stderr.write(`taskd: fetching the jars of ${name} (mvn in ${folder})\n`);
  const part = mkdtempSync(`${jars}.part`);
  try {
    const goal = ['dependency:copy-dependencies', '-DincludeScope=runtime', `-DoutputDirectory=${part}`];
    await promisify(execFile)('mvn', ['-q', '-B', '-f', join(folder, 'pom.xml'), ...goal]).catch(
      (error: Error & { stdout?: string }) => {
        const reason = /\[ERROR\] .{0,200}/.exec(error.stdout ?? '')?.[0] ?? error.message;
        throw new Error(`${name}'s jars could not be downloaded from Maven Central: ${reason}`);
      },
    );
    if (!existsSync(jars)) renameSync(part, jars);
  } finally {
    rmSync(part, { recursive: true, force: true });
  }
}
