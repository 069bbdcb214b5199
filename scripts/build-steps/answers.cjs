'use strict';
const { mkdirSync, rmSync, writeFileSync } = require('node:fs');
const { basename, join } = require('node:path');
const { load } = require('./load.cjs');

/** The type of each kind of field. A choice is the union of its values. */
const types = {
  ...{ text: 'string', boolean: 'boolean', flag: 'true', payload: 'Uint8Array', json: 'unknown' },
  ...{ number: 'number', integer: 'number', count: 'number', tally: 'number', duration: 'number', time: 'number' },
  ...{ labels: 'Labels', costs: 'Costs', rate: 'Rate', reason: 'Reason' },
};

/** The types that fields may name, besides other answers. Paths start at src/. */
const imports = {
  'base/reason': ['Reason'],
  'base/time-options': ['Time'],
  'client/jobs/app-processors': ['ProcessorStats'],
  'client/jobs/run-conditions': ['LabelConditions'],
  'client/jobs/run-logs': ['RunLogSource'],
  'client/jobs/task-list': ['DeclaredSettings'],
  'model/declared-task': ['TaskRunId'],
  'model/job': ['JobDialect', 'SkipReason'],
  'model/job-about': ['JobAbout'],
  'model/policy': ['JobPolicy', 'RunPolicy'],
  'model/run': ['RunState'],
  'model/run-settings': ['RunSettings'],
  'model/setting-catalogue': ['Costs', 'Labels', 'Rate'],
};

function typeOf({ kind, type, isList, unset }) {
  const one = type ?? types[kind] ?? kind.name ?? kind.values.map((value) => `'${value}'`).join(' | ');
  const whole = isList ? `readonly ${one.includes(' ') ? `(${one})` : one}[]` : one;
  return unset === 'undefined' ? `${whole} | undefined` : whole;
}

/** Returns undefined if the library has none of the answer's fields. */
function interfaceOf(answer, helpIn, hidden) {
  const comment = ({ help, inLibrary }) =>
    `/** ${[helpIn(answer, help, ({ name }) => name), inLibrary].join(' ').trim()} */`;
  const fields = Object.entries(answer.fields).filter(([, { only }]) => !hidden.includes(only));
  if (fields.length === 0) return undefined;
  const bases = new Set(fields.map(([, { of }]) => of).filter((of) => of !== undefined && of !== answer.name));
  const properties = fields
    .filter(([, { of }]) => !bases.has(of))
    .map(([name, field]) => {
      const mark = field.unset === undefined || field.unset === 'empty' ? '' : '?';
      return `  ${comment(field)}\n  readonly ${name}${mark}: ${typeOf(field)};\n`;
    });
  const head = answer.name + (answer.parameters ?? '') + (bases.size > 0 ? ` extends ${[...bases].join(', ')}` : '');
  return `${comment(answer)}\nexport interface ${head} {\n${properties.join('')}}\n`;
}

/** Generates the library's interfaces into `folder`: one file for each of the files `sources` that declares answers. */
function buildAnswers(sources, folder) {
  const stems = sources.map((path) => basename(path, '.ts'));
  const modules = load(sources.map((path, i) => `export * as '${stems[i]}' from './${path}';`).join('\n'));
  const { helpIn, isAnswer } = modules.field;
  const answersOf = (stem) => Object.values(modules[stem]).filter(isAnswer);
  const homes = [
    ...Object.entries(imports).map(([path, names]) => [`../../../${path}`, names]),
    ...stems.map((stem) => [`./${stem}`, answersOf(stem).map(({ name }) => name)]),
  ];
  const targets = { [folder]: ['json'], [join('build', 'types', folder)]: ['json', 'internal'] };
  for (const [target, hidden] of Object.entries(targets)) {
    rmSync(target, { recursive: true, force: true });
    mkdirSync(target, { recursive: true });
    for (const [i, stem] of stems.entries()) {
      const body = answersOf(stem).flatMap((answer) => interfaceOf(answer, helpIn, hidden) ?? []);
      if (body.length === 0) continue;
      const words = new Set(
        body
          .join('')
          .replace(/\/\*\*.*/g, '')
          .match(/\w+/g),
      );
      const head = homes
        .map(([path, names]) => [path, names.filter((name) => words.has(name))])
        .filter(([path, names]) => names.length > 0 && path !== `./${stem}`)
        .map(([path, names]) => `import type { ${names.join(', ')} } from '${path}.js';\n`);
      writeFileSync(
        join(target, `${stem}.d.ts`),
        [`// Generated from ${sources[i]}.\n${head.join('')}`, ...body].join('\n'),
      );
    }
  }
}

module.exports = { buildAnswers };
