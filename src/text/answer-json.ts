/** Converts the library's answers to the JSON of the HTTP API and of taskctl, as model/answers/ declares them. */

import { asBuffer } from '../base/bytes.js';
import { type Answer, isAnswer, type JsonField, jsonFields } from '../model/answers/field.js';
import { splitPayload } from '../model/values/trailer.js';
import { payloadFields } from './payload-fields.js';
import { isClear, rawJson } from './raw-json.js';
import { isoInstant } from './shown-instants.js';

export type JsonWriter<T> = (answer: T) => Record<string, unknown>;

/** Returns undefined for a value that JSON omits. */
type Converter = (value: never) => unknown;

function converterOf({ kind, from }: JsonField): Converter | undefined {
  if (isAnswer(kind)) return jsonWriter(kind);
  if (kind === 'time') return isoInstant;
  if (kind === 'payload') return undefined;
  if (kind === 'base64')
    return (bytes: Uint8Array) => (isClear(bytes) ? undefined : asBuffer(splitPayload(bytes).body).toString('base64'));
  return from === undefined ? undefined : (text: string) => rawJson(Buffer.from(text)) ?? text;
}

export function jsonWriter<T extends object>(answer: Answer): JsonWriter<T> {
  const fields = jsonFields(answer).map((field) => {
    const one = converterOf(field);
    const convert: Converter | undefined = one && field.isList ? (list: never[]) => list.map(one) : one;
    const { json, from = field.name, isNullable, unset } = field;
    // A payload is truncated if this field is set.
    const fullSize = field.kind === 'payload' ? (`${json}Bytes` as keyof T) : undefined;
    return { json, from: from as keyof T, convert, isNullable, isEmptyUnset: unset === 'empty', fullSize };
  });
  return (source) => {
    const target: Record<string, unknown> = {};
    for (const { json, from, convert, isNullable, isEmptyUnset, fullSize } of fields) {
      let value: unknown = source[from];
      if (isEmptyUnset && !value) value = undefined;
      if (value !== undefined && convert !== undefined) value = convert(value as never);
      if (value !== undefined && fullSize !== undefined) {
        Object.assign(target, payloadFields(json, value as Uint8Array, source[fullSize] ? 'opaque' : undefined));
      } else if (value !== undefined) target[json] = value;
      else if (isNullable) target[json] = null;
    }
    return target;
  };
}
