/** An edit keeps only those types of Python that Python can still read, and all of them if nothing was edited. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { packageFolder } from '../../scripts/cache/python.js';
import { keptTypes, type TypedJson } from '../../src/model/values/kept-types.js';
import { foreignValue, jsonText } from '../../src/text/json.js';
import { cases } from '../support/cases.js';
import { installPackage } from '../support/python.js';
import fc from '../support/seeded-check.js';
import t from '../support/tap.js';

const python = await installPackage();
function inPython<T>(code: string, given: unknown): T {
  const options = { cwd: join(packageFolder, 'tests'), input: JSON.stringify(given), maxBuffer: 2 ** 30 };
  const program = `import json, sys\ngiven, found = json.load(sys.stdin), []\n${code}\nprint(json.dumps(found))`;
  return JSON.parse(execFileSync(python, ['-B', '-c', program], options).toString());
}

const write = `
import random
from random_values import random_value
from taskd._packing import pack
for seed in range(given):
    payload = pack([random_value(random.Random(seed))])
    if payload.types:
        found.append({"json": json.dumps(payload.json), "types": json.dumps(payload.types)})`;

const read = `
from taskd._payloads import Payload
for each in given:
    try:
        Payload(json.loads(each["json"]), json.loads(each["types"] or "null")).value()
    except Exception as error:
        found.append(str(error))`;

const payloads = inPython<TypedJson[]>(write, cases(3_000));

t.test('without an edit, all types are kept', async (t) => {
  const plain = { json: '1', types: '' };
  const isKept = (old: TypedJson): boolean =>
    [keptTypes(old, old.json), keptTypes(plain, old.json, old.types)].every(
      (kept) => kept === JSON.stringify(JSON.parse(old.types)),
    );
  t.same(payloads.filter((each) => !isKept(each)).slice(0, 3), []);
});

const typed = ['x', '', '25', '2.0', '2021-02-29', '2021-02-28T10:00', '24:00', 'P', '9'.repeat(30), 'TRUE'];
const parts = [...typed, ...['2.0', '1e3', '-0', 'null', '[]', '[[]]', '{}', '{"x":[]}'].map(foreignValue)];

/** Changes one part of `json`. Each number of `choices` makes one decision. */
function edited(json: unknown, [choice = 0, ...choices]: readonly number[]): unknown {
  const pick = <T>(list: readonly T[]): T => list[(choices[0] ?? 0) % list.length]!;
  const at = (length: number): number => (choice >> 3) % (length + 1);
  if (typeof json === 'string' && choice % 4 > 0) {
    return json.slice(0, at(json.length)) + pick([...'09:-TZ.eP', '']) + json.slice(at(json.length) + (choice % 2));
  }
  if (typeof json !== 'object' || json === null || 'isLosslessNumber' in json) return pick(parts);
  const entries = Object.entries(json);
  const index = at(entries.length);
  if (index === entries.length) entries.splice(choice % 2 === 0 ? 0 : index, 0, [pick(typed), pick(parts)]);
  else if (choice % 8 === 0) entries.splice(index, 1);
  else entries[index]![1] = edited(entries[index]![1], choices);
  return Array.isArray(json) ? entries.map(([, item]) => item) : Object.fromEntries(entries);
}

t.test('Python reads each edit that is accepted', async (t) => {
  const choices = await fc.sample(fc.array(fc.noBias(fc.nat()), { minLength: 8, maxLength: 8 }), {
    numRuns: 10 * payloads.length,
  });
  const edits = choices.flatMap((each, i) => {
    const old = payloads[i % payloads.length]!;
    const json = jsonText([edited((foreignValue(old.json) as unknown[])[0], each)]);
    try {
      return [{ json, types: keptTypes(old, json, i % 3 === 0 ? old.types : undefined) }];
    } catch (error) {
      if (!/the edited text/.test(String(error))) throw error;
      return [];
    }
  });
  t.same(inPython<string[]>(read, edits).slice(0, 10), []);
});
