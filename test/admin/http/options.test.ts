/** Checks that the table of options is complete, and passes it through the library, HTTP and taskctl. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../../scripts/programs.js';
import { allSettings, jsonName } from '../../../src/model/setting-catalogue.js';
import { httpCaller, libraryCaller, taskctlCaller } from '../../support/options/callers.js';
import { described } from '../../support/options/description.js';
import { passOptions } from '../../support/options/pass-options.js';
import { nested, pathsIn } from '../../support/options/paths.js';
import { openStage } from '../../support/options/stage.js';
import { table } from '../../support/options/table.js';
import t from '../../support/tap.js';

function hasRow(id: string, field: string): boolean {
  return table
    .flatMap((operation) => (operation.id === id ? Object.entries(operation.rows) : []))
    .some(([name, row]) =>
      'testedIn' in row || row.refusal
        ? `${field}.`.startsWith(`${name}.`)
        : pathsIn(nested([[name, row.value]])).includes(field),
    );
}

t.test('each setting and each option of the HTTP API has a row in support/options/table/', async (t) => {
  const options = [...described].flatMap(([id, { parameters, bodyFields }]) =>
    [...parameters, ...bodyFields].map((field) => ({ id, field })),
  );
  const settings = allSettings.map((each) => ({
    id: each.of === 'Submission' ? 'submitRun' : 'putJob',
    field: jsonName(each),
  }));
  t.same(
    [...options, ...settings].filter(({ id, field }) => !hasRow(id, field)),
    [],
  );
});

t.test('the tests that rows refer to exist', async (t) => {
  const files = table
    .flatMap(({ rows }) => Object.values(rows))
    .flatMap((row) => ('testedIn' in row ? row.testedIn : []));
  const exists = (file: string): boolean =>
    ['.test.ts', '.long.test.ts'].some((end) => existsSync(join(root, 'test', file + end)));
  t.same(
    files.filter((file) => !exists(file)),
    [],
  );
});

for (const isProtected of [false, true]) {
  t.test(isProtected ? 'each option of tokens arrives' : 'each option arrives', async (t) => {
    const stage = await openStage(t, isProtected);
    await t.test('through taskctl', (t) => passOptions(t, stage, taskctlCaller(stage)));
    if (!isProtected) await t.test('through the library', (t) => passOptions(t, stage, libraryCaller(stage)));
    // HTTP comes last, because its workers stay, and go on sending requests.
    await t.test('through HTTP', (t) => passOptions(t, stage, httpCaller(stage)));
  });
}
