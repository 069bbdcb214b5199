'use strict';
// Python's run_processor starts this program. See src/programs/kit-server/kit-server.ts.
const { existsSync } = require('node:fs');
const { join } = require('node:path');
const { pathToFileURL } = require('node:url');

// Coverage counts the lines of the modules. Only a clone has these; the packages have only the bundle.
const mainIn = (folder) => join(__dirname, '..', 'build', folder, 'programs', 'kit-server', 'kit-server.js');
const main = mainIn(process.env.NODE_V8_COVERAGE && existsSync(mainIn('src')) ? 'src' : 'bundle');
require('./compile-cache.cjs').useCompileCache();
void import(pathToFileURL(main).href);
