/** The option `classes` of a task: the only classes, apart from built-in ones, whose instances a payload can restore. */
import { invalid } from '../../base/errors.js';
import { isRecord } from '../../base/objects.js';
import { shown } from '../../base/options.js';

/** A class whose instances and errors keep their class when they travel. */
export interface ListedClass {
  /** What payloads call the class, unless it is listed under a key. */
  readonly name: string;
  /** The prototype of the restored instances. The constructor isn't called. */
  readonly prototype: object;
  /** Makes an instance from what its `toJSON` has returned. A class with private fields needs both. */
  fromJSON?(json: never): unknown;
}

/** Payloads name a class by its `name`, or by its key in an object, which a minifier leaves alone. */
export type ClassList = readonly ListedClass[] | Readonly<Record<string, ListedClass>>;

/** @internal */
export class Classes {
  readonly #byName = new Map<string, ListedClass>();
  readonly #names = new Map<object, string>();

  /** Throws INVALID unless `given` is a `ClassList`. */
  constructor(given: unknown = []) {
    const remedy = 'give classes, as in [Order, CardDeclined] or { Order, CardDeclined }';
    if (!Array.isArray(given) && !isRecord(given)) throw invalid(`classes is ${shown(given)}: ${remedy}`);
    for (const [key, each] of Object.entries(given)) {
      if (typeof each !== 'function' || (!isRecord(each.prototype) && !Array.isArray(each.prototype))) {
        throw invalid(`classes has ${shown(each)} at ${key}: ${remedy}`);
      }
      const name: string = Array.isArray(given) ? each.name : key;
      if (name === '' || (this.#byName.get(name) ?? each) !== each) {
        const problem = name === '' ? 'a class without a name' : `two classes with the name ${name}`;
        throw invalid(`classes has ${problem}: name them by the keys of an object, as in { Order, CardDeclined }`);
      }
      this.#byName.set(name, each);
      this.#names.set(each.prototype, name);
    }
  }

  named(name: unknown): ListedClass | undefined {
    return this.#byName.get(name as string);
  }

  /** The name of the nearest listed class of which `instance` is an instance. */
  nameOf(instance: object): string | undefined {
    if (this.#names.size === 0) return undefined;
    let prototype: object | null = Object.getPrototypeOf(instance);
    while (prototype !== null && !this.#names.has(prototype)) prototype = Object.getPrototypeOf(prototype);
    return this.#names.get(prototype!);
  }

  /** These classes, and those of `other` that have other names. */
  with(other: Classes): Classes {
    return other.#byName.size === 0 ? this : new Classes(Object.fromEntries([...other.#byName, ...this.#byName]));
  }
}

/** @internal */
export const noClasses: Classes = new Classes();
