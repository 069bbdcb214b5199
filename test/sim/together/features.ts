/** The features of the world `together`, and which of them a seed has. */

import { createHash } from 'node:crypto';
import type { SettingName } from '../../../src/model/generated/settings.js';
import { worldEpochMs } from '../../../src/runtime/sim/sim-clock.js';

/**
 * Random choices that depend only on the seed and on what is chosen. So leaving out one feature changes no choice about
 * the others.
 */
export class Dice {
  readonly #prefix: string;

  constructor(...names: (string | number)[]) {
    this.#prefix = names.join();
  }

  for(...names: (string | number)[]): Dice {
    return new Dice(this.#prefix, ...names);
  }

  unit(name = ''): number {
    return createHash('sha256').update(`${this.#prefix},${name}`).digest().readUInt32BE() / 2 ** 32;
  }

  pick<const T>(...choices: T[]): T {
    return choices[Math.floor(this.unit() * choices.length)]!;
  }
}

// biome-ignore format: one kind of features in each row
export type Feature =
  | SettingName | 'delayMs' | 'cancel-previous' | 'skip' | 'debounce' | 'jobs'
  | 'steps' | 'signals' | 'children' | 'children in another app' | "children on their callers' keys"
  | 'batch' | 'map' | 'output' | 'failures' | 'throttles' | 'step retries' | 'children that undo' | 'large values'
  | 'per' | 'step uses' | 'parallel steps' | 'batch uses' | 'used' | 'named throttles'
  | 'own limits' | 'trial tenant' | 'flooding tenant' | 'throttled tenant' | 'tenants on one key'
  | 'cancel' | 'retryNow' | 'replay' | 'purge' | 'erase' | 'backfill' | 'bulk cancel' | 'fromStep' | 'remove job'
  | 'pause' | 'paused worker' | 'app limits' | 'budget limits' | 'job limits' | 'retention' | 'split'
  | 'three brokers' | 'two schedulers' | 'checkpoints' | 'short memory' | 'breaks'
  | 'faults' | 'wrong clocks' | 'full disk' | 'returning owner' | 'tasks' | 'setSlots'
  | 'reads' | 'lagging owner' | 'late leases' | 'mailbox' | 'undo' | 'deploys' | 'conversations';

interface Row {
  /**
   * Who can have the feature. `run`: any run. `single`: one that belongs to no job. `root`: one that is no child.
   * `submission`: one that is both. `job`: a job. Those of the `operator` are actions, and the `cluster`'s concern all runs.
   */
  readonly of: 'run' | 'single' | 'root' | 'submission' | 'job' | 'operator' | 'cluster';
  /** The share of the seeds that draw it; if it needs jobs, of the seeds with jobs. */
  readonly chance?: number;
  readonly needs?: readonly Feature[];
  /** A run can't have these too. Its key can. */
  readonly excludes?: readonly Feature[];
  /** For a setting, or for costs. Each recipe draws its own value, so the runs of one key have unequal ones. */
  readonly values?: readonly unknown[];
  /** The name of the setting, if it isn't that of the feature. */
  readonly sets?: string;
}

const withParts: Feature[] = ['parts', 'broadcast', 'map'];
const rates = [3_000, 3_000, 800, 100].map((perMs) => ({ count: 3, perMs }));

// biome-ignore format: one feature in each row
export const table: Readonly<Record<Feature, Row>> = {
  key: { of: 'run', chance: 0.6 },
  labels: { of: 'run', values: [{ tenant: 'acme' }, { tenant: 'other', plan: 'free' }] },
  ordered: { of: 'run', chance: 0.3, needs: ['key'], excludes: withParts, values: [true] },
  concurrency: { of: 'run', chance: 0.25, needs: ['key'], values: [1, 1, 2, 3] },
  rate: { of: 'run', chance: 0.2, needs: ['key'], values: [...rates, { count: 1, perMs: 400 }, { count: 50, perMs: 100 }] },
  share: { of: 'run', needs: ['key'], values: [2, 5] },
  uses: { of: 'run', chance: 0.2, values: [{ pool: 1 }, { pool: 3 }, { quota: 2 }, { pool: 2, quota: 1 }] },
  strategy: { of: 'run', needs: ['key'], values: ['round-robin', 'random', 'consistent-hash', 'failover'] },
  tags: { of: 'run', values: [['large'], ['large'], ['large'], ['mistyped']] },
  worker: { of: 'run', values: ['worker-1'] },
  workerZone: { of: 'run', values: ['zone-2', 'zone-3'] },
  parts: { of: 'run', chance: 0.1, excludes: ['broadcast', 'map'], values: [1, 2, 2] },
  broadcast: { of: 'run', excludes: ['map', 'worker', 'strategy'], values: [true] },
  summary: { of: 'run', needs: ['parts'], values: ['summary'] },
  allowFailures: { of: 'run', needs: ['summary'], values: [true] },
  timeoutMs: { of: 'run', values: [150, 5_000] },
  startWithinMs: { of: 'run', values: [400, 3_000] },
  finishWithinMs: { of: 'run', chance: 0.2, values: [300, 1_000, 3_000] },
  priority: { of: 'run', values: [1, 9] },
  attemptsMax: { of: 'run', values: [1, 2] },
  delaysMs: { of: 'run', values: [[0], [1_500]] },
  delayMs: { of: 'single', values: [50, 1_200] },
  'cancel-previous': { of: 'single', chance: 0.3, needs: ['key'], excludes: [...withParts, 'skip'], sets: 'overlap', values: ['cancel-previous'] },
  skip: { of: 'submission', needs: ['key'], excludes: withParts, sets: 'overlap', values: ['skip'] },
  debounce: { of: 'submission', chance: 0.2, excludes: [...withParts, 'ordered', 'cancel-previous', 'skip', 'delayMs', 'startWithinMs'] },
  idempotencyKey: { of: 'submission' },
  idempotencyMs: { of: 'submission', needs: ['idempotencyKey'], values: [0, 600_000] },

  jobs: { of: 'job', chance: 0.45 },
  description: { of: 'job', values: ['a job'] },
  owner: { of: 'job', values: ['a team'] },
  externalId: { of: 'job', values: ['7'] },
  set: { of: 'job', values: ['web'] },
  cron: { of: 'job', chance: 0.1, excludes: ['everyMs', 'afterEndMs', 'after'], values: ['* * * * * ?'] },
  dialect: { of: 'job', chance: 0.4, needs: ['cron'], values: ['quartz', 'spring'] },
  zone: { of: 'job', chance: 0.4, needs: ['cron'], values: ['Asia/Kathmandu'] },
  everyMs: { of: 'job', excludes: ['afterEndMs', 'after'], values: [500, 900] },
  afterEndMs: { of: 'job', chance: 0.45, excludes: ['after'], values: [400] },
  overlap: { of: 'job', chance: 0.6, values: ['allow', 'skip', 'queue-all', 'cancel-previous'] },
  queueMax: { of: 'job', needs: ['overlap'], values: [2] },
  missed: { of: 'job', values: ['all', 'skip'] },
  missedWithinMs: { of: 'job', values: [1_000] },
  startMs: { of: 'job', values: [worldEpochMs + 3_000] },
  endMs: { of: 'job', values: [worldEpochMs + 6_000] },
  jitterMs: { of: 'job', values: [300] },
  calendars: { of: 'job', values: [['holidays']] },
  onlyWorkdays: { of: 'job', values: [true] },
  after: { of: 'job', chance: 0.1, excludes: ['startMs', 'endMs', 'jitterMs', 'calendars', 'onlyWorkdays'] },
  afterAny: { of: 'job', chance: 0.45, needs: ['after'], values: [true] },
  afterWithinMs: { of: 'job', chance: 0.45, needs: ['after'], values: [2_000] },
  sharedWith: { of: 'job', values: [['mail']] },

  steps: { of: 'run' },
  signals: { of: 'root', needs: ['steps'] },
  children: { of: 'run', chance: 0.1, needs: ['steps'] },
  'children in another app': { of: 'run', needs: ['children'] },
  "children on their callers' keys": { of: 'run', needs: ['children', 'key'] },
  'children that undo': { of: 'run', chance: 0.1, needs: ['children'] },
  tasks: { of: 'cluster', chance: 0.4 },
  setSlots: { of: 'cluster' },
  'step retries': { of: 'run', needs: ['steps', 'failures'] },
  'large values': { of: 'run', chance: 0.1 },
  batch: { of: 'run', excludes: ['steps'] },
  map: { of: 'submission', excludes: ['delayMs'] },
  output: { of: 'run', chance: 0.25 },
  failures: { of: 'run', chance: 0.4 },
  throttles: { of: 'run' },

  per: { of: 'run', values: [{ seats: 1 }, { seats: 2 }, { calls: 2 }, { seats: 2, calls: 1 }] },
  'step uses': { of: 'run', needs: ['steps'], values: [{ pool: 3 }, { quota: 6 }, { pool: 2, seats: 2 }, { calls: 3 }, { seats: 2, quota: 3 }] },
  'parallel steps': { of: 'run', chance: 0.12, needs: ['step uses'] },
  'batch uses': { of: 'run', needs: ['batch'] },
  used: { of: 'run', chance: 0.25 },
  'named throttles': { of: 'run', chance: 0.1, needs: ['throttles', 'per'] },

  cancel: { of: 'operator', chance: 0.3 },
  'bulk cancel': { of: 'operator' },
  retryNow: { of: 'operator' },
  pause: { of: 'operator' },
  'paused worker': { of: 'operator' },
  'app limits': { of: 'operator' },
  'budget limits': { of: 'operator', needs: ['uses'] },
  'own limits': { of: 'operator', chance: 0.1, needs: ['per'] },
  'trial tenant': { of: 'operator', chance: 0.1, needs: ['per'] },
  'flooding tenant': { of: 'operator', chance: 0.06, needs: ['per'] },
  'throttled tenant': { of: 'operator', chance: 0.06, needs: ['per'] },
  'tenants on one key': { of: 'operator', chance: 0.3 },
  replay: { of: 'operator', chance: 0.3, needs: ['failures'] },
  fromStep: { of: 'operator', needs: ['steps', 'failures'] },
  purge: { of: 'operator', chance: 0.2, needs: ['failures'] },
  erase: { of: 'operator', chance: 0.25 },
  retention: { of: 'operator' },
  split: { of: 'operator' },
  'job limits': { of: 'operator', chance: 0.35, needs: ['jobs'] },
  'remove job': { of: 'operator', chance: 0.35, needs: ['jobs'] },
  backfill: { of: 'operator', chance: 0.35, needs: ['jobs', 'everyMs'] },

  'three brokers': { of: 'cluster', chance: 0.12 },
  'two schedulers': { of: 'cluster' },
  faults: { of: 'cluster', chance: 0.3 },
  'wrong clocks': { of: 'cluster', chance: 0.1, needs: ['faults'] },
  'full disk': { of: 'cluster', chance: 0.1, needs: ['faults'] },
  'returning owner': { of: 'cluster', chance: 0.25 },
  reads: { of: 'cluster' },
  mailbox: { of: 'cluster', chance: 0.5 },
  undo: { of: 'cluster', chance: 0.5 },
  deploys: { of: 'cluster', chance: 0.4 },
  conversations: { of: 'cluster', chance: 0.35 },
  'lagging owner': { of: 'cluster', chance: 0.1, needs: ['two schedulers', 'reads'] },
  'late leases': { of: 'cluster', chance: 0.12, needs: ['uses'] },
  checkpoints: { of: 'cluster', chance: 0.3 },
  'short memory': { of: 'cluster' },
  breaks: { of: 'cluster', chance: 0.3 },
};

export const allFeatures = Object.keys(table) as Feature[];

/** The feature, and all that it needs. */
export function withNeeds(feature: Feature): Feature[] {
  const { of, needs = of === 'job' && feature !== 'jobs' ? ['jobs'] : [] } = table[feature];
  return [...(needs as Feature[]).flatMap(withNeeds), feature];
}

export function featuresOf(seed: number): Feature[] {
  const dice = new Dice(seed, 'features');
  const isDrawn = (name: Feature) => dice.unit(name) < (table[name].chance ?? (table[name].of === 'job' ? 0.3 : 0.15));
  const drawn = allFeatures.filter((name) => isDrawn(name) && (!withNeeds(name).includes('jobs') || isDrawn('jobs')));
  const needed = new Set(drawn.flatMap(withNeeds));
  return allFeatures.filter((name) => needed.has(name));
}

/** The `count`th of the seeds that draw all these features. */
export function seedWith(features: readonly Feature[], count: number): number {
  let seed = 0;
  for (let found = 0; found < count;) {
    const drawn = featuresOf(++seed);
    if (features.every((each) => drawn.includes(each))) found++;
  }
  return seed;
}

/** Leaves out features for as long as `fails` stays true. No single feature of the result can be left out. */
export async function smallestSet(
  features: readonly Feature[],
  fails: (fewer: readonly Feature[]) => Promise<boolean>,
): Promise<readonly Feature[]> {
  let kept = features;
  for (const feature of features.toReversed()) {
    const fewer = kept.filter((each) => !withNeeds(each).includes(feature));
    if (fewer.length < kept.length && (await fails(fewer))) kept = fewer;
  }
  return kept === features ? kept : smallestSet(kept, fails);
}
