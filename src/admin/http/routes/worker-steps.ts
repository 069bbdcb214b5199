/** The operations with which an HTTP worker stores the steps of its runs. */

import { z } from 'zod';
import { withoutPrintedSecrets } from '../../../base/credentials.js';
import { definedFields } from '../../../base/options.js';
import { traceparentFormat, traceparentLength } from '../../../base/traceparent.js';
import { budgetsMax } from '../../../model/budget-rules.js';
import { checkedUsed, checkedUses } from '../../../model/budgets.js';
import { checkName, retryDelayMsMax, runSubmit } from '../../../model/job-definition.js';
import type { ListedStep } from '../../../model/journal/listed-step.js';
import type { PastCheck } from '../../../model/past-check.js';
import { signalAboutProblem } from '../../../model/policy-rules.js';
import { removedMax } from '../../../model/removed.js';
import { isTimeName, listWaitName, replyName, statusName, timeName, waitName } from '../../../model/step-keys.js';
import { openingKinds } from '../../../model/step-kinds.js';
import { stepNameLengthMax, stepsMax, waitNamesMax } from '../../../model/steps.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { payloadFields } from '../../../text/payload-fields.js';
import { RawJson } from '../../../text/raw-json.js';
import { errorTextMax } from '../../../worker/attempts/run-error.js';
import type { Step } from '../../../worker/steps/journal-link.js';
import { checkStatusSize } from '../../../worker/steps/step-requests.js';
import { valueForm } from '../../operations/steps.js';
import { type AcceptedJson, accepted } from '../accepted-shape.js';
import { type ErrorFields, errorCopyOf, errorFields, errorFieldsOf } from '../error-fields.js';
import { flaggedValueIn, payloadIn } from '../given-payload.js';
import type { HttpExecution } from '../http-execution.js';
import type { StepRequest } from '../http-steps.js';
import { instant } from '../instant-shape.js';
import { namedEnum, namedObject } from '../named-shapes.js';
import { answered, payload, requested } from '../payload-shapes.js';
import { costs } from '../policy-shapes.js';
import { HttpProblem } from '../problems.js';
import { type ApiCall, type Route, route } from '../route.js';
import { childSubmission, stepKind, stepState } from '../shapes.js';
import { hasStandIn } from '../stand-ins.js';
import { throttleFields, throttleIn } from '../throttle-shapes.js';
import type { ToldStep } from '../told-steps.js';
import { workOf } from '../work-body.js';

const { StepKind } = taskd;

const waitMsMax = 3_650 * 86_400_000;
/** Maximum number of the waits, and of the sleeps, that begin together. */
const groupMax = 1_000;
const counter = z.int().min(1).max(stepsMax);
const leaseToken = z.int().min(0).describe('Identifies the attempt, as in the taken run');
const name = z.string().min(1).max(stepNameLengthMax);
const named = { leaseToken, name: name.describe('Identifies the step. A run may use each name once') };
export const workerSpan: z.ZodOptional<z.ZodString> = z
  .string()
  .max(traceparentLength)
  .regex(traceparentFormat)
  .optional()
  .describe(
    'The span of this execution, or for a call the parent of its child. A run without a "traceparent" gets this one',
  );
const inOrder = z
  .boolean()
  .optional()
  .describe(
    'The worker gives its code the outcomes in the order of their "place". Without it, waits that have ended together get the same whole number as their "place"',
  );
const traced = { ...named, traceparent: workerSpan, inOrder, accepted };
const unnamed = { leaseToken, traceparent: workerSpan, inOrder, accepted };
const catchUp = z.boolean().optional().describe('It may begin in a run that has passed this place in the code');
const cancellableWait = z
  .boolean()
  .optional()
  .describe('If false, it also begins and goes on in a run with "isCancelled". Default: true');
const entryCount = z
  .int()
  .min(0)
  .max(2 ** 31);
const knownEntries = entryCount.describe("The number of the journal's first entries that the worker knows");
export const trail: z.ZodOptional<z.ZodNullable<z.ZodArray<z.ZodString>>> = z
  .array(name)
  .max(4 * stepsMax)
  .nullish()
  .describe(
    'The names of steps, in the order of events in this execution: once when the code has asked for the step, and again when it has got the outcome',
  );
export const checkFields: {
  trail: z.ZodArray<z.ZodString>;
  catchUp: z.ZodOptional<z.ZodNullable<z.ZodArray<z.ZodString>>>;
  removed: z.ZodOptional<z.ZodNullable<z.ZodArray<z.ZodString>>>;
} = {
  trail: z
    .array(name)
    .max(4 * stepsMax)
    .describe('As for "patches". It includes the new ones'),
  catchUp: z
    .array(name)
    .max(4 * stepsMax)
    .nullish()
    .describe('The names in "trail" that will be stored with "catchUp"'),
  removed: z
    .array(name)
    .max(removedMax)
    .nullish()
    .describe('The steps, calls, sleeps, signals and patches that the code no longer asks for. A name may end in *'),
};
export const checkAnswer: z.ZodType<PastCheck['comparison']> = namedObject('CheckAnswer', {
  fits: z.boolean().describe('This execution need not ask again'),
  held: z.array(z.string()).describe('These must not begin until the code has come to all of "missing"'),
  missing: z.array(z.string()).describe('The stored steps that the code has not come to yet'),
});
const isLate = z
  .boolean()
  .optional()
  .describe(
    'The marked try has timed out, and its function still executes. Its outcome is unknown, even if a later try succeeds, until you send "endsLateTry"',
  );
const duration = z.int().min(0).max(waitMsMax);

export interface StoredStepJson {
  readonly name: string;
  readonly kind: ListedStep['step']['kind'];
  readonly state: ListedStep['step']['state'];
  readonly value: unknown;
  readonly valueTypes?: unknown;
  readonly isLoadable?: boolean | undefined;
  readonly isLeftOut?: boolean | undefined;
  readonly valueKey?: string | undefined;
  readonly error: string | null;
  readonly errorFields?: ErrorFields | undefined;
  readonly tries?: number | undefined;
  readonly isDue?: boolean | undefined;
  readonly idempotencyKey?: string | undefined;
  readonly child?: string | undefined;
  readonly signal?: string | undefined;
  readonly signals?: string[] | undefined;
  readonly number?: number | undefined;
  readonly about?: string | undefined;
  readonly addedSignals?: string[] | undefined;
  readonly addedSignal?: string | undefined;
  readonly mayWiden?: boolean | undefined;
  readonly hasTimeLimit?: boolean | undefined;
  readonly afterStep?: string | undefined;
  readonly mustFit?: boolean | undefined;
  readonly isOwnCancel?: boolean | undefined;
  readonly sent?: string | undefined;
  readonly form?: 'json' | 'bytes' | 'undecodable' | undefined;
  readonly valueBase64?: string | undefined;
  readonly isAccepted?: boolean | undefined;
  readonly repliesTo?: string | undefined;
  readonly undoes?: string | undefined;
  readonly started?: string | undefined;
  readonly ended?: string | undefined;
  readonly traceparent?: string | undefined;
  readonly isSeen: boolean;
  readonly isChecked?: boolean | undefined;
  readonly isAside?: boolean | undefined;
  readonly index?: number | undefined;
  readonly place?: number | undefined;
}

export const storedStep: z.ZodType<StoredStepJson> = namedObject('StoredStep', {
  name: z.string().describe('Identifies the step in its run'),
  kind: stepKind.describe('What the code has asked for'),
  state: stepState.describe('"waiting" until the step has ended, and then how it has ended'),
  ...answered({
    value: payload.describe('The result of the step or the child, or the value of the signal. Otherwise null'),
  }),
  isLoadable: z
    .boolean()
    .optional()
    .describe('For workers with "loadsValues": "values" gives the value, so drop it once the code has got it'),
  isLeftOut: z.boolean().optional().describe('With "isLoadable": this answer lacks the value and its fields'),
  valueKey: z
    .string()
    .optional()
    .describe(
      'With "isLeftOut", for a large value: the same key in the same run means the same value, so you may cache it',
    ),
  error: z.string().nullable().describe('Why the step or its last try has failed. Otherwise null'),
  errorFields,
  tries: z.int().optional().describe('For a step that was stored with "retryAfterMs": the number of its stored tries'),
  isDue: z.boolean().optional().describe('With "tries": the next try may begin'),
  idempotencyKey: z.string().optional().describe('With "tries": the key of the first try, which later tries keep'),
  child: z.string().optional().describe("For a call: the child's id, once it is known"),
  signal: z
    .string()
    .optional()
    .describe('For a wait: the name of its signal. With "signals", only once it has got one'),
  signals: z.array(z.string()).optional().describe('For a wait with "names": those names'),
  number: z
    .int()
    .optional()
    .describe('For a wait: its number among the waits for that signal, or among those with "names"'),
  about: z.string().optional().describe('For a wait: it takes only signals that are about this'),
  addedSignals: z.array(z.string()).optional().describe('For a wait: the names that "widen" has added'),
  addedSignal: z.string().optional().describe('The one of these that it has got. This counts instead of "signal"'),
  mayWiden: z
    .boolean()
    .optional()
    .describe('For a wait: if the code has added a signal or a time limit to it, suspend the run with "widen"'),
  hasTimeLimit: z.boolean().optional().describe('With "mayWiden": it has a time limit, which never changes'),
  afterStep: z.string().optional().describe('For a time: as in its request'),
  mustFit: z
    .boolean()
    .optional()
    .describe(
      'For a wait: if the code no longer waits for its "signal", or has no time limit although it has timed out, suspend the run with a "mismatch"',
    ),
  isOwnCancel: z
    .boolean()
    .optional()
    .describe('With the state "cancelled": the code has cancelled it, and the run goes on'),
  sent: z.iso.datetime().optional().describe('For a wait: when its signal arrived'),
  form: namedEnum('SignalForm', ['json', 'bytes', 'undecodable'])
    .optional()
    .describe(
      'How that signal was sent. "undecodable": a codec has made something other than JSON, so the code must get an error. Absent if that is not known',
    ),
  valueBase64: z.string().optional().describe('With the form "bytes": the exact bytes, unless they are large'),
  isAccepted: z
    .boolean()
    .optional()
    .describe(
      'For a wait: it was named in "accepted". If the schema refuses its signal now, give that to the code all the same',
    ),
  repliesTo: z.string().optional().describe('For a reply: the name of its wait'),
  undoes: z.string().optional().describe('For an undo: the name of its step or call'),
  started: z.iso
    .datetime()
    .optional()
    .describe('For a sleep or a wait that has ended: when it began, if that is known'),
  ended: z.iso.datetime().optional().describe('When it ended, if that is known'),
  traceparent: z.string().optional().describe('For a wait: the span that sent its signal'),
  isSeen: z.boolean().describe('The code had got the step in this state before the run was suspended'),
  isChecked: z.boolean().optional().describe('Until the code has come to each such step, it must ask at "checks"'),
  isAside: z.boolean().optional().describe('It was stored with "catchUp", so its place says nothing about the code'),
  index: z.int().optional().describe("The index of its last entry in the run's journal"),
  place: z.number().optional().describe('Of several steps that have ended, the one with the lowest place wins a race'),
});

export function storedStepJson({
  step,
  outcome,
  wait,
  widening,
  failure,
  retry,
  repliesTo,
  undoes,
  isSeen,
  order,
  checks,
  mustFit,
  isOwnCancel,
  loadable,
}: ToldStep): StoredStepJson {
  const { name, kind, state, error = null, child, about } = step;
  const fields =
    outcome === undefined || loadable?.isLeftOut
      ? { value: null }
      : payloadFields('value', outcome.value, valueForm(outcome));
  return {
    name,
    kind,
    state,
    ...fields,
    ...(loadable && { isLoadable: true }),
    ...(loadable?.isLeftOut && { isLeftOut: true }),
    ...(loadable?.isLeftOut &&
      outcome!.valueArtifact && { valueKey: `${loadable.place.id} ${outcome!.valueArtifact}` }),
    error,
    ...definedFields({ child: child?.runId, repliesTo, undoes, errorFields: failure && errorFieldsOf(failure) }),
    ...definedFields({ about, mustFit, isOwnCancel, afterStep: outcome?.afterStep ?? undefined }),
    ...wait,
    ...widening,
    ...(outcome?.kind === StepKind.STEP_KIND_SIGNAL && signalJson(outcome, fields.value)),
    ...(outcome?.isAccepted && { isAccepted: true }),
    ...retry,
    ...((kind === 'sleep' || kind === 'waitFor' || isTimeName(name)) &&
      state !== 'waiting' &&
      spanJson({ step, outcome })),
    isSeen,
    ...order,
    ...checks,
  };
}

/** `json` is the signal's value, as `payloadFields` gives it. */
function signalJson(
  { value, sentMs, isBytes, isEncoded }: taskd.Step,
  json: unknown,
): Pick<StoredStepJson, 'sent' | 'form' | 'valueBase64'> {
  const sent = new Date(sentMs).toISOString();
  if (isEncoded) return { sent, form: value.length === 0 || json instanceof RawJson ? 'json' : 'undecodable' };
  if (!isBytes) return { sent };
  const bytes = Buffer.from(value);
  return { sent, form: 'bytes', ...(!hasStandIn(bytes) && { valueBase64: bytes.toString('base64') }) };
}

/** What a worker needs for the span of a wait. An entry that this server has just stored has the time 0. */
function spanJson({ step, outcome }: ListedStep): Pick<StoredStepJson, 'started' | 'ended' | 'traceparent'> {
  const [started, ended] = [step.startedMs, step.endedMs].map((ms) => (ms ? new Date(ms).toISOString() : undefined));
  return definedFields({ started, ended, traceparent: outcome?.traceparent || undefined });
}

function withExecution<T>(
  { workers, token, path, body }: ApiCall<unknown, { leaseToken: number; accepted?: AcceptedJson | undefined }>,
  work: (execution: HttpExecution) => Promise<T>,
): Promise<T> {
  return workers.use(path['worker']!, token, (worker) => {
    worker.accept(body.leaseToken, body.accepted);
    return worker.withSteps(body.leaseToken, work);
  });
}

type StepCall = ApiCall<
  unknown,
  { leaseToken: number; traceparent?: string | undefined; inOrder?: boolean | undefined }
>;

/** Adds the fields that all requests for steps have. */
function marked({ body, virtualMs }: StepCall, { step, ...request }: StepRequest): StepRequest {
  if (step.untilMs && step.untilMs > (virtualMs ?? Date.now()) + waitMsMax)
    throw invalidBody('until may be at most 10 years ahead');
  return {
    ...request,
    step: { ...step, traceparent: body.traceparent ?? null, ...(body.inOrder && { inOrder: true }) },
  };
}

async function addOne(call: StepCall, request: StepRequest): Promise<StoredStepJson> {
  const { kind, step, number } = marked(call, request);
  return storedStepJson(await withExecution(call, (execution) => execution.add(kind, step, number)));
}

interface Manner {
  readonly catchUp?: boolean | undefined;
  readonly cancellable?: boolean | undefined;
}

function mannerFields({ catchUp, cancellable }: Manner): Pick<Step, 'isCatchUp' | 'isUncancellable'> {
  return { ...(catchUp && { isCatchUp: true }), ...(cancellable === false && { isUncancellable: true }) };
}

/** The step has the name in the call's body, unless it has its own. */
function add(
  call: StepCall & { body: Manner & { name?: string } },
  kind: StepRequest['kind'],
  step: Step,
): Promise<StoredStepJson> {
  return addOne(call, {
    kind,
    step: { ...step, name: step.name ?? call.body.name!, ...mannerFields(call.body) },
    number: 1,
  });
}

function resultOf(field: 'result' | 'value', given: unknown): Step {
  return { kind: StepKind.STEP_KIND_RESULT, ...flaggedValueIn(field, given) };
}

function untilMsOf(until: string | undefined): number | undefined {
  return until === undefined ? undefined : Math.max(0, Date.parse(until));
}

const sleepFields = {
  name: named.name,
  delayMs: duration.optional().describe('How long to sleep, counted from when the sleep is first stored'),
  until: instant.optional().describe('When the sleep ends, instead of delayMs'),
  cancellable: cancellableWait,
  catchUp,
};
const groupedSleep = namedObject('GroupedSleep', sleepFields);

function sleepRequest({ name, delayMs, until, ...manner }: z.infer<typeof groupedSleep>): StepRequest {
  if ((delayMs === undefined) === (until === undefined)) throw invalidBody('send either delayMs or until');
  const times = definedFields({ delayMs, untilMs: untilMsOf(until) });
  return {
    kind: 'sleep',
    step: { kind: StepKind.STEP_KIND_SLEEP, name, ...times, ...mannerFields(manner) },
    number: 1,
  };
}

const waitIdentity = {
  name: name.optional().describe('The name of the signal'),
  names: z
    .array(name)
    .min(1)
    .max(waitNamesMax)
    .nullish()
    .describe('Instead of "name": the wait takes the oldest signal that has one of these names'),
  number: counter
    .default(1)
    .describe(
      'Counts the waits for this name, or all waits with "names". The same number gives the same wait, and the next one takes the next signal. A wait is refused before the one with the previous number has begun',
    ),
  about: z
    .string()
    .optional()
    .describe('The wait takes only signals with this "about". Default: only those without one'),
};
const waitFields = {
  ...waitIdentity,
  beforeEntry: entryCount
    .optional()
    .describe(
      'The code gets no outcome from this "index" on before the answer. A signal that the wait takes at once then has its "place" before the timers that were due after its arrival',
    ),
  timeoutMs: duration.optional().describe('Counted from when the wait is first stored. Default: no limit'),
  until: instant.optional().describe('Instead of timeoutMs. The wait still takes a signal that arrived before then'),
  cancellable: cancellableWait,
  catchUp,
};
const groupedWait = namedObject('GroupedWait', waitFields);
const widenedWait = namedObject('WidenedWait', {
  wait: name.describe('The name that the wait has in "steps"'),
  names: z.array(name).min(1).max(waitNamesMax).describe('The signals that the code now waits for'),
  timeoutMs: duration.optional().describe('Counted from this request'),
  until: waitFields.until,
});

function waitRequest({
  name,
  names,
  number,
  about,
  beforeEntry,
  timeoutMs: delayMs,
  until,
  ...manner
}: z.infer<typeof groupedWait>): StepRequest {
  if ((name === undefined) === (names == null)) throw invalidBody('send either name or names');
  if (delayMs !== undefined && until !== undefined) throw invalidBody('send timeoutMs or until, but not both');
  const signals =
    name === undefined
      ? { name: listWaitName(number), signalNames: [...new Set(names)] }
      : { name: waitName(name, number), ...(number > 1 && { signalName: name }) };
  const problem = about === undefined ? '' : signalAboutProblem(about);
  if (problem !== '') throw invalidBody(problem);
  const fields = definedFields({ about, beforeEntry, delayMs, untilMs: untilMsOf(until) });
  return {
    kind: 'waitFor',
    step: { kind: StepKind.STEP_KIND_WAIT, ...signals, ...fields, ...mannerFields(manner) },
    number,
  };
}

const errorText = (error: string): string =>
  withoutPrintedSecrets(error).slice(0, errorTextMax) || 'failed without a message';

function invalidBody(remedy: string): HttpProblem {
  return new HttpProblem(400, 'INVALID', `the body is invalid: ${remedy}`);
}

export const workerStepRoutes: readonly Route[] = [
  route({
    method: 'POST',
    path: '/workers/{worker}/starts',
    id: 'announceStep',
    summary: 'Ask whether a step or a call may begin, and pay what the step uses. For workers with "announcesSteps".',
    body: namedObject('StartRequest', {
      ...named,
      accepted,
      uses: costs.optional().describe('What this try pays to budgets. Until the try ends, a repeat pays nothing more'),
      enclosing: z
        .array(z.string())
        .max(budgetsMax)
        .nullish()
        .describe(
          'Only with "uses" or "hasUndo", for a step inside the functions of others: the budgets that those have paid, if any. A pause or a cancel does not hold such a step back',
        ),
      hasUndo: z
        .boolean()
        .default(false)
        .describe('Only for a step. It declares an undo, so its try is marked on disk before the answer'),
      cancellable: z
        .boolean()
        .default(true)
        .describe('If false, a step or call without an undo also begins in a run with "isCancelled"'),
    }),
    status: 200,
    answer: namedObject('StartAnswer', {
      mayBegin: z
        .boolean()
        .describe(
          'If false without "isWaiting" or "isCancelled", the run was paused or stopped: store its executing steps, and then suspend it',
        ),
      isWaiting: z
        .boolean()
        .optional()
        .describe('The budgets have no room yet. Repeat the request, or suspend the run if no step is executing'),
      isCancelled: z.boolean().optional().describe('The step will never begin: give the code the cancel'),
      idempotencyKey: z.string().optional().describe('For a marked try: its key'),
      index: z.int().optional().describe("For a marked try: the index of its mark in the run's journal"),
    }),
    handle: async (call) => {
      const { name, hasUndo, cancellable } = call.body;
      const enclosing = call.body.enclosing ?? undefined;
      const uses = checkedUses(call.body.uses ?? {});
      if (uses.length === 0 && !hasUndo && enclosing !== undefined)
        throw invalidBody('enclosing needs uses or hasUndo');
      const cost = uses.length === 0 ? undefined : { uses, gone: call.gone };
      const start = { cost, enclosing, ...(hasUndo && { hasUndo }), ...(!cancellable && { isUncancellable: true }) };
      const answer = await withExecution(call, (execution) => execution.announce(name, start));
      if (answer === 'waiting') return { mayBegin: false, isWaiting: true };
      if (answer === 'cancelled') return { mayBegin: false, isCancelled: true };
      return typeof answer === 'boolean' ? { mayBegin: answer } : { mayBegin: true, ...answer };
    },
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/try-ends',
    id: 'endTry',
    summary: 'End a marked try whose outcome is not stored now, and say whether it may have had its effect.',
    body: namedObject('TryEnd', {
      ...named,
      isUnknown: z.boolean().default(false).describe('The try may have had its effect. If false, it has had none'),
      isLate,
      endsLateTry: z
        .boolean()
        .optional()
        .describe('Instead of the other flags: the function of a try that had "isLate" in this execution has ended'),
    }),
    status: 200,
    answer: namedObject('EndedTry', {
      index: z.int().optional().describe("The index in the run's journal of the entry that was stored, if any"),
    }),
    handle: async (call) => {
      const { name, isUnknown, isLate, endsLateTry } = call.body;
      if (endsLateTry && isLate) throw invalidBody('send isLate at the timeout, and endsLateTry in a later request');
      const end = endsLateTry ? 'late try ended' : isLate ? 'late' : isUnknown ? 'unknown' : 'no effect';
      return definedFields({
        index: await withExecution(call, (execution) => execution.endMarkedTry(name, end)),
      });
    },
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/payments',
    id: 'changePayment',
    summary: 'Correct what a step, a batch or an attempt has paid to budgets, or end a try without storing it.',
    body: namedObject('PaymentChange', {
      leaseToken,
      name: name
        .optional()
        .describe(
          'The step that is executing. Default: the attempt, or for the budgets of a batch, its call. For that, send the lease token of its first run',
        ),
      used: costs.optional().describe('The totals that it has really used of rates. They are on disk with the answer'),
      ends: z
        .boolean()
        .optional()
        .describe('Only with "name". The try has ended, or no longer waits for its budgets. Storing it does this too'),
    }),
    status: 204,
    handle: async ({ workers, token, path, body: { leaseToken, name, used = {}, ends } }) => {
      if (ends && name === undefined) throw invalidBody('ends needs the name of a step');
      const totals = checkedUsed(used);
      await workers.use(path['worker']!, token, async (worker) => {
        if (totals.length > 0) await worker.correct(leaseToken, name, totals);
        if (ends) await worker.withSteps(leaseToken, async (execution) => execution.endTry(name!));
      });
    },
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/steps',
    id: 'storeStep',
    summary: 'Store the result, a failed try or the final failure of a step. It is on disk when the answer arrives.',
    body: namedObject('StepRequest', {
      ...traced,
      ...requested({ result: z.unknown().optional().describe('Any JSON value') }),
      error: z.string().nullish().describe('Why the step has failed. Without "retryAfterMs", it has failed for good'),
      errorFields,
      retryAfterMs: z
        .int()
        .min(0)
        .optional()
        .describe('Only with "error". The step is waiting, and its next try is due after this delay'),
      afterEntries: entryCount
        .optional()
        .describe(
          'For a final failure that the code has got already: the number of entries that the worker knew then. The failure then keeps its place in the order',
        ),
      isUnknown: z
        .boolean()
        .optional()
        .describe('Only with "error". The marked try may have had its effect all the same, as after a timeout'),
      isLate,
      cancellable: z
        .boolean()
        .optional()
        .describe('With "retryAfterMs". If false, a cancel of the run does not end its tries. Default: true'),
      catchUp,
    }),
    status: 200,
    answer: storedStep,
    handle: async (call) => {
      const { result, error, errorFields, retryAfterMs, afterEntries, isUnknown, isLate } = call.body;
      if (error == null) {
        if ((errorFields ?? retryAfterMs) !== undefined)
          throw invalidBody('errorFields and retryAfterMs need an error');
        if (isUnknown) throw invalidBody('isUnknown needs an error');
        if (isLate) throw invalidBody('isLate needs an error');
        return add(call, 'step', resultOf('result', result));
      }
      if (result != null) throw invalidBody('send either a result or an error');
      const text = errorText(error);
      if (retryAfterMs !== undefined) {
        const delayMs = Math.min(retryAfterMs, retryDelayMsMax);
        return add(call, 'step', {
          kind: StepKind.STEP_KIND_RETRY,
          error: text,
          delayMs,
          ...(isUnknown && { isUnknown }),
          ...(isLate && { isLate }),
        });
      }
      return add(call, 'step', {
        kind: StepKind.STEP_KIND_FAILURE,
        error: text,
        errorCopy: errorCopyOf(errorFields),
        ...definedFields({ afterEntries }),
        ...(isUnknown && { isUnknown }),
        ...(isLate && { isLate }),
      });
    },
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/sleeps',
    id: 'openSleep',
    summary: 'Begin a sleep of a run, or get its state.',
    body: namedObject('SleepRequest', { ...traced, ...sleepFields }),
    status: 200,
    answer: storedStep,
    handle: async (call) => addOne(call, sleepRequest(call.body)),
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/waits',
    id: 'openWait',
    summary: 'Begin to wait for a signal with this name, or with one of these names, or get the state of the wait.',
    body: namedObject('WaitRequest', { ...unnamed, ...waitFields }),
    status: 200,
    answer: storedStep,
    handle: async (call) => addOne(call, waitRequest(call.body)),
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/wait-groups',
    id: 'openWaits',
    summary: 'Begin several waits and sleeps together, so that they end in the order of their signals and times.',
    body: namedObject('WaitGroupRequest', {
      ...unnamed,
      waits: z.array(groupedWait).max(groupMax).nullish().describe('The waits for signals to begin'),
      sleeps: z.array(groupedSleep).max(groupMax).nullish().describe('The sleeps to begin'),
    }),
    status: 200,
    answer: namedObject('WaitGroup', { steps: z.array(storedStep).describe('The waits, and then the sleeps') }),
    handle: async (call) => {
      const requests = [...(call.body.waits ?? []).map(waitRequest), ...(call.body.sleeps ?? []).map(sleepRequest)];
      const told = await withExecution(call, (execution) =>
        execution.addTogether(requests.map((each) => marked(call, each))),
      );
      return { steps: told.map(storedStepJson) };
    },
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/statuses',
    id: 'storeStatus',
    summary: 'Set the status of a run. It is stored as the step "taskd.status #NUMBER".',
    body: namedObject('StatusRequest', {
      ...unnamed,
      number: counter.describe("Counts the run's statuses. One that is stored already changes nothing"),
      ...requested({ value: z.unknown().optional().describe('Any JSON value, limited to 64 KiB') }),
    }),
    status: 200,
    answer: storedStep,
    handle: async (call) => {
      const value = payloadIn('value', call.body.value);
      checkStatusSize(value);
      return add(call, 'step', {
        kind: StepKind.STEP_KIND_RESULT,
        value,
        name: statusName(call.body.number),
        isStatus: true,
      });
    },
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/times',
    id: 'storeTime',
    summary: `Store the server's time as the step "taskd.now #NUMBER". Its "ended" is that time.`,
    body: namedObject('TimeRequest', {
      ...unnamed,
      number: counter.describe("Counts the run's times"),
      afterStep: z
        .string()
        .max(stepNameLengthMax)
        .optional()
        .describe("The name of the code's latest outcome, or an empty string. Later code can find the time by this"),
      catchUp: catchUp.describe('Has no effect, because a time always catches up'),
    }),
    status: 200,
    answer: storedStep,
    handle: (call) =>
      add(call, 'step', {
        kind: StepKind.STEP_KIND_RESULT,
        name: timeName(call.body.number),
        afterStep: call.body.afterStep ?? null,
      }),
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/replies',
    id: 'storeReply',
    summary: 'Reply to the signal that has ended a wait. The reply is stored as a step with "repliesTo".',
    body: namedObject('ReplyRequest', {
      ...unnamed,
      wait: name.describe('The name that the wait has in "steps"'),
      ...requested({ value: z.unknown().optional().describe('Any JSON value') }),
      error: z.string().optional().describe("Instead of a value: the sender's ask fails with this"),
      errorFields,
    }),
    status: 200,
    answer: storedStep,
    handle: async (call) => {
      const { wait, value, error, errorFields } = call.body;
      if (error === undefined ? errorFields !== undefined : value != null)
        throw invalidBody('send either a value, or an error with its errorFields');
      const repliesTo = await withExecution(call, ({ steps }) => steps.signalledWait(wait));
      const rejection = error !== undefined && {
        isRejection: true,
        error: errorText(error),
        errorCopy: errorCopyOf(errorFields),
      };
      return add(call, 'step', { ...resultOf('value', value), ...rejection, name: replyName(wait), repliesTo });
    },
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/signal-refusals',
    id: 'refuseSignal',
    summary:
      'Refuse the signal that has ended a wait. Other workers are tried. If all refuse it, it is set aside, and the wait goes on.',
    body: namedObject('SignalRefusal', {
      leaseToken,
      wait: name.describe('The name that the wait has in "steps"'),
      error: z.string().describe("What is wrong with the signal's value"),
      trail: checkFields.trail.describe('As for "patches". It ends with this wait'),
    }),
    status: 200,
    answer: namedObject('SignalRefusalAnswer', {
      mustLeave: z
        .boolean()
        .describe(
          'True: give the code nothing more, and suspend the run once its steps have ended. False: an earlier execution has gone on with the signal, so give the code the error',
        ),
    }),
    handle: (call) =>
      withExecution(call, async ({ steps }) => ({
        mustLeave: await steps.refuseSignal(call.body.wait, errorText(call.body.error), call.body.trail),
      })),
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/cancels',
    id: 'cancelStep',
    summary:
      'Cancel a step, call, sleep or wait, unless it has ended. Stop the function of a step first. A call is "waiting" until its child has ended.',
    body: namedObject('StepCancelRequest', {
      ...unnamed,
      kind: stepKind.describe('What to cancel'),
      ...waitIdentity,
      name: name.optional().describe('Its name. For a wait, this and the next fields are as in "waits"'),
      isUnknown: z.boolean().optional().describe('The marked try may have had its effect all the same'),
      isLate,
      catchUp,
    }),
    status: 200,
    answer: storedStep,
    handle: async (call) => {
      const { kind, name, isUnknown, isLate, catchUp } = call.body;
      if (kind !== 'waitFor' && name === undefined) throw invalidBody('send the name');
      const fields = { name: name!, ...definedFields({ isUnknown, isLate }), ...mannerFields({ catchUp }) };
      const { step, number } = kind === 'waitFor' ? waitRequest(call.body) : { step: fields, number: 1 };
      const request = marked(call, { kind, step: { ...step, insteadOf: openingKinds[kind] }, number });
      return storedStepJson(await withExecution(call, (execution) => execution.cancel(request)));
    },
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/calls',
    id: 'openCall',
    summary: 'Submit a child of a run, once, or get the state of the call.',
    body: namedObject('CallRequest', {
      ...traced,
      run: childSubmission.describe('The child run, which may name another "app". It inherits the labels of this run'),
      cancellable: z
        .boolean()
        .default(true)
        .describe('If false, a cancel of the run leaves the child and this call alone'),
      hasUndo: z.boolean().default(false).describe('The call declares an undo. For workers with "undoesSteps"'),
      keep: z.boolean().default(false).describe("Instead of an undo: the child's work stays if the run is undone"),
      catchUp,
    }),
    status: 200,
    answer: storedStep,
    handle: async (call) => {
      const { app, processor, runAt, ...settings } = call.body.run;
      if (call.body.keep && call.body.hasUndo) throw invalidBody('send keep or hasUndo, but not both');
      if (app !== undefined) checkName(app, "the child's app");
      const runAtMs = runAt === undefined ? undefined : Date.parse(runAt);
      const traceparent = call.body.traceparent ?? call.traceparent;
      const child = runSubmit(0, { ...workOf({ ...settings, runAtMs, traceparent }), processor });
      return add(call, 'call', {
        kind: StepKind.STEP_KIND_CALL,
        child,
        ...definedFields({ app }),
        ...(call.body.hasUndo && { hasUndo: true }),
        ...(call.body.keep && { keepsWork: true }),
      });
    },
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/patches',
    id: 'checkPatch',
    summary: 'Ask whether a run takes the new code at this place. The answer is stored, and never changes.',
    body: namedObject('PatchRequest', {
      leaseToken,
      name: name.describe('Identifies the change of the code'),
      reached: z
        .array(name)
        .max(stepsMax)
        .describe(
          'The names among the "steps" of the run that this execution has come to. Those of its earlier requests can be left out. A "trail" replaces them',
        ),
      trail,
      accepted,
    }),
    status: 200,
    answer: namedObject('PatchAnswer', {
      patched: z.boolean().describe('False if the run has passed this place under older code'),
    }),
    handle: (call) =>
      withExecution(call, async (execution) => ({
        patched: await execution.patched(call.body.name, call.body.reached, call.body.trail ?? undefined),
      })),
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/checks',
    id: 'checkSteps',
    summary: 'Ask whether new steps, calls and waits fit the stored ones. For workers with "checksSteps".',
    body: namedObject('CheckRequest', {
      leaseToken,
      ...checkFields,
    }),
    status: 200,
    answer: checkAnswer,
    handle: (call) => withExecution(call, ({ steps }) => steps.check(call.body)),
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/suspensions',
    id: 'suspendRun',
    summary:
      'Give up a run that only waits, whose next step may not begin or waits for budgets, or whose step was throttled. A worker gets it again when it can go on.',
    body: namedObject('SuspendRequest', {
      leaseToken,
      knownEntries: knownEntries.optional(),
      accepted,
      mismatch: namedObject('Mismatch', {
        step: name.describe('What the code wants to begin'),
        missing: name.describe('The stored step that the code has not come to'),
        lackedClass: name.optional().describe('The class of a stored error that the code has got without it'),
      })
        .optional()
        .describe(
          'The first of "held" and of "missing", if these still wait. Or twice the name that is stored with another "kind". The run then goes to a worker whose code fits',
        ),
      widen: z
        .array(widenedWait)
        .max(groupMax)
        .nullish()
        .describe('The waits with "mayWiden" to which the code has added something. The run is executed again at once'),
      ...throttleFields,
      retryAfterMs: duration.optional().describe('Only with "throttle". How long the service takes no calls'),
      error: z.string().optional().describe('Only with "throttle". What the service has answered'),
    }),
    status: 204,
    handle: async ({ workers, token, path, body }) => {
      const throttle = throttleIn(body);
      if (throttle === undefined && (body.retryAfterMs ?? body.error) !== undefined) {
        throw invalidBody('retryAfterMs and error need "throttle": true');
      }
      await workers.use(path['worker']!, token, (worker) => {
        worker.accept(body.leaseToken, body.accepted);
        const widened = body.widen?.map(({ wait, ...asked }) => ({
          ...waitRequest({ ...asked, number: 1 }).step,
          name: wait,
        }));
        return worker.suspend(body.leaseToken, throttle, body.knownEntries, { mismatch: body.mismatch, widened });
      });
    },
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/changes',
    id: 'awaitStepChanges',
    summary:
      'Get the steps of an executing run that have changed, such as waits that have ended. Waits up to 5 s for one.',
    body: namedObject('StepChangesRequest', {
      leaseToken,
      knownEntries,
      lingers: z.boolean().optional().describe('The code only waits. The answer then says when to suspend the run'),
      mayBeAtWork: z
        .boolean()
        .optional()
        .describe(
          'With "lingers": a branch may be working outside steps. The run then also stays beside long sleeps, and for twice its "busyMs" more',
        ),
    }),
    status: 200,
    answer: namedObject('StepChanges', {
      steps: z.array(storedStep).describe('The steps that have changed since "knownEntries"'),
      entries: z.int().describe('The "knownEntries" of the next request'),
      mustLeave: z.boolean().optional().describe('Only after "lingers": nothing has changed, so suspend the run now'),
    }),
    handle: async (call) => {
      const { knownEntries, lingers, mayBeAtWork = false } = call.body;
      const idle = lingers ? { mayBeAtWork } : undefined;
      const { steps, ...rest } = await withExecution(call, (execution) => execution.changes(knownEntries, idle));
      return { steps: steps.map(storedStepJson), ...rest };
    },
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/values',
    id: 'loadStepValues',
    summary: 'Get stored steps with their values. For workers with "loadsValues".',
    body: namedObject('StepValuesRequest', {
      leaseToken,
      names: z
        .array(name)
        .min(1)
        .max(groupMax)
        .describe('The step that the code needs now, and those that it may need next'),
    }),
    status: 200,
    answer: namedObject('StepValues', {
      steps: z.array(storedStep).describe('The first of those steps. The list ends once it has 1 MiB of values'),
    }),
    handle: async (call) => {
      const steps = await withExecution(call, (execution) => execution.load(call.body.names));
      return { steps: steps.map(storedStepJson) };
    },
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/wakes',
    id: 'wakeRun',
    summary: 'Have a run executed again, because its code has gone on or failed after this worker had suspended it.',
    body: namedObject('WakeRequest', {
      leaseToken,
      busyMs: z
        .int()
        .min(0)
        .max(2 ** 31)
        .optional()
        .describe(
          'How long the code has worked outside steps. 0 if it has failed. Without it, the run is not woken, and keeps waiting: use that for a branch that you give up for good',
        ),
      warning: z
        .string()
        .max(errorTextMax)
        .optional()
        .describe(
          `For the run's log, such as the code's error. With a "busyMs" of 0, a run that keeps failing shows it as its "error"`,
        ),
    }),
    status: 204,
    handle: ({ workers, token, path, body }) =>
      workers.use(path['worker']!, token, async (worker) =>
        worker.wake(body.leaseToken, body.busyMs, withoutPrintedSecrets(body.warning ?? '')),
      ),
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/awaited-runs',
    id: 'setAwaitedRuns',
    summary: 'Say which runs a processor awaits, so that taskd can lend them its place, or report a deadlock.',
    body: namedObject('AwaitedRunsRequest', {
      leaseToken,
      runs: z
        .array(z.string().max(32))
        .max(10_000)
        .describe('The ids of those without a time limit. Replaces the earlier list of the run or its batch'),
      timedRuns: z.array(z.string().max(32)).max(1_000).default([]).describe('Likewise, of those with a time limit'),
      steps: z
        .array(z.string().max(stepNameLengthMax))
        .max(1_000)
        .default([])
        .describe('The steps whose functions wait, and so keep their budgets'),
    }),
    status: 204,
    handle: ({ workers, token, path, body }) =>
      workers.use(path['worker']!, token, async (worker) =>
        worker.awaits(body.leaseToken, body.runs, body.steps, body.timedRuns),
      ),
  }),
];
