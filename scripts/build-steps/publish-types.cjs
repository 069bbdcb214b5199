'use strict';
/**
 * Writes the type declarations for users of the package, one copy per module system. TypeScript decides by the nearest
 * package.json whether a declaration is for CommonJS or ESM, so programs that use require() need a separate copy, in
 * build/commonjs/. The code is not duplicated: the scripts in that folder load the ES modules of build/bundle/.
 */
const { mkdirSync, readFileSync, rmSync, writeFileSync } = require('node:fs');
const { dirname, join, relative, resolve, sep } = require('node:path');

/**
 * Jest replaces `require` and `process` with its own, and its `require` can't load ES modules. This expression gets
 * those of Node.js. Elsewhere the scripts use the plain `require`, which bundlers can follow.
 */
const nativeRequire = `require('node:vm').runInThisContext('process').getBuiltinModule('module').createRequire(__filename)`;

/** The given declaration files and everything that they import. */
function withImports(entries) {
  const found = new Set(entries);
  for (const path of found) {
    for (const [, target] of readFileSync(path, 'utf8').matchAll(/\b(?:from |import\()["'](\.[^"']+)\.js["']/g)) {
      found.add(join(dirname(path), `${target}.d.ts`));
    }
  }
  return found;
}

function write(path, text) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

/** The compiler writes all declarations to build/types/. Only those that an entry point imports are published. */
function publishTypes() {
  const declarations = resolve('build', 'types', 'src');
  const modules = resolve('build', 'bundle');
  const commonjs = resolve('build', 'commonjs');
  rmSync(commonjs, { recursive: true, force: true });

  const entries = Object.values(JSON.parse(readFileSync('package.json', 'utf8')).exports)
    .filter((entry) => entry.import !== undefined)
    .map((entry) => relative(modules, entry.import.types));
  for (const path of withImports(entries.map((name) => join(declarations, name)))) {
    const name = relative(declarations, path);
    // With this line, the compiler would refuse a `TaskdClient` of taskd where one of taskd-client is expected.
    const declared = readFileSync(path, 'utf8').replace(/^ *#private;\r?\n/gm, '');
    // Buffer and AbortSignal are global types of @types/node, which recent compilers load only if it is referenced.
    const text = (entries.includes(name) ? '/// <reference types="node" />\n' : '') + declared;
    for (const folder of [modules, commonjs]) write(join(folder, name), text);
  }
  for (const name of entries) {
    const script = name.replace(/\.d\.ts$/, '.js');
    const target = relative(dirname(join(commonjs, script)), join(modules, script)).replaceAll(sep, '/');
    // Node.js finds the named exports of a CommonJS file by scanning its text. The last line exists only for this.
    const names = Object.keys(require(join(modules, script))).join(', ');
    const lines = [
      `'use strict';`,
      `module.exports = typeof jest === 'object' ? ${nativeRequire}('${target}') : require('${target}');`,
      `0 && (module.exports = { ${names} });`,
    ];
    write(join(commonjs, script), `${lines.join('\n')}\n`);
  }
  write(join(commonjs, 'package.json'), '{ "type": "commonjs" }\n');
}

module.exports = { publishTypes };
