/** The operation with which an HTTP worker sends the requests of all its runs together. */
import { z } from 'zod';
import { namedObject } from '../named-shapes.js';
import { checked, HttpProblem } from '../problems.js';
import { type ApiCall, type Route, route } from '../route.js';
import { errorDetail } from '../shapes.js';

const itemsMax = 1_000;
const pathPrefix = '/workers/{worker}/';
/** These have no payloads, and may wait for seconds. */
const waitingOperations = new Set(['changes', 'starts']);
/** An item outlasts the request that has brought it. */
const neverGone = new AbortController().signal;

/** `single` are the operations that an item may name. */
export function sharedRequestsRoute(single: readonly Route[]): Route {
  const routes = new Map(single.map((each) => [each.path.slice(pathPrefix.length), each]));
  const handle = async (call: ApiCall, operation: string, fields: object): Promise<unknown> => {
    const found = routes.get(operation);
    if (found === undefined) {
      throw new HttpProblem(400, 'INVALID', `an item's operation must be one of ${[...routes.keys()].join(', ')}`);
    }
    const body = checked(found.body!, fields, 'the body');
    return found.handle(Object.create(call, { body: { value: body }, gone: { value: neverGone } }));
  };
  const item = z
    .looseObject({
      id: z.int().min(0).describe("Identifies the item's answer"),
      operation: z.string().describe(`The last part of its own path: ${[...routes.keys()].join(', ')}`),
    })
    .describe('Its other fields are the body of that operation');
  return route({
    method: 'POST',
    path: `${pathPrefix}requests`,
    id: 'sendRequests',
    summary:
      'Send many requests for runs as items, and get the answers that are ready, also of earlier items. Waits up to 5 s for one.',
    body: namedObject('ItemsRequest', {
      requests: z
        .array(item)
        .max(itemsMax)
        .default([])
        .describe(
          'Up to 1,000 items. Each has an "id" of your own, the last part of its path as "operation", and the body of that operation',
        ),
    }),
    status: 200,
    answer: namedObject('ItemAnswerList', {
      answers: z
        .array(
          namedObject('ItemAnswer', {
            id: z.int().describe('The id of the item'),
            answer: z.unknown().optional().describe("The body of the operation's answer. Null if that has none"),
            status: z.int().optional().describe('With "error": the status that a request of its own would have got'),
            error: errorDetail.optional().describe('Instead of "answer": why the item was refused'),
          }),
        )
        .describe(
          'The answers that are ready. They come when one is ready, when the next request arrives, or after 5 s',
        ),
    }),
    handle: (call) =>
      call.workers.use(call.path['worker']!, call.token, async ({ requests }) => {
        requests.checkRoom(call.body.requests.length);
        // All items begin in one turn of the event loop, so they share a call to the scheduler, and its syncs.
        const holdingMemory = call.body.requests.flatMap(({ id, operation, ...fields }) => {
          const ready = requests.add(id, () => handle(call, operation, fields));
          return call.holdsScarceMemory && !waitingOperations.has(operation) ? [ready] : [];
        });
        if (holdingMemory.length > 0) await Promise.all(holdingMemory);
        return { answers: await requests.answers() };
      }),
  });
}
