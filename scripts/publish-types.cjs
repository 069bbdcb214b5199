'use strict';
/**
 * Writes the type declarations for users of the package, one copy per module system. TypeScript decides by the nearest
 * package.json whether a declaration is for CommonJS or ESM, so programs that use require() need a separate copy, in
 * build/commonjs/. The code is not duplicated: the scripts in that folder load the ES modules of build/src/.
 */
const { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } = require('node:fs');
const { dirname, join, relative } = require('node:path');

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

function publishTypes(root) {
  const modules = join(root, 'build', 'src');
  const commonjs = join(root, 'build', 'commonjs');
  const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const entries = Object.values(exports)
    .filter((entry) => entry.import !== undefined)
    .map((entry) => join(root, entry.import.types));
  // Buffer and AbortSignal are global types of @types/node, which recent compilers load only if it is referenced.
  for (const path of entries) writeFileSync(path, `/// <reference types="node" />\n${readFileSync(path, 'utf8')}`);

  const published = withImports(entries);
  for (const path of published) {
    const copy = join(commonjs, relative(modules, path));
    mkdirSync(dirname(copy), { recursive: true });
    writeFileSync(copy, readFileSync(path));
  }
  for (const path of entries) {
    const script = relative(modules, path).replace(/\.d\.ts$/, '.js');
    const target = relative(dirname(join(commonjs, script)), join(modules, script));
    // Node.js finds the named exports of a CommonJS file by scanning its text. The last line exists only for this.
    const names = Object.keys(require(join(modules, script))).join(', ');
    const lines = [
      `'use strict';`,
      `module.exports = typeof jest === 'object' ? ${nativeRequire}('${target}') : require('${target}');`,
      `0 && (module.exports = { ${names} });`,
    ];
    writeFileSync(join(commonjs, script), `${lines.join('\n')}\n`);
  }
  writeFileSync(join(commonjs, 'package.json'), '{ "type": "commonjs" }\n');

  // Remove declarations that no entry point imports.
  for (const name of readdirSync(modules, { recursive: true })) {
    const path = join(modules, name);
    if (name.endsWith('.d.ts') && !published.has(path)) rmSync(path);
  }
}

module.exports = { publishTypes };
