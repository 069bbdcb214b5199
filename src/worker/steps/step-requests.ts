/** Checks the arguments of `step`, `sleep`, `waitFor`, `call`, `setStatus` and `reply`. Each function throws INVALID or TOO_LARGE. */

import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { checkBoolean, checkFunction, checkInteger, instantMs } from '../../base/option-values.js';
import { checkOptions, type OptionNames, shown } from '../../base/options.js';
import { neverRetried } from '../../base/thrown.js';
import { durationInMs, temporalClass } from '../../base/time-options.js';
import { checkedUses } from '../../model/budgets.js';
import { isTask } from '../../model/declared-task.js';
import {
  aheadMsMax,
  checkName,
  checkRetry,
  type Retry,
  runSubmit,
  type Submission,
  submissionNames,
} from '../../model/job-definition.js';
import { encodePayload, isRawBytes, type PayloadFormat, ways } from '../../model/payload.js';
import { signalAboutProblem } from '../../model/policy-rules.js';
import { attemptsDefault, ladderDefaultMs } from '../../model/retry-defaults.js';
import { catalogue } from '../../model/setting-catalogue.js';
import { listWaitName, waitName } from '../../model/step-keys.js';
import { statusBytesMax, stepNameLengthMax, waitNamesMax } from '../../model/steps.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Clock } from '../../runtime/clock.js';
import type { Step, Uses } from './journal-link.js';
import type {
  CatchUpOption,
  ChildRun,
  SleepOptions,
  StepInfo,
  StepOptions,
  UndoOptions,
  WaitOptions,
} from './step-context.js';

const { StepKind } = taskd;

/** A step's function, and how often it is tried. */
export interface StepWork {
  readonly fn: (info: StepInfo) => unknown;
  readonly retry: { readonly attemptsMax: number; readonly delaysMs: readonly number[] } | undefined;
  readonly isCancellable: boolean;
  /** Undefined if the step pays nothing. */
  readonly uses: Uses | undefined;
  /** 0: a try has no limit. */
  readonly timeoutMs: number;
}

/** How a step or a call is undone. */
export interface Undo extends Pick<StepWork, 'retry' | 'timeoutMs'> {
  readonly fn: (result: unknown, info: StepInfo) => unknown;
}

/** The same as for an attempt. */
const timeoutMsMax = catalogue.timeoutMs.max!;
export const undoNames: OptionNames<UndoOptions> = { undo: true, undoRetry: true };

const stepOptions: OptionNames<StepOptions> = {
  retry: true,
  cancellable: true,
  uses: true,
  timeoutMs: true,
  catchUp: true,
  ...undoNames,
};
const inRetry = 'write retry: { attemptsMax, delaysMs }';
const stepRemedies = { attemptsMax: inRetry, delaysMs: inRetry, retries: inRetry, attempts: inRetry };
const waitOptions: OptionNames<WaitOptions> = {
  about: true,
  timeoutMs: true,
  until: true,
  cancellable: true,
  catchUp: true,
};
const sleepOptions: OptionNames<SleepOptions> = { cancellable: true, catchUp: true };
const { idempotencyKey: _key, idempotencyMs: _keyMs, debounce: _debounce, ...sharedNames } = submissionNames;
const childOptions: OptionNames<ChildRun> = {
  ...sharedNames,
  app: true,
  cancellable: true,
  keep: true,
  catchUp: true,
  ...undoNames,
};
const once = 'leave it out, because a call submits its child only once';
const ownChild = 'each call has a child of its own, so use runs.submit in a step';
const childRemedies = { idempotencyKey: once, idempotencyMs: once, debounce: ownChild };

/** `what` begins the error message. */
export function checkStepName(name: unknown, what: string): asserts name is string {
  if (typeof name !== 'string' || name === '') {
    throw invalid(`${what} is ${shown(name)}: give a non-empty string, such as 'charge'`);
  }
  if (name.length > stepNameLengthMax) {
    throw invalid(`${what} has ${name.length} characters; at most ${stepNameLengthMax} are allowed: use a shorter one`);
  }
  // Half a surrogate pair would be stored as another character, so that the stored step would not be found.
  if (/\p{Surrogate}/u.test(name)) throw invalid(`${what} has half of a character: don't cut it inside an emoji`);
}

/** `given` and `options` are as in `Asks.add`. */
export function catchUpOf(kind: string, name: string, given: unknown, options: unknown): boolean | undefined {
  if (kind === 'sleep' && options !== undefined) checkOptions(options, `sleep "${name}"`, sleepOptions);
  const holders =
    kind === 'call' ? [given, Array.isArray(options) ? options[1] : options] : [kind === 'waitFor' ? given : options];
  let catchUp: boolean | undefined;
  for (const holder of holders) if (!isTask(holder)) catchUp ??= (holder as CatchUpOption | undefined)?.catchUp;
  if (catchUp !== undefined) checkBoolean(catchUp, `catchUp of ${kind} "${name}"`);
  return catchUp;
}

export function isCancellableWait(kind: string, name: string, options: SleepOptions | undefined): boolean {
  checkBoolean(options?.cancellable, `cancellable of ${kind} "${name}"`);
  return options?.cancellable !== false;
}

export function stepWork(
  name: string,
  fn: unknown,
  given: StepOptions | undefined,
  stepRetry: Retry | undefined,
): StepWork {
  if (typeof fn !== 'function') {
    throw invalid(`step "${name}" has ${shown(fn)} instead of a function: write step(name, () => work())`);
  }
  const options = given === undefined ? undefined : checkOptions(given, `step "${name}"`, stepOptions, stepRemedies);
  checkBoolean(options?.cancellable, `cancellable of step "${name}"`);
  const timeoutMs = options?.timeoutMs;
  if (timeoutMs !== undefined) checkInteger(timeoutMs, `timeoutMs of step "${name}"`, 0, timeoutMsMax);
  const retry = triesOf(options?.retry === undefined ? stepRetry : options.retry);
  const uses = options?.uses === undefined ? undefined : checkedUses(options.uses);
  const isCancellable = options?.cancellable !== false;
  return {
    fn: fn as StepWork['fn'],
    retry,
    isCancellable,
    uses: uses?.length ? uses : undefined,
    timeoutMs: timeoutMs ?? 0,
  };
}

function triesOf(retry: Retry | undefined, what?: string): StepWork['retry'] {
  const given = checkRetry(retry, what);
  if (given === null) return undefined;
  const delaysMs = given.delaysMs?.length ? given.delaysMs : ladderDefaultMs;
  return { attemptsMax: given.attemptsMax || attemptsDefault, delaysMs };
}

/** `work` is absent for a call. Returns undefined if the options have no undo. */
export function undoOf(
  { kind, name }: { readonly kind: string; readonly name: string },
  options: UndoOptions | undefined,
  stepRetry: Retry | undefined,
  work?: StepWork,
): Undo | undefined {
  const fn = options?.undo;
  if (fn === undefined && options?.undoRetry === undefined) return undefined;
  const what = `${kind} "${name}"`;
  if (fn === undefined) throw invalid(`${what} has undoRetry, but no undo: add undo, or leave undoRetry out`);
  checkFunction(fn, `undo of ${what}`);
  const retry = triesOf(options!.undoRetry, `undoRetry of ${what}`) ?? work?.retry ?? triesOf(stepRetry ?? {});
  return { fn, retry, timeoutMs: work?.timeoutMs ?? 0 };
}

/** A negative duration means 0, because it usually comes from subtracting the current time. */
function durationMs(given: unknown, what: string, alternative: string): number {
  if (typeof given === 'number' && given <= aheadMsMax) return Math.max(0, Math.ceil(given));
  throw invalid(`${what} is ${shown(given)}: give milliseconds, at most 10 years, or ${alternative}`);
}

export function sleepStep(name: string, duration: unknown, clock: Clock): Step {
  const kind = StepKind.STEP_KIND_SLEEP;
  const what = `the time of sleep "${name}"`;
  const isTime = typeof duration === 'object' && temporalClass(duration) !== 'Duration';
  if (isTime) return { kind, name, untilMs: endMs(duration, what, clock) };
  return { kind, name, delayMs: durationMs(durationInMs(duration, what), what, 'a Date') };
}

function endMs(time: unknown, what: string, clock: Clock): number {
  const untilMs = Math.ceil(instantMs(time, what));
  if (untilMs - clock.wallMs() > aheadMsMax) throw invalid(`${what} is too far ahead: give at most 10 years`);
  return untilMs;
}

/** Returns a copy of the list of a `waitFor`, without repetitions. */
export function checkedSignalNames(names: readonly unknown[]): string[] {
  if (names.length === 0 || names.length > waitNamesMax) {
    throw invalid(`waitFor has a list of ${names.length} names: give 1 to ${waitNamesMax}`);
  }
  for (const name of names) checkStepName(name, 'a name in the list of waitFor');
  return [...new Set(names as string[])];
}

/** `number` counts from 1: the run's waits for this single signal, or all its waits with a list. */
export function waitStep(signals: string | string[], number: number, clock: Clock, options: WaitOptions = {}): Step {
  const label = `"${[signals].flat().join('", "')}"`;
  const { about, timeoutMs, until } = checkOptions(options, `the second argument of waitFor ${label}`, waitOptions);
  if (timeoutMs !== undefined && until !== undefined) {
    throw invalid(`waitFor ${label} has both timeoutMs and until: leave one of them out`);
  }
  const delayMs = timeoutMs === undefined ? null : durationMs(timeoutMs, `timeoutMs of ${label}`, 'leave it out');
  const wait: Step = { kind: StepKind.STEP_KIND_WAIT, delayMs };
  if (about !== undefined) wait.about = checkedAbout(about, `waitFor ${label}`);
  if (until !== undefined) wait.untilMs = waitEndMs(until, `until of ${label}`, clock);
  if (typeof signals !== 'string') return { ...wait, name: listWaitName(number), signalNames: signals };
  return { ...wait, name: waitName(signals, number), ...(number > 1 && { signalName: signals }) };
}

function checkedAbout(about: unknown, what: string): string {
  if (typeof about !== 'string') throw invalid(`about of ${what} is ${shown(about)}: give a string, such as an id`);
  const problem = signalAboutProblem(about);
  if (problem !== '') throw invalid(`${what}: ${problem}`);
  return about;
}

function waitEndMs(until: unknown, what: string, clock: Clock): number {
  const untilMs = endMs(until, what, clock);
  // A delay of up to 10 years looks like a time before 1980.
  if (typeof until !== 'number' || until === 0 || until > aheadMsMax) return untilMs;
  throw invalid(`${what} is ${until}, which is a time before 1980: for a duration, use timeoutMs`);
}

export function statusStep(name: string, status: unknown, format: PayloadFormat): Step {
  const value = encodePayload(status, 'the contents of the status', format, ways.status);
  checkStatusSize(value);
  return { kind: StepKind.STEP_KIND_RESULT, name, value, isStatus: true };
}

export function checkStatusSize({ length }: Uint8Array): void {
  if (length <= statusBytesMax) return;
  const problem = `the status has ${length} bytes; at most ${statusBytesMax} are allowed`;
  const remedy = 'give setStatus a summary, and keep the rest elsewhere';
  throw neverRetried(new TaskdError(ErrorCode.TOO_LARGE, `${problem}: ${remedy}`));
}

/** `wait` is the id of the entry that has opened the signal's wait. */
export function replyStep(name: string, reply: unknown, wait: number, format: PayloadFormat): Step {
  const value = encodePayload(reply, 'the contents of the reply', format, ways.step);
  return {
    kind: StepKind.STEP_KIND_RESULT,
    name,
    value,
    repliesTo: wait,
    ...(isRawBytes(reply, format) && { isBytes: true }),
  };
}

/** Returns the child for the `submission` of a task. Throws INVALID if the submission might get no run of its own. */
export function taskChild(name: string, submission: Submission): ChildRun {
  const { idempotencyKey, idempotencyMs: _keyMs, debounce, ...child } = submission;
  const dropping = { idempotencyKey, debounce, overlap: child.overlap === 'skip' ? 'skip' : undefined };
  const options = Object.entries(dropping).flatMap(([option, value]) => (value === undefined ? [] : option));
  if (options.length === 0) return child as ChildRun;
  const settings = options.map((option) => (option === 'overlap' ? "overlap 'skip'" : option)).join(' and ');
  const problem = `call "${name}" of task "${child.processor}" has ${settings}, but each call needs a child of its own`;
  const off = options.map((option) => `${option}: null`).join(', ');
  throw invalid(`${problem}: give the call the options { ${off} }, or use client.submit in a step`);
}

/** Throws INVALID if the `keep` of a call is wrong. */
export function checkKeep(name: string, options: Pick<ChildRun, 'keep' | 'undo'> | undefined): void {
  checkBoolean(options?.keep, `keep of call "${name}"`);
  if (!options?.keep || options.undo === undefined) return;
  throw invalid(`call "${name}" has keep and undo, but its child's work either stays or is undone: leave one out`);
}

/** `cancellable` and `keep` also count where a step has its options, because ignoring them there would be a trap. */
export function callStep(
  name: string,
  run: ChildRun,
  options: Pick<ChildRun, 'cancellable' | 'keep' | 'undo'> | undefined,
  clock: Clock,
  format: PayloadFormat,
): Step {
  checkOptions(run, `the run of call "${name}"`, childOptions, childRemedies);
  const { app, cancellable = options?.cancellable, keep = options?.keep, undo = options?.undo, ...rest } = run;
  const { undoRetry: _undoRetry, catchUp: _catchUp, ...submission } = rest;
  checkKeep(name, { keep, undo });
  checkBoolean(cancellable, `cancellable of call "${name}"`);
  if ((run.overlap as string) === 'skip') throw invalid(`call "${name}" has overlap 'skip': ${ownChild}`);
  if (app !== undefined) checkName(app, `the app of call "${name}"`);
  const child = runSubmit(0, submission, clock, format);
  const isUncancellable = cancellable === false || null;
  return {
    kind: StepKind.STEP_KIND_CALL,
    name,
    app: app ?? '',
    child,
    isUncancellable,
    ...(keep && { keepsWork: true }),
  };
}
