'use strict';
/**
 * Runs a test file in a process of its own, without the module hooks that tap adds to the test and, with NODE_OPTIONS, to
 * all processes that the test starts. They record coverage, which isn't used here, and make each start several times
 * slower. `env` removes the variable, because tap also adds it to what `spawn` is given.
 */
const { spawn } = require('node:child_process');

module.exports = (file) => {
  const node = [process.execPath, '--require', require.resolve('./no-async-hooks.cjs')];
  const child = spawn('env', ['-u', 'NODE_OPTIONS', ...node, file], { stdio: 'inherit' });
  // tap ends a test that takes too long.
  process.on('SIGTERM', () => child.kill());
  child.on('exit', (code, signal) => process.exit(signal === null ? code : 1));
};
