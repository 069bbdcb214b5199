/** Finds the `Origins` of a submission or a job definition, which its record carries in `RetryPolicy`. */

import { attemptsDefault } from './retry-defaults.js';
import { isSet } from './setting-catalogue.js';
import { Bit, type Inheritable, isOwn, type Origins, switchable } from './setting-origins.js';

/** The settings whose default a record can't tell from an absent value. */
interface Defaultable {
  readonly retry?: { readonly attemptsMax?: unknown; readonly delaysMs?: { readonly length: number } | null } | null;
  readonly timeoutMs?: unknown;
  readonly priority?: unknown;
  readonly ordered?: unknown;
  readonly broadcast?: unknown;
  readonly allowFailures?: unknown;
  readonly tags?: { readonly length: number } | null;
  readonly overlap?: unknown;
}

/**
 * The property of a submission or a job definition that has its `Origins`. It is a symbol, so that it is no option, and yet
 * is copied with the options. Without it, all settings are the caller's.
 * @internal
 */
const originsKey: symbol = Symbol.for('taskd.origins');

type Marked = Record<symbol, Origins | undefined>;

/** @internal */
export const markedOrigins = (work: object): Origins | undefined => (work as Marked)[originsKey];

/** Returns `work`, which it changes. @internal */
export function withOrigins<W extends object>(work: W, origins: Origins): W {
  (work as Marked)[originsKey] = origins;
  return work;
}

/** The bits of the settings that are given with their default value. @internal */
export function defaultBits(work: object): number {
  const { retry, timeoutMs, priority, ordered, broadcast, allowFailures, tags, overlap } = work as Defaultable;
  return (
    (retry?.attemptsMax === attemptsDefault ? Bit.attemptsMax : 0) |
    (retry?.delaysMs?.length === 0 ? Bit.delaysMs : 0) |
    (timeoutMs === 0 ? Bit.timeoutMs : 0) |
    (priority === 0 ? Bit.priority : 0) |
    (ordered === false ? Bit.ordered : 0) |
    (broadcast === false ? Bit.broadcast : 0) |
    (allowFailures === false ? Bit.allowFailures : 0) |
    (tags?.length === 0 ? Bit.tags : 0) |
    (overlap === 'queue-one' ? Bit.overlap : 0)
  );
}

/** The bits of the settings in `work` whose value passes `test`. */
function bitsWhere(work: object, test: (value: unknown) => boolean): number {
  let bits = 0;
  for (const name in work) {
    const value: unknown = work[name as keyof object];
    if (name !== 'retry') bits |= test(value) ? (Bit[name as Inheritable] ?? 0) : 0;
    else if (value === null) bits |= test(value) ? Bit.attemptsMax | Bit.delaysMs : 0;
    else if (typeof value === 'object') bits |= bitsWhere(value, test);
  }
  return bits;
}

/** The origins of the settings of a task. A value such as `priority: 0` is not a setting, as in the task's declaration. @internal */
export const taskOrigins = (settings: object): Origins => ({ inherited: bitsWhere(settings, isSet), explicit: 0 });

const isGiven = (value: unknown): boolean => value !== undefined;
const isNull = (value: unknown): boolean => value === null;
/** The caller's labels and budgets are added to those of the task. */
const mergedBits = Bit.labels | Bit.uses;

/** The origins after a caller's `options` have replaced some settings of a task. Null switches a setting off. @internal */
export function overridden(origins: Origins, options: object): Origins {
  const all = bitsWhere(options, isGiven);
  if (all === 0) return origins;
  const replaced = all & ~mergedBits;
  const merged = all & origins.inherited;
  const { labels, uses } = options as { readonly labels: object; readonly uses: object };
  return {
    inherited: origins.inherited & ~replaced,
    explicit: (origins.explicit & ~replaced) | defaultBits(options) | bitsWhere(options, isNull),
    ownLabels: merged & Bit.labels ? givenNames(labels) : undefined,
    ownUses: merged & Bit.uses ? givenNames(uses) : undefined,
  };
}

type Switches = { readonly [Name in (typeof switchable)[number]]?: unknown };

/** @internal */
export const switchesOff = ({ idempotencyKey, delayMs, overlap, debounce }: Switches): boolean =>
  idempotencyKey === null || delayMs === null || overlap === null || debounce === null;

/** Returns a submission by name without the settings that it switches off. @internal */
export function withoutSwitchedOff<W extends Switches>(work: W): W {
  const off = switchable.filter((name) => work[name] === null);
  const { explicit, ...origins } = markedOrigins(work) ?? { inherited: 0, explicit: defaultBits(work) };
  const rest = { ...work, ...Object.fromEntries(off.map((name) => [name, undefined])) };
  return withOrigins(rest, { ...origins, explicit: explicit | bitsOf(off) });
}

/** The check of the setting refuses anything but an object. */
function givenNames(values: object | null): string[] {
  const names: string[] = [];
  for (const name in values) if (values[name as keyof object] !== undefined) names.push(name);
  return names.length > 1 ? names.sort() : names;
}

/**
 * The origins after a change of a job. Null resets a setting, so that it follows the task again. `stale` has the bits of the
 * settings that a task would give other values after this change.
 * @internal
 */
export function changedOrigins(origins: Origins, change: object, stale: number): Origins {
  const { inherited, explicit, ownLabels, ownUses, outdated = 0 } = origins;
  const given = bitsWhere(change, isGiven);
  return {
    inherited: inherited & ~given,
    explicit: (explicit & ~given) | defaultBits(change),
    outdated: (outdated | stale) & inherited & ~given,
    ownLabels: given & Bit.labels ? undefined : ownLabels,
    ownUses: given & Bit.uses ? undefined : ownUses,
  };
}

/** Returns `work` without what it has from a task, and without the defaults that its caller has not given. @internal */
export function ownPart(work: object): Record<string, unknown> {
  const origins = markedOrigins(work)!;
  const defaults = defaultBits(work);
  const ownNames: Record<string, string[] | undefined> = { labels: origins.ownLabels, uses: origins.ownUses };
  const own = (settings: object): Record<string, unknown> =>
    Object.fromEntries(
      Object.entries(settings).flatMap(([name, value]) => {
        if (name === 'retry') return [[name, own(value)]];
        const bit = Bit[name as Inheritable];
        if (bit === undefined || isOwn(origins, bit, (defaults & bit) === 0)) return [[name, value]];
        const added = ownNames[name]?.map((each) => [each, value[each]]) ?? [];
        return added.length === 0 ? [] : [[name, Object.fromEntries(added)]];
      }),
    );
  return own(work);
}

const bitsOf = (names: readonly Inheritable[]): number => names.reduce((bits, name) => bits | Bit[name], 0);

/**
 * The origins of `work`, if the settings in `fromTask` come from a task. The caller has switched off those in
 * `off`. As in `taskOrigins`, a task's value such as `priority: 0` is not a setting.
 * @internal
 */
export function listedOrigins(work: object, fromTask: readonly Inheritable[], off: readonly Inheritable[]): Origins {
  const listed = bitsOf(fromTask);
  const defaults = defaultBits(work);
  const unset = defaults & ~(Bit.attemptsMax | Bit.overlap);
  return { inherited: listed & ~unset, explicit: (defaults | bitsOf(off)) & ~listed };
}
