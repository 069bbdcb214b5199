import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../scripts/support/programs.js';
import { allSettings, type NamedSetting, settingsOf } from '../../src/model/setting-catalogue.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import t from '../support/tap.js';

const policies = [...settingsOf('RunPolicy'), ...settingsOf('JobPolicy')];
const namesOf = (settings: readonly NamedSetting[]): string[] => settings.map(({ name }) => name).sort();

t.test('the policies have the same fields in the catalogue and in the schema', async (t) => {
  const fieldsOf = (message: { prototype: object }): string[] =>
    Object.keys(message.prototype).filter((name) => !name.startsWith('$'));
  // Only `runs.map` sets `map`, and only a submission sets `overlap`.
  t.same([...namesOf(settingsOf('RunPolicy')), 'map', 'overlap', 'isTrial'].sort(), fieldsOf(taskd.RunPolicy).sort());
  t.same(namesOf(settingsOf('JobPolicy')), fieldsOf(taskd.JobPolicy).sort());
});

t.test('names and defaults fit the kinds', async (t) => {
  for (const { name, kind, min, choices, default: usual } of policies) {
    t.equal(name.endsWith('Ms'), ['duration', 'start', 'end'].includes(kind), `${name}: only times end in Ms`);
    if (choices !== undefined) t.equal(usual ?? choices[0], choices[0], `${name}: the first choice is the default`);
    if (min === 0) t.notOk(usual, `${name}: 0 is stored as the default`);
  }
});

t.test("Python's options are those of the catalogue", async (t) => {
  const source = readFileSync(join(root, 'clients/python/src/taskd/_model.py'), 'utf8');
  const optionsOf = (name: string): Record<string, string> => {
    const body = new RegExp(`^class ${name}\\(.*\\n((?: .*\\n|\\n)*)`, 'm').exec(source)![1]!;
    // A task can stand for a name.
    const typed = body.replaceAll(' | Submittable[Any]', '');
    return Object.fromEntries([...typed.matchAll(/^ {4}(\w+): (.*?)(?: \| None)?$/gm)].map((match) => match.slice(1)));
  };
  const types: Partial<Record<NamedSetting['kind'], string>> = {
    ...{ count: 'int', duration: 'Duration', flag: 'bool', start: 'datetime', end: 'datetime' },
    ...{ texts: 'Sequence[str]', names: 'Sequence[str]', jobs: 'Sequence[str]' },
    ...{ delays: 'Sequence[Duration]', rate: 'tuple[int, Duration]', labels: 'Mapping[str, str]' },
    costs: 'Mapping[str, int]',
  };
  const snakeName = ({ name }: NamedSetting): string => name.replace(/Ms$/, '').replace(/[A-Z]/g, '_$&').toLowerCase();
  const expected = (...interfaces: NamedSetting['of'][]): object =>
    Object.fromEntries(interfaces.flatMap(settingsOf).map((each) => [snakeName(each), types[each.kind] ?? 'str']));
  t.same({ ...optionsOf('FixedOptions'), ...optionsOf('WorkOptions') }, expected('RunPolicy', 'Work', 'Retry'));
  const {
    arguments: _,
    paused,
    expected_version,
    ...ofJobs
  } = { ...optionsOf('ScheduleOptions'), ...optionsOf('JobOptions') };
  t.same(ofJobs, expected('JobPolicy', 'JobAbout', 'JobDefinition'));

  const converted = /^DURATIONS = \(([^)]*)\)/m.exec(source)![1]!.match(/\w+/g)!;
  const durations = allSettings.filter(({ kind, of }) => kind === 'duration' && of !== 'Submission').map(snakeName);
  t.same(converted.sort(), [...durations, 'delay'].sort());
});
