/** The defaults and ranges of requests, on which released clients rely. */
import type { z } from 'zod';
import { instant } from '../../../src/admin/http/instant-shape.js';
import { routes } from '../../../src/admin/http/routes.js';
import t from '../../support/tap.js';

const time = '2030-01-31T08:00:00Z';
const required: Record<string, object> = {
  listFires: { from: time, to: time },
  previewFires: { cron: '' },
  readRecords: { partition: 0 },
  openWorker: { processors: ['p'] },
  changeRuns: { action: 'cancel' },
  logRun: { leaseToken: 1 },
};

function parse(id: string, fields: object = {}): z.ZodSafeParseResult<unknown> {
  const { body, query } = routes.find((route) => route.id === id)!;
  return (body ?? query)!.safeParse({ ...required[id], ...fields });
}

t.test('requests have their documented defaults', async (t) => {
  const defaults = {
    'listAudit listDeadRecords listRuns searchHistory searchRuns': { limit: 50 },
    'listJobs searchJobs listFires readRecords': { limit: 100 },
    'listLatestRecords listDelayedRecords': { limit: 20 },
    'getRun getRunLogs getRunOutput': { waitMs: 0 },
    'listServices listOverrides': { namespace: '' },
    'listInstances followService': { namespace: 'taskd', group: '', selector: '' },
    listParts: { from: 0, limit: 100 },
    listSteps: { from: 0, limit: 1_000 },
    revokeToken: { afterMs: 0 },
    openWorker: {
      slots: 1,
      name: 'http',
      steps: false,
      announcesSteps: false,
      undoesSteps: false,
      checksSteps: false,
      loadsValues: false,
      prefetch: 0,
      resumable: false,
    },
    prepareRuns: { answers: [], waitMs: 30_000 },
    exchangeRuns: { reports: [], returned: [], givenUp: [], ahead: 0, drain: false, waitMs: 30_000 },
  };
  for (const [ids, fields] of Object.entries(defaults)) {
    for (const id of ids.split(' ')) t.strictSame(parse(id).data, { ...required[id], ...fields }, id);
  }
});

t.test('numbers are accepted up to their limits', async (t) => {
  for (const [ids, field, min, max] of [
    ['listRuns searchRuns listJobs searchJobs listParts listDeadRecords readRecords', 'limit', 1, 1_000],
    ['listLatestRecords listDelayedRecords', 'limit', 1, 100],
    ['listFires', 'limit', 1, 10_000],
    ['previewFires', 'count', 1, 100],
    ['getRun getRunLogs getRunOutput takeRuns exchangeRuns wipeApp', 'waitMs', 0, 30_000],
    ['changeRuns', 'stepMs', 0, 30_000],
    ['overrideInstance', 'weight', 1, 10_000],
    ['openWorker', 'slots', 1, 100],
    ['openWorker', 'prefetch', 0, 256],
    ['openWorker', 'silentMsMax', 3_000, 600_000],
    ['exchangeRuns', 'ahead', 0, 256],
    ['logRun', 'progress', 0, 1],
  ] as const) {
    for (const id of ids.split(' ')) {
      const accepted = [min - 1, min, max, max + 1].filter((value) => parse(id, { [field]: value }).success);
      t.same(accepted, [min, max], `${field} of ${id}`);
    }
  }
});

t.test('a time keeps its fraction, and the sign and minutes of its offset', async (t) => {
  for (const clock of [
    'T13:30:07.25+0530',
    ' 04:30:07.250-03:30',
    'T10:00:07.25+02',
    ' 09:00:07.25 +0100',
    't08:00:07.25z',
  ]) {
    t.equal(Date.parse(instant.parse(`2030-01-31${clock}`)), Date.parse(time) + 7_250, clock);
  }
});
