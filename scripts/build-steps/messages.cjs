'use strict';
const { mkdirSync, writeFileSync } = require('node:fs');
const { join } = require('node:path');
const { promisify } = require('node:util');
const { transformSync } = require('esbuild');
const { pbjs, pbts } = require('protobufjs-cli');

/** Resolves with the code of the message classes. `options` are further options of pbjs. */
function messageScript(protos, ...options) {
  // biome-ignore format: options stand with their values
  return promisify(pbjs.main)([
    '--target', 'static-module', '--wrap', 'esm', '--force-number', '--dependency', '../protobuf.js',
    '--no-verify', '--no-delimited', '--no-service', '--no-typeurl', '--no-convert',
    '--path', 'proto', ...options, ...protos,
  ]);
}

/** Generates the message classes into build/`folder`, and their declarations into `folder`. */
async function buildMessages(protos, folder) {
  process.stderr.write('taskd: generating the Protobuf messages\n');
  const script = await messageScript(protos);
  const declarations = await promisify(pbts.process)(script, [
    '--no-comments',
    '--main',
    '--import',
    '$protobuf=../protobuf.js',
  ]);
  write(folder, 'messages.d.ts', declarations);
  write(join('build', 'types', folder), 'messages.d.ts', declarations);
  // Every process parses this file at its start. Minified, it has a quarter of the size and loads in half the time.
  // The lines stay short, because Node.js prints the source line of an uncaught error.
  write(join('build', folder), 'messages.js', transformSync(tuned(script), { minify: true, lineLimit: 120 }).code);
}

/** Rewrites some of the generator's patterns into faster ones that mean the same. */
function tuned(script) {
  const replace = (pattern, replacement) => {
    if (script.search(pattern) < 0) throw new Error(`the generated messages no longer contain ${pattern}`);
    script = script.replace(pattern, replacement);
  };
  // V8 makes a hash table of an object that gets many computed keys. Reading a constant of an enum would be a lookup.
  replace(/values\[valuesById\[(\d+)\] = ("(\w+)")\] = \1;/g, 'valuesById[$1] = $2; values.$3 = $1;');
  // The defaults on a prototype are null, or are not written anyway.
  replace(/ && \$Object\.hasOwnProperty\.call\(message, "[\w$]+"\)/g, '');
  // protobuf.ts has no `Long`, and its reader keeps no unknown fields.
  replace(/\(typeof (message\.\w+) === "object" \? \1\.low \|\| \1\.high : \1 !== 0\)/g, '$1 !== 0');
  replace(/if \(message\.\$unknowns != null\)\s+for .*\s+writer\.raw.*/g, '');
  // An optional field is a "oneof" with one member, so it has no others to clear.
  replace(/message\._(\w+) = "\1";/g, '');
  return script;
}

function write(folder, name, text) {
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, name), text);
}

module.exports = { buildMessages, messageScript };
