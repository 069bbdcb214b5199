'use strict';
const { copyFileSync, readFileSync, rmSync } = require('node:fs');
const { relative, resolve, sep } = require('node:path');
const { build, transformSync } = require('esbuild');

/**
 * Bundles a program into build/NAME. Loading its hundreds of modules one by one would take longer than the rest of its
 * start. So would those of zod; other packages stay outside. The code keeps its names and lines, and a comment names the file of
 * each part, so that a stack trace can be read.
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
  const setup = (hooks) => {
    hooks.onLoad({ filter: /\.js$/ }, keepUrls);
    // An import of node:http reads all its exports, and since Node.js 22 one of them loads the whole of `fetch`.
    hooks.onResolve({ filter: /^node:http$/ }, ({ path }) => ({ path, namespace: 'builtin' }));
    hooks.onLoad({ filter: /./, namespace: 'builtin' }, ({ path }) => ({
      contents: `module.exports = process.getBuiltinModule('${path}');`,
    }));
    hooks.onResolve({ filter: /^[^.]/ }, ({ path, kind }) =>
      kind === 'entry-point' || path === 'zod' ? undefined : { external: true },
    );
  };
  await build({
    entryPoints: [resolve('build', 'src', 'programs', name, `${name}.js`)],
    outdir,
    platform: 'node',
    format: 'esm',
    bundle: true,
    splitting: true,
    // A bundle declares each constant with `var`, which V8 must read at each use. This puts numbers in their place.
    minifySyntax: true,
    plugins: [{ name: 'taskd', setup }],
    logLevel: 'warning',
  });
  copyFileSync('node_modules/zod/LICENSE', resolve(outdir, 'zod-LICENSE'));
}

module.exports = { buildProgram };
