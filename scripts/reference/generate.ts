/**
 * Generates the reference from the code. It needs Python 3.15 or later.
 *   npm run docs                                     writes docs/reference/, and Python's models
 *   node build/scripts/reference/generate.js FOLDER  writes the pages to another folder
 */

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { root } from '../support/programs.js';
import { errorsPage } from './errors-page.js';
import { httpPages } from './http-page.js';
import { libraryPages } from './library-pages.js';
import { metricsPage } from './metrics-page.js';
import { taskctlPage, taskdPage } from './program-pages.js';
import { pythonModels, pythonModelsFile } from './python-models.js';
import { pythonPages } from './python-pages.js';

const [folder] = process.argv.slice(2);
const target = folder ?? join(root, 'docs', 'reference');
if (folder === undefined) writeFileSync(join(root, pythonModelsFile), pythonModels());
const scratch = mkdtempSync(join(tmpdir(), 'taskd-reference-'));
try {
  const pages = [
    errorsPage(),
    ...httpPages(),
    await taskctlPage(),
    await taskdPage(),
    await metricsPage(scratch),
    ...(await libraryPages(join(scratch, 'typedoc.json'))),
    ...(await pythonPages()),
  ];
  mkdirSync(target, { recursive: true });
  for (const { file, text } of pages) writeFileSync(join(target, file), text);
} finally {
  rmSync(scratch, { recursive: true, force: true });
}
