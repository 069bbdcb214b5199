/**
 * Finds a job whose own `afterWithinMs` is too long to keep periods apart (see `setsOwnLimit`). After an upstream job has
 * failed, such a job can pair today's result with yesterday's from then on.
 */
import { isoTime } from '../../../../../base/reason.js';
import type { OwnReason } from '../../../../../base/reason-sentences.js';
import { referenceName } from '../../../../../model/policy-rules.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { type Cadence, isSameInterval } from './periods.js';

/** A result that the job's latest fire has used. */
export interface TimedInput {
  readonly of: taskd.JobReference;
  readonly fireMs: number;
  /** A schedule that it follows. */
  readonly cadence: Cadence;
}

export function mixedFires(inputs: readonly TimedInput[]): OwnReason | undefined {
  for (const newer of inputs) {
    const older = inputs.find(
      ({ fireMs, cadence }) => isSameInterval(cadence, newer.cadence) && newer.fireMs - fireMs > cadence.intervalMs / 2,
    );
    if (older === undefined) continue;
    return {
      code: 'mixedFires',
      newer: referenceName(newer.of),
      newerTime: isoTime(newer.fireMs),
      older: referenceName(older.of),
      olderTime: isoTime(older.fireMs),
      withinMs: Math.floor(older.cadence.intervalMs / 2),
    };
  }
  return undefined;
}
