/**
 * A *lost part* is one that no payload can carry: a function, or a getter of a class that isn't listed. In a result, it
 * becomes a field that throws when it is read. The field isn't enumerable, so logging and spreading pass it by.
 */
import { types as kinds } from 'node:util';
import { isPlain } from '../../base/objects.js';

/** Stands for `Symbol.iterator` among the names of members. Without it, `Array.from` would give an empty array. */
const iteratorName = 'Symbol.iterator';

const lostNames = new WeakMap<object, string[]>();
let hasLostAny = false;

/** Makes reading that field call `get`. Assigning to it still works. */
export function hide(holder: object, key: string | symbol, get: () => never, enumerable = false): void {
  const set = (value: unknown): void => {
    Object.defineProperty(holder, key, { value, enumerable: true, writable: true, configurable: true });
  };
  Object.defineProperty(holder, key, { get, set, enumerable, configurable: true });
}

/** Like `hide`, and `lostEarlier` knows the field. */
export function lose(holder: object, name: string, get: () => never): void {
  hide(holder, name === iteratorName ? Symbol.iterator : name, get);
  hasLostAny = true;
  if (!lostNames.get(holder)?.push(name)) lostNames.set(holder, [name]);
}

/** The parts that `holder` had lost when it arrived, so that they stay lost if it is sent on. */
export function lostEarlier(holder: object): readonly string[] | undefined {
  return hasLostAny
    ? lostNames.get(holder)?.filter((name) => !Object.prototype.propertyIsEnumerable.call(holder, name))
    : undefined;
}

interface HiddenMembers {
  readonly label: unknown;
  readonly names: readonly string[];
}

const hiddenMembers = new WeakMap<object, HiddenMembers>();
let hasHiddenAny = false;

/** Lets `hiddenEarlier` know these members of the class `label`, which `hide` has put into `holder`. */
export function noteHidden(holder: object, label: unknown, names: readonly string[]): void {
  hasHiddenAny = true;
  hiddenMembers.set(holder, { label, names: [...(hiddenMembers.get(holder)?.names ?? []), ...names] });
}

/** Like `lostEarlier`, for the members that refuse no arguments. */
export function hiddenEarlier(holder: object): HiddenMembers | undefined {
  const noted = hasHiddenAny ? hiddenMembers.get(holder) : undefined;
  const names = noted?.names.filter((name) => !Object.prototype.propertyIsEnumerable.call(holder, name));
  return names?.length ? { label: noted!.label, names } : undefined;
}

interface Members {
  readonly getters: readonly string[];
  /** `toString` and `valueOf`, if the class says how an instance becomes text or a number. */
  readonly conversions: readonly string[];
  readonly all: readonly string[];
}

const membersByPrototype = new WeakMap<object, Members>();
const conversionNames = ['toString', 'valueOf'];

/** The members that instances inherit from their class and its ancestors. */
export function membersOf(prototype: object | null): Members {
  if (prototype === null || Object.getPrototypeOf(prototype) === null) return { getters: [], conversions: [], all: [] };
  let members = membersByPrototype.get(prototype);
  if (members === undefined) {
    const inherited = membersOf(Object.getPrototypeOf(prototype));
    const own = Object.getOwnPropertyNames(prototype).filter((name) => !(name in Object.prototype) && name !== 'then');
    const getters = own.filter((name) => Object.getOwnPropertyDescriptor(prototype, name)!.get !== undefined);
    const converts = [...conversionNames, Symbol.toPrimitive].some((key) => Object.hasOwn(prototype, key));
    const conversions = converts ? conversionNames : inherited.conversions;
    members = {
      getters: [...new Set([...getters, ...inherited.getters])],
      conversions,
      all: [...new Set([...own, ...inherited.all, ...conversions, iteratorName])],
    };
    membersByPrototype.set(prototype, members);
  }
  return members;
}

/** The members that a subclass with this `prototype` adds to the class of `base`, or overrides. */
export function membersBeyond(base: object, prototype: object): string[] {
  const { all } = membersOf(prototype);
  const ownerOf = (name: string, at: object | null): object | null =>
    at === null || Object.hasOwn(at, name) ? at : ownerOf(name, Object.getPrototypeOf(at));
  return all.filter((name) => ownerOf(name, prototype) !== ownerOf(name, base));
}

/** For each class, whether each of its getters and conversions is known to need private fields. */
const needsPrivate = new WeakMap<object, Map<string, boolean>>();

/** Fields under symbols don't arrive, so they throw as private fields do. */
function arrivingCopy(value: object, prototype: object): object {
  const copy = { ...value };
  for (const symbol of contentSymbols(copy)) {
    hide(copy, symbol, () => {
      throw new TypeError(`${String(symbol)} is missing`);
    });
  }
  return Object.setPrototypeOf(copy, prototype);
}

/** Those of the getters and conversions in `names` that work for `value`, but not for a copy of its fields. Each is tried once for its class. */
export function privateMembers(value: object, prototype: object, names: readonly string[]): string[] {
  const known = needsPrivate.get(prototype) ?? new Map<string, boolean>();
  needsPrivate.set(prototype, known);
  const works = (holder: object, name: string): boolean => {
    try {
      const member: unknown = Reflect.get(holder, name);
      if (kinds.isPromise(member)) member.catch(() => {});
      if (conversionNames.includes(name)) (member as () => unknown).call(holder);
      return true;
    } catch {
      return false;
    }
  };
  return names.filter((name) => {
    if (known.has(name)) return known.get(name);
    if (works(arrivingCopy(value, prototype), name)) known.set(name, false);
    else if (works(value, name)) known.set(name, true);
    return known.get(name);
  });
}

const wellKnownSymbols = new Set(Object.getOwnPropertyNames(Symbol).map((name): unknown => Reflect.get(Symbol, name)));

/** The symbol keys that hold data. A function, such as Prisma's hook for `inspect`, counts as a method. */
export function contentSymbols(holder: object): readonly symbol[] {
  const symbols = Object.getOwnPropertySymbols(holder);
  if (symbols.length === 0) return symbols;
  return symbols.filter((symbol) => {
    const { enumerable, value } = Object.getOwnPropertyDescriptor(holder, symbol)!;
    return enumerable && typeof value !== 'function' && !wellKnownSymbols.has(symbol);
  });
}

/** True if the key has the form of a query's condition, as in Sequelize's `{ [Op.or]: […] }` and `{ [Op.gt]: 5 }`. */
export function isCondition(fields: object, symbol: symbol): boolean {
  const { get, value } = Object.getOwnPropertyDescriptor(fields, symbol)!;
  const hasParts = get !== undefined || (typeof value === 'object' && value !== null);
  return Symbol.keyFor(symbol) !== undefined && (hasParts || Object.keys(fields).length === 0);
}

/** Among the names of members, `String(symbol)` stands for a symbol key. */
export const isSymbolName = (name: string): boolean => name.startsWith('Symbol(');

const symbolsByName: ProxyHandler<object> = {
  get(holder, key, receiver) {
    const isLost = typeof key === 'symbol' && !(key in holder) && Object.hasOwn(holder, String(key));
    return Reflect.get(holder, isLost ? String(key) : key, receiver);
  },
};

/**
 * Returns a view of `holder` in which a missing symbol key reads the field with its name. It takes a proxy, because the
 * reader can't get an unregistered symbol until the user's code asks for it.
 */
export function withSymbolsByName(holder: object): object {
  const view = new Proxy(holder, symbolsByName);
  lostNames.set(view, lostNames.get(holder) ?? []);
  return view;
}

/** The `keys` of an array that are no indexes. */
export const extraKeys = (keys: readonly string[]): string[] => keys.filter((key) => !/^(?:\d+|length)$/.test(key));

/** True for an instance such as a `Headers`, a `WeakMap` or a generator, whose content only its methods can reach. */
export function hidesContent(value: object): boolean {
  const isContainer = Symbol.iterator in value || Symbol.asyncIterator in value || Symbol.toStringTag in value;
  const converts = membersOf(Object.getPrototypeOf(value)).conversions.length > 0;
  return (isContainer || converts) && !isPlain(value) && Object.keys(value).length === 0;
}
