/** The option `classes`: the only classes, apart from built-in ones, whose instances a payload can restore. */
import { invalid } from '../../base/errors.js';
import { isRecord } from '../../base/objects.js';
import { shown } from '../../base/options.js';
import { temporalNames } from './temporal.js';

/** A class whose instances and errors keep their class when they travel. */
export interface ListedClass {
  /** What payloads call the class, unless it is listed under a key. */
  readonly name: string;
  /** The prototype of the restored instances. The constructor isn't called. */
  readonly prototype: object;
  /** Makes an instance from what its `toJSON` has returned. A class with private fields needs both. */
  // biome-ignore lint/suspicious/noExplicitAny: as in `ForeignClass`, whose parameter the compiler otherwise can't infer
  fromJSON?(json: any): unknown;
}

/** An entry of `classes` for a class that you can't change, such as `{ class: Decimal, fromJSON: (text) => new Decimal(text) }`. */
export interface ForeignClass {
  /** The class. */
  readonly class: Pick<ListedClass, 'name' | 'prototype'>;
  /** Makes an instance from what `toJSON` has returned. */
  // biome-ignore lint/suspicious/noExplicitAny: the user's function needs no annotation
  fromJSON(json: any): unknown;
  /** Returns what is sent for an instance. Default: the instance's own `toJSON`. */
  // biome-ignore lint/suspicious/noExplicitAny: likewise
  toJSON?(instance: any): unknown;
}

/** An entry of `classes` for a class whose instances are to arrive as their JSON, such as `{ class: ObjectId, asJson: true }`. */
export interface JsonClass {
  /** The class, which has `toJSON`. Its subclasses count too. */
  readonly class: Pick<ListedClass, 'name' | 'prototype'>;
  /** An instance arrives as what its `toJSON` returns, and so do the instances of unlisted classes inside that. */
  readonly asJson: true;
}

/** Payloads name a class by its `name`, or by its key in an object, which a minifier leaves alone. */
export type ClassList =
  | readonly (ListedClass | ForeignClass | JsonClass)[]
  | Readonly<Record<string, ListedClass | ForeignClass | JsonClass>>;

/** @internal */
export interface ClassEntry {
  readonly prototype: object;
  readonly fromJSON: ((json: unknown) => unknown) | undefined;
  /** Undefined if the instance's own `toJSON` applies. */
  readonly toJSON: ((instance: object) => unknown) | undefined;
  readonly asJson?: true;
}

/** A class of `Temporal`, such as that of a polyfill, calls it `from`. */
function ownFromJson(given: unknown): unknown {
  const { fromJSON, from, prototype } = Object(given);
  return fromJSON ?? (temporalNames.has(prototype?.[Symbol.toStringTag]) ? from : undefined);
}

function entryOf(given: unknown, key: string, remedy: string): ClassEntry & { readonly name: string } {
  const entry: Record<string, unknown> = isRecord(given) ? given : { class: given, fromJSON: ownFromJson(given) };
  const { class: made, fromJSON, toJSON, asJson } = entry;
  if (typeof made !== 'function' || typeof made.prototype !== 'object' || made.prototype === null) {
    throw invalid(`classes has ${shown(given)} at ${key}: ${remedy}`);
  }
  if (asJson !== undefined) {
    if (asJson === true && (fromJSON ?? toJSON) === undefined && typeof made.prototype.toJSON === 'function')
      return { name: made.name, prototype: made.prototype, fromJSON: undefined, toJSON: undefined, asJson };
    throw invalid(`the entry for ${made.name} in classes has asJson: give only true, and a class that has toJSON`);
  }
  if (made !== given && (typeof fromJSON !== 'function' || typeof (toJSON ?? made.prototype.toJSON) !== 'function')) {
    throw invalid(
      `the entry for ${made.name} in classes needs asJson, or the function fromJSON, and toJSON if the class has none`,
    );
  }
  const bound = (method: unknown) => (typeof method === 'function' ? method.bind(given) : undefined);
  return { name: made.name, prototype: made.prototype, fromJSON: bound(fromJSON), toJSON: bound(toJSON) };
}

/** @internal */
export class Classes {
  readonly #byName = new Map<string, ClassEntry>();
  readonly #names = new Map<object, string>();
  /** The results of `with`. */
  readonly #joined = new WeakMap<Classes, Classes>();
  #takingJson: Classes | undefined;

  /** Throws INVALID unless `given` is a `ClassList`. */
  constructor(given: unknown = []) {
    const remedy = 'give classes, as in [Order, CardDeclined] or { Order, CardDeclined }';
    if (!Array.isArray(given) && !isRecord(given)) throw invalid(`classes is ${shown(given)}: ${remedy}`);
    for (const [key, each] of Object.entries(given)) {
      const entry = entryOf(each, key, remedy);
      const name = Array.isArray(given) ? entry.name : key;
      if (name === '' || (this.#byName.get(name) ?? entry).prototype !== entry.prototype) {
        const problem = name === '' ? 'a class without a name' : `two classes with the name ${name}`;
        throw invalid(`classes has ${problem}: name them by the keys of an object, as in { Order, CardDeclined }`);
      }
      this.#add(name, entry);
    }
  }

  #add(name: string, entry: ClassEntry): void {
    this.#byName.set(name, entry);
    this.#names.set(entry.prototype, name);
  }

  get entries(): Iterable<[name: string, entry: ClassEntry]> {
    return this.#byName;
  }

  named(name: unknown): ClassEntry | undefined {
    return this.#byName.get(name as string);
  }

  /** The entry for a class that the sender has not listed, and so has named by `labelOf`. */
  labelled(label: unknown): ClassEntry | undefined {
    return this.named(label) ?? this.#byName.values().find(({ prototype }) => labelOf(prototype) === label);
  }

  /** Like `labelOf`, but `labelled` doesn't take it for a listed class with the same name. */
  labelOfUnlisted(instance: object): string {
    const label = labelOf(instance);
    return this.labelled(label) === undefined ? label : `${label} (not the listed one)`;
  }

  /** The name of the nearest listed class of which `instance` is an instance. */
  nameOf(instance: object): string | undefined {
    if (this.#names.size === 0) return undefined;
    let prototype: object | null = Object.getPrototypeOf(instance);
    while (prototype !== null && !this.#names.has(prototype)) prototype = Object.getPrototypeOf(prototype);
    return this.#names.get(prototype!);
  }

  /** These classes, and those of `other` that have other names. It may come from another copy of this package. */
  with(other: Classes | undefined): Classes {
    if (other === undefined || other === noClasses) return this;
    let both = this.#joined.get(other);
    if (both === undefined) this.#joined.set(other, (both = Classes.#of([...other.entries, ...this.#byName])));
    return both;
  }

  /** The same classes, for a value whose JSON a schema checks: each other class with `toJSON` counts as `asJson`. */
  get takingJson(): Classes {
    const made = (this.#takingJson ??= Classes.#of(this.#byName));
    return (made.#takingJson = made);
  }

  get takesJson(): boolean {
    return this.#takingJson === this;
  }

  static #of(entries: Iterable<[name: string, entry: ClassEntry]>): Classes {
    const classes = new Classes();
    for (const [name, entry] of new Map(entries)) classes.#add(name, entry);
    return classes;
  }
}

/** @internal */
export const noClasses: Classes = new Classes();

/** For a listed class whose instances can't be made from their fields. @internal */
export const formRemedy = (name: unknown): string =>
  `give ${name} toJSON() and a static fromJSON(), or list it as { class: ${name}, fromJSON }`;

/** For a class with `toJSON` that isn't listed. @internal */
export const jsonRemedy = (label: unknown): string =>
  `add { class: ${label}, fromJSON: (json) => … } to classes to get an instance, or { class: ${label}, asJson: true } to get its JSON. Calls by name or id use the classes of the client or worker, and a task with runIn only its own`;

/** What people call the class of an instance, or of a prototype. A tag outlives a minifier. @internal */
export function labelOf(value: object): string {
  const tag = Object.prototype.toString.call(value).slice(8, -1);
  return Symbol.toStringTag in value && tag !== 'Object' ? tag : classNameOf(value);
}

/** Each model of Mongoose is a class with the name `model`. @internal */
export function classNameOf(value: object): string {
  const { modelName, name } = Object(value.constructor);
  return (typeof modelName === 'string' ? modelName : name) || 'a class';
}

/** Returns undefined if there are none. Throws INVALID unless `given` is a `ClassList`. @internal */
export const classesIn = (given: unknown): Classes | undefined =>
  given === undefined ? undefined : new Classes(given);
