'use strict';
const { mkdirSync, writeFileSync } = require('node:fs');
const { join, resolve } = require('node:path');

/**
 * Copies the `growth` of each record type from the scheduler's rows into `folder`, for the library and the broker, which
 * may not import the scheduler. The rows in the folder `records` must be compiled.
 */
function buildGrowths(records, folder) {
  const { rowsByName } = require(resolve('build', records, 'record-types.js'));
  const growing = Object.entries(rowsByName).filter(([, { growth }]) => growth !== 'none');
  const table = `{\n${growing.map(([name, { growth }]) => `  ${name}: '${growth}',\n`).join('')}}`;
  const write = (target, name, text) => {
    mkdirSync(target, { recursive: true });
    writeFileSync(join(target, name), `// Generated from ${records}.\n${text};\n`);
  };
  write(join('build', folder), 'growths.js', `export const growths = ${table}`);
  for (const target of [folder, join('build', 'types', folder)])
    write(target, 'growths.d.ts', `export declare const growths: ${table}`);
}

module.exports = { buildGrowths };
