import { z } from 'zod';
import { definedFields } from '../../../base/options.js';
import { historyPageMax } from '../../../model/history-limits.js';
import type { RunState } from '../../../model/run.js';
import { endedStates } from '../../../model/run.js';
import { runJson } from '../../operations/runs.js';
import { instant } from '../instant-shape.js';
import { namedObject } from '../named-shapes.js';
import { type Route, route } from '../route.js';
import { run } from '../shapes.js';

const instantMs = instant.transform((text) => Date.parse(text));

export const runHistoryRoutes: readonly Route[] = [
  route({
    method: 'GET',
    path: '/history',
    id: 'searchHistory',
    summary: 'Find ended runs of all apps, newest first, without arguments and results.',
    query: z.strictObject({
      app: z.string().optional(),
      state: z
        .string()
        .transform((text) => text.toUpperCase().split(',') as RunState[])
        .pipe(z.array(z.enum(endedStates)))
        .optional()
        .describe(`States, separated by commas: ${endedStates.join(', ')}`),
      job: z.string().optional(),
      worker: z.string().optional().describe('Id of the worker that the run was last assigned to'),
      since: instantMs.optional().describe('Only runs that ended at this time or later'),
      until: instantMs.optional().describe('Only runs that ended before this time'),
      text: z.string().optional().describe('Part of the id, job, processor, error, arguments or result'),
      before: z.string().optional().describe('Value of "next" from the previous page'),
      limit: z.coerce.number().int().min(1).max(historyPageMax).default(50),
    }),
    status: 200,
    answer: namedObject('HistoryPage', {
      runs: z.array(run).describe('May be empty even if there is a next page, because each search has a time limit'),
      next: z.string().nullable().describe('Value of "before" for the next page; null if this is the last one'),
    }),
    handle: async ({ client, query }) => {
      const { state, since, until, ...others } = query;
      const page = await client.runs.historyPage(
        definedFields({ ...others, states: state, sinceMs: since, untilMs: until }),
      );
      return { runs: page.runs.map(runJson), next: page.next ?? null };
    },
  }),
];
