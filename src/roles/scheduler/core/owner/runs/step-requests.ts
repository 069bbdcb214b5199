/** The two halves of StoreSteps: before its records are written, and after they were replayed. */

import { ErrorCode } from '../../../../../base/errors.js';
import { traceparentLength } from '../../../../../base/traceparent.js';
import { replayRulesCancels, replayRulesLibraries } from '../../../../../model/replay-rules.js';
import { defaultsBytesMax, stepNameLengthMax } from '../../../../../model/steps.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { NewRecord } from '../../../../../storage/batch/record.js';
import { copiedDefaults, hasDefaults } from '../../derived/stored-defaults.js';
import { errorLengthMax } from '../../formats/hot-records.js';
import { opensWait, type Refusal, stepRefusal, usageOf } from '../../tables/journals/step-rules.js';
import type { Tables } from '../../tables/shard-state.js';

export interface CheckedSteps {
  /** A RunStep for each step that isn't stored yet, up to the first that is refused. */
  readonly records: NewRecord[];
  readonly refusal: Refusal | undefined;
}

const leaseEnded: Refusal = {
  code: ErrorCode.CONFLICT,
  message: 'the lease has ended, so this execution can store no more steps',
};

/** `libraryRules` are those of the worker's library. */
export function checkSteps(
  state: Tables<'runs' | 'queues' | 'journals' | 'rules'>,
  appId: number,
  lease: taskd.LeaseSteps,
  libraryRules: number,
): CheckedSteps {
  const { run, token, sequence: first } = lease;
  const records: NewRecord[] = [];
  const row = leasedRow(state, appId, lease);
  if (row === 0) return { records, refusal: leaseEnded };
  const journal = state.journals.of(row);
  const next = (journal?.stored?.length ?? 0) + 1;
  if (first < 1 || first > next) {
    const message = `the lease's next step has the sequence ${next}, not ${first}: number the steps of each lease from 1, without gaps`;
    return { records, refusal: { code: ErrorCode.INVALID, message } };
  }
  const usage = usageOf(journal);
  const knowsTypes = libraryRules >= replayRulesLibraries || null;
  const lastWait = first + lease.steps.findLastIndex(isEvent);
  for (let sequence = next; sequence < first + lease.steps.length; sequence++) {
    const step = lease.steps[sequence - first] as taskd.Step;
    const refusal = stepRefusal(step, usage, state.rules);
    if (refusal !== undefined) return { records: withoutMore(records), refusal };
    usage.steps++;
    usage.bytes += step.value.length;
    if (opensWait(step.kind)) usage.waits++;
    if (step.error.length > errorLengthMax) step.error = step.error.slice(0, errorLengthMax);
    if (step.errorName.length > stepNameLengthMax) step.errorName = step.errorName.slice(0, stepNameLengthMax);
    if (step.traceparent.length > traceparentLength) step.traceparent = '';
    // A proxy asks for its own library, which would keep the run from the worker that it stands for.
    if (Math.min(step.libraryRules, state.rules) > libraryRules) step.libraryRules = 0;
    const more = sequence < lastWait || null;
    const value = taskd.RunStep.encode({ run, token, sequence, step, more, knowsTypes }).finish();
    records.push({ type: taskd.RecordType.RUN_STEP, value });
  }
  return { records, refusal: undefined };
}

const isEvent = ({ kind }: taskd.Step.$Properties): boolean =>
  kind === taskd.StepKind.STEP_KIND_WAIT || kind === taskd.StepKind.STEP_KIND_SLEEP;

/** Call this if the records end early. Clears `more` in the last one. */
function withoutMore(records: NewRecord[]): NewRecord[] {
  const last = records.pop();
  if (last === undefined) return records;
  const value = taskd.RunStep.encode({ ...taskd.RunStep.decode(last.value!), more: null }).finish();
  return [...records, { ...last, value }];
}

/**
 * Code that goes on this late, after its run has been executed again, has probably awaited a timer that lost a race. It
 * must not make each later execution keep its slot for that long.
 */
const staleBusyMsMax = 60_000;

export const isForDefaults = ({ defaults, defaultsArtifact }: taskd.LeaseSteps): boolean =>
  defaults.length > 0 || defaultsArtifact !== '';

/** Like `checkSteps`, for a request with `defaults`. */
export function checkDefaults(
  state: Tables<'runs' | 'queues' | 'rules'>,
  appId: number,
  lease: taskd.LeaseSteps,
): CheckedSteps {
  if (leasedRow(state, appId, lease) === 0) return { records: [], refusal: leaseEnded };
  if (!hasDefaults(lease) || lease.steps.length > 0) {
    const message = `send up to ${defaultsBytesMax} bytes of defaults or the digest of their artifact, and no steps with them`;
    return { records: [], refusal: { code: ErrorCode.INVALID, message } };
  }
  if (state.rules < replayRulesCancels) return { records: [], refusal: undefined };
  const value = taskd.RunStep.encode({ run: lease.run, token: lease.token, ...copiedDefaults(lease) }).finish();
  return { records: [{ type: taskd.RecordType.RUN_STEP, value }], refusal: undefined };
}

/** Like `checkSteps`, for a request with `busy_ms`. A worker can wake only the runs of its own app. */
export function checkWake(
  state: Tables<'runs' | 'queues'>,
  appId: number,
  { run, token, busyMs, error }: taskd.LeaseSteps,
): CheckedSteps {
  const { runs, queues } = state;
  const row = runs.find(run);
  const records: NewRecord[] = [];
  // A later execution has already repeated the code that has failed.
  const isStale = (busyMs === 0 || busyMs! > staleBusyMsMax) && runs.lease.get(row) > token;
  if (row !== 0 && !isStale && runs.isLive(row) && queues.of(row).app.id === appId) {
    const isFailure = busyMs === 0 && !runs.isErased(row);
    const woken = { run, busyMs: busyMs!, ...(isFailure && { token, error: error.slice(0, errorLengthMax) }) };
    records.push({ type: taskd.RecordType.RUN_WOKEN, value: taskd.RunWoken.encode(woken).finish() });
  }
  return { records, refusal: undefined };
}

export function storedSteps(
  state: Tables<'runs' | 'queues' | 'journals' | 'rules'>,
  appId: number,
  lease: taskd.LeaseSteps,
  refusal: Refusal | undefined,
): taskd.StoredSteps.$Properties {
  if (lease.busyMs != null) return { isWoken: true };
  const row = leasedRow(state, appId, lease);
  if (row === 0) return { indexes: [], ids: [], ...leaseEnded };
  if (isForDefaults(lease)) return refusal ?? { hasDefaults: state.rules >= replayRulesCancels };
  const journal = state.journals.of(row);
  const from = lease.sequence - 1;
  const indexes = from < 0 ? [] : (journal?.stored?.slice(from, from + lease.steps.length) ?? []);
  const ids = indexes.map((index) => journal!.at(index).at);
  const stored: taskd.StoredSteps.$Properties = { indexes, ids, length: journal?.length ?? 0 };
  if (state.queues.of(row).isPaused) stored.isPaused = true;
  const missing = lease.steps[indexes.length] as taskd.Step | undefined;
  if (missing === undefined) return stored;
  // Replay refuses a checked step if a signal has used up the room in between.
  const unknown = { code: ErrorCode.BUSY, message: 'the step was not stored: send it again' };
  return { ...stored, ...(stepRefusal(missing, usageOf(journal), state.rules) ?? refusal ?? unknown) };
}

/** The row of the lease's run, or 0 if the lease has ended or the run is erased. */
export function leasedRow(
  { runs, queues }: Tables<'runs' | 'queues'>,
  appId: number,
  { run, token }: Pick<taskd.LeaseSteps, 'run' | 'token'>,
): number {
  const row = runs.find(run);
  if (row === 0 || runs.isErased(row)) return 0;
  return runs.isLeased(row) && runs.lease.get(row) === token && queues.of(row).app.id === appId ? row : 0;
}
