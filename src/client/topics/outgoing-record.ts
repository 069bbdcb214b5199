import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { isBytes, nearestName, shown } from '../../base/options.js';
import { ways } from '../../model/payload.js';
import { noClasses } from '../../model/values/classes.js';
import { asShown, payloadOf } from '../../model/values/encoded.js';
import { toJson } from '../../model/values/to-json.js';
import { joinPayload, splitPayload, typesHeader } from '../../model/values/trailer.js';
import { type NewRecord, type RecordHeader, recordProblem } from '../../storage/batch/record.js';
import type { Delay } from './delayed.js';

/**
 * A record to send. Strings are sent as UTF-8, and bytes are sent unchanged. Use `json` to encode other values. Don't
 * modify the bytes until the call that sends them has resolved or rejected.
 */
export interface OutgoingRecord extends Delay {
  /** Records with the same key go to the same partition and keep their order. An empty key counts as a key. */
  readonly key?: string | Uint8Array;
  /** If you omit it, the record has no value, which differs from an empty value. */
  readonly value?: string | Uint8Array;
  /** In JavaScript, a `Map` or `Headers` works too. */
  readonly headers?: Readonly<Record<string, string | Uint8Array>>;
  /** Sends the record to this partition, even if it has a key. */
  readonly partition?: number;
}

/**
 * Encodes `value` as JSON in UTF-8, as a task's arguments are. If it has types such as `Date` or `Map`, the record gets
 * the header `taskd.types`, from which `record.json()` restores them. An instance with `toJSON` becomes its JSON. Throws
 * INVALID for a function, a getter of another class, a cycle or a promise.
 */
export function json(value: unknown): Uint8Array {
  if (value === undefined) throw invalid("undefined can't be written as JSON: pass plain data");
  const { json: text, types } = toJson(value, 'the value', noClasses.takingJson, ways.arguments);
  const bytes = Buffer.from(text, 'utf8');
  return asShown(bytes, types === '' ? bytes : joinPayload(bytes, types));
}

const fieldNames: ReadonlySet<string> = new Set<keyof OutgoingRecord>([
  'key',
  'value',
  'headers',
  'partition',
  'deliverAtMs',
  'delayMs',
  'delayLevel',
]);
/** The further fields of a record that a consumer has received. Such a record can be sent again. */
const consumedNames: ReadonlySet<string> = new Set(['topic', 'offset', 'timestampMs', 'attempt', 'failure']);
/** Cache of unknown field names that have already passed the typo check. */
const otherNames = new Set<string>();
const otherNamesMax = 1_000;

/**
 * Throws INVALID if `record` is not an object, or if ignoring an unknown field would silently drop the value or the
 * delay. That is assumed if the field's name looks misspelt, or if the record has no field `value`. Other unknown fields are
 * ignored, as they were in the first release.
 */
function checkRecord(record: OutgoingRecord): void {
  if (typeof record !== 'object' || record === null || Array.isArray(record) || ArrayBuffer.isView(record)) {
    throw invalid(`a record is ${shown(record)}: give an object, { value }`);
  }
  for (const name in record) {
    if (fieldNames.has(name) || consumedNames.has(name)) continue;
    if (record.value !== undefined && otherNames.has(name)) continue;
    const meant = name === 'runAtMs' ? 'deliverAtMs' : nearestName(name, [...fieldNames]);
    if (meant !== undefined && record[meant as keyof OutgoingRecord] === undefined) {
      throw invalid(`a record has no field ${name}: did you mean ${meant}?`);
    }
    if (!('value' in record) && Reflect.get(record, name) !== undefined) {
      throw invalid(
        `a record has no field ${name}: did you mean value? To send an object, write { value: json(object) }`,
      );
    }
    if (otherNames.size < otherNamesMax && meant === undefined) otherNames.add(name);
  }
}

/**
 * Converts a record to its stored form. Throws INVALID for a field of the wrong type. If the record exceeds a limit,
 * throws TOO_LARGE and names the limit.
 */
export function newRecord(record: OutgoingRecord): NewRecord {
  checkRecord(record);
  const { key, value, headers } = record;
  const made: { key?: Uint8Array; value?: Uint8Array; headers?: RecordHeader[] } = {};
  if (key !== undefined) made.key = bytesOf(key, 'the key');
  if (value !== undefined) made.value = bytesOf(value, 'the value');
  if (headers !== undefined) {
    if (typeof headers !== 'object' || headers === null) throw invalid('headers must be an object of names and values');
    const isMap = Symbol.iterator in headers && 'get' in headers;
    const entries = isMap ? [...(headers as Iterable<[unknown, unknown]>)] : Object.entries(headers);
    made.headers = entries.map(([name, of]) => {
      if (typeof name !== 'string') throw invalid(`the name of a header is ${shown(name)}: give a string`);
      return { name, value: bytesOf(of, `header "${name}"`) };
    });
  }
  if (value !== undefined) setTypes(made, value);
  const problem = recordProblem(made);
  if (problem !== undefined) throw new TaskdError(ErrorCode.TOO_LARGE, problem);
  return made;
}

/** Headers that were copied from another record have the types of its value. They stay only with bytes, which may be that. */
function setTypes(record: { headers?: RecordHeader[] }, value: string | Uint8Array): void {
  if (typeof value !== 'string' && payloadOf(value) === undefined) return;
  if (record.headers !== undefined) record.headers = record.headers.filter(({ name }) => name !== typesHeader);
  const types = typeof value === 'string' ? '' : splitPayload(value).types;
  if (types !== '') (record.headers ??= []).push({ name: typesHeader, value: Buffer.from(types) });
}

function bytesOf(given: unknown, what: string): Uint8Array {
  if (typeof given === 'string') return Buffer.from(given, 'utf8');
  if (isBytes(given)) return given;
  const kind = given === null ? 'null' : typeof given;
  throw invalid(`${what} is of type ${kind}: give a string or bytes, or json(value) for anything else`);
}
