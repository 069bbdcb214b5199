import { isCount } from '../../base/option-values.js';
import { describeThrown } from '../../base/thrown.js';
import { failureHeader } from '../../storage/batch/record.js';

/** The header `failureHeader` holds a `Failure` as JSON. */
export { failureHeader };

/** The history of a record whose handler has failed: the record's original position, and its errors. */
export interface Failure {
  /**
   * The consumer group that failed to handle the record. It is stored here because the name of the retry topic does not
   * always identify the group.
   */
  readonly group: string;
  /** The topic in which the record was first stored. */
  readonly topic: string;
  /** The partition in which the record was first stored. */
  readonly partition: number;
  /** The record's offset in that partition. */
  readonly offset: number;
  /** When the record was first stored. Consumers of older releases omit it. */
  readonly timestampMs?: number;
  /** Number of failed attempts. */
  readonly attempts: number;
  /** What the handler threw in the first failed attempt, as text. */
  readonly firstError: string;
  /** What the handler threw in the latest failed attempt, as text. */
  readonly lastError: string;
  /** When the first attempt failed, in milliseconds since 1970. */
  readonly firstFailedAtMs: number;
  /** When the latest attempt failed, in milliseconds since 1970. */
  readonly lastFailedAtMs: number;
  /** Set if this record was created by replaying a dead letter: the dead letter's id, as `topic/partition:offset`. */
  readonly replayOf?: string;
  /**
   * True if this dead letter omits the record's value and headers, because there was no room for the failure header.
   * Read them from the original record.
   */
  readonly isValueLeftOut?: true;
}

/** Error messages are truncated to this many characters. */
const errorLengthMax = 500;

/** Returns a record's `Failure` after a failed attempt. The parameter `before` is its previous `Failure`, if any. */
export function failedAgain(
  before: Failure | undefined,
  group: string,
  origin: Pick<Failure, 'topic' | 'partition' | 'offset' | 'timestampMs'>,
  error: string,
  nowMs: number,
): Failure {
  const text = error.slice(0, errorLengthMax);
  return {
    group,
    topic: origin.topic,
    partition: origin.partition,
    offset: origin.offset,
    ...(origin.timestampMs === undefined ? {} : { timestampMs: origin.timestampMs }),
    attempts: (before?.attempts ?? 0) + 1,
    firstError: before?.firstError ?? text,
    lastError: text,
    firstFailedAtMs: before?.firstFailedAtMs ?? nowMs,
    lastFailedAtMs: nowMs,
    ...(before?.replayOf === undefined ? {} : { replayOf: before.replayOf }),
  };
}

export function writeFailure(failure: Failure): Uint8Array {
  return Buffer.from(JSON.stringify(failure), 'utf8');
}

/** Reads the value of a `taskd.failure` header; undefined if it is malformed. */
export function readFailure(bytes: Uint8Array): Failure | undefined {
  let parsed: unknown;
  try {
    parsed = JSON.parse(new TextDecoder().decode(bytes));
  } catch {
    return undefined;
  }
  if (typeof parsed !== 'object' || parsed === null) return undefined;
  const fields = parsed as Record<string, unknown>;
  const { group, topic, firstError, lastError } = fields;
  if (typeof group !== 'string' || typeof topic !== 'string') return undefined;
  if (typeof firstError !== 'string' || typeof lastError !== 'string') return undefined;
  const { partition, offset, attempts, firstFailedAtMs, lastFailedAtMs } = fields;
  if (!isCount(partition) || !isCount(offset) || !isCount(attempts)) return undefined;
  if (!isCount(firstFailedAtMs) || !isCount(lastFailedAtMs)) return undefined;
  return {
    group,
    topic,
    partition,
    offset,
    attempts,
    firstError,
    lastError,
    firstFailedAtMs,
    lastFailedAtMs,
    ...(isCount(fields['timestampMs']) ? { timestampMs: fields['timestampMs'] } : {}),
    ...(typeof fields['replayOf'] === 'string' ? { replayOf: fields['replayOf'] } : {}),
    ...(fields['isValueLeftOut'] === true ? { isValueLeftOut: true } : {}),
  };
}

/** The `Failure` in the headers of a record; undefined if there is none, or it is malformed. */
export function failureIn(headers: Readonly<Record<string, Uint8Array | undefined>>): Failure | undefined {
  const bytes = headers[failureHeader];
  return bytes && readFailure(bytes);
}

/** A thrown value as readable text. */
export function describeError(thrown: unknown): string {
  return describeThrown(thrown, errorLengthMax, 0);
}
