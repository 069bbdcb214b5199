'use strict';
/** Rebuilds whenever a source file changes. */
const { spawnSync } = require('node:child_process');
const { join } = require('node:path');

/** An editor or git changes several files at once. Wait this long for the next one. */
const SETTLE_MS = 50;

function build() {
  const { status } = spawnSync(process.execPath, [join(__dirname, 'build.cjs')], { stdio: 'inherit' });
  process.stderr.write(`taskd: ${status === 0 ? 'up to date' : 'not built'}; watching for changes\n`);
}

// The first build installs chokidar in a fresh clone.
build();
let timer;
require('chokidar')
  .watch(['src', 'test', 'scripts', 'proto', 'package.json', 'tsconfig.json'], {
    cwd: join(__dirname, '..'),
    ignored: /[\\/](generated|node_modules)$/,
    ignoreInitial: true,
  })
  .on('all', () => {
    clearTimeout(timer);
    timer = setTimeout(build, SETTLE_MS);
  });
