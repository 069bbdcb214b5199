'use strict';
/**
 * Builds everything into build/: the Protobuf codec from proto/, then src, test, scripts and examples with TypeScript,
 * then the CommonJS entry points, the console and the bundle of taskctl. The folder is emptied first; otherwise deleted
 * tests would still run.
 */
const { spawnSync } = require('node:child_process');
const { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } = require('node:fs');
const { dirname, join, relative, sep } = require('node:path');
const { buildConsole } = require('./build-console.cjs');
const { buildTaskctl } = require('./build-taskctl.cjs');
const { publishTypes } = require('./publish-types.cjs');

const root = join(__dirname, '..');
const bin = (name) => join(root, 'node_modules', '.bin', name);

function run(command, args) {
  const { status } = spawnSync(command, args, { cwd: root, stdio: 'inherit' });
  if (status !== 0) process.exit(status ?? 1);
}

function write(path, text) {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  writeFileSync(join(root, path), text);
}

/** Generates the message classes. They import protobufjs from src/wire/protobuf.ts, which configures it. */
function buildMessages(code, types) {
  const protos = readdirSync(join(root, 'proto'))
    .filter((name) => name.endsWith('.proto'))
    .sort()
    .map((name) => join('proto', name));
  const script = join(code, 'messages.js');
  // biome-ignore format: options stand with their values
  run(bin('pbjs'), [
    '--target', 'static-module', '--wrap', 'esm', '--es6', '--force-number',
    '--no-verify', '--no-delimited', '--no-service', '--no-typeurl', '--no-convert',
    '--path', 'proto', '--out', script, ...protos,
  ]);
  const declarations = join(types, 'messages.d.ts');
  run(bin('pbts'), ['--no-comments', '--out', declarations, script]);
  const declared = readFileSync(join(root, declarations), 'utf8')
    .replace('import * as $protobuf from "protobufjs";', 'import type * as $protobuf from "../protobuf.js";')
    .replace('import Long = require("long");\n', '');
  write(declarations, declared);
  write(join(code, 'messages.d.ts'), declared);
  // Only pbts needs the comments. Without them the file is 40 % smaller.
  const text = readFileSync(join(root, script), 'utf8')
    .replace(/"protobufjs\/minimal(\.js)?"/, '"../protobuf.js"')
    .replace(/^ *\/\*\*[\s\S]*?\*\/\n/gm, '')
    // A field with its default value isn't written, so it doesn't matter whether the value is the prototype's.
    .replace(/\$Object\.hasOwnProperty\.call\(message, "\w+"\) && /g, '')
    .replace(/(?: *values\[valuesById\[\d+\] = "\w+"\] = \d+;\n)+ *return values;/g, enumLiteral);
  write(script, text);
}

/**
 * Returns an enum as an object literal. The generated code assigns its values one by one, and V8 then keeps a large enum
 * as a hash table. Each `case RecordType.X` would need a lookup.
 */
function enumLiteral(assignments) {
  const fields = Array.from(assignments.matchAll(/"(\w+)"\] = (\d+)/g), ([, name, value]) => `${name}: ${value}`);
  return assignments.replace('return values;', `return { __proto__: valuesById, ${fields.join(', ')} };`);
}

/** Copies protobufjs/minimal, so that no other package shares our instance. Copies only the files that Node loads. */
function copyProtobufjs(code, types) {
  const library = dirname(require.resolve('protobufjs/package.json'));
  require('protobufjs/minimal.js');
  for (const path of Object.keys(require.cache).filter((path) => path.startsWith(library + sep))) {
    const text = readFileSync(path, 'utf8').replace('require("long")', 'null');
    write(join(code, 'protobufjs', relative(library, path)), text);
  }
  write(join(code, 'protobufjs', 'LICENSE'), readFileSync(join(library, 'LICENSE')));
  write(join(code, 'protobufjs', 'package.json'), '{ "type": "commonjs" }\n');
  write(
    join(types, 'protobufjs', 'minimal.d.ts'),
    `import protobuf from 'protobufjs/minimal.js';\nexport default protobuf;\n`,
  );
}

/**
 * Writes suites. A suite runs all tests of a folder in one process, because starting a process takes longer than most
 * test files. Tests in `apart` start processes or simulate for a long time, so each file runs in its own process.
 */
const apart = ['e2e', 'sim'].map((name) => join('build', 'test', name));
function writeSuites(folder) {
  const entries = readdirSync(join(root, folder), { withFileTypes: true });
  const files = entries.filter(({ name }) => name.endsWith('.test.js')).map(({ name }) => name);
  const suite = ['all', ...folder.split(sep).slice(2)].join('-');
  const imports = files.map((name) => `await import('../../${[...folder.split(sep), name].join('/')}');\n`);
  if (files.length > 0) {
    write(join('build', 'suites', `${suite}.js`), imports.join(''));
    writeLauncher(join('build', 'suites', `${suite}.js`));
  }
  for (const entry of entries) {
    const path = join(folder, entry.name);
    if (apart.includes(path)) for (const name of readdirSync(join(root, path))) writeLauncher(join(path, name));
    else if (entry.isDirectory()) writeSuites(path);
  }
}

/** `tap` runs each test by its launcher, which leaves out tap's module hooks. */
function writeLauncher(path) {
  if (!/(suites.*|\.test)\.js$/.test(path)) return;
  const name = relative('build', path).replaceAll(sep, '-');
  write(join('build', 'launchers', name), `require('../../scripts/launch-test.cjs')(${JSON.stringify(path)});\n`);
}

const code = join('build', 'src', 'wire', 'generated');
const types = join('src', 'wire', 'generated');
for (const folder of ['build', types]) rmSync(join(root, folder), { recursive: true, force: true });
for (const folder of [code, types]) mkdirSync(join(root, folder), { recursive: true });
buildMessages(code, types);
copyProtobufjs(code, types);
run(bin('tsc'), []);
run(bin('tsc'), ['--project', join('src', 'console')]);
buildConsole(root);
publishTypes(root);
writeSuites(join('build', 'test'));
write(join('build', 'launchers', 'package.json'), '{ "type": "commonjs" }\n');
buildTaskctl(root);
