import { z } from 'zod';
import { definedFields } from '../../../base/options.js';
import { payloadBytesMax } from '../../../model/artifact-limits.js';
import { type Run, type RunState, runStates } from '../../../model/run.js';
import { pageSize } from '../../../runtime/paging.js';
import { foundRunJson } from '../../operations/runs.js';
import { instant } from '../instant-shape.js';
import { namedObject } from '../named-shapes.js';
import { HttpProblem } from '../problems.js';
import { type Route, route } from '../route.js';
import { run } from '../shapes.js';
import { sizeOf, withStandIns } from '../stand-ins.js';

const pageMax = 1_000;

/** An empty value usually comes from an unset variable. If it were ignored, the search would match other runs. */
const filled = z.string().min(1, 'it is empty: give a value, or leave the parameter out');
const instantMs = instant.transform((text) => Date.parse(text));

const search = z.strictObject({
  app: filled.optional(),
  label: z.array(z.string()).optional().describe('A label as name=value. Repeat it for runs that have all of them'),
  key: filled.optional(),
  processor: filled.optional(),
  job: filled.optional(),
  state: filled
    .transform((text) => text.toUpperCase().split(',') as RunState[])
    .pipe(z.array(z.enum(runStates)))
    .optional()
    .describe(`States, separated by commas: ${runStates.join(', ')}`),
  since: instantMs.optional().describe('Only runs that were created at this time or later'),
  until: instantMs.optional().describe('Only runs that were created before this time'),
  text: filled.optional().describe('Part of the id, job, processor, error, arguments or result'),
  parent: filled.optional().describe('Only the children and parts of the run with this id'),
  after: filled.optional().describe('Value of "next" from the previous page, or the "cursor" of a run'),
  limit: z.coerce.number().int().min(1).max(pageMax).default(50),
  withValues: z
    .enum(['true', 'false'])
    .optional()
    .describe('False: without arguments and results. Default true. Arguments above 64 KiB are always left out'),
});

function labelsOf(pairs: readonly string[]): Record<string, string> {
  const labels = new Map<string, string>();
  for (const pair of pairs) {
    const at = pair.indexOf('=');
    const name = pair.slice(0, at);
    if (at < 0) throw new HttpProblem(400, 'INVALID', 'a label in the query has no value: write label=tenant%3Dacme');
    if (labels.has(name)) throw new HttpProblem(400, 'INVALID', `the query has the label ${name} twice: give it once`);
    labels.set(name, pair.slice(at + 1));
  }
  return Object.fromEntries(labels);
}

/** How many of the runs fit into one answer: at least one. */
function fitting(runs: readonly Run[], bytesMax: number): number {
  let bytes = 0;
  const tooMany = runs.findIndex((each) => {
    bytes += (each.argumentsBytes ?? sizeOf(each.arguments)) + (each.resultBytes ?? sizeOf(each.result));
    return bytes > bytesMax;
  });
  return tooMany < 0 ? runs.length : Math.max(1, tooMany);
}

export const runSearchRoutes: readonly Route[] = [
  route({
    method: 'GET',
    path: '/runs',
    id: 'searchRuns',
    summary: 'Find waiting, running and ended runs of all apps, newest first.',
    query: search,
    repeatable: ['label'],
    status: 200,
    answer: namedObject('FoundRunPage', {
      runs: z
        .array(
          run
            .extend({ cursor: z.string().describe('Value of "after" to continue after this run') })
            .meta({ id: 'FoundRun' }),
        )
        .describe('May be shorter than "limit", or empty, even if there is a next page'),
      next: z.string().nullable().describe('Value of "after" for the next page; null if this is the last one'),
    }),
    handle: async ({ client, query, gone }) => {
      const { label, state, since, until, ...others } = query;
      const withValues = query.withValues !== 'false';
      const { runs, next } = await client.runs.searchPage(
        definedFields({
          ...others,
          ...{ labels: label && labelsOf(label), states: state, sinceMs: since, untilMs: until },
          ...{ withValues, signal: gone },
        }),
      );
      if (!withValues) return { runs: runs.map(foundRunJson), next: next ?? null };
      const sent = runs.slice(0, fitting(runs, pageSize(client, payloadBytesMax)));
      return {
        runs: sent.map((each) => foundRunJson({ ...withStandIns(each), cursor: each.cursor })),
        next: sent.length < runs.length ? sent.at(-1)!.cursor : (next ?? null),
      };
    },
  }),
];
