/**
 * Bulk actions, split into steps of one request each. The server keeps no state between steps, so any server can handle
 * the next one. Each step repeats the search, and takes only the items that the first one has counted, and that remain.
 */

import { z } from 'zod';
import { definedFields } from '../../../base/options.js';
import {
  type ApplyOptions,
  type BulkProgress,
  type Counted,
  checkErasable,
  jobActions,
  runActions,
  type Selection,
  verbFor,
} from '../../../client/jobs/bulk.js';
import { IncompleteError } from '../../../client/jobs/incomplete-error.js';
import { needing } from '../../../link/needed-right.js';
import { bulkProgress } from '../../../model/answers/outcomes.js';
import { pageMs } from '../../../runtime/paging.js';
import { dependentsOf } from '../../operations/dependents.js';
import { shapeOf } from '../answer-shapes.js';
import { type CountedKind, formatCounted, parseCounted } from '../counted-field.js';
import { instant } from '../instant-shape.js';
import { namedEnum, namedObject } from '../named-shapes.js';
import { IncompleteProblem } from '../problems.js';
import { type ApiCall, type Route, route } from '../route.js';
import { bodyConditions, conditionsInBody } from '../run-conditions.js';
import { forcedErasure, runState, waitMsMax, withUndoIncomplete } from '../shapes.js';
import { dependents } from './job-graph.js';

const sampleMax = 20;
const stepMsDefault = 2_000;

const stepShape = {
  dryRun: z.boolean().optional().describe('True: only count, and change nothing'),
  counted: z
    .string()
    .optional()
    .describe('Each step sets it in `next`. It lists what remains, so that no later match is changed'),
  perSecond: z.int().min(1).optional().describe('Maximum number of changes per second. Default: no limit'),
  stepMs: z
    .int()
    .min(0)
    .max(waitMsMax)
    .optional()
    .describe('Approximate time that one step spends on changes. Default: 2,000, or more if the search is slow'),
};
type Step = z.infer<z.ZodObject<typeof stepShape>>;

const jobsBody = namedObject('BulkJobsRequest', {
  action: namedEnum('BulkJobAction', jobActions),
  name: z.string().optional().describe('Only jobs with this name; * stands for any text'),
  processor: z.string().optional().describe('Only jobs with this processor'),
  text: z.string().optional().describe('Only jobs that a search finds with this text'),
  failing: z.literal(true).optional().describe('Only jobs that a search finds with "failing"'),
  ...stepShape,
});

const runsBody = namedObject('BulkRunsRequest', {
  action: namedEnum('BulkRunAction', runActions).describe(
    '"replay" and "purge" apply to dead runs, "retry" to runs that wait for one, and "catchUp" to those that wait for code that fits them. "erase" needs at least one condition',
  ),
  states: z.array(runState).nullish().describe('Default: all states to which the action applies'),
  labels: z
    .record(z.string(), z.union([z.string(), z.array(z.string())]).meta({ id: 'LabelValues' }))
    .optional()
    .describe('Only runs with all of these labels. For a list, any of its values will do'),
  ...bodyConditions,
  force: forcedErasure,
  withUndoIncomplete,
  diedUntil: instant.optional().describe('Only runs that died before this time'),
  ...stepShape,
});

/** The answer of a step has its own counts. */
const { total: _total, done: _done, skipped: _skipped, ...notesOnRuns } = shapeOf(bulkProgress);

const answerFor = (name: string, body: z.ZodType, more: z.ZodRawShape = {}): z.ZodType =>
  namedObject(name, {
    matched: z.int().min(0).describe('How many matched the filter when this step began'),
    sample: z.array(z.string()).describe(`The names or ids of the first ${sampleMax} of them`),
    done: z.int().min(0).describe('How many this step has changed'),
    skipped: z.int().min(0).describe('How many no longer qualified, such as runs that had ended'),
    remaining: z.int().min(0).describe('How many are left for the next steps, such as runs that were busy'),
    ...more,
    next: body.nullable().describe('The body of the request for the next step; null if nothing is left to do'),
  });

/** Runs one step: finds the matching items, then changes them until the time is up or the caller disconnects. */
async function step(
  kind: CountedKind,
  { dryRun, counted: given, ...next }: Step & Pick<ApplyOptions, 'force' | 'withUndoIncomplete'>,
  { client, gone, traceparent }: Pick<ApiCall, 'client' | 'gone' | 'traceparent'>,
  select: (limit: { readonly counted?: Counted }) => Promise<Selection>,
): Promise<object> {
  const beganMs = performance.now();
  const counted = given === undefined ? undefined : parseCounted(kind, given);
  const { ids, apply, missedTasks = [], actsWithoutIds } = await select(definedFields({ counted }));
  // Refuse a selection that is too large before anything has changed.
  const all = given ?? formatCounted(kind, { ids, missedTasks });
  const selectedMs = performance.now();
  // Each step repeats the search. By default, allow at least as much time for changes as the search took, so that
  // searching takes at most half of the total time.
  const endMs = selectedMs + (next.stepMs ?? pageMs(client, Math.max(stepMsDefault, selectedMs - beganMs)));
  let hasChanged = false;
  const signal = {
    get aborted(): boolean {
      return dryRun === true || gone.aborted || (hasChanged && performance.now() >= endMs);
    },
  };
  const onProgress = (): void => {
    hasChanged = true;
  };
  const rest = new Set(ids);
  const onSettled = (settled: readonly string[]): void => {
    for (const id of settled) rest.delete(id);
  };
  const answerOf = ({ total, done, skipped, ...notes }: BulkProgress) => ({
    matched: total,
    sample: ids.slice(0, sampleMax),
    done,
    skipped: skipped + (counted ?? { ids }).ids.length - ids.length,
    remaining: total - done - skipped,
    ...notes,
  });
  const { perSecond, force, withUndoIncomplete } = next;
  const options = {
    signal,
    onProgress,
    onSettled,
    traceparent,
    ...definedFields({ perSecond, force, withUndoIncomplete }),
  };
  const answer = await apply(options).then(answerOf, (error: unknown) => {
    throw error instanceof IncompleteError ? new IncompleteProblem(error, answerOf(error.progress!)) : error;
  });
  if (answer.remaining === 0 && !(dryRun && actsWithoutIds)) return { ...answer, next: null };
  const isSame = rest.size === (counted ?? { ids }).ids.length;
  return { ...answer, next: { ...next, counted: isSame ? all : formatCounted(kind, { ids: [...rest], missedTasks }) } };
}

export const bulkRoutes: readonly Route[] = [
  route({
    method: 'POST',
    path: '/apps/{app}/bulk/jobs',
    id: 'changeJobs',
    summary: 'Count, pause, resume or remove the jobs that match a filter, in steps.',
    body: jobsBody,
    status: 200,
    answer: answerFor('BulkJobsResult', jobsBody, {
      dependents: dependents
        .optional()
        .describe('For "remove" with "dryRun": the other jobs that run after one of these'),
    }),
    handle: async (call) => {
      const { client, path, body } = call;
      const { action, name, processor, text, failing } = body;
      const selector = definedFields({ name, processor, text, failing });
      let ids: readonly string[] = [];
      const result = await step('jobs', body, call, async (limit) => {
        const selection = await client.bulk.jobs(path['app']!, action, { ...selector, ...limit });
        ({ ids } = selection);
        return selection;
      });
      return action === 'remove' && body.dryRun
        ? { ...result, dependents: await dependentsOf(client, path['app']!, ids) }
        : result;
    },
  }),
  route({
    method: 'POST',
    path: '/apps/{app}/bulk/runs',
    id: 'changeRuns',
    summary: 'Count, cancel, retry, replay, purge or erase the runs that match a filter, in steps.',
    body: runsBody,
    status: 200,
    answer: answerFor('BulkRunsResult', runsBody, notesOnRuns),
    handle: async (call) => {
      const { client, path, body } = call;
      const app = path['app']!;
      const { action, diedUntil } = body;
      const diedUntilMs = diedUntil === undefined ? undefined : Date.parse(diedUntil);
      const given = { ...conditionsInBody(body), ...definedFields({ diedUntilMs }) };
      // The pinned time below would count as a condition.
      if (action === 'erase') checkErasable(given);
      // Pin `until` to a fixed time, so that the searches of later steps don't read the runs that are created from now on.
      // Creation times come from the broker's clock, which can be ahead of ours, so make sure that `nowMs` is after the
      // creation of the newest run.
      const [newest] = await needing(verbFor(action), client.runs.list(app, { limit: 1 }));
      const nowMs = Math.max(Date.now(), (newest?.createdMs ?? 0) + 1);
      const untilMs = Math.min(nowMs, Number(given.untilMs ?? nowMs));
      const pinned = { ...body, until: new Date(untilMs).toISOString() };
      const filter = { ...given, untilMs };
      return step('runs', pinned, call, (limit) => client.bulk.runs(app, action, { ...filter, ...limit }));
    },
  }),
];
