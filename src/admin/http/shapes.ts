/** The schemas of requests and answers. Answers have the same fields as the output of `taskctl --json`. */

import { z } from 'zod';
import type { Erased } from '../../client/jobs/run-eraser.js';
import { job as jobAnswer } from '../../model/answers/jobs.js';
import { erased as erasedAnswer } from '../../model/answers/outcomes.js';
import { runState as runStateChoice } from '../../model/answers/run-state.js';
import { run as runAnswer } from '../../model/answers/runs.js';
import { stepKind as stepKindChoice, stepState as stepStateChoice } from '../../model/answers/steps.js';
import type { Debounce } from '../../model/debounce.js';
import type { Dialect } from '../../model/job-definition.js';
import type { RunPolicy } from '../../model/policy.js';
import type { RunState } from '../../model/run.js';
import type { Labels, submissionOverlap } from '../../model/setting-catalogue.js';
import { type Inheritable, inheritable } from '../../model/setting-origins.js';
import type { RunStep } from '../../model/steps.js';
import { schemaOf } from './answer-shapes.js';
import { instant } from './instant-shape.js';
import { namedEnum, namedObject } from './named-shapes.js';
import { requested } from './payload-shapes.js';
import { type JobPolicyJson, jobPolicy, labels, type Nullable, nullable, runPolicy } from './policy-shapes.js';
import { runOverlap } from './task-shapes.js';

/** Long-poll limit. Browsers and proxies often abort requests that take longer than a minute. */
export const waitMsMax = 30_000;

/** Schema of the `waitMs` query parameter. `what` is its description in the OpenAPI document. */
export function waitMs(what: string): z.ZodType<number> {
  return z.coerce.number().int().min(0).max(waitMsMax).default(0).describe(what);
}

const text = z.string();
const count = z.int().min(0);
export const runState: z.ZodType<RunState> = schemaOf(runStateChoice);
export const stepKind: z.ZodType<RunStep['kind']> = schemaOf(stepKindChoice);
export const stepState: z.ZodType<RunStep['state']> = schemaOf(stepStateChoice);
export const cronDialect: z.ZodType<Dialect> = namedEnum('CronDialect', ['cron', 'quartz', 'spring']);
export const errorDetail: z.ZodType = namedObject('ErrorDetail', {
  code: text.describe('The kind of error, for programs, such as INVALID'),
  message: text.describe('The cause, for people'),
  runId: text.optional().describe('With the code REJECTED: the run that has rejected the ask'),
  errorFields: z
    .record(text, z.unknown())
    .optional()
    .describe('With the code REJECTED: the "name", the "message" and the other fields of the flow\'s error'),
});

/** The key, the value or a header of a record. */
export const bytes: z.ZodType<string | { base64: string }> = z
  .union([text, namedObject('Binary', { base64: z.base64() })], {
    error: 'must be text or { "base64": … }: to store JSON, send it as text, such as "{\\"id\\":1}"',
  })
  .meta({ id: 'Bytes', description: 'Text, or binary data as { "base64": … }' });

/** Says which settings of a job or a run follow its task. */
export type OriginsBody = Nullable<{
  fromTask: Inheritable[];
  switchedOff: Inheritable[];
  ownLabels: string[];
  ownUses: string[];
}>;

/** Settings that jobs and single runs share. When a job is changed, null resets a setting to its default. */
export interface WorkBody extends Nullable<RunPolicy>, OriginsBody {
  readonly arguments?: unknown;
  readonly attemptsMax?: number | null | undefined;
  readonly delaysMs?: number[] | null | undefined;
  readonly timeoutMs?: number | null | undefined;
  readonly priority?: number | null | undefined;
}

const processor = text.describe('Name of the processor, as the workers register it');
const settingsShape = {
  attemptsMax: z.int().nullable().optional().describe('Maximum number of attempts, 1 to 100. Default 14'),
  delaysMs: z.array(z.int()).nullable().optional().describe('Delays before the 2nd, 3rd … attempt'),
  timeoutMs: z.int().nullable().optional().describe('Time limit for one attempt. Default: none'),
  priority: z.int().nullable().optional().describe('0 to 9; higher priorities start first. Default 0'),
  ...nullable<RunPolicy>(runPolicy),
};
const workShape = {
  ...requested({
    arguments: z.unknown().optional().describe('Arguments for the processor: any JSON value; null means none'),
  }),
  ...settingsShape,
};

const taskSettingList = z.array(namedEnum('TaskSetting', inheritable)).nullish();
const originsShape = {
  fromTask: taskSettingList.describe(
    "The settings whose values come from the caller's copy of the task, and so follow its declaration. All others are the " +
      "caller's own. A name without a value means that the task's function has returned nothing",
  ),
  switchedOff: taskSettingList.describe('Settings without a value that the task must not fill in'),
  ownLabels: z
    .array(text)
    .nullish()
    .describe('With "labels" in "fromTask": the names that the caller has added to them'),
  ownUses: z.array(text).nullish().describe('Like "ownLabels", for "uses"'),
};

interface OneOffBody extends WorkBody {
  readonly processor: string;
  readonly idempotencyKey?: string | undefined;
  readonly idempotencyMs?: number | undefined;
}

const oneOffShape = {
  processor,
  ...workShape,
  ...originsShape,
  idempotencyKey: text.optional().describe('If a run of the app already has this key, no new run is created'),
  idempotencyMs: z
    .int()
    .optional()
    .describe('The idempotency key is kept for at least this long, and until the run has ended. Default: 24 hours'),
};

export interface SubmissionBody extends OneOffBody {
  readonly debounce?: Debounce | undefined;
  readonly overlap?: (typeof submissionOverlap.choices)[number] | undefined;
  readonly argumentsChecksum?: number | undefined;
  readonly runAt?: string | undefined;
  readonly delayMs?: number | undefined;
}

const submissionShape = namedObject('Submission', {
  ...oneOffShape,
  runAt: instant.optional().describe('Earliest start. Default: now'),
  delayMs: z.int().optional().describe('Delay before the start, instead of runAt'),
  argumentsChecksum: z
    .uint32()
    .optional()
    .describe(
      'For a library that adds generated defaults to the arguments: the CRC-32 of their JSON without those. ' +
        "It tells a repeat from another submit with a cancelled run's idempotency key",
    ),
  overlap: runOverlap,
  debounce: namedObject('Debounce', {
    key: text.describe('Each processor of the app has its own keys'),
    delayMs: z.int().describe('The run is due when the key has had no submission for this long'),
    maxDelayMs: z.int().optional().describe('The latest due time, after the first submission. Default: no limit'),
  })
    .optional()
    .describe('Merges the submissions with one key into one run, which gets the last arguments'),
});

export const submission: z.ZodType<SubmissionBody> = submissionShape;

export const typesFrom: z.ZodOptional<z.ZodString> = text
  .optional()
  .describe(
    'The id of a run of whose arguments these are a copy or an edit. They keep those of its types that still fit',
  );

interface SingleBody extends SubmissionBody {
  readonly byHand?: boolean | undefined;
  readonly typesFrom?: string | undefined;
}

export const singleSubmission: z.ZodType<SingleBody> = submissionShape
  .extend({
    typesFrom,
    byHand: z.boolean().optional().describe('A person has asked for this run, so the audit trail lists it'),
  })
  .meta({ id: 'RunSubmission' });

export const signalSubmission: z.ZodType<Omit<SubmissionBody, 'debounce'>> = submissionShape
  .omit({ debounce: true })
  .meta({ id: 'SignalSubmission' });

/** The constant settings of a task. */
export const taskSettings: z.ZodRawShape = {
  ...settingsShape,
  key: settingsShape.key.describe('Default: the name of the task, if its limits, "ordered" or "overlap" need a key'),
  ...submissionShape.pick({ idempotencyMs: true, delayMs: true, overlap: true }).shape,
  idempotencyKey: text.optional().describe('Without the name of the task, which is put before it as NAME:KEY'),
  debounce: submissionShape.shape.debounce
    .unwrap()
    .partial({ key: true })
    .meta({ id: 'TaskDebounce' })
    .optional()
    .describe('As in a submission. It has no key if that is computed'),
};

export interface ChildBody
  extends Omit<SubmissionBody, 'idempotencyKey' | 'idempotencyMs' | 'argumentsChecksum' | 'debounce'> {
  readonly app?: string | undefined;
}

export const childSubmission: z.ZodType<ChildBody> = submissionShape
  .omit({ idempotencyKey: true, idempotencyMs: true, argumentsChecksum: true, debounce: true })
  .extend({
    app: text.optional().describe("The child's app. Default: the parent's"),
    overlap: z.literal('cancel-previous').optional().describe("As in a submission. A child can't be skipped"),
  })
  .meta({ id: 'ChildSubmission' });

export interface MapBody extends Omit<OneOffBody, 'parts' | 'broadcast'> {
  readonly items: unknown[];
}

export const mapSubmission: z.ZodType<MapBody> = z
  .strictObject({
    ...oneOffShape,
    arguments: z.unknown().optional().describe('Arguments for the summary: any JSON value'),
    ...requested({ items: z.array(z.unknown()).describe('The arguments of each part: any JSON values') }),
  })
  .omit({ parts: true, broadcast: true })
  .meta({ id: 'MapSubmission' });

export interface JobBody extends WorkBody, Nullable<JobPolicyJson> {
  readonly processor: string;
  readonly description?: string | null | undefined;
  readonly owner?: string | null | undefined;
  readonly externalId?: string | null | undefined;
  readonly cron?: string | null | undefined;
  readonly zone?: string | null | undefined;
  readonly dialect?: Dialect | null | undefined;
  readonly paused?: boolean | undefined;
  readonly expectedVersion?: number | undefined;
}

const jobShape = {
  description: text.nullable().optional().describe('What the job does, for people. At most 1,024 bytes'),
  owner: text.nullable().optional().describe('The person or team to ask about the job. At most 256 bytes'),
  externalId: text.nullable().optional().describe('Its id in the system from which it was imported. At most 64 bytes'),
  ...workShape,
  cron: text
    .nullable()
    .optional()
    .describe('A cron expression. A job has at most one of cron, everyMs, afterEndMs and after'),
  zone: text.nullable().optional().describe('IANA time zone of the cron expression and of the calendars. Default UTC'),
  dialect: cronDialect
    .nullable()
    .optional()
    .describe(
      'Syntax of the cron expression. Default cron. Required for a new expression that Spring would read differently',
    ),
  ...nullable<JobPolicyJson>(jobPolicy),
  paused: z.boolean().optional().describe('True: the job does not fire'),
  expectedVersion: z
    .int()
    .optional()
    .describe('The request fails with 409 if the job has a different version. 0 means that the job must not exist yet'),
};

export const jobDefinition: z.ZodType<JobBody> = namedObject('JobDefinition', {
  processor,
  ...jobShape,
  ...originsShape,
});

export type JobChangeBody = Omit<JobBody, 'processor' | keyof OriginsBody> & {
  readonly processor?: string | undefined;
};

/** The body of a request that changes a job. Omitted settings stay as they are. */
export const jobChange: z.ZodType<JobChangeBody> = namedObject('JobChange', {
  processor: processor.optional(),
  ...jobShape,
});

/** What a request may change about a run that it starts from a job or a dead letter. */
export interface StartBody {
  readonly arguments?: unknown;
  readonly labels?: Labels | null | undefined;
}

export function startShape(source: 'job' | 'dead letter'): {
  arguments: z.ZodOptional<z.ZodUnknown>;
  labels: z.ZodOptional<z.ZodNullable<z.ZodType<Labels>>>;
} {
  return {
    ...requested({
      arguments: z.unknown().optional().describe(`Overrides the ${source}'s arguments; null means none`),
    }),
    labels: labels.nullish().describe(`Added to the ${source}'s labels. If both have a name, this value wins`),
  };
}

export const newRun: z.ZodType = namedObject('NewRun', { id: text.describe('Id of the new run, such as 3:1742') });

export const unpreparedTasks: z.ZodType<readonly string[] | undefined> = z
  .array(text)
  .optional()
  .describe('For a filter with labels or a key: tasks whose runs may be missed, because no worker has computed these');

export const erased: z.ZodObject = schemaOf(erasedAnswer);

/** An erasure that has nothing to report is answered without a body. */
export const erasedBody = (answer: Erased): Erased | undefined =>
  answer.undoIncomplete.length > 0 ? answer : undefined;

export const duplicateState: z.ZodType = runState
  .optional()
  .describe('For a duplicate whose earlier run has expired, or is only in the history: how that run has ended');

export const submitted: z.ZodType = namedObject('Submitted', {
  id: text.describe('Id of the run, such as 3:1742'),
  isDuplicate: z
    .boolean()
    .optional()
    .describe(
      'Set if an earlier run has the idempotency key, or made "overlap" skip this one. "id" then refers to that run',
    ),
  state: duplicateState,
  created: z.iso
    .datetime()
    .optional()
    .describe('With "describe": when the run was created. Absent if it is an earlier run that can\'t be read any more'),
  labels: z
    .record(text, text)
    .optional()
    .describe('With "describe", if the submit has joined an earlier run, as a duplicate does: the labels of that run'),
});

export const run: z.ZodObject = schemaOf(runAnswer);
export const job: z.ZodType = schemaOf(jobAnswer);

export const paused: z.ZodType = namedObject('Pauses', {
  app: z.boolean().describe('The whole app is paused'),
  processors: z.array(text).describe('The processors that were paused by name'),
})
  .optional()
  .describe('Absent if nothing in the app is paused');

export const app: z.ZodType = namedObject('App', {
  ...{ name: text, appId: count, shard: count, paused },
  split: namedObject('AppSplit', {
    shards: z.array(count).describe('The shards that take new runs, home shard first'),
    merging: z.array(count).describe('Shards that take no new runs, but still have unfinished ones'),
    byHand: z.boolean(),
  })
    .optional()
    .describe('Only for an app that is split, is being merged, or has a fixed number of shards'),
});

export const appStats: z.ZodType = namedObject('AppStats', {
  ...{ scheduled: count, ready: count, running: count, retryWait: count, dead: count },
  ...{ submittedTotal: count, succeededTotal: count, failedAttemptsTotal: count },
  ...{ lostTotal: count, cancelledTotal: count, expiredTotal: count, replayedTotal: count, paused },
  refusedTotal: count.optional().describe('Number of submitted runs that ended as REFUSED. Absent if none did'),
  undoIncompleteTotal: count
    .optional()
    .describe('Number of runs that ended with "isUndoIncomplete". Absent if none did'),
  throttledTotal: count.optional().describe('How often a run was throttled. Absent if none was'),
  throttles: z
    .array(
      namedObject('Throttle', {
        scope: namedEnum('ThrottleScope', ['budget', 'key', 'processor']),
        name: text.describe('Empty for a key of which no run is next in line'),
        value: text
          .optional()
          .describe('Set if only one value of a budget is throttled. Empty if no run of that value is next in line'),
        untilMs: count,
      }),
    )
    .optional()
    .describe('At most 20 of the budgets, keys and processors whose runs are held back. Absent if there is none'),
  pausedWorkers: z
    .array(namedObject('PausedWorker', { workerId: text, sinceMs: count }))
    .optional()
    .describe('The ids and names that are paused, whether or not such a worker is connected. Absent if there is none'),
  workers: z.array(
    namedObject('Worker', {
      ...{ workerId: text, incarnation: count },
      slots: count.describe('How many runs the worker can execute at once'),
      busy: count.describe('How many of its slots are in use'),
      capacity: count.describe('Its slots and its prefetch'),
      leases: count.describe('The runs that it executes or has prefetched'),
      ...{ processors: z.array(text), peer: text },
      batches: z
        .array(namedObject('BatchProcessor', { processor: text, size: count, waitMs: count }))
        .optional()
        .describe('The processors that it runs in batches. A batch takes one slot'),
      anyProcessor: z.boolean().optional().describe('It gets the runs of all processors that no other worker names'),
      lacks: z.array(text).optional().describe('The processors that such a worker lacked when it last got their runs'),
      ...{ tags: z.array(text).optional(), zone: text.optional() },
      isOrphaned: z.literal(true).optional().describe('An XXL-JOB executor that has attempts, but no gateway'),
      isPaused: z.literal(true).optional().describe('It finishes its attempts, and gets no more runs'),
      heldBack: z
        .array(namedObject('HeldBackProcessor', { processor: text, failures: count, sinceMs: count, error: text }))
        .optional()
        .describe('The processors that this worker fails where others succeed. It gets only probes of them.'),
    }),
  ),
});

export const server: z.ZodType = namedObject('Server', {
  ...{ service: text, instanceId: text, addresses: z.array(text), health: text },
  metadata: z.record(text, text),
});

export const forcedErasure: z.ZodOptional<z.ZodBoolean> = z
  .boolean()
  .optional()
  .describe(
    'True: also erase the runs that have not undone their steps after 10 s. Default: leave them, and answer 409',
  );

export const withUndoIncomplete: z.ZodOptional<z.ZodBoolean> = z
  .boolean()
  .optional()
  .describe('True: also erase the runs that have ended with "isUndoIncomplete". Default: leave them, and answer 409');
