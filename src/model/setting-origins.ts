/**
 * Where a setting of a run or a job comes from. The caller's own value always holds. All others follow the current
 * declaration of the task.
 *
 * `RetryPolicy.inherited` and `RetryPolicy.explicit` have one bit for each setting. Both are 0 in the records of clients
 * that don't know them, so those runs keep each value that they carry.
 */
import type { taskd } from '../net/wire/generated/messages.js';
import { isSet } from './setting-catalogue.js';

/** The settings that a task can give to a run. A setting's bit is its position here, so new ones go to the end. */
// biome-ignore format: an order reads best in a row
export const inheritable = [
  'attemptsMax', 'delaysMs', 'timeoutMs', 'priority', 'key', 'concurrency', 'rate', 'share', 'ordered', 'labels', 'uses',
  'strategy', 'tags', 'worker', 'workerZone', 'parts', 'broadcast', 'summary', 'overlap', 'startWithinMs', 'finishWithinMs',
  'allowFailures', 'idempotencyKey', 'delayMs', 'debounce',
] as const;
export type Inheritable = (typeof inheritable)[number];

export const Bit = Object.fromEntries(inheritable.map((name, i) => [name, 1 << i])) as Readonly<
  Record<Inheritable, number>
>;

/** These concern the submit of a single run. Null switches them off. */
export const switchable = ['idempotencyKey', 'delayMs', 'overlap', 'debounce'] as const;

/** All items of a map share one submit. Says which `switchable` settings of its task it would lose, or returns ''. */
export function mapRefusal(task: string, isLost: (name: (typeof switchable)[number]) => boolean): string {
  const lost = switchable.filter(isLost);
  if (lost.length === 0) return '';
  const off = lost.map((name) => `${name}: null`).join(', ');
  const remedy = `submit the items with submitMany, or switch that off with { ${off} } (HTTP: "switchedOff")`;
  return `task "${task}" has ${lost.join(' and ')}, which a map can't apply to each item: ${remedy}`;
}

/** The value of `RunSubmit.followsTask` with which a run also takes its task's delay, overlap and debounce. */
export const followsWholeTask = 2;

/** See `RetryPolicy`. */
export interface Origins {
  /**
   * For `key`, `labels` and `uses`, the bit also says that the task's function was called, whatever it returned. The caller
   * may have added labels and budgets to those of the task.
   */
  readonly inherited: number;
  readonly explicit: number;
  /** If `inherited` has the bit of `labels` or `uses`: the names in that setting which the caller has given. */
  readonly ownLabels?: string[] | undefined;
  readonly ownUses?: string[] | undefined;
  /** Those of `inherited` that each run of a job must take from its task again. */
  readonly outdated?: number | undefined;
}

/** True if the caller has set the setting with this bit. `hasValue`: the run's value is not the default. */
export function isOwn({ inherited, explicit }: Origins, bit: number, hasValue: boolean): boolean {
  return (explicit & bit) !== 0 || (hasValue && (inherited & bit) === 0);
}

/** The bits of the settings that a declaration has, as constants or as functions. */
export function declaredBits(declaration: taskd.TaskDeclaration.$Properties): number {
  const { retry, policy, timeoutMs, priority, idempotencyKey, delayMs, debounce, computed } = declaration;
  const ofSubmit = { timeoutMs, priority, idempotencyKey, delayMs, debounce };
  const values: Partial<Record<Inheritable, unknown>> = { ...policy, ...retry, ...ofSubmit };
  return inheritable.reduce(
    (bits, name) => (isSet(values[name]) || computed?.includes(name) ? bits | Bit[name] : bits),
    0,
  );
}
