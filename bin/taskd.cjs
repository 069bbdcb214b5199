#!/usr/bin/env node
'use strict';
// libuv reads this once, when the first file operation starts its threads: syncs of many partitions run side by side.
process.env.UV_THREADPOOL_SIZE ??= '32';
const { closeSync, existsSync, openSync } = require('node:fs');
const { join } = require('node:path');
const { isatty } = require('node:tty');
const { pathToFileURL } = require('node:url');

function usesTerminal() {
  try {
    closeSync(openSync('/dev/tty', 'r'));
    return [0, 1, 2].some((descriptor) => isatty(descriptor));
  } catch {
    return false;
  }
}

// A request to reload must not end a service that is still loading, but a closed terminal does. The listener's name is
// known to src/programs/taskd/hangup.ts, which takes over.
if (!['doctor', 'move', 'keys'].includes(process.argv[2])) {
  const usedTerminal = usesTerminal();
  process.on('SIGHUP', function earlyHangup() {
    if (!usedTerminal || usesTerminal()) return;
    process.removeAllListeners('SIGHUP');
    process.kill(process.pid, 'SIGHUP');
  });
}

// Coverage counts the lines of the modules. Only a clone has these; the packages have only the bundle.
const mainIn = (folder) => join(__dirname, '..', 'build', folder, 'programs', 'taskd', 'taskd.js');
const main = mainIn(process.env.NODE_V8_COVERAGE && existsSync(mainIn('src')) ? 'src' : 'bundle');
if (!existsSync(main)) {
  process.stderr.write(`taskd: not built yet (${main} is missing): run "npm run build" once, then start again\n`);
  process.exit(1);
}
require('./compile-cache.cjs').useCompileCache();
void import(pathToFileURL(main).href).then((program) => program.main(process.argv.slice(2)));
