/** The `overlap` of a submission: what it does about its *rivals* (see run-lines.ts). Replay uses this. */

import { checkedPolicy } from '../../../../model/policy-rules.js';
import { replayRulesBudgets } from '../../../../model/replay-rules.js';
import { FieldReader } from '../../../../net/wire/fields.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { StoredRecord } from '../../../../storage/batch/record.js';
import { newSubmitFields, noBytes, readSubmit, type SubmitFields, tryDecode } from '../formats/hot-records.js';
import type { App, ReadyQueue } from '../tables/apps/ready-queue.js';
import type { Job } from '../tables/jobs/job-table.js';
import { Trait } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';
import { keysProblem } from '../tables/submissions/submit-rules.js';

const { Overlap, RecordType } = taskd;

const overlapTag = 0x88;
const reader = new FieldReader();
const submit = newSubmitFields();

/** Returns the `RunPolicy.overlap` of a RunSubmit, without decoding the policy. 0 if it has none. */
export function overlapOf(value: Uint8Array, { policy }: SubmitFields): number {
  let overlap = 0;
  for (reader.begin(value, policy.start, policy.end); reader.hasMore;) {
    const tag = reader.number();
    if (tag === overlapTag) overlap = reader.number();
    else reader.skip(tag);
  }
  return overlap;
}

/** Returns the app whose first use of `overlap` this record is. Replay must then make its lines: see `RunLines.listRivals`. */
export function firstOverlapIn(
  state: Tables<'runs' | 'queues' | 'lines'>,
  { type, value = noBytes }: StoredRecord,
): App | undefined {
  const appId = state.runs.policies.size === 0 ? undefined : overlappingAppId(state, type, value);
  const app = appId === undefined ? undefined : state.queues.apps.get(appId);
  return app === undefined || state.lines.hasRivals(app) ? undefined : app;
}

function overlappingAppId(
  { runs, queues }: Tables<'runs' | 'queues'>,
  type: number,
  value: Uint8Array,
): number | undefined {
  if (type === RecordType.RUN_SUBMIT) {
    return readSubmit(value, submit) && overlapOf(value, submit) !== 0 ? submit.appId : undefined;
  }
  if (type === RecordType.TASK_DECLARED) {
    const message = tryDecode(taskd.TaskDeclared, value);
    return message?.declaration?.policy?.overlap ? message.appId : undefined;
  }
  if (type === RecordType.CALL_TAKEN) {
    const child = tryDecode(taskd.CallTaken, value)?.child;
    return child?.policy?.overlap ? child.appId! : undefined;
  }
  // Most steps lack the tag's first byte, and needn't be decoded.
  if (type !== RecordType.RUN_STEP || !value.includes(overlapTag)) return undefined;
  const message = tryDecode(taskd.RunStep, value);
  const row = message?.step?.child?.policy?.overlap && message.step.childShard == null ? runs.find(message.run) : 0;
  return row === 0 ? undefined : queues.of(row).app.id;
}

/** Returns the id of the run because of which a valid RunSubmit for `queue` is skipped, if there is one. */
export function skippedFor(
  state: Tables<'runs' | 'lines' | 'scheduledRivals' | 'budgets' | 'relations' | 'rules'>,
  { app, processor }: ReadyQueue,
  value: Uint8Array,
  fields: SubmitFields,
): number | undefined {
  if (overlapOf(value, fields) !== Overlap.OVERLAP_SKIP || state.rules < replayRulesBudgets) return undefined;
  if (keysProblem(fields) !== '') return undefined;
  const { policy, problem } = checkedPolicy(value.subarray(fields.policy.start, fields.policy.end), 0);
  if (problem !== '' || state.budgets.problem(app, policy.uses, policy.labels) !== '') return undefined;
  return (
    firstUncancelled(state, state.lines.rivals(app, processor, policy.key)) ??
    firstUncancelled(state, state.scheduledRivals.scheduled(app.id, processor, policy.key))
  );
}

/** True if the job has 'skip', and a submitted run is already doing the work. See `ScheduledRivals.submitted`. */
export function isSkippedForSubmitted(
  state: Tables<'runs' | 'relations' | 'scheduledRivals'>,
  job: Job,
  hasArguments = false,
): boolean {
  if (job.policy.overlap !== Overlap.OVERLAP_SKIP) return false;
  return firstUncancelled(state, state.scheduledRivals.submitted(job, hasArguments)) !== undefined;
}

/** Returns a run's id. A cancelled run won't do the work. */
function firstUncancelled(state: Tables<'runs' | 'relations'>, rivals: Iterable<number>): number | undefined {
  for (const row of rivals) if (!isCancelled(state, row)) return state.runs.id.get(row);
  return undefined;
}

export function isCancelled({ runs, relations }: Tables<'runs' | 'relations'>, row: number): boolean {
  return runs.isCancelled(row) || (runs.hasTrait(row, Trait.PARENT) && relations.groups.get(row)?.isCancelled === true);
}
