/** The limit on the digits of an integer, for JSON that people and programs send. Stored values may have longer ones. */
import { asBuffer } from '../base/bytes.js';
import { integerDigitsMax } from '../base/limits.js';
import { atOnce } from '../base/sliced.js';
import { JsonScanner } from './json-scanner.js';

/** The cause and the remedy. Its subject is the value. */
export const tooManyDigits: string = `has an integer of more than ${integerDigitsMax} digits: send that number as a string`;

/** `json` must be valid. */
export function hasLongInteger(json: Uint8Array): boolean {
  if (json.length <= integerDigitsMax) return false;
  const scanner = new JsonScanner(asBuffer(json), Number.POSITIVE_INFINITY);
  atOnce(scanner.validity());
  return scanner.findings().hasLongInteger;
}
