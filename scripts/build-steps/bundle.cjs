'use strict';
/**
 * Bundles build/src into build/bundle, which is the only code that the packages run. Loading hundreds of modules one by
 * one would take longer than the rest of a program's start.
 *
 * An entry point has the same path as in build/src. The code keeps its names, and a comment names the file of each
 * part, so that a stack trace can be read without a source map.
 */
const { copyFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } = require('node:fs');
const { posix, relative, sep } = require('node:path');
const { build } = require('esbuild');

const MODULES = 'build/src';
const BUNDLE = 'build/bundle';

/** These packages are bundled too, because most starts need their many files. */
const included = ['protobufjs', 'zod'];

const exported = Object.values(JSON.parse(readFileSync('package.json', 'utf8')).exports)
  .filter((entry) => entry.import !== undefined)
  .map((entry) => posix.relative(BUNDLE, entry.import.default));

/**
 * The entry points of a group share chunks, and so have one copy of each module. Each further entry point or `import()`
 * cuts the chunks smaller: as one group, the library would load over 100 files and take 60 % longer.
 */
const groups = {
  // A processor's file imports the library in the thread or process of its host. Python starts the test server.
  library: [...exported, 'worker/processors/processor-host.js', 'embedded/test-server.js'],
  taskd: ['programs/taskd/taskd.js', 'programs/server-thread/main.js'],
  taskctl: ['programs/taskctl/taskctl.js'],
  // Python's `run_processor` starts it.
  'kit-server': ['programs/kit-server/kit-server.js'],
  // Small scripts that have a thread or process to themselves.
  helpers: ['processors/exec/guard-main.js', 'roles/broker/history/entry-scan.js', 'runtime/node/compute-main.js'],
};

function setup(hooks) {
  // An import of node:http reads all its exports, and one of them loads the whole of `fetch`.
  hooks.onResolve({ filter: /^node:http$/ }, ({ path }) => ({ path, namespace: 'builtin' }));
  hooks.onLoad({ filter: /./, namespace: 'builtin' }, ({ path }) => ({
    contents: `module.exports = process.getBuiltinModule('${path}');`,
  }));
  // protobufjs works without this package, and net/wire/protobuf.ts never uses it.
  hooks.onResolve({ filter: /^long$/ }, ({ path }) => ({ path, namespace: 'omitted' }));
  hooks.onLoad({ filter: /./, namespace: 'omitted' }, () => ({ contents: '' }));
  hooks.onResolve({ filter: /^[^.]/ }, ({ path }) =>
    included.includes(path.split('/')[0]) ? undefined : { external: true },
  );
}

/**
 * Corrects each `new URL(…, import.meta.url)` in `code`, which has moved from the file `module` into the file `output`.
 * The form stays, because tracers of files look for it.
 */
function withMovedUrls(code, module, output) {
  return code.replace(/(?<=\bnew URL\(")[^"]+(?=", import\.meta\.url\))/g, (path) => {
    const file = posix.join(posix.dirname(module), path);
    const entries = Object.values(groups).flat();
    if (file.startsWith(`${MODULES}/`) && !entries.includes(posix.relative(MODULES, file))) {
      throw new Error(`${module} needs the file ${file}: add it to a group in scripts/build-steps/bundle.cjs`);
    }
    const moved = posix.relative(posix.dirname(output), file.replace(MODULES, BUNDLE));
    return `${moved.startsWith('.') ? '' : './'}${moved}${path.endsWith('/') ? '/' : ''}`;
  });
}

/**
 * esbuild gives a class that refers to itself the name `_Name`, which logs and stack traces would show. A space replaces
 * the underscore, so that the source map still fits.
 */
function withClassNames(code) {
  const names = [...code.matchAll(/\b(\w+) = class _\1\b/g)].map(([, name]) => name);
  return names.length === 0 ? code : code.replace(new RegExp(`\\b_(${names.join('|')})\\b`, 'g'), ' $1');
}

function bundleGroup([name, entries]) {
  return build({
    entryPoints: entries.map((path) => `./${MODULES}/${path}`),
    outbase: MODULES,
    outdir: BUNDLE,
    chunkNames: `${name}/[name]-[hash]`,
    platform: 'node',
    format: 'esm',
    bundle: true,
    splitting: true,
    // A bundle declares each constant with `var`, which V8 must read at each use. This puts numbers in their place.
    minifySyntax: true,
    // The library's frames appear in the stack traces of users. The packed file has the sources.
    sourcemap: name === 'library',
    sourcesContent: false,
    write: false,
    plugins: [{ name: 'taskd', setup }],
    logLevel: 'warning',
  });
}

async function buildBundle() {
  const results = await Promise.all(Object.entries(groups).map(bundleGroup));
  rmSync(BUNDLE, { recursive: true, force: true });
  for (const { path, text } of results.flatMap(({ outputFiles }) => outputFiles)) {
    const output = relative('.', path).replaceAll(sep, '/');
    const corrected = (code) => withClassNames(withMovedUrls(code, /^\/\/ (.*)/.exec(code)?.[1], output));
    mkdirSync(posix.dirname(output), { recursive: true });
    const modules = text.split(/^(?=\/\/ build\/src\/)/m);
    writeFileSync(output, modules.map(corrected).join(''));
  }
  for (const name of included) copyFileSync(`node_modules/${name}/LICENSE`, `${BUNDLE}/${name}-LICENSE`);
}

module.exports = { buildBundle };
