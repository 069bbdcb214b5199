/** The limit on the digits of an integer, for JSON that people and programs send. Stored values may have longer ones. */
import { asBuffer } from '../base/bytes.js';
import { integerDigitsMax } from '../base/limits.js';
import { atOnce } from '../base/sliced.js';
import { asEncoded } from '../model/values/encoded.js';
import { joinPayload } from '../model/values/trailer.js';
import { JsonScanner } from './json-scanner.js';

/** The cause and the remedy. Its subject is the value. */
export const tooManyDigits: string = `has an integer of more than ${integerDigitsMax} digits: send that number as a string`;

/** These types name nothing. But with any types, Node.js reads an integer of any length exactly. */
export const exactTypes = 'null';

/** Returns the payload for valid JSON that has come without types. Undefined if it has an integer with too many digits. */
export function payloadOfUntyped(json: Uint8Array): Uint8Array | undefined {
  const scanner = new JsonScanner(asBuffer(json), Number.POSITIVE_INFINITY);
  atOnce(scanner.validity());
  const { hasLongInteger, hasWideInteger } = scanner.findings();
  return hasLongInteger ? undefined : asEncoded(hasWideInteger ? joinPayload(json, exactTypes) : json);
}
