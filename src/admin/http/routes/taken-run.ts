/** A run as an HTTP worker gets it. */
import { z } from 'zod';
import { definedFields } from '../../../base/options.js';
import { runLinks } from '../../../model/answers/runs.js';
import { isStrict } from '../../../model/flow-rules.js';
import { idempotencyBase, stableId } from '../../../model/step-keys.js';
import { payloadFields } from '../../../text/payload-fields.js';
import { isoInstant } from '../../../text/shown-instants.js';
import { AttemptContext } from '../../../worker/attempts/attempt.js';
import { shapeOf } from '../answer-shapes.js';
import type { HttpRun } from '../http-worker.js';
import { namedObject } from '../named-shapes.js';
import { answered, payload } from '../payload-shapes.js';
import { labels as runLabels } from '../policy-shapes.js';
import { isResumed } from '../resumed-log.js';
import { beginWithinMs } from '../runs-ahead.js';
import { storedStep, storedStepJson } from './worker-steps.js';

const leaseToken = z.int().min(0);
const instant = z.iso.datetime().nullable();

const shape = namedObject('TakenRun', {
  id: z.string().describe("The run's id"),
  leaseToken: leaseToken.describe('Identifies the attempt in reports. Increases with each attempt of a run'),
  stableId: z
    .string()
    .optional()
    .describe('A UUID that is the same in each attempt and replay. It changes with a restart, and after an undoing'),
  app: z.string().describe("The run's app"),
  processor: z.string().describe('The task or processor to execute'),
  ...answered({ arguments: payload }),
  job: z.string().nullable().describe('The job that has created the run, or null'),
  attempt: z.int().min(1).describe('The number of this attempt, from 1'),
  attemptsMax: z.int().describe('How many attempts the run may use'),
  created: instant.describe('When the run was created. Unlike "due", it is the same in each attempt'),
  due: instant.describe('When the run became due'),
  deadline: instant.describe('When the attempt times out; null if it has no time limit'),
  traceparent: z.string().nullable().describe("The submitter's span, if there is one"),
  beginWithinMs: z
    .int()
    .optional()
    .describe(
      'The run was sent ahead. Begin it within this time, or else return it. A call that pauses runs or lowers a limit waits for this time, plus 250 ms',
    ),
  batch: z
    .int()
    .optional()
    .describe('For a batch processor. The runs of a batch have the same number, and are adjacent in one answer'),
  key: z.string().optional().describe("The run's key, if it has one"),
  budgets: z.array(z.string()).optional().describe('The names of the budgets that the run uses'),
  budgetValues: z
    .record(z.string(), z.string())
    .optional()
    .describe('For those of "budgets" that have "per": a hash of the value of their label. A throttle holds one value'),
  labels: runLabels.optional().describe("The run's labels, if it has any"),
  fire: instant.optional().describe("The time in the job's schedule that the run is for"),
  part: shapeOf(runLinks)['part']!,
  parts: shapeOf(runLinks)['parts']!,
  caller: z.string().optional().describe('For a child: the id of the run that has called it'),
  after: z
    .record(
      z.string(),
      namedObject('UpstreamResult', {
        runId: z.string().describe('The id of the upstream run'),
        ...answered({
          value: z.unknown().describe('Its result. Null if that is larger than 64 KiB: load it with GET /runs/{id}'),
        }),
        fire: instant.optional().describe('The time in the schedule that the upstream run was for'),
      }),
    )
    .optional()
    .describe('For a job that runs after other jobs: the upstream runs with their results, keyed by job'),
  steps: z
    .array(storedStep)
    .optional()
    .describe(
      'Only for workers with "steps", as are the following fields. The stored steps; those that have ended, in the order in which they did',
    ),
  entries: z.int().optional().describe('The number of entries in the journal that "steps" was made from'),
  busyMs: z.int().optional().describe('The longest "busyMs" with which the run was woken'),
  lateFailures: z
    .int()
    .optional()
    .describe('How often the run was woken with a "busyMs" of 0 since its journal last grew. Absent if never'),
  hasAcceptedArguments: z
    .boolean()
    .optional()
    .describe(
      'An execution has named these arguments in "accepted". If the schema refuses them now, go on with them all the same',
    ),
  defaults: z.string().optional().describe('The defaults that a worker has last stored for these arguments'),
  idempotencyBase: z
    .string()
    .optional()
    .describe(
      "A UUID that is the same for each attempt and plain replay of the run. A step's idempotency key is the UUID of version 5 for its name in this namespace",
    ),
  isCancelled: z.boolean().optional().describe('The run was cancelled, and is executed so that it can compensate'),
  beginsStepsAfterCancel: z
    .boolean()
    .optional()
    .describe('With "isCancelled": the run was under way before 0.6.0, so its cancellable steps and calls still begin'),
  isHalfway: z
    .boolean()
    .optional()
    .describe('A worker of 0.5.0 has begun its steps, so a restart cancels its children'),
  isUndoing: z.boolean().optional().describe('Set with "isCancelled" if the run must execute its "undos"'),
  undos: z
    .array(
      namedObject('OpenUndo', {
        step: z.string().describe('The step or call to undo'),
        name: z.string().describe('The name under which to announce and store the undo'),
      }),
    )
    .optional()
    .describe('With "isUndoing": the undos that have not ended, in the order in which to execute them'),
  isResumed: z
    .boolean()
    .optional()
    .describe(
      'This attempt was suspended before. Send no log lines or progress until the code comes to a step that is not stored, or whose "isSeen" is false',
    ),
});

export const takenRun: z.ZodType<object> = shape;

/** Returns the results of the upstream runs. Parses them from their raw bytes, so that large numbers stay exact. */
function afterJson(context: HttpRun['context']): z.infer<typeof shape>['after'] {
  const { after } = AttemptContext.attemptOf(context).related;
  if (after === undefined) return undefined;
  return Object.fromEntries(
    Object.entries(after).map(([job, { runId, value, fireMs }]) => [
      job,
      {
        runId,
        ...payloadFields('value', value as Uint8Array),
        ...(fireMs === undefined ? {} : { fire: isoInstant(fireMs) }),
      },
    ]),
  );
}

/** Splits the entries of `Dispatch.budgets` into their names and hashes. */
function budgetsJson(context: HttpRun['context']): Pick<z.infer<typeof shape>, 'budgets' | 'budgetValues'> {
  const parts = AttemptContext.attemptOf(context).budgets?.map((each) => each.split('\0'));
  if (parts === undefined) return {};
  const values = parts.filter((each) => each.length > 1);
  return {
    budgets: parts.map(([name]) => name!),
    ...(values.length > 0 && { budgetValues: Object.fromEntries(values) }),
  };
}

export function takenJson({
  leaseToken,
  processor,
  arguments: bytes,
  context,
  stored,
  isAhead,
  batch,
}: HttpRun): object {
  const { runId, job, attempt, dueMs, deadline, traceparent, key, labels = {}, fireMs, part, parts, caller } = context;
  const { attemptsMax, flow } = AttemptContext.attemptOf(context);
  return {
    ...{
      id: runId,
      leaseToken,
      processor,
      ...payloadFields('arguments', bytes),
      job: job === '' ? null : job,
      attempt,
    },
    ...{ stableId: stableId(flow.start), app: context.app!, created: isoInstant(context.createdMs) },
    ...{ due: isoInstant(dueMs), deadline: isoInstant(deadline), traceparent: traceparent || null },
    ...definedFields({ key, fire: fireMs === undefined ? undefined : isoInstant(fireMs), part, parts, caller }),
    attemptsMax,
    ...(Object.keys(labels).length > 0 && { labels }),
    ...(isAhead && { beginWithinMs }),
    ...definedFields({ batch, after: afterJson(context) }),
    ...budgetsJson(context),
    ...(flow.start.defaults && { defaults: Buffer.from(flow.start.defaults).toString() }),
    ...(stored && {
      steps: stored.steps.map(storedStepJson),
      entries: stored.entries,
      ...journalJson(context),
      ...(stored.hasOldRules && { isHalfway: true }),
      ...(flow.start.isUndoing && { isUndoing: true, undos: [...stored.undos] }),
    }),
  } satisfies z.infer<typeof shape>;
}

function journalJson(context: HttpRun['context']): {
  idempotencyBase: string;
  isCancelled: boolean;
  beginsStepsAfterCancel?: boolean;
  isResumed: boolean;
  busyMs?: number;
  lateFailures?: number;
  hasAcceptedArguments?: boolean;
} {
  const start = AttemptContext.attemptOf(context).flow.start;
  return {
    idempotencyBase: idempotencyBase(start),
    isCancelled: start.isCancelled,
    ...(start.isCancelled && !isStrict(start) && { beginsStepsAfterCancel: true }),
    isResumed: isResumed(start),
    ...(start.hasAcceptedArguments && { hasAcceptedArguments: true }),
    ...(start.busyMs ? { busyMs: start.busyMs } : {}),
    ...(start.lateFailures ? { lateFailures: start.lateFailures } : {}),
  };
}
