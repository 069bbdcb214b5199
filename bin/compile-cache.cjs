'use strict';
/** Lets Node.js keep the compiled code of a program, so that its next start is faster. */
const { existsSync, lstatSync, mkdirSync } = require('node:fs');
const { enableCompileCache } = require('node:module');
const { tmpdir } = require('node:os');
const { join } = require('node:path');

/**
 * The installation may be read-only, so the cache is in the temporary folder. Node.js executes what it finds there. Its own
 * default is a folder that another user may have made, so this takes one that only this user can write.
 */
function useCompileCache() {
  // Node.js handles its own variables. Cached code would make coverage less exact.
  const { NODE_COMPILE_CACHE, NODE_DISABLE_COMPILE_CACHE, NODE_V8_COVERAGE } = process.env;
  if (NODE_COMPILE_CACHE || NODE_DISABLE_COMPILE_CACHE || NODE_V8_COVERAGE) return;
  // Windows has no user ids, but gives each user a temporary folder.
  const user = process.geteuid?.();
  const folder = join(tmpdir(), `taskd-compiled-${user ?? 'code'}`);
  try {
    if (!existsSync(folder)) mkdirSync(folder, { mode: 0o700 });
    const stat = lstatSync(folder);
    if (user === undefined || (stat.isDirectory() && stat.uid === user && (stat.mode & 0o022) === 0))
      enableCompileCache(folder);
  } catch {
    // Without a writable temporary folder, the program compiles its code at each start.
  }
}

module.exports = { useCompileCache };
