/** The payloads in the body of a request, with the types that the body has beside them. */

import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import type { Sliced } from '../../base/sliced.js';
import { payloadBytesMax } from '../../model/artifact-limits.js';
import { asEncoded } from '../../model/values/encoded.js';
import { bytesTypes } from '../../model/values/trailer.js';
import { parsedBytesMax } from '../../text/json.js';
import { type Findings, JsonScanner } from '../../text/json-scanner.js';
import { exactTypes, tooManyDigits } from '../../text/long-integers.js';
import { checkedBytes, payloadOfJson } from '../../text/payload-fields.js';
import { RawJson } from '../../text/raw-json.js';
import type { ControlClient } from '../operations/control-client.js';
import { editedTypes, type FindOriginal } from '../operations/edited-arguments.js';

const nullJson = Buffer.from('null');

export class GivenPayload extends RawJson {
  /** JSON text. Empty if the body has null for the types, and undefined if it has no such field. */
  types: string | undefined;
  readonly hasLongInteger: boolean;
  readonly hasWideInteger: boolean;

  /** Without `findings`, `bytes` must have no long integer. */
  constructor(bytes: Buffer, findings?: Findings) {
    super(bytes, findings);
    this.hasLongInteger = findings?.hasLongInteger ?? false;
    this.hasWideInteger = findings?.hasWideInteger ?? false;
  }
}

/** Returns the error for a field whose payload has an integer with too many digits. */
export function longIntegerIn(name: string, given: unknown): TaskdError | undefined {
  if (!(given instanceof GivenPayload && given.hasLongInteger)) return undefined;
  return new TaskdError(ErrorCode.TOO_LARGE, `the field ${name} ${tooManyDigits}`);
}

/**
 * Returns the payload of the field `name`, marked as encoded. It is empty for a field that is absent. A long integer is
 * refused here and not with the body, so that the other items of a request are not affected.
 */
export function payloadIn(name: 'arguments' | 'result' | 'value' | 'items', given: unknown): Uint8Array {
  if (given === undefined) return asEncoded(new Uint8Array(0));
  if (given === null) return asEncoded(nullJson);
  const refusal = longIntegerIn(name, given);
  if (refusal !== undefined) throw refusal;
  const { bytes, types, hasWideInteger } = given as GivenPayload;
  return payloadOfJson(name, bytes, types || (hasWideInteger ? exactTypes : ''));
}

/** Like `payloadIn`, for a step, a signal or a reply, whose record says whether its value is bytes. */
export function flaggedValueIn(name: 'result' | 'value', given: unknown): { value: Uint8Array; isBytes?: true } {
  const isBytes = given instanceof GivenPayload && given.types === bytesTypes;
  return isBytes ? { value: checkedBytes(name, given.bytes), isBytes } : { value: payloadIn(name, given) };
}

/** Gives the arguments in `body` the types of the original that still fit them. */
export async function keepTypes(
  client: ControlClient,
  body: { arguments?: unknown } | undefined,
  find: FindOriginal,
): Promise<void> {
  const given = body?.arguments;
  if (!(given instanceof GivenPayload) || given.hasLongInteger) return;
  given.types = await editedTypes(client, find, { json: given.bytes, types: given.types }, parsedBytesMax);
  if (given.types === '' && given.bytes.equals(nullJson)) body!.arguments = null;
}

/** Like `keepTypes`, but rejects if the run can't be read. */
export async function keepTypesOfRun(client: ControlClient, body: { arguments?: unknown }, id: string): Promise<void> {
  const run = await client.runs.get(id);
  await keepTypes(client, body, () => run);
}

/** Gives the field `name` of `fields` its types. Returns false if they are not null, and there is no such field. */
export function* addTypes(fields: Record<string, unknown>, name: string, types: RawJson): Sliced<boolean> {
  const given = fields[name];
  if (given === undefined) return types.bytes.equals(nullJson);
  if (name !== 'items') fields[name] = withTypes(given, types.bytes.toString());
  else if (Array.isArray(given)) yield* addItemTypes(given, types.bytes);
  return true;
}

function withTypes(given: unknown, types: string): GivenPayload | null {
  if (given === null && types === 'null') return null;
  const payload = (given as GivenPayload | null) ?? new GivenPayload(nullJson);
  payload.types = types === 'null' ? '' : types;
  return payload;
}

function* addItemTypes(items: unknown[], json: Buffer): Sliced {
  if (json.equals(nullJson)) return;
  const unfit = (): Error => invalid('itemsTypes does not fit the items: send { "*": types } or { "0,2": types, … }');
  const scanner = new JsonScanner(json);
  if (scanner.peek() !== '{'.charCodeAt(0)) throw unfit();
  const isTyped = new Uint8Array(items.length);
  let totalBytes = 0;
  yield* scanner.eachMember(function* (key) {
    const start = scanner.at;
    yield* scanner.skipValue();
    const types = new RawJson(json.subarray(start, scanner.at)).bytes;
    const text = types.toString();
    for (const each of key === '*' ? items.keys() : String(key).split(',')) {
      const index = typeof each === 'number' || /^\d+$/.test(each) ? Number(each) : -1;
      if (isTyped[index] !== 0) throw unfit();
      isTyped[index] = 1;
      items[index] = withTypes(items[index], text);
      totalBytes += types.length;
    }
  });
  // Each item stores its own copy.
  if (totalBytes <= payloadBytesMax) return;
  const problem = `the types of all items together are larger than ${payloadBytesMax} bytes`;
  throw new TaskdError(ErrorCode.TOO_LARGE, `${problem}: submit fewer items in one map`);
}
