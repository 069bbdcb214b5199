/** A *recipe* is one kind of run: its settings, and what its processor does. Each has some of its seed's features. */
import type { JobDefinition, Submission } from '../../../src/model/job-definition.js';
import { type Dice, type Feature, table, withNeeds } from './features.js';

export const apps = ['shop', 'mail'] as const;
export type App = (typeof apps)[number];

export interface Limits {
  readonly concurrency?: number | undefined;
  readonly rate?: { readonly count: number; readonly perMs: number } | undefined;
}

/** Each app has these budgets. */
export const budgets = { pool: { concurrency: 4 }, quota: { rate: { count: 8, perMs: 700 } } } as const;

export interface Recipe {
  /** Also the name of its job, and its debounce key. */
  readonly name: string;
  readonly app: App;
  readonly features: ReadonlySet<Feature>;
  readonly settings: Omit<Submission, 'overlap'> & JobDefinition;
  readonly children: readonly Recipe[];
  /** The child that it calls after a cancel. */
  readonly undoer: Recipe | undefined;
}

/** The arguments of a run. */
export interface Task {
  readonly recipe: string;
  /** The number of the submission, or 0 for a job. Parts and children inherit it. */
  readonly number: number;
  readonly data: string;
}

/** All values of runs contain this text. An erased run must show it nowhere. */
export const personal = 'personal-data';
/** A value of this size is stored as an artifact. */
const large = personal.padEnd(70_000, '.');

export function taskOf({ name, features }: Recipe, number: number): Task {
  return { recipe: name, number, data: features.has('large values') ? large : personal };
}

const holders = {
  submission: ['run', 'single', 'root', 'submission'],
  job: ['run', 'root', 'job'],
  child: ['run', 'single'],
};
const depthMax = 2;

/** The recipes of submissions and jobs. */
export function recipesOf(dice: Dice, features: readonly Feature[]): Recipe[] {
  const draw = (name: string, holder: keyof typeof holders, app: App, depth: number, keys: string): Recipe => {
    const own = dice.for(name);
    const possible = features.filter(
      (each) => holders[holder].includes(table[each].of) && (depth < depthMax || !withNeeds(each).includes('children')),
    );
    const has = chooseFrom(possible, own);
    if (holder === 'job') has.add('jobs');
    // Settings that exclude each other can meet only on a key.
    if (features.includes('key') && own.unit('meets') < 0.5) has.add('key');
    const childApp = has.has('children in another app') ? apps.find((each) => each !== app)! : app;
    const childKeys = has.has("children on their callers' keys") ? keys : `${keys}-child`;
    const names = has.has('children') ? own.for('children').pick(['a'], ['a'], ['a', 'b']) : [];
    const children = names.map((each) => draw(name + each, 'child', childApp, depth + 1, childKeys));
    const undoer = has.has('children that undo') ? draw(`${name}u`, 'child', childApp, depthMax, childKeys) : undefined;
    return { name, app, undoer, features: has, settings: settingsOf(name, has, keys, own), children };
  };
  return [
    ...['s1', 's2', 's3', 's4'].map((name) => draw(name, 'submission', 'shop', 0, 'key')),
    ...(features.includes('jobs') ? ['j1', 'j2'] : []).map((name) => draw(name, 'job', 'shop', 0, 'key')),
  ];
}

function chooseFrom(features: readonly Feature[], dice: Dice): Set<Feature> {
  let chosen: Feature[] = [];
  for (const feature of features.filter((each) => dice.unit(each) < 0.6).sort((a, b) => dice.unit(a) - dice.unit(b))) {
    const more = [...chosen, ...withNeeds(feature)];
    if (!more.some((a) => more.some((b) => table[a].excludes?.includes(b)))) chosen = more;
  }
  return new Set(chosen);
}

function settingsOf(name: string, has: ReadonlySet<Feature>, keys: string, dice: Dice): Recipe['settings'] {
  const all: Record<string, unknown> = { processor: has.has('batch') ? 'batch' : dice.pick('work', 'work', 'other') };
  for (const feature of has) {
    const { values, sets = feature } = table[feature];
    if (values !== undefined) all[sets] = dice.for(feature).pick(...values);
  }
  if (has.has('key')) all.key = `${keys}-${dice.for('key').pick(1, 1, 1, 1, 2)}`;
  if (has.has('debounce')) all.debounce = { key: name, delayMs: dice.for('debounce').pick(0, 400), maxDelayMs: 900 };
  if (has.has('after')) all.after = [name === 'j1' ? 'j0' : 'j1'];
  if (has.has('queueMax')) all.overlap = dice.for('queueMax').pick('allow', 'queue-all');
  if (has.has('ordered') && has.has('concurrency')) all.concurrency = 1;
  // Otherwise a clock that is years ahead gives a run to each fire of those years.
  if (all.missed === 'all') all.missedWithinMs ??= 5_000;
  const { attemptsMax = 6, delaysMs = [200], ...others } = all;
  return { ...others, retry: { attemptsMax, delaysMs } } as Recipe['settings'];
}
