/**
 * A run's arguments with the defaults that workers have stored for it. These are a payload with a list of [path, value]:
 * see `RunStep.defaults`.
 *
 * A schema doesn't say whether a default is a constant, and `() => today()` looks like one. So all defaults are stored.
 */
import type { Change } from '../../base/value-changes.js';
import { addedFields, type Field, type Sending, withFields } from '../../model/completed-payload.js';
import { decodePayload, encodePayload } from '../../model/payload.js';

export type NewDefaults = Uint8Array | undefined | Promise<Uint8Array | undefined>;

export class CompletedArguments {
  readonly bytes: Uint8Array;
  readonly #given: Sending;
  readonly #fields: readonly Field[] = [];

  constructor(given: Sending, defaults: Uint8Array | null | undefined) {
    this.#given = given;
    this.bytes = given.bytes;
    if (!defaults?.length) return;
    try {
      const fields = decodePayload(defaults, given.what, given.format) as Field[];
      this.bytes = withFields(given, fields);
      this.#fields = fields;
    } catch {
      // A worker in another language may have its own format.
    }
  }

  /**
   * The schema has `added` these fields to its `output`. Returns the defaults to store, which include the earlier ones, or
   * undefined if there are no new ones. Returns a promise only if the schema does.
   */
  newDefaults(output: unknown, added: readonly Change[]): NewDefaults {
    if (added.length === 0) return undefined;
    const { what, format } = this.#given;
    const encoded = (fields: readonly Field[]): Uint8Array | undefined =>
      fields.length === 0 ? undefined : encodePayload([...this.#fields, ...fields], what, format);
    let bytes: Uint8Array;
    try {
      // `addedFields` finds none in JSON that this library would have written otherwise.
      bytes = withFields(this.#given, this.#fields);
    } catch {
      // The arguments are valid without them, and the worker warns if they vary.
      return undefined;
    }
    const fields = addedFields({ ...this.#given, bytes }, output, added);
    return fields instanceof Promise ? fields.then(encoded) : encoded(fields);
  }
}
