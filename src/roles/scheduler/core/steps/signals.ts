/**
 * Applies RunSignal. A signal closes the oldest open wait for its name, or else goes into the run's inbox. So an inbox
 * never has a signal for which a wait is open, unless its run compensates.
 */
import { digestTextLength } from '../../../../base/digest.js';
import { ErrorCode } from '../../../../base/errors.js';
import { runArgumentsBytesMax } from '../../../../base/limits.js';
import { runKeyBytesMax } from '../../../../model/policy-rules.js';
import { inboxSignalsMax, stepBytesMax, stepNameLengthMax } from '../../../../model/steps.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { Tables } from '../shard-state.js';
import type { ReadonlyJournal, Wait } from './journal.js';
import type { StepMachine } from './step-machine.js';
import type { Refusal } from './step-rules.js';

const { RunState, StepKind } = taskd;

/** Returns why no run can take this signal, or undefined. */
export function signalRefusal({ name, value, valueArtifact, idempotencyKey }: taskd.RunSignal): Refusal | undefined {
  const invalid = (message: string): Refusal => ({ code: ErrorCode.INVALID, message });
  if (name === '' || name.length > stepNameLengthMax) {
    return invalid(`a signal's name must have 1 to ${stepNameLengthMax} characters, not ${name.length}`);
  }
  if (Buffer.byteLength(idempotencyKey) > runKeyBytesMax) {
    return invalid(
      `the signal's idempotency key has more than ${runKeyBytesMax} bytes: use a shorter one, or its hash`,
    );
  }
  if (valueArtifact !== '' && (valueArtifact.length !== digestTextLength || value.length > 0)) {
    return invalid('value_artifact must be the digest of an artifact, and replaces value: set one of them');
  }
  if (value.length <= runArgumentsBytesMax) return undefined;
  const message = `the signal's value has ${value.length} bytes, and at most ${runArgumentsBytesMax} are allowed: store it as an artifact, and set value_artifact`;
  return { code: ErrorCode.TOO_LARGE, message };
}

/** Returns why the signal is refused. Otherwise returns true if it took effect, and false if it is a repetition. */
export function applySignal(
  state: Tables<'runs' | 'journals'>,
  steps: StepMachine,
  signal: taskd.RunSignal,
  offset: number,
  appendMs: number,
): Refusal | boolean {
  const { runs, journals } = state;
  const { name, value, idempotencyKey } = signal;
  const refusal = signalRefusal(signal);
  if (refusal !== undefined) return refusal;
  const row = journals.rowFor(signal.run);
  if (row === 0) return { code: ErrorCode.NOT_FOUND, message: 'there is no such run, or it has ended: check its id' };
  if (runs.isErased(row)) return { code: ErrorCode.CONFLICT, message: 'the run was erased, and takes no signals' };
  const before = journals.edit(row);
  if (before?.signalKeys?.has(idempotencyKey)) return false;
  if (!runs.isLive(row) && !runs.isDeadLetter(row) && !journals.awaitsReplay(row)) {
    const message = `the run is already ${RunState[runs.state.get(row)]}: only unfinished runs and dead letters take signals`;
    return { code: ErrorCode.CONFLICT, message };
  }
  const wait = steps.waitsGetCancel(row) ? undefined : oldestWaitFor(before, name);
  const problem = before === undefined ? '' : limitProblem(before, value.length, wait === undefined);
  if (problem !== '') return { code: ErrorCode.QUOTA, message: problem };
  const journal = journals.ensure(row);
  journal.bytes += value.length;
  if (idempotencyKey !== '') (journal.signalKeys ??= new Set()).add(idempotencyKey);
  const received = { at: offset, name, appendMs };
  if (wait === undefined) (journal.inbox ??= []).push(received);
  else {
    journal.took(received);
    steps.add(row, { at: offset, closes: wait.id, appendMs });
  }
  return true;
}

export function oldestWaitFor(journal: ReadonlyJournal | undefined, name: string): Wait | undefined {
  for (const wait of journal?.waits?.values() ?? []) {
    if (wait.kind === StepKind.STEP_KIND_WAIT && wait.name === name) return wait;
  }
  return undefined;
}

function limitProblem({ inbox, bytes }: ReadonlyJournal, valueBytes: number, needsInbox: boolean): string {
  if (needsInbox && (inbox?.length ?? 0) >= inboxSignalsMax) {
    return `the run's inbox has ${inboxSignalsMax} signals that no wait has taken, which is the limit: check the signal's name, or send it again when the run has taken some`;
  }
  if (valueBytes > 0 && bytes + valueBytes > stepBytesMax) {
    return `the values of the run's steps and signals would have more than ${stepBytesMax} bytes: send a smaller value`;
  }
  return '';
}
