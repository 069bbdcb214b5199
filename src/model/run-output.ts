/**
 * Limits of a run's output: the values that its processor emits. They share the topic taskd.run-logs with log lines, but
 * none of the limits for lines. A value that exceeds a limit is refused, and never dropped.
 */
import { assert, ErrorCode } from '../base/errors.js';
import { metaBytesMax } from '../base/limits.js';
import type { taskd } from '../net/wire/generated/messages.js';

const KIB = 1024;

export const outputValueBytesMax: number = 64 * KIB;
/** The output of all attempts of a run since its last restart, as `outputBytes` counts it. */
export const outputRunBytesMax: number = 16 * KIB * KIB;
/**
 * Maximum number of a run's discards, and attempts and resumptions that add output, since its last restart. The shard and
 * the history list them. They also list this many of its children with output, and drop the oldest.
 */
export const outputLeasesMax: number = 10_000;
/** A restart keeps this many entries of each of these lists. Replay depends on both limits. */
export const outputKeptMax: number = 1_000;
/** Indexes have 32 bits, and count through all restarts. This leaves room for the discards. */
export const outputCountMax: number = 4_000_000_000;
/** Maximum number of children in one page. */
export const outputPageChildren: number = 200;
/** A part, which is one record of the topic, ends with the value that reaches this size. */
export const outputPartBytes: number = 128 * KIB;
/** Likewise for a page that a client reads, and for the values that a processor emits before `emit` makes it wait. */
export const outputPageBytes: number = 256 * KIB;
/** Covers the fields around a value, and makes empty values count. */
const valueOverhead = 32;

assert(outputPageBytes + outputPartBytes + 2 * outputValueBytesMax < metaBytesMax, 'a page must fit in a frame');

export type OutputValue = taskd.OutputValue.$Properties;

export function outputBytes({ value, step }: OutputValue): number {
  return (value?.length ?? 0) + (step ? Buffer.byteLength(step) : 0) + valueOverhead;
}

/** Returns why a run that may emit `roomBytes` more can't emit `given`, or undefined if it can. */
export function outputRefusal(
  given: OutputValue,
  roomBytes: number,
): { readonly code: ErrorCode; readonly message: string } | undefined {
  const length = given.value?.length ?? 0;
  if (length > outputValueBytesMax) {
    const problem = `an emitted value has ${length} bytes; at most ${outputValueBytesMax} are allowed`;
    return { code: ErrorCode.TOO_LARGE, message: `${problem}: emit it in pieces, or emit the digest of an artifact` };
  }
  if (outputBytes(given) <= roomBytes) return undefined;
  const problem = `the output of this run has reached its limit of ${outputRunBytesMax} bytes, for all attempts together`;
  return { code: ErrorCode.QUOTA, message: `${problem}: store large data as an artifact, or go on with restart` };
}
