/** The operations with which an HTTP worker stores the steps of its runs. */
import { z } from 'zod';
import type { ListedStep } from '../../../client/jobs/step-list.js';
import { checkName, runSubmit } from '../../../model/job-definition.js';
import { stepNameLengthMax } from '../../../model/steps.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { payloadValue } from '../../../text/json.js';
import { errorTextMax } from '../../../worker/attempts/run-error.js';
import type { Step } from '../../../worker/steps/journal-link.js';
import { instant } from '../instant-shape.js';
import { namedObject } from '../named-shapes.js';
import { HttpProblem } from '../problems.js';
import { type ApiCall, given, type Route, route } from '../route.js';
import { childSubmission, payload, stepKind, stepState } from '../shapes.js';
import { jsonBytes, workOf } from '../work-body.js';

const { StepKind } = taskd;

const waitMsMax = 3_650 * 86_400_000;
const leaseToken = z.int().min(0);
const name = z.string().min(1).max(stepNameLengthMax);
const named = { leaseToken, name: name.describe('Identifies the step. A run may use each name once') };
const duration = z.int().min(0).max(waitMsMax);

export interface StoredStepJson {
  readonly name: string;
  readonly kind: ListedStep['step']['kind'];
  readonly state: ListedStep['step']['state'];
  readonly value: unknown;
  readonly error: string | null;
  readonly child?: string | undefined;
}

export const storedStep: z.ZodType<StoredStepJson> = namedObject('StoredStep', {
  name: z.string(),
  kind: stepKind,
  state: stepState,
  value: payload.describe('The result of the step or the child, or the value of the signal. Otherwise null'),
  error: z.string().nullable(),
  child: z.string().optional().describe("For a call: the child's id, once it is known"),
});

export function storedStepJson({ step, outcome }: ListedStep): StoredStepJson {
  const { name, kind, state, error = null, child } = step;
  const value = outcome === undefined ? null : payloadValue(outcome.value);
  return { name, kind, state, value, error, ...given({ child: child?.runId }) };
}

function add(
  { workers, token, path, body }: ApiCall<unknown, { leaseToken: number; name: string }>,
  kind: StoredStepJson['kind'],
  step: Step,
): Promise<StoredStepJson> {
  return workers.use(path['worker']!, token, async (worker) =>
    storedStepJson(await worker.withSteps(body.leaseToken, (steps) => steps.add(kind, { ...step, name: body.name }))),
  );
}

function invalidBody(remedy: string): HttpProblem {
  return new HttpProblem(400, 'INVALID', `the body is invalid: ${remedy}`);
}

export const workerStepRoutes: readonly Route[] = [
  route({
    method: 'POST',
    path: '/workers/{worker}/steps',
    id: 'storeStep',
    summary: 'Store the result or the final failure of a step. It is on disk when the answer arrives.',
    body: namedObject('StepRequest', {
      ...named,
      result: z.unknown().optional().describe('Any JSON value'),
      error: z.string().nullish().describe('Why the step has failed for good'),
    }),
    status: 200,
    answer: storedStep,
    handle: async (call) => {
      const { result, error } = call.body;
      if (error == null) {
        const value = result === undefined ? new Uint8Array(0) : jsonBytes(result);
        return add(call, 'step', { kind: StepKind.STEP_KIND_RESULT, value });
      }
      if (result != null) throw invalidBody('send either a result or an error');
      const text = error.slice(0, errorTextMax) || 'failed without a message';
      return add(call, 'step', { kind: StepKind.STEP_KIND_FAILURE, error: text });
    },
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/sleeps',
    id: 'openSleep',
    summary: 'Begin a sleep of a run, or get its state.',
    body: namedObject('SleepRequest', {
      ...named,
      delayMs: duration.optional().describe('How long to sleep, counted from when the sleep is first stored'),
      until: instant.optional().describe('When the sleep ends, instead of delayMs'),
    }),
    status: 200,
    answer: storedStep,
    handle: async (call) => {
      const { delayMs, until } = call.body;
      if ((delayMs === undefined) === (until === undefined)) throw invalidBody('send either delayMs or until');
      const untilMs = until === undefined ? undefined : Math.max(0, Date.parse(until));
      if ((untilMs ?? 0) > Date.now() + waitMsMax) throw invalidBody('until may be at most 10 years ahead');
      return add(call, 'sleep', { kind: StepKind.STEP_KIND_SLEEP, ...given({ delayMs, untilMs }) });
    },
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/waits',
    id: 'openWait',
    summary: 'Begin to wait for the signal with this name, or get the state of the wait.',
    body: namedObject('WaitRequest', {
      ...named,
      timeoutMs: duration.optional().describe('Counted from when the wait is first stored. Default: no limit'),
    }),
    status: 200,
    answer: storedStep,
    handle: (call) => {
      const { timeoutMs: delayMs } = call.body;
      return add(call, 'waitFor', { kind: StepKind.STEP_KIND_WAIT, ...given({ delayMs }) });
    },
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/calls',
    id: 'openCall',
    summary: 'Submit a child of a run, once, or get the state of the call.',
    body: namedObject('CallRequest', { ...named, run: childSubmission }),
    status: 200,
    answer: storedStep,
    handle: async (call) => {
      const { app, processor, runAt, ...settings } = call.body.run;
      if (app !== undefined) checkName(app, "the child's app");
      const runAtMs = runAt === undefined ? undefined : Date.parse(runAt);
      const child = runSubmit(0, { ...workOf({ ...settings, runAtMs, traceparent: call.traceparent }), processor });
      return add(call, 'call', { kind: StepKind.STEP_KIND_CALL, child, ...given({ app }) });
    },
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/suspensions',
    id: 'suspendRun',
    summary: 'Give up a run that only waits. A worker gets it again when one of its waits has ended.',
    body: namedObject('SuspendRequest', { leaseToken }),
    status: 204,
    handle: ({ workers, token, path, body }) =>
      workers.use(path['worker']!, token, (worker) => worker.suspend(body.leaseToken)),
  }),
];
