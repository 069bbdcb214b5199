import { z } from 'zod';
import { pageSize } from '../../../runtime/paging.js';
import { partJson } from '../../operations/runs.js';
import { payloadIn } from '../given-payload.js';
import { namedObject } from '../named-shapes.js';
import { answered, payload } from '../payload-shapes.js';
import { type Route, route } from '../route.js';
import { mapSubmission, runState, submitted } from '../shapes.js';
import { sizeOf } from '../stand-ins.js';
import { workOf } from '../work-body.js';

const pageMax = 1_000;
/** A page ends once its results total at least this many bytes. */
const pageBytesMax = 4 * 1024 * 1024;

const part = namedObject('Part', {
  index: z.int().min(0),
  id: z.string().nullable().describe("The id of the part's latest run; null until the part is created"),
  state: runState.nullable(),
  ...answered({ result: payload }),
  error: z.string().nullable(),
  worker: z.string().nullable().describe("For a broadcast: the part's worker"),
});

export const partRoutes: readonly Route[] = [
  route({
    method: 'POST',
    path: '/apps/{app}/maps',
    id: 'submitMap',
    summary: 'Submit a run that has one part for each item.',
    body: mapSubmission,
    status: 201,
    answer: submitted,
    handle: ({ client, path, body: { processor, items, ...settings }, traceparent }) =>
      client.runs.map(path['app']!, {
        ...workOf({ ...settings, traceparent }),
        processor,
        items: items.map((item) => payloadIn('items', item)),
      }),
  }),
  route({
    method: 'GET',
    path: '/runs/{id}/parts',
    id: 'listParts',
    summary: 'List the parts of a run by index, with their results.',
    query: z.strictObject({
      from: z.coerce.number().int().min(0).default(0).describe('Index of the first part'),
      limit: z.coerce.number().int().min(1).max(pageMax).default(100),
    }),
    status: 200,
    answer: namedObject('PartPage', {
      parts: z.array(part),
      next: z.int().nullable().describe('Value of "from" for the next page; null if this is the last one'),
    }),
    handle: async ({ client, path, query: { from, limit } }) => {
      const bytesMax = pageSize(client, pageBytesMax);
      const parts = [];
      let bytes = 0;
      for await (const each of client.runs.parts(path['id']!, from)) {
        if (parts.length === limit || bytes >= bytesMax) return { parts, next: each.index };
        parts.push(partJson(each));
        bytes += sizeOf(each.result);
      }
      return { parts, next: null };
    },
  }),
];
