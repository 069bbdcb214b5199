'use strict';
const { readFileSync, rmSync } = require('node:fs');
const { relative, resolve, sep } = require('node:path');
const { build, transformSync } = require('esbuild');

/**
 * Bundles a program into build/NAME. Loading its hundreds of modules one by one would take longer than the rest of its
 * start. Other packages stay outside. The code is not minified, and a comment names the file of each part, so that a
 * stack trace can be read.
 */
async function buildProgram(name) {
  const outdir = resolve('build', name);
  rmSync(outdir, { recursive: true, force: true });
  // Modules find other files by `import.meta.url`, so it must still name the module in build/src.
  const keepUrls = ({ path }) => {
    const url = `new URL(${JSON.stringify(relative(outdir, path).replaceAll(sep, '/'))}, import.meta.url).href`;
    const text = readFileSync(path, 'utf8');
    if (!text.includes('import.meta.url')) return undefined;
    const { code } = transformSync(text, { define: { 'import.meta.url': 'ownUrl' } });
    return { contents: `const ownUrl = ${url};\n${code}` };
  };
  await build({
    entryPoints: [resolve('build', 'src', 'programs', name, `${name}.js`)],
    outdir,
    platform: 'node',
    format: 'esm',
    packages: 'external',
    bundle: true,
    splitting: true,
    plugins: [{ name: 'keep-urls', setup: (hooks) => hooks.onLoad({ filter: /\.js$/ }, keepUrls) }],
    logLevel: 'warning',
  });
}

module.exports = { buildProgram };
