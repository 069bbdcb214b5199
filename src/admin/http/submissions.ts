/** Submits runs that are given as JSON, for the HTTP API and for `taskctl runs submit-many`. */
import { outcomesOf } from '../../client/jobs/submit-outcomes.js';
import { withChecksum } from '../../model/arguments-checksum.js';
import type { Submission } from '../../model/job-definition.js';
import type { Submitted } from '../../model/run.js';
import type { ControlClient } from '../operations/control-client.js';
import { checked, type Refused, refusedItem } from './problems.js';
import { type SubmissionBody, submission } from './shapes.js';
import { workOf } from './work-body.js';

export type SubmitOutcome = Submitted | Refused;

export function submissionOf(body: SubmissionBody, traceparent?: string): Submission {
  const { processor, runAt, argumentsChecksum, ...settings } = body;
  const runAtMs = runAt === undefined ? undefined : Date.parse(runAt);
  // A caller that has the task has given the run its idempotency key, or none.
  if (settings.fromTask != null && !settings.idempotencyKey)
    settings.switchedOff = [...(settings.switchedOff ?? []), 'idempotencyKey'];
  const work = { ...workOf({ ...settings, runAtMs, traceparent }), processor };
  return argumentsChecksum === undefined ? work : withChecksum(work, () => argumentsChecksum);
}

/** Returns an outcome for each item. `bodyOf` returns an item's JSON value. If it throws, only that item fails. */
export async function submitEach<I>(
  client: ControlClient,
  app: string,
  items: readonly I[],
  bodyOf: (item: I) => unknown,
  traceparent?: string,
): Promise<SubmitOutcome[]> {
  const valid: Submission[] = [];
  const refusals = items.map((item) => {
    try {
      valid.push(submissionOf(checked(submission, bodyOf(item), 'the run'), traceparent));
      return undefined;
    } catch (error) {
      return refusedItem(error);
    }
  });
  const outcomes = await outcomesOf(client.runs.submitMany(app, valid));
  let next = 0;
  return refusals.map((refusal) => {
    if (refusal !== undefined) return refusal;
    const outcome = outcomes[next++]!;
    return outcome.status === 'fulfilled' ? outcome.value : refusedItem(outcome.reason);
  });
}
