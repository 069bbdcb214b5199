/** A *recipe* is one kind of run: its settings, and what its processor does. Each has some of its seed's features. */

import type { InMs } from '../../../src/base/time-options.js';
import type { JobDefinition, Retry, Submission } from '../../../src/model/job-definition.js';
import { type Dice, type Feature, table, withNeeds } from './features.js';

export const apps = ['shop', 'mail'] as const;
export type App = (typeof apps)[number];

export interface Limits {
  readonly concurrency?: number | undefined;
  readonly rate?: { readonly count: number; readonly perMs: number } | undefined;
}

/** Each app has these budgets. `meter` holds nothing back and forgets nothing, so it shows all that was paid. */
export const budgets = {
  pool: { concurrency: 4 },
  quota: { rate: { count: 8, perMs: 700 } },
  seats: { per: 'customer', concurrency: 3 },
  calls: { per: 'customer', rate: { count: 5, perMs: 900 } },
  meter: { rate: { count: 1_000_000, perMs: 3_600_000 } },
} as const;
export type BudgetName = keyof typeof budgets;
export type Uses = { readonly [Name in BudgetName]?: number };

/** A correction multiplies a cost by at most this. */
export const correctionMax = 2;

export const namesIn = (uses: Uses): BudgetName[] => Object.keys(uses) as BudgetName[];
export const hasPer = (name: BudgetName): boolean => 'per' in budgets[name];

/** The budgets that a seed creates. */
export function budgetsOf(features: readonly Feature[]): BudgetName[] {
  const users: Feature[] = ['uses', 'per', 'step uses', 'batch uses', 'used'];
  if (!users.some((each) => features.includes(each))) return [];
  return (Object.keys(budgets) as BudgetName[]).filter((name) => !hasPer(name) || features.includes('per'));
}

/** The values of the label `customer`. Those of `tenants.ts` each have a story, and no other runs. */
export const tenants = [
  'big',
  'small',
  'trial',
  'flooding',
  'modest',
  'throttled',
  'neighbour',
  'exhausted',
  'bystander',
] as const;
export type Tenant = (typeof tenants)[number];

/** What each call of the processor `paying` pays. */
export function batchUsesOf(dice: Dice): Uses {
  return { ...dice.for('batch uses').pick<Uses>({ pool: 3 }, { quota: 6 }, { pool: 2, quota: 3 }), meter: 1_000 };
}

export interface Recipe {
  /** Also the name of its job, and its debounce key. */
  readonly name: string;
  readonly app: App;
  readonly features: ReadonlySet<Feature>;
  readonly settings: InMs<Omit<Submission, 'overlap'> & JobDefinition>;
  /** What each try of its steps pays, except those of `write`. */
  readonly stepUses: Uses | undefined;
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
    const { settings, stepUses } = settingsOf(name, has, keys, own, features.includes('tasks') ? {} : usualRetry);
    const held = namesIn(settings.uses ?? {}).filter((each) => 'concurrency' in budgets[each]);
    // A step that needs a concurrency which its own run holds is refused.
    const payable = budgetsOf(features).filter((each) => !held.includes(each));
    return { name, app, undoer, features: has, settings, stepUses: stepUses && only(payable, stepUses), children };
  };
  return [
    ...['s1', 's2', 's3', 's4'].map((name) => draw(name, 'submission', 'shop', 0, 'key')),
    ...(features.includes('jobs') ? ['j1', 'j2'] : []).map((name) => draw(name, 'job', 'shop', 0, 'key')),
  ];
}

function tenantRecipe(name: string, story: Feature, settings: Partial<Recipe['settings']>): Recipe {
  return {
    ...{ name, app: 'shop', features: new Set<Feature>(['per', story]), children: [] },
    settings: { processor: 'work', ...settings, retry: usualRetry },
    stepUses: undefined,
    undoer: undefined,
  };
}

/** The recipes of the tenants whose runs each have their own key. */
export function tenantRecipesOf(dice: Dice): Recipe[] {
  return [
    tenantRecipe('trial', 'trial tenant', { uses: { calls: 1 } }),
    // The flood waits either for its own account, or for a budget that all tenants share.
    tenantRecipe('flood', 'flooding tenant', {
      uses: dice.for('flood').pick<Uses>({ seats: 1 }, { seats: 1, pool: 2 }),
    }),
    tenantRecipe('throttled', 'throttled tenant', { uses: { seats: 1 } }),
  ];
}

/** How long the tenant `exhausted` waits for its account. The checker of idleness tolerates only shorter delays. */
export const exhaustedMs = 3_500;

/** What the tenant `exhausted` waits for. */
export function shortageOf(dice: Dice): 'rate' | 'concurrency' | 'throttle' {
  return dice.for('shortage').pick('rate', 'concurrency', 'throttle');
}

/** The recipes of the tenants that share a key. */
export function sharedKeyRecipesOf(dice: Dice): Recipe[] {
  const shortage = shortageOf(dice);
  const uses: Uses = shortage === 'rate' ? { calls: 1 } : { seats: 1 };
  const limits = dice
    .for('shared key')
    .pick({ concurrency: 1 }, { concurrency: 1 }, { concurrency: 3 }, { rate: { count: 2, perMs: 300 } });
  const shared = { key: 'shared', ...limits };
  return [
    // To fill its account's concurrency, this run works for long. On the shared key, that would rightly take a place.
    tenantRecipe('exhausting', 'tenants on one key', { uses, ...(shortage !== 'concurrency' && shared) }),
    tenantRecipe('charged', 'tenants on one key', { uses, ...shared }),
    tenantRecipe('free', 'tenants on one key', shared),
  ];
}

/** The recipe of `LateStarts`. Its runs, its steps or its batches pay the budget `quota`. */
export function lateRecipeOf(dice: Dice): Recipe {
  const recipe = (features: Feature[], settings: Partial<Recipe['settings']>, stepUses?: Uses): Recipe => ({
    ...tenantRecipe('late', 'late leases', settings),
    features: new Set(features),
    stepUses,
  });
  return dice
    .for('late payer')
    .pick(
      recipe(['uses'], { uses: { quota: 3 } }),
      recipe(['steps', 'step uses'], {}, { quota: 3 }),
      batchUsesOf(dice).quota
        ? recipe(['batch', 'batch uses'], { processor: 'paying' })
        : recipe(['batch', 'uses'], { processor: 'batch', uses: { quota: 3 } }),
    );
}

function only(names: readonly BudgetName[], uses: Uses): Uses {
  return Object.fromEntries(Object.entries(uses).filter(([name]) => names.includes(name as BudgetName)));
}

/** With the feature `tasks`, most runs get this from their worker. */
export const usualRetry: Required<InMs<Retry>> = { attemptsMax: 6, delaysMs: [200] };

function chooseFrom(features: readonly Feature[], dice: Dice): Set<Feature> {
  let chosen: Feature[] = [];
  for (const feature of features.filter((each) => dice.unit(each) < 0.6).sort((a, b) => dice.unit(a) - dice.unit(b))) {
    const more = [...chosen, ...withNeeds(feature)];
    if (!more.some((a) => more.some((b) => table[a].excludes?.includes(b)))) chosen = more;
  }
  return new Set(chosen);
}

function settingsOf(
  name: string,
  has: ReadonlySet<Feature>,
  keys: string,
  dice: Dice,
  usual: InMs<Retry>,
): Pick<Recipe, 'settings' | 'stepUses'> {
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
  const {
    attemptsMax = usual.attemptsMax,
    delaysMs = usual.delaysMs,
    uses: shared,
    per,
    'step uses': stepUses,
    ...others
  } = all;
  let uses: Uses = { ...(shared as Uses), ...(per as Uses), ...(has.has('used') && { meter: 10 }) };
  if (has.has('batch uses')) {
    others.processor = 'paying';
    // A batch that needs a concurrency which its own runs hold is refused.
    uses = only(['quota', 'seats', 'calls', 'meter'], uses);
  }
  return {
    settings: { ...others, ...(namesIn(uses).length > 0 && { uses }), retry: { attemptsMax, delaysMs } },
    stepUses: stepUses && { ...(stepUses as Uses), meter: 100 },
  } as Pick<Recipe, 'settings' | 'stepUses'>;
}
