import { z } from 'zod';
import { ErrorCode, isTaskdError } from '../../../base/errors.js';
import { definedFields } from '../../../base/options.js';
import { cursorOf } from '../../../client/jobs/run-watch.js';
import { logLine, output as outputAnswer } from '../../../model/answers/logs.js';
import { logLineJson, outputJson, runEventJson } from '../../operations/runs.js';
import { schemaOf } from '../answer-shapes.js';
import { namedEnum, namedObject } from '../named-shapes.js';
import { HttpProblem } from '../problems.js';
import { type Route, route } from '../route.js';
import { run, waitMs } from '../shapes.js';

const line = schemaOf(logLine);
const output = schemaOf(outputAnswer);
const after = z.string().optional().describe('The cursor of the last output or discard that you have');
const from = namedEnum('WatchStart', ['latest', 'restart'])
  .optional()
  .describe('Without "after", begin with what comes next, or at the last restart of the run');
const children = z
  .enum(['true', 'false'])
  .optional()
  .describe('Also the output of children and parts, and of theirs, as far as the token may see them');

const isSet = (flag: string | undefined): true | undefined => flag === 'true' || undefined;

/** Gives expired output the status 410. */
function problemOfOutput(error: unknown): never {
  if (!isTaskdError(error, ErrorCode.OFFSET_OUT_OF_RANGE)) throw error;
  throw new HttpProblem(410, error.codeName, error.message);
}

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
    path: '/runs/{id}/output',
    id: 'getRunOutput',
    summary: 'Show the values that a run has emitted, page by page, oldest first.',
    query: z.strictObject({ after, from, children, waitMs: waitMs('Maximum time to wait if there are no values yet') }),
    status: 200,
    answer: namedObject('OutputPage', {
      values: z.array(output).describe('Empty: there are no more values now'),
      isComplete: z.boolean().describe('The run has ended, and no value follows'),
      next: z.string().describe('Value of "after" for the next page, also if this one is empty'),
      logsAfter: z.string().optional().describe('With "from": value of "after" for the log lines from there on'),
    }),
    handle: async ({ client, path, query, gone }) => {
      const options = { ...definedFields({ ...query, children: isSet(query.children) }), signal: gone };
      const { values, ...rest } = await client.runs.outputPage(path['id']!, options).catch(problemOfOutput);
      return { values: values.map(outputJson), ...rest };
    },
  }),
  route({
    method: 'GET',
    path: '/runs/{id}/watch',
    id: 'watchRun',
    summary:
      "Stream a run's states, progress, log lines and output as server-sent events. The last event is named end. The id of an output or a discard is its cursor, and the header Last-Event-ID replaces after.",
    query: z.strictObject({ after, from, children }),
    status: 200,
    event: namedObject('RunEvent', {
      ...output.partial().shape,
      type: namedEnum('RunEventType', ['state', 'end', 'progress', 'log', 'output', 'discard', 'expired']),
      run: run.optional().describe('For "state" and "end". "progress" and "log" have the fields of a log line'),
      isResumed: z.boolean().optional().describe('For "state": the run is RUNNING again after a wait of its attempt'),
      after: z.string().optional().describe('For "state" in a watch with "from": its cursor, which is also the id'),
      ...line.partial().shape,
    }),
    handle: ({ client, path, query, lastEventId, gone, relay }) =>
      relay(async function* () {
        // A watch would wait for a cluster that is down, and the client would get no status meanwhile.
        await client.runs.get(path['id']!);
        const after = lastEventId ?? query.after;
        const options = { ...definedFields({ ...query, after, children: isSet(query.children) }), signal: gone };
        const events = client.runs.watchEncoded(path['id']!, options);
        try {
          for await (const event of events) {
            const id = cursorOf(event);
            yield { name: event.type, data: runEventJson(event), ...(id !== undefined && { id }) };
          }
        } catch (error) {
          problemOfOutput(error);
        }
      }),
  }),
];
