/** Schemas of the policy settings: schedule, choice of worker and limits. The client library checks their ranges. */
import { z } from 'zod';
import { skipReasons } from '../../model/job.js';
import { type JobPolicy, missedNames, overlapNames, type RunPolicy } from '../../model/policy.js';
import { strategies } from '../../net/wire/policy-rules.js';
import { instant } from './instant-shape.js';
import { namedEnum, namedObject } from './named-shapes.js';

const text = z.string();
const names = z.array(text);
const count = z.int().min(0);

/** A job's policy in its JSON form, with times as ISO strings. */
export type JobPolicyJson = Omit<JobPolicy, 'startMs' | 'endMs'> & { readonly start?: string; readonly end?: string };

/** Settings in a request. Null stands for the default. */
export type Nullable<T> = { readonly [K in keyof T]?: T[K] | null | undefined };

type Shape<T> = { readonly [K in keyof T]-?: z.ZodType<Exclude<T[K], undefined>> };

export const jobReference: z.ZodType<{ app: string; job: string }> = namedObject('JobReference', {
  app: text,
  job: text,
});

export const rate: Shape<RunPolicy>['rate'] = namedObject('Rate', { count: z.int(), perMs: z.int() });

export const runPolicy: Shape<RunPolicy> = {
  key: text.describe('What the run is about, such as a customer. Keys take turns, and limits apply per key'),
  concurrency: z.int().describe('Maximum number of runs with this key, or of this job, at the same time'),
  rate: rate.describe('At most "count" attempts with this key, or of this job, in any period of "perMs"'),
  share: z.int().describe('How many runs the key starts in each of its turns. Default 1'),
  strategy: text.describe(
    `How a worker is chosen: ${strategies.join(', ')} or plugin:NAME; for a job also failover-last. Default ${strategies[0]}`,
  ) as Shape<RunPolicy>['strategy'],
  tags: names.describe('Only workers that have all these tags'),
  worker: text.describe('Only the worker with this id'),
  workerZone: text.describe('Workers in this zone come first'),
  parts: z.int().describe('Split each run into this many parts, and call the processor for each'),
  broadcast: z.boolean().describe('True: run one part on each connected worker'),
  summary: text.describe('The processor that runs when all parts have ended'),
  startWithinMs: z
    .int()
    .describe('No attempt starts later than this after the run was first due; it ends as TIMED_OUT'),
};

export const jobPolicy: Shape<JobPolicyJson> = {
  everyMs: z.int().describe('Fire at this interval, counted from "start" or from 1970'),
  afterEndMs: z.int().describe('Fire at once, and then this long after each run has ended'),
  after: z
    .array(z.union([text, jobReference], 'must be a name, or { "app": …, "job": … }').meta({ id: 'UpstreamJob' }))
    .describe('Fire when each of these jobs has succeeded since the last fire'),
  afterAny: z.boolean().describe('Fire when any job in "after" has succeeded, without waiting for the others'),
  afterWithinMs: z.int().describe('Successes that are older than this do not count for "after"'),
  sharedWith: names.describe('Other apps whose jobs may run after this job and read its results'),
  start: instant.describe('No fires before this time'),
  end: instant.describe('No fires after this time'),
  jitterMs: z.int().describe('Delay each fire by up to this long'),
  calendars: names.describe('No fires on the days of these calendars'),
  overlap: namedEnum('OverlapPolicy', overlapNames).describe(
    'What happens if the job fires while an earlier run is unfinished. Default queue-one',
  ),
  queueMax: z.int().describe('Maximum number of runs if "overlap" is queue-all or allow. Default 1,000'),
  missed: namedEnum('MissedPolicy', missedNames).describe(
    'What happens to fires that are more than a minute late. Default once',
  ),
  missedWithinMs: z.int().describe('Skip fires that are late by more than this'),
};

/** Makes each setting optional and nullable, for requests. */
export function nullable<T>(shape: Shape<T>): { [K in keyof T]-?: z.ZodOptional<z.ZodNullable<Shape<T>[K]>> } {
  const fields = Object.entries<z.ZodType>(shape).map(([name, schema]) => [
    name,
    schema.nullish().describe(schema.description ?? name),
  ]);
  return Object.fromEntries(fields);
}

/** The policy fields in a job response. Each is omitted if it has its default value. */
export const jobPolicyAnswer: z.ZodRawShape = z
  .object({
    ...runPolicy,
    ...jobPolicy,
    skips: z
      .array(namedObject('Skip', { reason: namedEnum('SkipReason', skipReasons), fire: instant.nullable(), count }))
      .describe('The last 20 times that fires were skipped, oldest first'),
    skippedBy: namedObject('SkipCounts', Object.fromEntries(skipReasons.map((reason) => [reason, count]))).describe(
      'The number of skipped fires for each reason',
    ),
    waitsFor: text.describe('For a job with "after": what its next fire waits for'),
  })
  .partial().shape;

export const partOf: z.ZodType = namedObject('PartPosition', { parent: text, index: count, total: count }).describe(
  "For a part: its parent's id, and its index among the parts, counted from 0",
);

export const partCounts: z.ZodType = namedObject('PartCounts', {
  total: count,
  succeeded: count,
  failed: count,
}).describe('For a parent: how its parts have ended so far');
