/** Formats records for `taskctl consume`, with a pattern or as JSON. */

import type { ConsumerRecord } from '../client/consumer/consumer-record.js';
import { InputError } from './input-error.js';
import { utf8Text } from './json.js';
import { isoInstant } from './shown-instants.js';

type Piece = string | Uint8Array;

const fields: Readonly<Record<string, (record: ConsumerRecord) => Piece | readonly Piece[]>> = {
  t: ({ topic }) => topic,
  p: ({ partition }) => String(partition),
  o: ({ offset }) => String(offset),
  k: ({ key }) => key ?? '',
  v: ({ value }) => value ?? '',
  h: ({ headers }) => Object.entries(headers).flatMap(([name, value], at) => [at === 0 ? '' : ',', name, '=', value]),
  T: ({ timestampMs }) => isoInstant(timestampMs) ?? '',
  '%': () => '%',
};

/**
 * Parses a pattern with `%t %p %o %k %v %h %T %%`, `\n` and `\t`. Returns a function that formats a record. That
 * function copies the bytes of the key, the value and the headers unchanged, and adds no line break at the end.
 */
export function parseFormat(text: string): (record: ConsumerRecord) => Uint8Array {
  const parts: (string | (typeof fields)[string])[] = [];
  for (let at = 0; at < text.length;) {
    const pair = text.slice(at, at + 2);
    const field = pair[0] === '%' ? fields[pair[1] ?? ''] : undefined;
    if (pair[0] === '%' && field === undefined) {
      throw new InputError(
        `"${pair}" is not a field: use %t topic, %p partition, %o offset, %k key, %v value, %h headers, %T time, %%.`,
      );
    }
    if (field !== undefined) parts.push(field);
    else if (pair === '\\n' || pair === '\\t') parts.push(pair === '\\n' ? '\n' : '\t');
    // Join literal text, because an emoji consists of two UTF-16 units that can't be encoded separately.
    else if (typeof parts.at(-1) === 'string') parts.push(`${parts.pop()}${pair[0]}`);
    else parts.push(pair[0]!);
    at += field !== undefined || pair === '\\n' || pair === '\\t' ? 2 : 1;
  }
  return (record) => {
    const pieces = parts.flatMap((part) => (typeof part === 'string' ? part : part(record)));
    return Buffer.concat(pieces.map((piece) => (typeof piece === 'string' ? Buffer.from(piece) : piece)));
  };
}

/** Converts a record for JSON output. Bytes become text if they are valid UTF-8, otherwise `{ "base64": … }`. */
export function recordJson(record: ConsumerRecord): Record<string, unknown> {
  return {
    topic: record.topic,
    partition: record.partition,
    offset: record.offset,
    time: isoInstant(record.timestampMs),
    attempt: record.attempt,
    key: bytesJson(record.key),
    value: bytesJson(record.value),
    headers: headersJson(record.headers),
  };
}

export function headersJson(headers: Readonly<Record<string, Buffer>>): Record<string, unknown> {
  return Object.fromEntries(Object.entries(headers).map(([name, value]) => [name, bytesJson(value)]));
}

/**
 * Converts bytes for JSON output: to a string if they are valid UTF-8, otherwise to `{ base64 }`. Undefined becomes
 * null, and an empty array becomes an empty string.
 */
export function bytesJson(bytes: Uint8Array | undefined): unknown {
  if (bytes === undefined) return null;
  return utf8Text(bytes) ?? { base64: Buffer.from(bytes).toString('base64') };
}
