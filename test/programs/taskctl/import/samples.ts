/** Exports of other schedulers for the tests of `taskctl import`. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../../../scripts/support/programs.js';
import type { ImportOptions } from '../../../../src/programs/taskctl/import/draft.js';
import { fileEntryOf, planImport, type System } from '../../../../src/programs/taskctl/import/plan.js';
import type { Tables } from '../../../../src/programs/taskctl/import/sql-dialect.js';
import { readDump } from '../../../../src/programs/taskctl/import/sql-dump.js';

export const samples: readonly (readonly [System, string])[] = [
  ['xxl-job', 'xxl-job.sql'],
  ['xxl-job', 'xxl-job-2.2.json'],
  ['powerjob', 'powerjob.sql'],
  ['powerjob', 'powerjob.json'],
  ['quartz', 'quartz.sql'],
  ['quartz', 'quartz-ssms.sql'],
  ['quartz', 'quartz.xml'],
  ['quartz', 'quartz-1.xml'],
];

export const samplePath = (name: string): string =>
  join(root, 'test', 'programs', 'taskctl', 'import', 'samples', name);
export const sample = (name: string): Buffer => readFileSync(samplePath(name));

export interface Converted {
  /** The settings of the valid jobs, by `app/name`, without their labels. */
  readonly jobs: Record<string, Record<string, unknown>>;
  readonly labels: Record<string, readonly [description: unknown, owner: unknown]>;
  /** One line for each finding: `name: reason`, or `name REFUSED: reason`. */
  readonly report: string;
}

/** Reads the table `t` from the files of a dump, which have one character for each byte. */
export function tablesOf(texts: readonly string[]): Tables {
  const files = texts.map((text, at) => ({ name: `f${at}`, text }));
  return readDump(files, /^t$/);
}

type Data = Buffer | string;

/** One file is named `f`. Several are `f0`, `f1` and so on. */
export function convert(system: System, data: Data | readonly Data[], options: Partial<ImportOptions> = {}): Converted {
  const defaults = { file: 'f', zone: 'Asia/Shanghai', active: true, nowMs: Date.UTC(2030, 0) };
  const files = [data].flat().map((each, at) => ({ name: each === data ? 'f' : `f${at}`, bytes: Buffer.from(each) }));
  const { drafts, warnings } = planImport(system, files, { ...defaults, ...options });
  const entries = drafts.filter(({ refusal }) => refusal === undefined).map(fileEntryOf);
  const lines = drafts.flatMap(({ name, refusal, differences }) =>
    refusal ? [`${name} REFUSED: ${refusal.reason}`] : differences.map(({ reason }) => `${name}: ${reason}`),
  );
  return {
    jobs: Object.fromEntries(
      entries.map(({ app, name, description, owner, externalId, ...rest }) => [`${app}/${name}`, rest]),
    ),
    labels: Object.fromEntries(
      entries.map((job) => [`${job['app']}/${job['name']}`, [job['description'], job['owner']]]),
    ),
    report: [...lines, ...warnings].join('\n'),
  };
}
