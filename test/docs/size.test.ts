/** Keeps the hand-written manual short enough to read. */

import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../scripts/programs.js';
import t from '../support/tap.js';

const bytesMax = 250_000;

t.test('the manual, without the reference and the internals, stays within its size', async (t) => {
  const docs = join(root, 'docs');
  const bytes = readdirSync(docs, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.md') && !/^(reference|internals)[\\/]/.test(path))
    .reduce((sum, path) => sum + statSync(join(docs, path)).size, 0);
  t.ok(bytes <= bytesMax, `the pages have ${bytes} of at most ${bytesMax} bytes`, {
    remedy: 'merge or shorten pages, and put the exact rule of an option into its doc comment or help text',
  });
});
