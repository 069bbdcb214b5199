'use strict';
const { mkdirSync, readFileSync, writeFileSync } = require('node:fs');
const { join } = require('node:path');
const { load } = require('./load.cjs');

/** The type of each kind of setting that a policy may have. A choice is the union of its values. */
const types = {
  count: 'number',
  duration: 'D',
  flag: 'boolean',
  text: 'string',
  name: 'string',
  texts: 'readonly string[]',
  names: 'readonly string[]',
  start: 'Time',
  end: 'Time',
  jobs: 'readonly JobReference[]',
  labels: 'Labels',
  costs: 'Costs',
  rate: 'Rate<D>',
  strategy: 'Strategy',
};

const union = (values) => values.map((value) => `'${value}'`).join(' | ');

/** The doc comment of a setting whose entry has none. */
function commentFrom({ help, kind, min, max, default: usual }) {
  const shown = (value) => (typeof value === 'string' ? `'${value}'` : value.toLocaleString('en-US'));
  const unit = kind === 'duration' ? ' ms' : '';
  const sentences = [
    help[0].toUpperCase() + help.slice(1),
    ...(min === undefined ? [] : [`${shown(min)} to ${shown(max)}${unit}`]),
    ...(usual === undefined ? [] : [`Default ${shown(usual)}${unit}`]),
  ];
  return `  /** ${sentences.join('. ').replaceAll('*/', '*\\/')}. */\n`;
}

/** Generates the types `RunPolicy`, `JobPolicy` and `SettingName` from the file `catalogue` into `folder`. */
function buildSettings(catalogue, folder) {
  const { allSettings, settingsOf } = load(`export * from './${catalogue}';`);
  const entries = readFileSync(catalogue, 'utf8').matchAll(/^( {2}\/\*\*(?:(?!\*\/)[\s\S])*\*\/\r?\n) {2}(\w+): \{/gm);
  const comments = new Map([...entries].map(([, comment, name]) => [name, comment]));
  const property = (setting) => {
    const { name, kind, choices } = setting;
    const type = kind === 'choice' ? union(choices) : types[kind];
    if (type === undefined) throw new Error(`${catalogue}: ${name} has the kind ${kind}, which a policy can't have`);
    return `${comments.get(name) ?? commentFrom(setting)}  readonly ${name}?: ${type};\n`;
  };
  const text = `// Generated from ${catalogue}.
import type { Costs, JobReference, Labels, Rate, Strategy } from '../setting-catalogue.js';

export type SettingName = ${union(allSettings.map(({ name }) => name))};

/** Settings that jobs and single runs share. */
export interface RunPolicy<D = number> {
${settingsOf('RunPolicy').map(property).join('')}}

/** Settings of jobs. A job has at most one of \`cron\`, \`everyMs\`, \`afterEndMs\` and \`after\`. */
export interface JobPolicy<Time = number, D = number> {
${settingsOf('JobPolicy').map(property).join('')}}
`;
  for (const target of [folder, join('build', 'types', folder)]) {
    mkdirSync(target, { recursive: true });
    writeFileSync(join(target, 'settings.d.ts'), text);
  }
}

module.exports = { buildSettings };
