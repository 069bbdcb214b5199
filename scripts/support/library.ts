/** The client and the worker of a built tree, which may be a clone of a release. */
import { createRequire } from 'node:module';
import { join } from 'node:path';

export type Library = typeof import('../../src/client/client.js') & typeof import('../../src/worker/worker.js');

export function libraryOf(tree: string): Library {
  const require = createRequire(join(tree, 'package.json'));
  return { ...require('taskd/client'), ...require('taskd/worker') };
}
