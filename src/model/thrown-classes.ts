import { BoundedMap } from '../base/bounded-map.js';

const classesMax = 1_000;

/**
 * The classes of the errors that steps have thrown in a worker, so that their copies get them back without a list. A class is
 * known by its name and those of its ancestors. If two have the same names, neither is.
 */
export class ThrownClasses {
  readonly #outer: ThrownClasses | undefined;
  #byNames: BoundedMap<string, object | null> | undefined;

  /** An execution has its own inside those of its worker. It knows which of two namesakes it has thrown. */
  constructor(outer?: ThrownClasses) {
    this.#outer = outer;
  }

  add(names: readonly string[], prototype: object): void {
    const [byNames, key] = [(this.#byNames ??= new BoundedMap(classesMax, 'drop oldest')), JSON.stringify(names)];
    const known = byNames.get(key);
    byNames.set(key, known === undefined || known === prototype ? prototype : null);
    this.#outer?.add(names, prototype);
  }

  prototypeOf(names: readonly string[]): object | undefined {
    return this.#byNames?.get(JSON.stringify(names)) ?? this.#outer?.prototypeOf(names);
  }
}
