'use strict';
/**
 * Runs the given built test files one after another in this process, as one TAP stream. After each file, the comment
 * `file took N ms` gives its time.
 */
const { once } = require('node:events');
const { pathToFileURL } = require('node:url');

// tap follows every promise with an async hook, only to tell which subtest has caused an uncaught error. That takes up
// to a third of a simulation's time. Without the hook, such an error still fails the process.
require('node:async_hooks').createHook = () => ({ enable() {}, disable() {} });
require('node:module').syncBuiltinESMExports();

// Failures name the line in the TypeScript file.
process.setSourceMapsEnabled(true);

async function main() {
  const files = process.argv.slice(2);
  // tap names the folders of `t.testdir()` after the main script, and two processes must not share one.
  process.argv = [process.execPath, files[0]];
  const { default: t } = await import('../build/test/support/tap.js');
  // After a `t.teardown()`, tap ends as soon as it is idle, which could be while the next file is loading.
  t.removeAllListeners('idle');
  // tap alone would exit with 0 after a test that was defined too late, and if a file exits or awaits forever.
  process.on('exit', () => {
    if (files.length > 0) process.stderr.write(`taskd: the process ended before the end of ${files[0]}\n`);
    if (files.length > 0 || !t.results?.ok) process.exitCode = 1;
  });
  for (; files.length > 0; files.shift()) {
    t.setTimeout(process.env.TAP_TIMEOUT * 1000);
    const started = performance.now();
    await import(pathToFileURL(files[0]).href);
    // Loading the next file would block the event loop while a test is running.
    while (!t.idle) await once(t, 'idle');
    // After a timeout, tap refuses all further tests.
    if (t.results) return;
    t.comment(`file took ${Math.round(performance.now() - started)} ms`);
  }
  t.end();
}

void main();
