'use strict';
/**
 * Loaded before each test file. tap follows every promise with an async hook, only to tell which subtest has caused an
 * uncaught error. That takes up to a third of a simulation's time. Without the hook, such an error still fails the
 * file. To see the subtest, run the file with `node` alone.
 */
require('node:async_hooks').createHook = () => ({ enable() {}, disable() {} });
require('node:module').syncBuiltinESMExports();
// Forked processes must not inherit this file.
process.execArgv.length = 0;
