/**
 * Of an instance whose class the reader can't restore, only the JSON arrives. If that is a string or a number, it must not
 * pass for the instance. A *stand-in* takes its place, which can be printed and sent on, but throws at any other use.
 */
import { inspect } from 'node:util';

export class StandIn {
  readonly toJSON: () => unknown;
  declare readonly [Symbol.toStringTag]: string;

  /** `label` names the class of the instance. */
  constructor(json: unknown, label: string) {
    this.toJSON = () => json;
    this[Symbol.toStringTag] = label;
  }
}
Object.defineProperty(StandIn.prototype, inspect.custom, {
  value(this: StandIn, _depth: number, options: object): string {
    return inspect(this.toJSON(), options);
  },
});

/** These keys are the same in each copy of this package. */
const failKey = Symbol.for('taskd.standIn.fail');
const standInKey = Symbol.for('taskd.standIn');
const unsealKey = Symbol.for('taskd.unseal');

const usingSymbols: ReadonlySet<symbol> = new Set([Symbol.toPrimitive, Symbol.iterator]);

/** Returns a stand-in that calls `fail` when it is used. */
export function guarded(standIn: StandIn, fail: () => never): object {
  return new Proxy(standIn, {
    get(target, key) {
      if (key === failKey) return fail;
      // `await` reads `then`.
      const isHarmless = typeof key === 'symbol' ? !usingSymbols.has(key) : key === 'toJSON' || key === 'then';
      return isHarmless ? Reflect.get(target, key) : fail();
    },
    ownKeys: fail,
  });
}

/** The function that a guarded stand-in calls when it is used. Undefined for any other value. */
export const failureOf = (value: unknown): (() => never) | undefined =>
  value instanceof StandIn ? Reflect.get(value, failKey) : undefined;

function unseal(this: object): object {
  const fields: Record<PropertyKey, PropertyDescriptor> = Object.getOwnPropertyDescriptors(this);
  for (const key of Reflect.ownKeys(hooks)) if (fields[key]?.value === hooks[key]) delete fields[key];
  for (const [key, { get }] of Object.entries(fields)) {
    const value: unknown = get && Reflect.get(get, standInKey);
    if (value !== undefined) fields[key] = { value, enumerable: true, writable: true, configurable: true };
  }
  return Object.create(Object.getPrototypeOf(this), fields);
}

const hooks: Readonly<Record<PropertyKey, unknown>> = {
  [unsealKey]: unseal,
  [inspect.custom]: unseal,
  toJSON(): unknown {
    const copy: { toJSON?(): unknown } = unseal.call(this);
    return copy.toJSON?.() ?? copy;
  },
};

/**
 * Makes reading the field throw, for which a guarded `standIn` stands. The field stays enumerable, so that a spread doesn't
 * drop it in silence. `JSON.stringify` and `console.log` show its JSON.
 */
export function seal(holder: object, key: string, standIn: object): void {
  const fail = failureOf(standIn)!;
  const get = Object.assign(() => fail(), { [standInKey]: standIn });
  function set(this: object, value: unknown): void {
    Object.defineProperty(this, key, { value, writable: true });
  }
  Object.defineProperty(holder, key, { get, set, enumerable: true, configurable: true });
  for (const hook of Reflect.ownKeys(hooks)) {
    if (!Object.hasOwn(holder, hook))
      Object.defineProperty(holder, hook, { value: hooks[hook], writable: true, configurable: true });
  }
}

/** Returns a copy in which the sealed fields have their stand-ins, or `holder` itself if it has none. */
export function unsealed<H extends object>(holder: H): H {
  return Object.hasOwn(holder, unsealKey) ? (Reflect.get(holder, unsealKey) as () => H).call(holder) : holder;
}
