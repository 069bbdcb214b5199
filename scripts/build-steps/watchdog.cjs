'use strict';
/**
 * Bundles the watchdog's thread into a string, which the library imports like any other module. So the watchdog needs no
 * file at run time, and no bundler, minifier or tracer of files can lose or change it.
 */
const { readFileSync, writeFileSync } = require('node:fs');
const { resolve } = require('node:path');
const { build } = require('esbuild');
const { messageScript } = require('./messages.cjs');

const FOLDER = 'build/src/link/watchdog';
const METHODS = 'build/src/net/wire/generated/methods.js';
const MESSAGES = 'build/src/net/wire/generated/messages.js';
const NEEDED = 'build/watchdog-messages';

/** `messages` replaces the generated messages. */
function bundle(messages) {
  const replace = (hooks) => hooks.onLoad({ filter: /generated[\\/]messages\.js$/ }, () => ({ contents: messages }));
  return build({
    entryPoints: [`${FOLDER}/watch-thread.js`],
    platform: 'node',
    format: 'cjs',
    bundle: true,
    minifyWhitespace: true,
    lineLimit: 120,
    write: false,
    metafile: true,
    plugins: [{ name: 'messages', setup: replace }],
    logLevel: 'warning',
  });
}

/** The messages that these files name, and those of the methods that they import. */
function messagesIn(paths) {
  const text = paths.map((path) => readFileSync(path, 'utf8')).join('\n');
  const words = (pattern) => [...text.matchAll(pattern)].flatMap(([, found]) => found.match(/\w+/g));
  const methods = require(resolve(METHODS));
  const rows = words(/import \{([^}]+)\} from '[^']*\/methods\.js'/g).map((name) => methods[name]);
  const codecs = rows.flatMap((row) => [row?.request, row?.answer]);
  const named = words(/\btaskd\.(\w+)/g);
  return Object.entries(require(resolve(MESSAGES)).taskd)
    .filter(([name, codec]) => named.includes(name) || codecs.includes(codec))
    .map(([name]) => `taskd.${name}`);
}

/** `ifChanged(inputs, make)` calls `make` unless it was last called with these inputs and the same `protos`. */
async function buildWatchdog(protos, ifChanged) {
  // With all messages, the script would be several times as large.
  const { inputs } = (await bundle('export const taskd = {};')).metafile;
  const messageNames = messagesIn(Object.keys(inputs).filter((path) => path !== METHODS && path !== MESSAGES));
  await ifChanged(messageNames.join(), async () => {
    writeFileSync(`${NEEDED}.json`, JSON.stringify({ messageNames }));
    writeFileSync(`${NEEDED}.js`, await messageScript(protos, '--filter', `${NEEDED}.json`));
  });
  const { outputFiles } = await bundle(readFileSync(`${NEEDED}.js`));
  // With --input-type=module in NODE_OPTIONS, the script is evaluated as an ES module, which has no `require`.
  const code = `((require) => {\n${outputFiles[0].text}})(process.getBuiltinModule);`;
  const licence = readFileSync('node_modules/protobufjs/LICENSE', 'utf8');
  const text = `/*! Contains protobufjs.\n\n${licence}*/\nexport const threadCode = ${JSON.stringify(code)};\n`;
  writeFileSync(`${FOLDER}/thread-code.js`, text);
}

module.exports = { buildWatchdog };
