import { z } from 'zod';
import { ErrorCode, isTaskdError } from '../../../base/errors.js';
import type { AppEvents } from '../../../client/events/app-events.js';
import { appEventJson } from '../../operations/runs.js';
import type { ServerEvent } from '../event-stream.js';
import { namedObject } from '../named-shapes.js';
import { HttpProblem } from '../problems.js';
import { type Route, route } from '../route.js';
import { run } from '../shapes.js';

export const appEventRoutes: readonly Route[] = [
  route({
    method: 'GET',
    path: '/apps/{app}/events',
    id: 'appEvents',
    summary: 'Get the event "ready", and then an event "run" for each run of an app that ends. Their ids are cursors.',
    query: z.strictObject({
      after: z.string().optional().describe('Continue after this cursor. The header Last-Event-ID overrides it'),
    }),
    status: 200,
    event: namedObject('AppEvent', { cursor: z.string(), run: run.optional() }),
    handle: ({ client, path, query, lastEventId, gone, relay }) =>
      relay(async function* () {
        // This throws NOT_FOUND for an unknown app, which `events` would create.
        await client.apps.limits(path['app']!);
        yield* serverEvents(client.apps.events(path['app']!, { after: lastEventId ?? query.after, signal: gone }));
      }),
  }),
];

async function* serverEvents(events: AppEvents): AsyncGenerator<ServerEvent> {
  const cursor = await events.cursor().catch((error: unknown) => {
    const isGone = isTaskdError(error, ErrorCode.OFFSET_OUT_OF_RANGE, ErrorCode.DATA_REPLACED);
    throw isGone ? new HttpProblem(410, error.codeName, error.message) : error;
  });
  yield { name: 'ready', id: cursor, data: { cursor } };
  for await (const event of events) yield { name: 'run', id: event.cursor, data: appEventJson(event) };
}
