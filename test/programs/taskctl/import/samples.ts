/** Exports of other schedulers for the tests of `taskctl import`. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../../../scripts/support/programs.js';
import type { ImportOptions } from '../../../../src/programs/taskctl/import/draft.js';
import { fileEntryOf, planImport, type System } from '../../../../src/programs/taskctl/import/plan.js';

export const samples: readonly (readonly [System, string])[] = [
  ['xxl-job', 'xxl-job.sql'],
  ['xxl-job', 'xxl-job-2.2.json'],
  ['powerjob', 'powerjob.sql'],
  ['powerjob', 'powerjob.json'],
  ['quartz', 'quartz.sql'],
  ['quartz', 'quartz.xml'],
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

export function convert(system: System, data: Buffer | string, options: Partial<ImportOptions> = {}): Converted {
  const defaults = { file: 'f', zone: 'Asia/Shanghai', active: true, nowMs: Date.UTC(2030, 0) };
  const { drafts, warnings } = planImport(system, [{ name: 'f', bytes: Buffer.from(data) }], {
    ...defaults,
    ...options,
  });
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
