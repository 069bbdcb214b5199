/** Checks that the table of options is complete. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../../scripts/support/programs.js';
import { allSettings, jsonName } from '../../../src/model/setting-catalogue.js';
import { described } from '../../support/options/description.js';
import { nested, pathsIn } from '../../support/options/paths.js';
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
    // The types belong to the row of their payload. typed-payloads.long.test.ts passes them.
    [...parameters, ...bodyFields].map((field) => ({ id, field: field.replace(/Types$/, '') })),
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
