'use strict';
const { existsSync, readFileSync, rmSync, writeFileSync } = require('node:fs');
const { basename, join } = require('node:path');
const { buildSync } = require('esbuild');

/**
 * Bundles the console from `source` into build/console. The names of the files contain a hash of their content, so that
 * browsers can keep them. `page.html` names the sources, and gets the names of the built files.
 */
function buildConsole(source) {
  const built = join('build', 'console');
  rmSync(built, { recursive: true, force: true });
  const { metafile } = buildSync({
    absWorkingDir: process.cwd(),
    entryPoints: ['main.tsx', 'style.css', 'icon.svg'].map((name) => join(source, name)),
    entryNames: '[name]-[hash]',
    outdir: built,
    loader: { '.svg': 'copy' },
    tsconfig: join(source, 'tsconfig.json'),
    target: ['chrome123', 'firefox128', 'safari17.5'],
    format: 'esm',
    bundle: true,
    minify: true,
    metafile: true,
    logLevel: 'warning',
  });
  let page = readFileSync(join(source, 'page.html'), 'utf8');
  for (const [path, { entryPoint, inputs }] of Object.entries(metafile.outputs)) {
    const name = basename(entryPoint ?? Object.keys(inputs)[0]);
    page = page.replace(`"${name}"`, `"console/${basename(path)}"`);
  }
  writeFileSync(join(built, 'page.html'), page);
  // The bundle contains these packages.
  for (const name of ['preact', 'cronstrue', 'lossless-json', 'uplot']) {
    const folder = join('node_modules', name);
    const license = ['LICENSE', 'LICENSE.md'].map((file) => join(folder, file)).find((path) => existsSync(path));
    writeFileSync(join(built, `${name}.LICENSE.txt`), readFileSync(license));
  }
}

module.exports = { buildConsole };
