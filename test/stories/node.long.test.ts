import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import t from '../support/tap.js';
import { checkStories, type Host } from './check.js';
import { nodeKit } from './hosts/node-kit.js';
import { served } from './hosts/served.js';
import { everyThirdStory } from './table.js';

const worker = fileURLToPath(new URL('./hosts/node-worker.js', import.meta.url));
const node = (...argv: string[]) => served('native', [process.execPath, ...argv]);

t.jobs = 4;

t.test('Node.js kit', (t) => checkStories(t, 'Node.js kit', nodeKit));

t.test('Node.js inline', (t) => checkStories(t, 'Node.js inline', node(worker, 'inline')));

t.test('Node.js process', (t) => checkStories(t, 'Node.js process', node(worker, 'process')));

const minified: Host = async (plays, folder) => {
  const outfile = join(folder, 'worker.mjs');
  const js = "const require = (await import('node:module')).createRequire(import.meta.url);";
  await build({
    entryPoints: [worker],
    outfile,
    bundle: true,
    minify: true,
    platform: 'node',
    format: 'esm',
    banner: { js },
  });
  return node(outfile, 'inline')(plays, folder);
};

t.test('Node.js minified, with the library in the bundle', (t) =>
  checkStories(t, 'Node.js inline', minified, everyThirdStory),
);
