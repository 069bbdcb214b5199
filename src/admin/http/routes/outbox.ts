/** Lets a relay in another language submit each row of an outbox once. proto/outbox.proto has the steps. */
import { z } from 'zod';
import { invalid, type TaskdError } from '../../../base/errors.js';
import type { OfferedRow, Outcome, Position } from '../../../client/outbox/outbox-link.js';
import { appFields } from '../../../link/schedulers.js';
import { runSubmit } from '../../../model/job-definition.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { NodeClock } from '../../../runtime/node/node-clock.js';
import { namedObject } from '../named-shapes.js';
import { checked, refusedItem } from '../problems.js';
import { type Route, route } from '../route.js';
import { submission } from '../shapes.js';
import { submissionOf } from '../submissions.js';

const rowsMax = 1_000;
const clock = new NodeClock();

const key = z.string().min(1).max(64).describe('Random, and stored with the row, such as a UUID');
const position = z
  .string()
  .regex(/^\d+(\.\d+){4}$/, 'give the answer of POST /apps/{app}/outbox/positions')
  .describe('Get it before you read the rows, and use it only for those');

const row = <R extends z.ZodType>(run: R) => ({
  key,
  ageMs: z.int().min(0).default(0).describe("How long ago the row was inserted. The run's delay counts from then"),
  traceparent: z.string().optional().describe('The W3C traceparent of the code that has inserted the row'),
  run,
});

const outcome = namedObject('OutboxOutcome', {
  isTaken: z.boolean().describe('The row is submitted, now or earlier. If not, and without a refusal, read it again'),
  refusal: z.string().optional().describe('Why the row was refused. It may be sent again once the cause is removed'),
});

/** An offset means something only in the log of this app, in this data folder. */
const logOf = ({ app }: Position): string => Object.values(appFields(app)).join('.');

function encoded(run: unknown, traceparent: string | undefined): Uint8Array | TaskdError {
  try {
    const given = submissionOf(checked(submission, run, 'the run'), traceparent);
    return taskd.RunSubmit.encode(runSubmit(0, given, clock)).finish();
  } catch (error) {
    return invalid(refusedItem(error).error.message);
  }
}

const outcomeJson = ({ refusal, ...rest }: Outcome): object => (refusal === '' ? rest : { ...rest, refusal });

export const outboxRoutes: readonly Route[] = [
  route({
    method: 'POST',
    path: '/apps/{app}/outbox/positions',
    id: 'getOutboxPosition',
    summary: "Get the position of the app's log, before you read a batch of an outbox's rows. Creates the app.",
    status: 200,
    answer: namedObject('OutboxPosition', { position }),
    handle: async ({ client, path }) => {
      const found = await client.outboxLink.position(path['app']!);
      return { position: `${logOf(found)}.${found.readAt}` };
    },
  }),
  route({
    method: 'POST',
    path: '/apps/{app}/outbox/rows',
    id: 'submitOutboxRows',
    summary: 'Submit rows of an outbox in order. A row that was taken before gets no second run, after any time.',
    body: z.strictObject({ position, rows: z.array(z.strictObject(row(z.unknown()))).max(rowsMax) }),
    describedBody: namedObject('OutboxBatch', {
      position,
      rows: z.array(namedObject('OutboxRow', row(submission))).max(rowsMax),
    }),
    status: 200,
    answer: namedObject('OutboxOutcomeList', {
      outcomes: z.array(outcome).describe('One for each row, in the same order'),
    }),
    handle: async ({ client: { outboxLink }, path, body }) => {
      const now = await outboxLink.position(path['app']!);
      const [log, readAt] = body.position.split(/\.(?=\d+$)/);
      if (log !== logOf(now) || Number(readAt) > now.readAt)
        return { outcomes: body.rows.map(() => ({ isTaken: false })) };
      const rows = body.rows.map(
        ({ key, ageMs, run, traceparent }): OfferedRow => ({ key, ageMs, submission: encoded(run, traceparent) }),
      );
      return { outcomes: (await outboxLink.submit({ app: now.app, readAt: Number(readAt) }, rows)).map(outcomeJson) };
    },
  }),
  route({
    method: 'POST',
    path: '/apps/{app}/outbox/releases',
    id: 'releaseOutboxRows',
    summary: 'Say that taken rows will never be read as new again. Commit that in your database first.',
    body: namedObject('OutboxRelease', { keys: z.array(key).max(rowsMax) }),
    status: 204,
    handle: async ({ client: { outboxLink }, path, body }) => {
      const rows = body.keys.map((key) => ({ key }));
      await outboxLink.release(await outboxLink.position(path['app']!), rows);
    },
  }),
];
