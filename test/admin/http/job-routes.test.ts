/** The handlers for jobs, their graph, and the settings of apps. */
import { job, nowMs } from '../../support/fake-control-client.js';
import { bytes, failure, falsyValues, iso, testRows } from './route-rig.js';

const path = '/apps/shop/jobs/j';
const fakes = { 'jobs.get': job, 'jobs.put': job, 'jobs.update': job, 'jobs.run': {} };
const patch = (body: object, change = body) => ({
  request: `PATCH ${path}`,
  body,
  sent: { 'jobs.update': ['shop', 'j', change] },
});
const runNow = (body: unknown, options: object) => ({
  request: `POST ${path}/run`,
  body,
  sent: { 'jobs.run': ['shop', 'j', options] },
});

testRows('a job takes falsy and empty values, and changes only in what is given', { fakes }, [
  ...falsyValues.flatMap((value) =>
    [patch, runNow].map((row) => row({ arguments: value }, { arguments: bytes(JSON.stringify(value)) })),
  ),
  runNow(undefined, {}),
  runNow({ arguments: null }, { arguments: bytes('') }),
  patch({}),
  patch({ paused: false, priority: 0, description: '', owner: null, timeoutMs: null, expectedVersion: 0 }),
  patch({ start: null, end: null, delaysMs: null }, { startMs: null, endMs: null, retry: { delaysMs: null } }),
  patch({ start: iso(0), end: iso(0) }, { startMs: 0, endMs: 1 }),
  {
    request: `PUT ${path}`,
    body: { processor: 'p', paused: false, owner: '', expectedVersion: 0, start: null, cron: null },
    sent: { 'jobs.put': ['shop', 'j', { processor: 'p', paused: false, owner: '', expectedVersion: 0 }] },
  },
]);

const after = { app: 'a/b/%2F', name: 'c/d%2F' };
const next = 'a%2Fb%2F%252F/c/d%2F';
testRows('a search for jobs continues after names with / and %', {
  request: `GET /jobs?failing=false&after=${encodeURIComponent(next)}`,
  fakes: { 'jobs.searchPage': { jobs: [job, { ...job, ...after }], hasMore: true } },
  sent: { 'jobs.searchPage': [{ after, failing: false, limit: 100 }, 512 * 1024] },
  has: { next },
});

const hours = (...list: number[]) => ({ fires: list.map((hour) => iso(nowMs + hour * 3_600_000)) });
testRows('fires are listed with their times', { now: () => nowMs }, [
  { request: 'GET /fires?cron=0+0+*+*+*', json: hours(24, 48, 72, 96, 120) },
  { request: 'GET /fires?cron=0+0+3+1+1+%3F+2030&dialect=quartz&zone=Europe/Berlin', json: hours(2) },
  {
    request: `GET ${path}/fires?from=${iso(1)}&to=${iso(9)}&limit=2`,
    fakes: { 'jobs.fires': [1, 9] },
    json: { fires: [iso(1), iso(9)], next: null },
  },
  {
    request: `POST ${path}/backfill`,
    body: { from: iso(1), to: iso(9) },
    fakes: { 'jobs.backfill': [{ id: 'a', fireMs: 5 }] },
    json: { runs: [{ id: 'a', fire: iso(5) }] },
  },
]);

function jobsWith(upstreams: Record<string, string[]>) {
  const jobs = Object.entries(upstreams).map(([name, after]) => ({ app: 'shop', name, after }));
  return { 'jobs.list': jobs, 'jobs.get': (_: string, name: string) => jobs.find((each) => each.name === name) };
}
const star = (count: number) =>
  jobsWith(Object.fromEntries(Array.from({ length: count }, (_, i) => [`j${i}`, i === 0 ? [] : ['j0']])));
const graph = (names: string) => ({ jobs: [...names].map((job) => ({ job, problem: null })), isCut: false });
const request = 'GET /apps/shop/graph';
testRows(
  'a graph has up to 100 connected jobs, nearest first',
  { request, fakes: jobsWith({ a: [], b: ['a'], c: ['b'], d: ['c'], e: ['c'], x: [], y: ['x'], z: [] }) },
  [
    { has: graph('bacdeyx') },
    { request: `${request}?job=c`, has: graph('cbdea') },
    { request: `${request}?job=z`, has: graph('z') },
    { request: `${request}?job=j0`, fakes: star(100), has: { jobs: { length: 100 }, isCut: false } },
    { request: `${request}?job=j0`, fakes: star(101), has: { jobs: { length: 100 }, isCut: true } },
  ],
);

const foreign = { app: 'depot', job: 'a' };
testRows(
  "a graph says why it can't show an upstream job",
  { request, fakes: { 'jobs.list': [{ app: 'shop', name: 'a', after: [foreign] }] } },
  [
    ...(['NOT_FOUND', 'FORBIDDEN', 'INVALID'] as const).map((code) => ({
      fakes: { 'jobs.get': failure(code) },
      has: { jobs: [{ app: 'shop' }, { ...foreign, after: [], problem: 'no' }] },
    })),
    { fakes: { 'jobs.get': failure('NOT_READY') }, status: 503 },
    { request: `${request}?job=b`, fakes: { 'jobs.get': failure('NOT_FOUND') }, status: 404 },
  ],
);

testRows("null is the default in an app's settings, and the answer has what was stored", {}, [
  {
    request: 'PUT /apps/shop/limits',
    body: { concurrency: 2, rate: null },
    fakes: { 'apps.setLimits': {}, 'apps.limits': { concurrency: 3 } },
    sent: { 'apps.setLimits': ['shop', { concurrency: 2 }] },
    json: { concurrency: 3 },
  },
  {
    request: 'PUT /apps/shop/retention',
    body: { succeededMs: 0, failedMs: null },
    fakes: { 'apps.setRetention': {}, 'apps.retention': { succeededMs: 1 } },
    sent: { 'apps.setRetention': ['shop', { succeededMs: 0 }] },
    json: { succeededMs: 1 },
  },
  {
    request: 'PUT /apps/shop/calendars/off',
    body: { days: ['12-25', '12-25'] },
    fakes: { 'calendars.put': {}, 'calendars.describe': { days: ['12-25'] } },
    json: { days: ['12-25'] },
  },
  ...['pause', 'resume'].map((verb) => ({
    request: `POST /apps/shop/${verb}`,
    body: { processor: null },
    fakes: { [`apps.${verb}`]: { warning: 'w' } },
    sent: { [`apps.${verb}`]: ['shop', {}] },
    json: { warning: 'w' },
  })),
]);

testRows('erase=false erases nothing', {
  request: 'DELETE /apps/shop?erase=false',
  fakes: { 'apps.remove': {} },
  sent: { 'apps.remove': ['shop', { erase: false }] },
});

const wipe = { id: '6f1c2a9e-1b7d-4c3a-9e55-0a1b2c3d4e5f', waitMs: 0 };
testRows('a wipe answers with what is left, or with the next request', { request: 'POST /apps/shop/wipe' }, [
  { fakes: { 'apps.wipe': { left: ['backups'] } }, json: { left: ['backups'], next: null } },
  { body: wipe, fakes: { 'apps.wipe': new Promise(() => {}) }, json: { left: null, next: wipe } },
]);
