import type { Random } from '../../../src/runtime/random.js';

export const apps: readonly string[] = ['shop', 'bank'];

/** One piece of a processor's code. execution.ts says what each kind does. */
export type Scene =
  | { readonly kind: 'steps' | 'changed code' | 'race' | 'retries' | 'caught' | 'failed attempt' | 'sleep' }
  | { readonly kind: 'dies' | 'dies in a step' | 'redo' | 'forever' | 'patched' | 'calm' | 'slow work' | 'slow step' }
  | { readonly kind: 'signals'; readonly count: number }
  | { readonly kind: 'children' | 'abandoned child' | 'needed child'; readonly children: readonly Plan[] };

/** The arguments of a run. */
export interface Plan {
  /** The name of the flow. That of a child begins with its parent's, and a slash. */
  readonly id: string;
  readonly app: string;
  readonly scenes: readonly Scene[];
}

const plainKinds = ['steps', 'changed code', 'race', 'race', 'retries', 'caught', 'failed attempt', 'sleep'] as const;

const calmPlans = [
  ['calm', 'slow work'],
  ['calm', 'slow step', 'forever'],
] as const;

const pick = <T>(random: Random, items: readonly T[]): T => items[random.below(items.length)]!;

export const has = ({ scenes }: Plan, kind: Scene['kind']): boolean => scenes.some((scene) => scene.kind === kind);

/** The even signals share a name, so a flow waits for it again and again. */
export const signalName = (number: number): string => (number % 2 === 0 ? 'even' : `number ${number}`);

/** Number of signals that the flow takes. */
export function signalsOf(plan: Plan): number {
  if (has(plan, 'redo')) return 1;
  return plan.scenes.reduce((sum, scene) => sum + (scene.kind === 'signals' ? scene.count : 0), 0);
}

/** A plan with the scene `forever` ends only by a cancel. */
export function randomPlan(random: Random, id: string): Plan {
  const app = pick(random, apps);
  // A replay from a step also drops the steps of other scenes that began later, so this scene stays alone.
  if (random.below(10) === 0) return { id, app, scenes: [{ kind: 'redo' }] };
  if (random.below(10) === 0) return { id, app, scenes: [{ kind: 'race' }, { kind: 'patched' }] };
  // What these scenes check holds only while the worker keeps its lease.
  if (random.below(12) === 0) return { id, app, scenes: pick(random, calmPlans).map((kind) => ({ kind })) };
  if (random.below(5) === 0) return { id, app, scenes: [neededChild(random, id, 1 + random.below(2))] };
  const scenes = Array.from({ length: 2 + random.below(3) }, (_, i) => randomScene(random, `${id}/${i}`));
  const fate = random.below(8);
  if (fate === 0) scenes.unshift({ kind: 'dies in a step' });
  else if (fate <= 2) scenes.splice(1 + random.below(scenes.length), 0, { kind: 'dies' });
  if (random.below(4) === 0) scenes.push({ kind: 'forever' });
  return { id, app, scenes };
}

/** A chain of `depth` calls. The last child dies once, and its callers die of that. */
function neededChild(random: Random, parent: string, depth: number): Scene {
  const id = `${parent}/n`;
  const last: Scene = depth > 1 ? neededChild(random, id, depth - 1) : { kind: 'dies' };
  return { kind: 'needed child', children: [{ id, app: pick(random, apps), scenes: [{ kind: 'steps' }, last] }] };
}

/** The children in such a chain. */
export function neededChildren({ scenes }: Plan): Plan[] {
  const children = scenes.flatMap((scene) => (scene.kind === 'needed child' ? scene.children : []));
  return children.flatMap((child) => [child, ...neededChildren(child)]);
}

function randomScene(random: Random, id: string): Scene {
  const child = (name: string, ...last: Scene[]): Plan => ({
    id: `${id}${name}`,
    app: pick(random, apps),
    scenes: [{ kind: pick(random, plainKinds) }, ...last],
  });
  const choice = random.below(10);
  if (choice < 2) return { kind: 'signals', count: 1 + random.below(3) };
  if (choice === 2) return { kind: 'children', children: [child('a'), child('b')] };
  if (choice === 3)
    return { kind: 'children', children: [random.below(2) ? child('a') : child('a', { kind: 'dies' })] };
  if (choice === 4) return { kind: 'abandoned child', children: [child('a', { kind: 'forever' })] };
  return { kind: pick(random, plainKinds) };
}
