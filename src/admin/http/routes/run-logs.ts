import { z } from 'zod';
import { definedFields } from '../../../base/options.js';
import { logLineJson, runEventJson } from '../../operations/runs.js';
import { namedEnum, namedObject } from '../named-shapes.js';
import { type Route, route } from '../route.js';
import { run, waitMs } from '../shapes.js';

const line = namedObject('LogLine', {
  time: z.iso.datetime().describe("When the line was written, by the worker's clock"),
  attempt: z.int().min(1),
  source: namedEnum('LogSource', ['log', 'stdout', 'stderr', 'progress', 'cut']).describe(
    'Where the line comes from. "cut": the text says how many lines are missing here',
  ),
  text: z.string(),
  progress: z.number().nullable().describe('Fraction of the run completed, 0 to 1; only for the source "progress"'),
});

export const runLogRoutes: readonly Route[] = [
  route({
    method: 'GET',
    path: '/runs/{id}/logs',
    id: 'getRunLogs',
    summary: 'Show what a run has logged, page by page, oldest lines first.',
    query: z.strictObject({
      after: z.string().optional().describe('Value of "next" from the previous page'),
      waitMs: waitMs('Maximum time to wait if there are no lines yet'),
    }),
    status: 200,
    answer: namedObject('LogPage', {
      lines: z.array(line).describe('Empty: there are no more lines now'),
      next: z.string().nullable().describe('Value of "after" for the next page; null if the log is complete'),
    }),
    handle: async ({ client, path, query, gone }) => {
      const page = await client.runs.logPage(path['id']!, { ...definedFields(query), signal: gone });
      return { lines: page.lines.map(logLineJson), next: page.isComplete ? null : page.next };
    },
  }),
  route({
    method: 'GET',
    path: '/runs/{id}/watch',
    id: 'watchRun',
    summary: "Stream a run's states, progress and log lines as server-sent events. The last event is named end.",
    status: 200,
    event: namedObject('RunEvent', {
      type: namedEnum('RunEventType', ['state', 'end', 'progress', 'log']),
      run: run.optional().describe('For "state" and "end". The other types have the fields of a log line'),
      isResumed: z.boolean().optional().describe('For "state": the run is RUNNING again after a wait of its attempt'),
      ...line.partial().shape,
    }),
    handle: ({ client, path, gone, relay }) =>
      relay(async function* () {
        // A watch would wait for a cluster that is down, and the client would get no status meanwhile.
        await client.runs.get(path['id']!);
        for await (const event of client.runs.watch(path['id']!, { signal: gone })) {
          yield { name: event.type, data: runEventJson(event) };
        }
      }),
  }),
];
