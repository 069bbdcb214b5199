/** Checks what a worker has computed for a run. The owner does that before it writes a RunPrepared, and replay again. */
import { usesProblem } from '../../../../model/budget-rules.js';
import type { Computable } from '../../../../model/lack-labels.js';
import { labelsProblem, lengthProblem, runKeyBytesMax } from '../../../../model/policy-rules.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import type { FixedState } from './fixed-settings.js';

/** Returns what is wrong with the values that a worker has computed, or ''. */
export function computedProblem(values: Partial<Pick<taskd.RunPrepared, Computable>>): string {
  const { key = '', labels = [], uses = [], idempotencyKey = '', debounce = '' } = values;
  return (
    lengthProblem('key', key, runKeyBytesMax) ||
    lengthProblem('idempotencyKey', idempotencyKey, runKeyBytesMax) ||
    lengthProblem('debounce.key', debounce, runKeyBytesMax) ||
    labelsProblem(labels) ||
    usesProblem(uses)
  );
}

/** The run that had the idempotency key when the run in `row` was submitted, or has taken it since. */
export function keyHolder({ runs, queues }: FixedState, row: number, key: string): number | undefined {
  return key === '' ? undefined : queues.of(row).app.idempotencyKeys?.find(key, runs.created.get(row));
}
