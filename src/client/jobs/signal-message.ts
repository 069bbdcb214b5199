/** Checks and encodes a signal, before anything is sent. */

import type { AbortOptions } from '../../base/abortable.js';
import { invalid } from '../../base/errors.js';
import { checkOptions, type OptionNames, shown } from '../../base/options.js';
import type { Duration } from '../../base/time-options.js';
import { runSubmit, type Submission, submissionNames } from '../../model/job-definition.js';
import { encodePayload, isRawBytes, type Payload, ways } from '../../model/payload.js';
import { checkedText } from '../../model/policy.js';
import { signalAboutProblem } from '../../model/policy-rules.js';
import { stepNameLengthMax } from '../../model/steps.js';
import { checkedTraceparent } from '../../model/trace-option.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import type { RunSources } from './run-lookup.js';

/** Names a run by the idempotency key with which it was submitted. */
export interface KeyedRun {
  /** The app to which the run was submitted. */
  readonly app: string;
  /** The `idempotencyKey` of the submission that created the run. */
  readonly idempotencyKey: string;
}

/** The options of `client.signal`. */
export interface TaskSignalOptions {
  /**
   * Ties the signal to one wait, such as the approval of one payment. Only a `waitFor` with the same `about` takes it, and
   * one with an `about` takes no signal without. It has the limits of a label's value.
   */
  readonly about?: string | undefined;
  /**
   * Of all signals to a run with this key, only the first is delivered. The others resolve and change nothing, even
   * shortly after the run has ended. The key also holds for a day across restarts and next runs. At most 256 bytes.
   */
  readonly idempotencyKey?: string | undefined;
  /** As in `runs.submit`. The span of the wait that takes the signal links to this span. */
  readonly traceparent?: string | undefined;
}

/** The options of `runs.signal`. `S` is the type of the submission. */
// biome-ignore lint/suspicious/noExplicitAny: without a type argument, the options must fit a typed client too
export interface SignalOptions<S = any> extends TaskSignalOptions {
  /**
   * Submits this run first, if no run has the key. The run must be named by `{ app, idempotencyKey }`. A later
   * submission with that key gives the same run, and its arguments are ignored. Takes the settings of `runs.submit`,
   * except `debounce`.
   *
   * The run and the signal are stored together.
   */
  readonly submit?: S | undefined;
}

/** Limits how long `ask` waits for the reply. Neither option takes the signal back. */
export interface ReplyOptions extends AbortOptions {
  /** The call rejects with DEADLINE after this long. It must not be negative. Default: no timeout. */
  readonly timeoutMs?: Duration | undefined;
}

/** A checked signal with its run. @internal */
export interface SignalMessage {
  readonly target: string | KeyedRun;
  readonly fields: taskd.RunSignal.$Properties & { readonly value: Uint8Array };
  /** The run to create if the key is free. */
  readonly start: taskd.RunSubmit.$Properties | undefined;
}

/** @internal */
export const taskSignalNames: OptionNames<TaskSignalOptions> = { about: true, idempotencyKey: true, traceparent: true };
/** @internal */
export const signalNames: OptionNames<SignalOptions> = { ...taskSignalNames, submit: true };
/** @internal */
export const replyNames: OptionNames<ReplyOptions> = { timeoutMs: true, signal: true };

const keyedRunNames: OptionNames<KeyedRun> = { app: true, idempotencyKey: true };
const { debounce: _debounce, ...submitNames } = submissionNames;

/** Throws INVALID or TOO_LARGE. The caller checks the names of the options. @internal */
export function signalMessage(
  { clock, format }: Pick<RunSources, 'clock' | 'format'>,
  target: string | KeyedRun,
  name: string,
  given: Payload,
  options: SignalOptions<Submission>,
): SignalMessage {
  if (typeof name !== 'string' || name === '' || name.length > stepNameLengthMax) {
    throw invalid(`the signal's name is ${shown(name)}: give a text of 1 to ${stepNameLengthMax} characters`);
  }
  const { about, idempotencyKey = '', submit } = options;
  if (about !== undefined) checkAbout(about);
  if (options.idempotencyKey !== undefined) checkedText(idempotencyKey, "the signal's idempotency key");
  const value = encodePayload(given, `the contents of signal ${shown(name)}`, format, ways.signal);
  const form = isRawBytes(given, format) ? { isBytes: true } : value.length > 0 && { isEncoded: true };
  const traceparent = checkedTraceparent(options.traceparent);
  const fields = { name, about: about ?? null, value, idempotencyKey, traceparent: traceparent || null, ...form };
  if (typeof target !== 'object' || target === null) {
    if (submit === undefined) return { target, fields, start: undefined };
    throw invalid('submit needs the key of the run: give { app, idempotencyKey } instead of its id');
  }
  checkOptions(target, 'the run of a signal', keyedRunNames);
  checkedText(target.idempotencyKey, "the run's idempotency key");
  const start =
    submit === undefined ? undefined : runSubmit(0, { traceparent, ...keyedSubmission(target, submit) }, clock, format);
  return { target: { app: target.app, idempotencyKey: target.idempotencyKey }, fields, start };
}

function checkAbout(about: unknown): void {
  const problem = typeof about === 'string' ? signalAboutProblem(about) : `about is ${shown(about)}: give a text`;
  if (problem !== '') throw invalid(problem);
}

function keyedSubmission(target: KeyedRun, submission: Submission): Submission {
  checkOptions(submission, 'the submission of a signal', submitNames, { debounce: 'the key already names one run' });
  const { idempotencyKey = target.idempotencyKey } = submission;
  if (idempotencyKey !== target.idempotencyKey) {
    const problem = `submit.idempotencyKey is ${shown(idempotencyKey)}, but the signal is for ${shown(target.idempotencyKey)}`;
    throw invalid(`${problem}: leave it out`);
  }
  return { ...submission, idempotencyKey };
}
