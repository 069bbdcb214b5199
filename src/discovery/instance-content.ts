import { invalid } from '../base/errors.js';
import { definedFields, shown } from '../base/options.js';
import { checkInstance, defaultWeight, type InstanceFields } from '../model/instance-rules.js';
import { defaultNamespace, type NewInstance } from './instance.js';

/** The fields of a registered instance that can be changed. */
export type InstanceChanges = Partial<Omit<NewInstance, 'service' | 'instanceId' | 'namespace' | 'group'>>;

interface Update {
  readonly changes: InstanceChanges;
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

/**
 * Tracks the fields of one registered instance, including updates that a name server hasn't accepted yet. Rejected
 * updates are rolled back. Does no I/O.
 */
export class InstanceContent {
  #current: InstanceFields;
  #accepted: InstanceFields | undefined;
  /**
   * The fields as they were sent in the last request. The first `#sentCount` entries of `#updates` were already applied
   * to them.
   */
  #sent: InstanceFields;
  #sentCount = 0;
  #updates: Update[] = [];

  /** Throws INVALID if the instance is invalid. */
  constructor(given: NewInstance) {
    this.#current = this.#sent = fieldsOf(given);
  }

  get current(): InstanceFields {
    return this.#current;
  }

  /**
   * Applies an update. The promise is settled when a name server has accepted or refused it. Throws INVALID if the
   * update is invalid, and then changes nothing.
   */
  update(changes: InstanceChanges): Promise<void> {
    this.#current = changed(this.#current, changes);
    return new Promise((resolve, reject) => this.#updates.push({ changes, resolve, reject }));
  }

  /** Call this when a request sends `current` to a name server. */
  sent(): void {
    this.#sent = this.#current;
    this.#sentCount = this.#updates.length;
  }

  /** Call this when a name server has accepted the last request. */
  accepted(): void {
    this.#accepted = this.#sent;
    for (const { resolve } of this.#updates.splice(0, this.#sentCount)) resolve();
  }

  /**
   * Call this when a name server has refused the last request permanently. Rolls back the updates in that request, and
   * rejects their promises. Returns false if no earlier request was accepted, or if this request contained no updates.
   * In both cases, the registration itself was refused.
   */
  refused(error: Error): boolean {
    const accepted = this.#accepted;
    if (accepted === undefined || this.#sentCount === 0) return false;
    for (const { reject } of this.#updates.splice(0, this.#sentCount)) reject(error);
    this.#current = this.#updates.reduce((content, { changes }) => changed(content, changes), accepted);
    return true;
  }

  /** Call this when the instance is no longer registered. Rejects all pending updates. */
  end(error: Error): void {
    for (const { reject } of this.#updates.splice(0)) reject(error);
  }
}

function changed(before: InstanceFields, changes: InstanceChanges): InstanceFields {
  const after = fieldsOf({ ...before, ...definedFields(changes) });
  for (const name of ['namespace', 'group', 'service', 'instanceId'] as const) {
    if (after[name] === before[name]) continue;
    throw invalid(
      `an update can't change the ${name} of ${before.instanceId}: close this registration and register again`,
    );
  }
  return after;
}

/**
 * Returns a checked copy of the instance, with all defaults. For plain JavaScript callers, it coerces unambiguous
 * values, such as the port '8080' to a number or the metadata value 2 to a string. Throws INVALID for any other value
 * that can't be encoded exactly.
 */
function fieldsOf(given: NewInstance): InstanceFields {
  const instance = {
    namespace: textOf(given.namespace ?? defaultNamespace, 'the namespace'),
    group: textOf(given.group ?? '', 'the group'),
    service: textOf(given.service, 'the service'),
    instanceId: textOf(given.instanceId, 'instanceId'),
    addresses: listOf(given.addresses, 'addresses').map((address) => ({
      host: textOf(address?.host, 'the host of an address'),
      port: numberOf(address?.port, 'the port of an address'),
    })),
    zone: textOf(given.zone ?? '', 'the zone'),
    weight: numberOf(given.weight ?? defaultWeight, 'the weight'),
    tags: listOf(given.tags ?? [], 'tags').map((tag) => textOf(tag, 'a tag')),
    metadata: textsOf(given.metadata ?? {}),
  };
  checkInstance(instance);
  return instance;
}

function textOf(value: unknown, what: string): string {
  if (typeof value === 'number' || typeof value === 'boolean') return String(value);
  if (typeof value !== 'string') throw invalid(`${what} is ${shown(value)}: give a string`);
  if (/\p{Cs}/u.test(value))
    throw invalid(`${what} contains a lone surrogate: check whether the string was cut in the middle of a character`);
  return value;
}

function numberOf(value: unknown, what: string): number {
  const number = typeof value === 'string' && /^\d+(\.\d+)?$/.test(value) ? Number(value) : value;
  if (typeof number !== 'number' || !Number.isFinite(number))
    throw invalid(`${what} is ${shown(value)}: give a number`);
  return number;
}

function listOf<T>(value: Iterable<T>, what: string): readonly T[] {
  if (typeof value === 'object' && value !== null && Symbol.iterator in value) return [...value];
  throw invalid(`${what} is ${shown(value)}: give an array`);
}

function textsOf(value: Readonly<Record<string, unknown>>): Record<string, string> {
  if (typeof value !== 'object' || Symbol.iterator in value) {
    throw invalid(`metadata is ${shown(value)}: give an object with string values, such as { version: '2.3' }`);
  }
  return Object.fromEntries(
    Object.entries(value).map(([key, each]) => [textOf(key, 'a key in metadata'), textOf(each, `metadata.${key}`)]),
  );
}
