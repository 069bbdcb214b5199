import { z } from 'zod';
import { definedFields } from '../../../base/options.js';
import { auditPageMax } from '../../../model/audit.js';
import { auditActions, auditKinds } from '../../../model/audit-actions.js';
import { jobJson } from '../../../text/job-views.js';
import { auditJson } from '../../operations/audit.js';
import { instant } from '../instant-shape.js';
import { namedEnum, namedObject } from '../named-shapes.js';
import { type Route, route } from '../route.js';
import { job } from '../shapes.js';
import { expectedVersion } from '../version-shapes.js';

const text = z.string();
const instantMs = instant.transform((time) => Date.parse(time));
const value = z.record(text, z.unknown()).nullable();

const entry = namedObject('AuditEntry', {
  id: text,
  time: z.iso.datetime(),
  who: text
    .nullable()
    .describe('The name of the token or person, as the server has verified it. Null without security'),
  tokenId: text.nullable(),
  via: text.nullable().describe('What the client has said about itself. Not verified'),
  action: namedEnum('AuditAction', auditActions),
  app: text.nullable(),
  name: text.nullable().describe('The job, calendar, budget, worker, token or consumer group, or the job of the run'),
  run: text.nullable(),
  before: value.describe(
    'The old value. That of a job has the settings and the version of the job. The own limits of a value of a budget have "for"',
  ),
  after: value.describe('The new value'),
  changes: z
    .array(
      namedObject('FieldChange', {
        field: text,
        before: z.unknown(),
        after: z.unknown(),
        default: z
          .unknown()
          .optional()
          .describe(
            "What null stands for, if a setting was changed from or to its default. A job's task may replace it",
          ),
      }),
    )
    .describe('The fields that differ; null is the default. For "days", the days that were removed and added'),
  valuesDropped: z
    .boolean()
    .describe('The trail has dropped the old and new value to make room, or their run was erased'),
});

export const auditRoutes: readonly Route[] = [
  route({
    method: 'GET',
    path: '/audit',
    id: 'listAudit',
    summary: 'List who changed what, newest first. With app, name and kind=job, these are the versions of a job.',
    query: z.strictObject({
      app: text.optional(),
      kind: namedEnum('AuditKind', auditKinds).optional(),
      name: text.optional().describe('Name of a job, calendar, budget, worker, token or consumer group'),
      run: text.optional().describe('Id of a run'),
      who: text.optional().describe('Part of "who", or of "via" in entries without it'),
      since: instantMs.optional().describe('Only entries of this time or later'),
      until: instantMs.optional().describe('Only entries before this time'),
      before: text.optional().describe('Value of "next" from the previous page'),
      limit: z.coerce.number().int().min(1).max(auditPageMax).default(50),
    }),
    status: 200,
    answer: namedObject('AuditPage', {
      entries: z.array(entry),
      next: text.nullable().describe('Value of "before" for the next page; null if this is the last one'),
      warning: text.nullable().describe('Which entries may be missing, and why. Null if the page is complete'),
    }),
    handle: async ({ client, query: { since, until, ...others } }) => {
      const page = await client.audit.list(definedFields({ ...others, sinceMs: since, untilMs: until }));
      return { entries: page.entries.map(auditJson), next: page.next ?? null, warning: page.warning ?? null };
    },
  }),
  route({
    method: 'POST',
    path: '/apps/{app}/jobs/{job}/restore',
    id: 'restoreJob',
    summary: 'Give a job the settings of an earlier version, or bring a deleted job back.',
    body: namedObject('RestoreRequest', {
      version: z.int().min(1).describe('A version from the audit trail'),
      expectedVersion,
    }),
    status: 200,
    answer: job,
    handle: async ({ client, path, body }) =>
      jobJson(
        await client.jobs.restore(path['app']!, path['job']!, body.version, {
          expectedVersion: body.expectedVersion ?? undefined,
        }),
      ),
  }),
];
