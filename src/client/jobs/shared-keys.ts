/** Idempotency keys belong to the app, so a run of one processor can have the key that a call gives for another. */
import { BoundedMap } from '../../base/bounded-map.js';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';

const remedy = "put the task's name into the key, or declare the key in the task";
const pairsMax = 1_000;

/** The error of a call that would return the result or the reply of the run `id` of `other` as that of `task`. @internal */
export function keyTaken(task: string, id: string, other: string): TaskdError {
  const problem = `task "${task}" was not run, because run ${id} of "${other}" has its idempotency key`;
  return new TaskdError(ErrorCode.CONFLICT, `${problem}: ${remedy}`);
}

/** Warns once for each pair of processors. @internal */
export class SharedKeyWarnings {
  readonly #logger: Pick<Logger, 'warn'>;
  readonly #pairs = new BoundedMap<string, true>(pairsMax, 'clear');

  constructor(logger: Pick<Logger, 'warn'>) {
    this.#logger = logger;
  }

  /** A call for `processor` has found the run `id` of `other`. The key may be personal data, so it is not logged. */
  warn(app: string, processor: string, id: string, other: string): void {
    const pair = JSON.stringify([app, processor, other]);
    if (this.#pairs.has(pair)) return;
    this.#pairs.set(pair, true);
    this.#logger.warn({ app, processor, run: id }, keyTaken(processor, id, other).message);
  }
}
