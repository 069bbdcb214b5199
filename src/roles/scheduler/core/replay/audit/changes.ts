/**
 * The `audit` of a row finds what a record has changed, from the state before and after it. So a command that is refused,
 * repeated or changes nothing leaves no entry. The entry comes from the same record as the change, so no crash can keep
 * one without the other.
 */

import { digestOf } from '../../../../../base/digest.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { NewEntry } from '../../tables/log/audit-trail.js';

export type Value = taskd.AuditValue.$Properties;
/** An entry without its time. Its author is that of the record, unless it has its own. */
export type Change = Omit<NewEntry, 'timeMs'>;
/** Called once the record has taken effect. Returns what it has changed. */
export type Changes = () => readonly Change[];

const payloadBytesMax = 16 * 1024;

export function payloadValue(payload: Uint8Array | null | undefined): Value {
  if (!payload?.length) return {};
  if (payload.length <= payloadBytesMax) return { payload };
  return { omittedBytes: payload.length, omittedDigest: digestOf(payload) };
}

export function isSame(a: Value | null, b: Value | null): boolean {
  if (a === null || b === null) return a === b;
  const encoded = (value: Value): Uint8Array => taskd.AuditValue.encode({ ...value, version: null }).finish();
  return Buffer.compare(encoded(a), encoded(b)) === 0;
}

/** Compares what `read` returns before and after the record. */
export function compared(
  read: () => Value | null,
  describe: (before: Value | null, after: Value | null) => Change,
): Changes {
  const before = read();
  return () => {
    const after = read();
    return isSame(before, after) ? [] : [{ ...describe(before, after), before, after }];
  };
}
