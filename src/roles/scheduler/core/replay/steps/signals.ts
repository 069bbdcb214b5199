/**
 * Applies RunSignal: finds or creates the run, and gives it the signal. `StepMachine.deliver` then closes a wait with it, or
 * leaves it in the inbox. So an inbox never has a signal for which a wait is open, unless that wait gets the cancel.
 */

import { sameBytes } from '../../../../../base/bytes.js';
import { ErrorCode } from '../../../../../base/errors.js';
import { takesSignal } from '../../../../../model/event-order.js';
import {
  replayRulesCancels,
  replayRulesConversations,
  replayRulesDefaults,
  replayRulesMailbox,
} from '../../../../../model/replay-rules.js';
import { inboxSignalsMax, stepBytesMax } from '../../../../../model/steps.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { cancelledRefusal } from '../../derived/key-refusals.js';
import { keyRefusal, signalRefusal } from '../../derived/signal-checks.js';
import { unknownSignalRefusal } from '../../derived/signal-names.js';
import { keyHash } from '../../formats/key-hash.js';
import type { ReadonlyJournal, Signal, Wait } from '../../tables/journals/journal.js';
import type { Receipt } from '../../tables/journals/receipts.js';
import type { Refusal } from '../../tables/journals/step-rules.js';
import { WantedSignal } from '../../tables/journals/wanted-signal.js';
import { deadConversationRefusal, type SignalRefusal } from '../../tables/relations/dead-conversations.js';
import type { Tables } from '../../tables/shard-state.js';
import { checksumOf } from '../../tables/submissions/fingerprint.js';
import { keyConflict } from '../../tables/submissions/key-conflict.js';
import type { StepMachine } from './step-machine.js';

const { RunState } = taskd;

/** The settings of a start stay in memory with their signal. Valid ones are far smaller. */
const startBytesMax = 16 * 1024;

/** Applies an encoded RunSubmit that is part of the record at `offset`. */
export type Submit = (offset: number, value: Uint8Array, appendMs: number) => void;

type State = Tables<
  | 'runs'
  | 'queues'
  | 'journals'
  | 'relations'
  | 'receipts'
  | 'duplicates'
  | 'signalledRuns'
  | 'repeatedSignals'
  | 'bad'
  | 'rules'
  | 'tasks'
>;

export class SignalMachine {
  readonly #state: State;
  readonly #steps: StepMachine;
  readonly #submit: Submit;

  constructor(state: State, steps: StepMachine, submit: Submit) {
    this.#state = state;
    this.#steps = steps;
    this.#submit = submit;
  }

  /** Returns why the signal is refused. Otherwise returns true if it took effect, and false if it is a repetition. */
  apply(signal: taskd.RunSignal, offset: number, appendMs: number): SignalRefusal | boolean {
    const { runs, journals, rules } = this.#state;
    const isByKey = signal.appId != null && rules >= replayRulesMailbox;
    const refusal = signalRefusal(signal, rules) ?? (isByKey ? keyRefusal(signal) : undefined);
    if (refusal !== undefined) return refusal;
    const start = isByKey && signal.start != null ? settingsOf(signal, rules) : undefined;
    if (start !== undefined && start.length > startBytesMax) {
      const message = `the settings of the signal's run have more than ${startBytesMax} bytes: give fewer or shorter labels`;
      return { code: ErrorCode.TOO_LARGE, message };
    }
    const holder = isByKey ? keyHolder(this.#state, signal, appendMs) : signal.run;
    if (start !== undefined && holder !== undefined && rules >= replayRulesDefaults) {
      const keys = this.#state.queues.app(signal.appId!).idempotencyKeys!;
      const conflict = keyConflict(keys, signal.runKey, signal.start!.processor ?? '');
      if (conflict !== undefined) return { ...conflict, hint: 'otherTask' };
    }
    let row = holder === undefined ? 0 : journals.rowFor(holder);
    const hash = this.#hashOf(signal, isByKey, row);
    const first = hash === '' ? undefined : this.#state.receipts.withHash(hash, appendMs);
    if (first !== undefined && (start !== undefined || this.#reaches(first, row))) {
      first.isAsked ||= signal.wantsReply;
      return this.#repeated(offset, first.run, first.at);
    }
    if (holder === undefined && start !== undefined) {
      const started = this.#start(signal, offset, appendMs);
      if (typeof started !== 'number') return started;
      row = started;
    }
    if (start !== undefined && holder !== undefined && rules >= replayRulesCancels) {
      const { idempotencyKeys } = this.#state.queues.app(signal.appId!);
      const isRepeated = journals.of(row)?.signalKeys?.has(signal.idempotencyKey);
      if (
        idempotencyKeys!.finalState(signal.runKey) === RunState.CANCELLED &&
        !isRepeated &&
        !journals.awaitsReplay(row)
      )
        return cancelledRefusal(holder);
    }
    if (row === 0) return isByKey ? noHolder(this.#state, signal, holder) : noRun;
    if (runs.isErased(row)) return { code: ErrorCode.CONFLICT, message: 'the run was erased, and takes no signals' };
    if (journals.edit(row)?.signalKeys?.has(signal.idempotencyKey))
      return this.#repeated(offset, runs.id.get(row), offset);
    if (!runs.isLive(row) && !runs.isDeadLetter(row) && !journals.awaitsReplay(row)) {
      const state = RunState[runs.state.get(row)];
      const message =
        start === undefined
          ? `the run is already ${state}: only unfinished runs and dead letters take signals`
          : `the run has ended as ${state}, and still has the idempotency key: use another key to start a new run`;
      return { code: ErrorCode.CONFLICT, message };
    }
    if (signal.wantsReply && rules >= replayRulesMailbox && !runs.isLive(row)) return deadLetterAsked;
    const unknown = holder === undefined ? undefined : this.#unknownTo(row, signal.name);
    if (unknown !== undefined) return unknown;
    const about = (rules >= replayRulesConversations && signal.about) || undefined;
    return this.#accept(row, signal, { at: offset, name: signal.name, about, appendMs, start }, hash);
  }

  #accept(row: number, signal: taskd.RunSignal, received: Signal, hash: string): Refusal | true {
    const { runs, queues, journals, receipts, rules } = this.#state;
    const { name, value, idempotencyKey, wantsReply: isAsked } = signal;
    const { at, about, appendMs, start } = received;
    const isAwaited = awaitsSignal(this.#steps.closableWaits(row), received);
    if (!isAwaited && rules >= replayRulesConversations) this.#dropLateAnswer(row);
    const before = journals.of(row);
    const problem = before === undefined ? '' : limitProblem(before, value.length, !isAwaited);
    if (problem !== '') return { code: ErrorCode.QUOTA, message: problem };
    const journal = journals.ensure(row);
    journal.bytes += value.length;
    if (idempotencyKey !== '') (journal.signalKeys ??= new Set()).add(idempotencyKey);
    if (rules < replayRulesMailbox) {
      this.#steps.signalled(row, { at, name, appendMs });
      return true;
    }
    this.#state.signalledRuns.add(at, runs.id.get(row));
    const appId = queues.of(row).app.id;
    if (hash !== '' || isAsked) receipts.add({ at, appId, run: journals.firstId(row), hash, isAsked }, appendMs);
    if (!runs.isLive(row)) journals.facts.countUnread(row, 1);
    const known = (journal.inbox ?? journal.taken)?.at(-1)?.start;
    const isSame = start !== undefined && known !== undefined && sameBytes(start, known);
    this.#steps.signalled(row, { at, name, about, appendMs, bytes: value.length, start: isSame ? known : start });
    return true;
  }

  /** Refuses a name that no declaration lists, unless the run waits for it: older code may have opened that wait. */
  #unknownTo(row: number, name: string): Refusal | undefined {
    const { runs, queues, journals } = this.#state;
    const { app, processor } = queues.of(row);
    const refusal = unknownSignalRefusal(this.#state, { appId: app.id, processor, policy: runs.policyOf(row) }, name);
    return refusal && !journals.awaits(row, new WantedSignal(name, '')) ? refusal : undefined;
  }

  /**
   * If the inbox is full, drops its oldest signal that has an `about` and arrived before the run's last restart. Such
   * answers came too late for their waits, and would otherwise fill the inbox of a long flow.
   */
  #dropLateAnswer(row: number): void {
    const { journals, receipts } = this.#state;
    const { inbox, originRun } = journals.of(row) ?? {};
    if (inbox === undefined || inbox.length < inboxSignalsMax) return;
    const late = inbox.find(({ about, at }) => about !== undefined && at < originRun!);
    if (late === undefined || journals.facts.restarts(row) === 0) return;
    const journal = journals.ensure(row);
    journal.filterInbox((each) => each.at !== late.at);
    journal.bytes -= late.bytes ?? 0;
    journals.facts.countUnread(row, 1);
    receipts.update(late.at, { isClosed: true });
  }

  /** Returns the row of the run that takes the signal. If the overlap 'skip' drops the submission, that is the existing run. */
  #start(signal: taskd.RunSignal, offset: number, appendMs: number): number | SignalRefusal {
    const { runs, journals, duplicates, bad } = this.#state;
    const { processor, policy } = signal.start as taskd.RunSubmit;
    const refusal =
      unknownSignalRefusal(this.#state, { appId: signal.appId!, processor, policy }, signal.name) ??
      deadConversationRefusal(this.#state, signal.appId!, signal.runKey);
    if (refusal !== undefined) return refusal;
    this.#submit(offset, taskd.RunSubmit.encode(submissionOf(signal)).finish(), appendMs);
    const row = runs.find(duplicates.find(offset) ?? offset);
    if (runs.id.get(row) === offset && !bad.has(offset)) journals.ensure(row).beganWithSignal = true;
    const problem = bad.get(offset);
    return problem === undefined ? row : { code: problem.code as ErrorCode, message: problem.message };
  }

  /** A signal's key counts for all runs with the same idempotency key. For a run without one, it counts for that run. */
  #hashOf({ idempotencyKey, appId, runKey }: taskd.RunSignal, isByKey: boolean, row: number): string {
    const { queues, relations, journals, rules } = this.#state;
    if (idempotencyKey === '' || rules < replayRulesMailbox || (!isByKey && row === 0)) return '';
    const scope = isByKey ? [appId, runKey] : [queues.of(row).app.id, relations.keys.get(row) ?? journals.firstId(row)];
    return keyHash(JSON.stringify([...scope, idempotencyKey]));
  }

  /** False for an unfinished run that was submitted anew with the same key. It must get its own signals. */
  #reaches({ run }: Receipt, row: number): boolean {
    const { runs, journals } = this.#state;
    if (row === 0 || !(runs.isLive(row) || runs.isDeadLetter(row))) return true;
    return journals.rowFor(run) === row || journals.of(row)?.beganWithSignal === true;
  }

  #repeated(offset: number, run: number, firstAt: number): false {
    if (this.#state.rules < replayRulesMailbox) return false;
    this.#state.signalledRuns.add(offset, run);
    this.#state.repeatedSignals.add(offset, firstAt);
    return false;
  }
}

/** The id of the run that holds the key which a signal names. */
export function keyHolder(
  { queues }: Tables<'queues'>,
  { appId, runKey }: taskd.RunSignal,
  atMs: number,
): number | undefined {
  return queues.apps.get(appId!)?.idempotencyKeys?.find(runKey, atMs);
}

export function awaitsSignal(waits: Iterable<Readonly<Wait>>, signal: Pick<Signal, 'name' | 'about'>): boolean {
  for (const wait of waits) if (takesSignal(wait, signal)) return true;
  return false;
}

function submissionOf({ start, appId, runKey }: taskd.RunSignal): taskd.RunSubmit.$Properties {
  return { ...start, appId: appId!, idempotencyKey: runKey, outboxRow: null };
}

/** See `Signal.start`. The copy doesn't keep the encoder's buffer in memory. */
function settingsOf(signal: taskd.RunSignal, rules: number): Uint8Array {
  const submission = submissionOf(signal);
  // The settings lack the arguments, which a run's fingerprint needs.
  if (rules >= replayRulesCancels) submission.argumentsChecksum ??= checksumOf(submission);
  return new Uint8Array(taskd.RunSubmit.encode({ ...submission, arguments: null, traceparent: null }).finish());
}

const noRun: Refusal = { code: ErrorCode.NOT_FOUND, message: 'there is no such run, or it has ended: check its id' };

/** If a dead letter accepted the signal, its sender would see no reply and assume a failure, but the replay would act on it. */
const deadLetterAsked: Refusal = {
  code: ErrorCode.CONFLICT,
  message:
    "the run is a dead letter, and can't reply: replay it and ask again, or send a signal, which its replay gets",
};

/** `holder` is a run that the shard has forgotten. */
function noHolder({ queues }: State, { appId, runKey }: taskd.RunSignal, holder: number | undefined): Refusal {
  if (holder !== undefined) {
    const state = queues.apps.get(appId!)!.idempotencyKeys!.finalState(runKey);
    const how = state === 0 ? '' : ` as ${RunState[state]}`;
    const message = `the run has ended${how}, and still has the idempotency key: use another key to start a new run`;
    return { code: ErrorCode.CONFLICT, message };
  }
  const message = `no run of the app has the idempotency key ${JSON.stringify(runKey)}: check the key, or submit the run first`;
  return { code: ErrorCode.NOT_FOUND, message };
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
