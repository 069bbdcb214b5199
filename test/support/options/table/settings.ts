/** The rows of the catalogue's settings. A new setting of a general kind gets its row without a change here. */
import { allSettings, jsonName, type NamedSetting, type Setting } from '../../../../src/model/setting-catalogue.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import type { Row, Rows } from '../row.js';
import { ahead, args, labels, rate } from './samples.js';

const keyed = { with: { key: 'k' } };
const scheduled = { with: { cron: '0 0 1 1 *' } };
const following = { with: { after: ['daily'] } };

/** What doesn't follow from a setting's kind. */
const particular: Partial<Record<NamedSetting['name'], Partial<Row>>> = {
  cron: { value: '1 2 3 4 *' },
  dialect: { with: { cron: '0 0 0 1 1 ?' }, as: taskd.CronDialect.CRON_DIALECT_SPRING },
  zone: { value: 'Asia/Tokyo', ...scheduled },
  queueMax: { with: { overlap: 'allow' } },
  missed: scheduled,
  missedWithinMs: scheduled,
  startMs: { value: ahead, ...scheduled },
  endMs: { value: ahead, ...scheduled },
  jitterMs: scheduled,
  calendars: { value: ['holidays'], ...scheduled },
  onlyWorkdays: scheduled,
  after: { value: ['daily'], as: 'daily', at: 'jobPolicy.after.job' },
  afterAny: following,
  afterWithinMs: following,
  labels: { ...labels, at: 'policy.labels' },
  ordered: keyed,
  concurrency: keyed,
  rate: { ...rate, ...keyed },
  share: keyed,
  uses: { value: { tokens: 5 }, as: [{ name: 'tokens', cost: 5 }] },
  strategy: { value: 'round-robin' },
  parts: { value: 3 },
  summary: { with: { parts: 2 } },
  allowFailures: { with: { parts: 2, summary: 'sum' } },
  delaysMs: { value: [1_500, 60_000] },
  idempotencyMs: { with: { idempotencyKey: '{fresh}' }, python: 'idempotency_for' },
};

/** Numbers differ between the settings, and durations are no whole seconds. */
function sampleOf({ name, kind, max, choices }: NamedSetting, index: number): Row {
  if (kind === 'count') return { value: Math.min(max, 20 + index) };
  if (kind === 'duration') return { value: Math.min(max, 3_600_001 + index) };
  if (kind === 'flag') return { value: true };
  if (kind === 'choice') return { value: choices.at(-1), as: choices.length - 1 };
  return { value: kind === 'texts' || kind === 'names' ? [`${name}-1`, `${name}-2`] : `some-${name}` };
}

const places: Partial<Record<Setting['of'], string>> = {
  RunPolicy: 'policy.',
  JobPolicy: 'jobPolicy.',
  Retry: 'retry.',
};

function rowsOf(...owners: Setting['of'][]): Record<string, Row> {
  const rows: Record<string, Row> = { processor: { value: 'other' }, arguments: args };
  for (const [index, setting] of allSettings.entries()) {
    const { name, of, shortName } = setting;
    if (!owners.includes(of)) continue;
    rows[jsonName(setting)] = {
      ...sampleOf(setting, index),
      at: (places[of] ?? '') + name,
      ...(of === 'Retry' && { library: `retry.${name}` }),
      ...(shortName && { taskctl: shortName }),
      ...particular[name],
    };
  }
  return rows;
}

export const jobSettings: Record<string, Row> = rowsOf(
  'Work',
  'Retry',
  'RunPolicy',
  'JobPolicy',
  'JobAbout',
  'JobDefinition',
);

export const inTasks: Rows[string] = { testedIn: 'admin/http/tasks' };
/** The fields that say which settings follow the task. */
export const origins: Rows = { fromTask: inTasks, switchedOff: inTasks, ownLabels: inTasks, ownUses: inTasks };

export const runSettings: Record<string, Row> = {
  ...rowsOf('Work', 'Retry', 'RunPolicy', 'Submission'),
  runAt: { value: ahead, taskctl: 'at' },
  delayMs: { value: 7_200_500, taskctl: 'after' },
  overlap: {
    value: 'cancel-previous',
    with: { key: '{fresh}' },
    at: 'policy.overlap',
    as: taskd.Overlap.OVERLAP_CANCEL_PREVIOUS,
  },
};
