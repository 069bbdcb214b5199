/** Makes the package `taskd-client`: the part of the built `taskd` that its four entry points need, at the same paths. */
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { posix } from 'node:path';
import { root } from '../support/programs.js';

const { dirname, join, relative } = posix;

interface Manifest extends Record<string, unknown> {
  readonly exports: Record<string, Record<'import' | 'require', { types: string; default: string }>>;
  readonly typesVersions: { '*': Record<string, string[]> };
}

const entries = ['client', 'discovery', 'outbox', 'worker'];

const imported = /(?:^(?:import|export|\}).* from |^import |\bimport\()['"]([^'"]+)['"]/gm;
/** The script of a thread or process. */
const started = /new URL\("(\.[^"]+\.js)", import\.meta\.url\)/g;

const read = (path: string): string => readFileSync(join(root, path), 'utf8');

function pick<V>(from: Record<string, V>, keys: readonly string[]): Record<string, V> {
  return Object.fromEntries(keys.map((key) => [key, from[key]!]));
}

/** The files that a script or a declaration needs. Throws if it needs a package. */
function neededBy(path: string): string[] {
  const text = read(path);
  const files = [...text.matchAll(started)].map(([, name]) => join(dirname(path), name!));
  for (const [, name = ''] of text.matchAll(imported)) {
    if (name.startsWith('.')) {
      files.push(join(dirname(path), path.endsWith('.d.ts') ? name.replace(/\.js$/, '.d.ts') : name));
    } else if (!name.startsWith('node:')) {
      const remedy = 'move that code to a file that only the server imports';
      throw new Error(`${path} imports ${name}, but taskd-client has no dependencies: ${remedy}`);
    }
  }
  return files;
}

/** Writes the package's files into `folder`, ready for `npm pack`. */
export function writeClientPackage(folder: string): void {
  const whole = JSON.parse(read('package.json')) as Manifest;
  const subpaths = entries.map((name) => `./${name}`);
  const exports = pick(whole.exports, subpaths);
  const files = new Set(['LICENSE', 'build/bundle/protobufjs-LICENSE', 'build/commonjs/package.json']);
  for (const { import: esm, require: commonjs } of Object.values(exports)) {
    files.add(join(esm.default)).add(join(commonjs.default)).add(join(commonjs.types));
  }
  for (const path of files) {
    for (const needed of neededBy(path)) files.add(needed);
    mkdirSync(join(folder, dirname(path)), { recursive: true });
    // Source maps and their sources would double the size. The code keeps its names.
    writeFileSync(join(folder, path), read(path).replace(/^\/\/# sourceMappingURL=.*$/m, ''));
  }
  // An ES module can import from CommonJS, so one copy of the declarations serves both module systems.
  for (const { import: esm, require: commonjs } of Object.values(exports)) {
    writeFileSync(join(folder, esm.types), `export * from '${relative(dirname(esm.types), commonjs.default)}';\n`);
  }
  copyFileSync(join(root, 'clients/node/README.md'), join(folder, 'README.md'));

  const client = exports['./client']!;
  const manifest = {
    name: 'taskd-client',
    description: 'Client and worker for the task scheduler taskd, without its server',
    ...pick(whole, ['version', 'license', 'type', 'engines']),
    main: client.require.default,
    types: client.require.types,
    exports: { '.': client, ...exports, './package.json': './package.json' },
    typesVersions: { '*': pick(whole.typesVersions['*'], entries) },
    peerDependencies: { '@types/node': '*' },
    peerDependenciesMeta: { '@types/node': { optional: true } },
  };
  writeFileSync(join(folder, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`);
}
