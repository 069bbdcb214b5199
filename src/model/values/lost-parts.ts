/**
 * A *lost part* is one that no payload can carry: a function, or a getter of a class that isn't listed. In a result, it
 * becomes a field that throws when it is read. The field isn't enumerable, so logging and spreading pass it by.
 */
import { isPlain } from '../../base/objects.js';

/** Stands for `Symbol.iterator` among the names of members. Without it, `Array.from` would give an empty array. */
const iteratorName = 'Symbol.iterator';

const lostNames = new WeakMap<object, string[]>();
let hasLostAny = false;

/** Makes reading that field call `get`. Assigning to it still works. */
export function lose(holder: object, name: string, get: () => never): void {
  const key = name === iteratorName ? Symbol.iterator : name;
  const set = (value: unknown): void => {
    Object.defineProperty(holder, key, { value, enumerable: true, writable: true, configurable: true });
  };
  Object.defineProperty(holder, key, { get, set, enumerable: false, configurable: true });
  hasLostAny = true;
  if (!lostNames.get(holder)?.push(name)) lostNames.set(holder, [name]);
}

/** The parts that `holder` had lost when it arrived, so that they stay lost if it is sent on. */
export function lostEarlier(holder: object): readonly string[] | undefined {
  return hasLostAny
    ? lostNames.get(holder)?.filter((name) => !Object.prototype.propertyIsEnumerable.call(holder, name))
    : undefined;
}

interface Members {
  readonly getters: readonly string[];
  readonly all: readonly string[];
}

const membersByPrototype = new WeakMap<object, Members>();

/** The members that instances inherit from their class and its ancestors. */
export function membersOf(prototype: object | null): Members {
  if (prototype === null || Object.getPrototypeOf(prototype) === null) return { getters: [], all: [] };
  let members = membersByPrototype.get(prototype);
  if (members === undefined) {
    const inherited = membersOf(Object.getPrototypeOf(prototype));
    const own = Object.getOwnPropertyNames(prototype).filter((name) => !(name in Object.prototype) && name !== 'then');
    const getters = own.filter((name) => Object.getOwnPropertyDescriptor(prototype, name)!.get !== undefined);
    members = {
      getters: [...new Set([...getters, ...inherited.getters])],
      all: [...new Set([...own, ...inherited.all, iteratorName])],
    };
    membersByPrototype.set(prototype, members);
  }
  return members;
}

/** True for an instance such as a `Headers`, a `WeakMap` or a generator, whose content only its methods can reach. */
export function hidesContent(value: object): boolean {
  const isContainer = Symbol.iterator in value || Symbol.asyncIterator in value || Symbol.toStringTag in value;
  return isContainer && !isPlain(value) && Object.keys(value).length === 0;
}
