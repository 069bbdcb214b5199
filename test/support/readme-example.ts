import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Program, root } from '../../scripts/support/programs.js';
import type { ServerOptions } from '../../src/embedded/embedded.js';
import type { Test } from './tap.js';

/** Starts the README's example in a project, with other options for its server. Resolves when its run has succeeded. */
export async function runReadmeExample(t: Test, project: string, options: ServerOptions): Promise<Program> {
  const script = join(project, 'app.mjs');
  const code = readFileSync(join(root, 'examples', 'app.mjs'), 'utf8');
  writeFileSync(script, code.replace(/(?<=startServer\().*(?=\))/, JSON.stringify(options)));
  const app = new Program('app.mjs', script, [], {});
  t.teardown(() => app.stop('SIGKILL'));
  const result = await app.waitFor('the run ended', (line) => (line.startsWith('taskd warning') ? undefined : line));
  t.equal(result, 'welcome, Ada');
  return app;
}
