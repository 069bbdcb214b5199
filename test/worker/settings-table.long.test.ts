/**
 * Crosses every setting of a task with every way to start a run. A setting must hold, unless `exceptions` has a reason for
 * that pair, and then it must not. docs/reference/rules/task-settings.md has the same table for users.
 *
 * Each way to submit must also execute the same runs at the same times as `client.submit`.
 */
import { z } from 'zod';
import { parseJsonBody } from '../../src/admin/http/json-body.js';
import type { ApiCall } from '../../src/admin/http/route.js';
import { routes } from '../../src/admin/http/routes.js';
import { atOnce } from '../../src/base/sliced.js';
import { ErrorCode, isTaskdError, type Job, type RunSettings, type TaskdClient } from '../../src/client/client.js';
import { Outbox } from '../../src/client/outbox/outbox.js';
import { taskSettingNames } from '../../src/model/declared-task.js';
import type { SettingName } from '../../src/model/generated/settings.js';
import { allSettings } from '../../src/model/setting-catalogue.js';
import { control } from '../../src/programs/taskctl/control.js';
import { type DeclaredTask, NonRetryable, type TaskContext, task } from '../../src/worker/worker.js';
import { onStage, type Stage } from '../roles/scheduler/policy-world.js';
import t from '../support/tap.js';

const app = 'a';
const workMs = 1_000;
const lateMs = 20_000;

/** One attempt of a task. */
interface Seen {
  readonly n: number;
  readonly settings: RunSettings;
  readonly job: Job | undefined;
  readonly context: TaskContext;
  /** Counted from the start of the runs. */
  readonly startMs: number;
}

interface Row {
  readonly declared: object;
  /** Default: each attempt's run shows the declared values. */
  holds?(seen: readonly Seen[], summed: readonly Seen[]): boolean;
}

const json = JSON.stringify;
const shows = (seen: readonly Seen[], expected: (n: number) => object): boolean =>
  seen.every(({ n, settings }) =>
    Object.entries(expected(n)).every(([name, value]) => json(settings[name as keyof RunSettings]) === json(value)),
  );
const areApart = (seen: readonly Seen[], ms: number): boolean =>
  seen.every(({ startMs }, i) => i === 0 || startMs - seen[i - 1]!.startMs >= ms);
const spaced = (declared: object, ms: number): Row => ({
  declared,
  holds: (seen) => shows(seen, () => declared) && areApart(seen, ms),
});
const computed = (name: string, compute: (n: number) => unknown): Row => ({
  declared: { [name]: compute },
  holds: (seen) => shows(seen, (n) => ({ [name]: compute(n) })),
});
const inRetry = (retry: object): Row => ({ declared: { retry }, holds: (seen) => shows(seen, () => retry) });
const late = (declared: object): Row => ({ declared, holds: (seen) => seen[0]!.startMs >= lateMs });
const hasParts = (seen: readonly Seen[], total: number): boolean =>
  seen.every(({ context }) => context.part?.total === total);

/** The settings of runs. A name with `()` is the same setting as a function of the arguments. */
const rows = {
  attemptsMax: inRetry({ attemptsMax: 3 }),
  delaysMs: inRetry({ delaysMs: [7] }),
  timeoutMs: { declared: { timeoutMs: 9_000 } },
  priority: { declared: { priority: 4 } },
  key: { declared: { key: 'constant' } },
  'key()': computed('key', (n) => `key ${n}`),
  labels: { declared: { labels: { team: 'x' } } },
  'labels()': computed('labels', (n) => ({ n: `${n}` })),
  uses: { declared: { uses: { budget: 2 } } },
  'uses()': computed('uses', (n) => ({ budget: n + 1 })),
  concurrency: spaced({ concurrency: 1 }, workMs),
  'concurrency with key()': {
    declared: { concurrency: 1, key: () => 'one for all' },
    holds: (seen) => shows(seen, () => ({ concurrency: 1, key: 'one for all' })) && areApart(seen, workMs),
  },
  rate: spaced({ rate: { count: 1, perMs: 5_000 } }, 4_000),
  share: { declared: { share: 3 } },
  ordered: spaced({ ordered: true }, workMs),
  strategy: { declared: { strategy: 'round-robin' } },
  tags: { declared: { tags: ['big'] } },
  worker: { declared: { worker: 'the worker' } },
  workerZone: { declared: { workerZone: 'north' } },
  parts: { declared: { parts: 3 }, holds: (seen) => hasParts(seen, 3) },
  broadcast: { declared: { broadcast: true }, holds: (seen) => hasParts(seen, 1) },
  summary: { declared: { parts: 3, summary: 'sum' }, holds: (seen, summed) => hasParts(seen, 3) && summed.length > 0 },
  allowFailures: {
    declared: { parts: 3, summary: 'lenient sum', allowFailures: true },
    holds: (seen) => seen.every(({ settings }) => settings.allowFailures === true),
  },
  finishWithinMs: { declared: { finishWithinMs: 600_000 } },
  startWithinMs: { declared: { startWithinMs: 600_000 } },
  overlap: {
    declared: { overlap: 'skip' },
    // Two jobs don't count for each other.
    holds: (seen) =>
      seen.every(({ job, settings }) => (job ?? settings).overlap === 'skip' && (job || seen.length === 1)),
  },
  idempotencyKey: {
    declared: { idempotencyKey: String },
    holds: (seen) => seen.every(({ settings }) => settings.idempotencyKey?.startsWith('idempotencyKey:')),
  },
  idempotencyMs: {
    declared: { idempotencyKey: String, idempotencyMs: 600_000 },
    holds: (seen) => seen.every(({ settings }) => (settings.idempotencyMs ?? Number.POSITIVE_INFINITY) < 700_000),
  },
  debounce: late({ debounce: { key: String, delayMs: lateMs } }),
  delayMs: late({ delayMs: lateMs }),
} satisfies Record<string, Row>;
type RowName = keyof typeof rows;

/** The settings of the task's own job. Each entry is a valid combination. */
const schedules: readonly Partial<Record<SettingName, unknown>>[] = [
  { cron: '0 0 7 * * ?', dialect: 'quartz', zone: 'Europe/Berlin', description: 'd', owner: 'o', externalId: 'e' },
  { everyMs: 60_000, overlap: 'queue-all', queueMax: 5, missed: 'all', missedWithinMs: 5_000, jitterMs: 10 },
  { afterEndMs: 60_000, startMs: 4e12, endMs: 5e12, calendars: ['holidays'], onlyWorkdays: true, sharedWith: ['b'] },
  { after: ['other'], afterAny: true, afterWithinMs: 5_000 },
];

interface Scene {
  readonly client: TaskdClient;
  readonly task: DeclaredTask<number>;
  /** Executes `use` in a flow. */
  inFlow(use: (context: TaskContext) => Promise<unknown>): Promise<unknown>;
}

interface Way {
  /** What each task needs in addition. */
  readonly declared?: object;
  /** Is given time to end before `start`. */
  prepare?(scene: Scene): Promise<unknown>;
  /** Starts runs with the arguments 1 and 2 at the same time, or else one run. */
  start(scene: Scene): Promise<unknown>;
}

const twice =
  (start: (scene: Scene, n: number) => Promise<unknown>): Way['start'] =>
  (scene) =>
    Promise.all([start(scene, 1), start(scene, 2)]);
const named = ({ name }: DeclaredTask, n: number) => ({ processor: name, arguments: n });
const switchedOff = { idempotencyKey: null, debounce: null, overlap: null, delayMs: null };
/** A job that fires once, soon after the start. */
const once = { afterEndMs: 3_000_000 };

async function throughOutbox({ client: { outboxLink }, task }: Scene, n: number, isByName = false): Promise<unknown> {
  let submission: Uint8Array | undefined;
  const query = async (_: string, values: string[]) => {
    submission = Buffer.from(values[2]!, 'base64');
    return [{ count: '1' }];
  };
  await (isByName ? new Outbox().submit({ query }, app, named(task, n)) : new Outbox().submit({ query }, task, n));
  const row = { id: `${n}`, key: `${task.name} ${n}`, submission, ageMs: 0 };
  return outboxLink.submit(await outboxLink.position(app), [row]);
}

/** Calls an operation of the HTTP API as its server does, which can't be simulated. */
function overHttp(client: TaskdClient, id: string, body: object): Promise<unknown> {
  const route = routes.find((each) => each.id === id)!;
  const parsed = route.body!.parse(atOnce(parseJsonBody(json(body), 'the body')));
  return route.handle({ client, path: { app }, query: {}, body: parsed } as unknown as ApiCall);
}

async function withTaskctl({ client, task }: Scene, n: number): Promise<void> {
  let said = '';
  const say = (text: string): void => void (said += text);
  const shared = new Proxy(client, {
    get(_, name) {
      const member = name === 'close' ? async () => {} : Reflect.get(client, name);
      return typeof member === 'function' ? member.bind(client) : member;
    },
  });
  const code = await control(['runs', 'submit', app, task.name, '--args', `${n}`, '--json'], {
    ...{ nowMs: 0, environment: { TASKD_SERVER: 'server:1' }, onStop() {} },
    ...{ sink: { out: say, err: say }, connect: async () => shared },
  } as never);
  if (code !== 0) throw new Error(said);
}

/** The ways to submit one run. */
const submits = {
  'client.submit': ({ client, task }, n) => client.submit(task, n),
  'outbox.submit': throughOutbox,
  'submit by name': ({ client, task }, n) => client.runs.submit(app, named(task, n)),
  'submitMany by name': ({ client, task }, n) => client.runs.submitMany(app, [named(task, n)]),
  'outbox by name': (scene, n) => throughOutbox(scene, n, true),
  HTTP: ({ client, task }, n) => overHttp(client, 'submitRun', named(task, n)),
  'many over HTTP': ({ client, task }, n) => overHttp(client, 'submitRuns', { runs: [named(task, n)] }),
  taskctl: withTaskctl,
  // The request of `startRun` in src/admin/console/run-actions.ts.
  console: ({ client, task }, n) => overHttp(client, 'submitRun', { ...named(task, n), byHand: true }),
} satisfies Record<string, (scene: Scene, n: number) => Promise<unknown>>;

const ways = {
  'client.submit': { start: twice(submits['client.submit']) },
  'client.run': { start: twice(({ client, task }, n) => client.run(task, n)) },
  'client.submitMany': { start: ({ client, task }) => client.submitMany(task, [1, 2]) },
  'outbox.submit': { start: twice(throughOutbox) },
  'client.signal': {
    declared: { idempotencyKey: String },
    start: twice(({ client, task }, n) => client.signal(task, n, 'go')),
  },
  call: { start: twice(({ inFlow, task }, n) => inFlow(({ call }) => call('child', task, n))) },
  map: { start: ({ client, task }) => client.runs.map(app, { processor: task, items: [1, 2] }) },
  'map that switches off': {
    start: ({ client, task }) => client.runs.map(app, { processor: task, items: [1, 2], ...switchedOff }),
  },
  summary: {
    start: twice(({ client, task }, n) =>
      client.runs.map(app, { processor: 'nothing', items: [0], summary: task, arguments: n }),
    ),
  },
  'jobs.put': {
    start: twice(({ client, task }, n) =>
      client.jobs.put(app, `${task.name} ${n}`, { processor: task, arguments: n, ...once }),
    ),
  },
  schedule: { declared: { ...once, arguments: 1 }, start: ({ client, task }) => client.jobs.sync(app, [task]) },
  'jobs.run with other arguments': {
    prepare: ({ client, task }) => client.jobs.put(app, task.name, { processor: task, arguments: 7 }),
    start: ({ client, task }) => client.jobs.run(app, task.name, { arguments: 1 }),
  },
  'jobs.update with other arguments': {
    prepare: ({ client, task }) => client.jobs.put(app, task.name, { processor: task, arguments: 7 }),
    start: ({ client, task }) => client.jobs.update(app, task.name, { arguments: 1, ...once }),
  },
  'replay with other arguments': {
    prepare: ({ client, task }) => client.submit(task, 0),
    async start({ client, task }) {
      const names = task.name === 'allowFailures' ? ['lenient sum'] : [task.name];
      const dead = (await client.dead.list(app)).find(({ processor, part }) => names.includes(processor) && !part);
      return client.dead.replay(dead!.id, { arguments: 1 });
    },
  },
  'submit by name': { start: twice(submits['submit by name']) },
  'signal by name': {
    start: twice(({ client, task }, n) =>
      client.runs.signal({ app, idempotencyKey: `own ${task.name} ${n}` }, 'go', 0, { submit: named(task, n) }),
    ),
  },
  'call by name': { start: twice(({ inFlow, task }, n) => inFlow(({ call }) => call('child', named(task, n)))) },
  'map by name': { start: ({ client, task }) => client.runs.map(app, { processor: task.name, items: [1, 2] }) },
  'map by name that switches off': {
    start: ({ client, task }) => client.runs.map(app, { processor: task.name, items: [1, 2], ...switchedOff }),
  },
  'job by name': {
    start: twice(({ client, task }, n) => client.jobs.put(app, `${task.name} ${n}`, { ...named(task, n), ...once })),
  },
} satisfies Record<string, Way>;
type WayName = keyof typeof ways;

interface Exception {
  readonly settings: readonly RowName[];
  readonly ways: readonly WayName[];
  /** The call fails. Otherwise the run lacks the setting. */
  readonly isRefused?: true;
  readonly reason: string;
}

const keys = ['idempotencyKey', 'idempotencyMs'] as const;
const splits = ['parts', 'broadcast', 'summary', 'allowFailures'] as const;
const ofJobs = ['jobs.put', 'schedule', 'jobs.run with other arguments', 'jobs.update with other arguments'] as const;

const exceptions: readonly Exception[] = [
  {
    settings: ['debounce', 'overlap', 'delayMs'],
    ways: ['job by name', 'summary'],
    reason: 'these concern the submit of a single run',
  },
  { settings: ['debounce', 'overlap'], ways: ['call by name'], reason: 'each call needs a child of its own' },
  {
    settings: keys,
    ways: ['signal by name', 'call by name', 'job by name', 'summary'],
    reason: 'the run has a key of its own, or must not be replaced by another',
  },
  { settings: ['startWithinMs'], ways: ['summary'], reason: 'its parent has begun' },
  {
    settings: [...keys, 'debounce', 'delayMs'],
    ways: ofJobs,
    reason: "a job's schedule says when it runs, and each fire has a run of its own",
  },
  {
    settings: [...keys, 'debounce', 'overlap'],
    ways: ['call'],
    isRefused: true,
    reason: 'each call needs a child of its own, so the caller must switch the setting off',
  },
  {
    settings: ['debounce'],
    ways: ['client.signal'],
    isRefused: true,
    reason: 'the idempotency key already names one run',
  },
  {
    settings: [...keys, 'debounce', 'overlap', 'delayMs'],
    ways: ['map', 'map by name'],
    isRefused: true,
    reason: 'all items of a map share one submit, so the caller must switch the setting off',
  },
  {
    settings: [...keys, 'debounce', 'overlap', 'delayMs'],
    ways: ['map that switches off', 'map by name that switches off'],
    reason: 'the caller says so',
  },
  {
    settings: splits,
    ways: ['map', 'map that switches off'],
    isRefused: true,
    reason: 'a part has no parts',
  },
  {
    settings: splits,
    ways: ['map by name', 'map by name that switches off', 'summary'],
    reason: 'a part or a summary has no parts',
  },
  {
    settings: ['ordered', 'finishWithinMs'],
    ways: ['summary'],
    reason: 'these concern a whole run, and a summary is only the end of its map',
  },
  {
    settings: splits,
    ways: ['replay with other arguments'],
    isRefused: true,
    reason: "a parent's replay keeps the results of its parts, so it can't have other arguments",
  },
  {
    settings: ['debounce', 'delayMs'],
    ways: ['replay with other arguments'],
    reason: 'the run has waited for these before its first attempt',
  },
];

async function play(stage: Stage, way: Way): Promise<Map<string, string>> {
  const { client } = stage;
  let beganMs = 0;
  const seen = new Map<string, Seen[]>();
  const declare = (name: string, settings: object): DeclaredTask<number> => {
    seen.set(name, []);
    return task({
      ...{ app, name, schema: z.number(), ...settings },
      async run(n, context) {
        if (n === 0) throw new NonRetryable('to be replayed');
        const startMs = stage.now() - beganMs;
        const { settings = {} } = await client.runs.get(context.runId);
        const job = context.job === '' ? undefined : await client.jobs.get(app, context.job);
        seen.get(name)!.push({ n, context, startMs, settings, job });
        await stage.elapse(workMs);
      },
    });
  };
  const tasks = Object.entries(rows).map(([name, row]) => declare(name, { ...way.declared, ...row.declared }));
  const uses: ((context: TaskContext) => Promise<unknown>)[] = [];
  const flow = task({
    ...{ app, name: 'flow' },
    run: (index: number, context) => uses[index]!(context).then(() => '', String),
  });
  const inFlow: Scene['inFlow'] = async (use) => {
    const problem = await client.run(flow, uses.push(use) - 1);
    if (problem !== '') throw new Error(problem);
  };
  await client.budgets.put(app, 'budget', { concurrency: 100 });
  const all = [...tasks, declare('sum', {}), declare('lenient sum', {}), flow];
  await stage.worker({ nothing() {} }, { tasks: all, workerId: 'the worker', tags: ['big'], slots: 200 } as never);
  if (way.prepare !== undefined) {
    await Promise.all(tasks.map((task) => way.prepare!({ client, task, inFlow })));
    await stage.elapse(2 * lateMs);
  }
  beganMs = stage.now();
  const starts = await Promise.allSettled(tasks.map((task) => way.start({ client, task, inFlow })));
  await stage.elapse(2 * lateMs);
  const outcomeOf = (name: string, { declared, holds }: Row, start: PromiseSettledResult<unknown>): string => {
    if (start.status === 'rejected') {
      const isRefused = isTaskdError(start.reason, ErrorCode.INVALID) || /: null }/.test(start.reason.message);
      return isRefused ? 'refused' : `failed: ${start.reason}`;
    }
    const attempts = seen.get(name)!.sort((a, b) => a.startMs - b.startMs);
    if (attempts.length === 0) return 'did not run';
    return (holds?.(attempts, seen.get('sum')!) ?? shows(attempts, () => declared)) ? 'holds' : 'lacked';
  };
  return new Map(Object.entries(rows).map(([name, row], i) => [name, outcomeOf(name, row, starts[i]!)]));
}

t.test('the tables have each setting of the catalogue, and each of a task', async (t) => {
  const placed = new Set([...Object.keys(rows), ...schedules.flatMap(Object.keys)]);
  const names = new Set([...allSettings.map(({ name }) => name), ...Object.keys(taskSettingNames)]);
  // `retry` holds two settings, `arguments` is none, and the worker or the sync gives `set`.
  t.same([...names].filter((name) => !placed.has(name)).sort(), ['arguments', 'retry', 'set']);
});

for (const [wayName, way] of Object.entries<Way>(ways)) {
  t.test(wayName, (t) =>
    onStage(async (stage) => {
      for (const [name, outcome] of await play(stage, way)) {
        const exception = exceptions.find(
          ({ settings, ways }) => settings.includes(name as RowName) && ways.includes(wayName as WayName),
        );
        const expected = exception === undefined ? 'holds' : exception.isRefused ? 'refused' : 'lacked';
        t.equal(outcome, expected, `${name}: ${expected}${exception ? `, because ${exception.reason}` : ''}`);
      }
    }),
  );
}

const parity = (n: number): string => `${n % 2}`;
/** The submit of `n` happens at the nth of these times. Some come while a run executes, and some after a pause. */
const submitTimesMs = [0, 200, 400, 600, 800, 2_400, 2_600, 3_400, 4_400, 4_600, 9_400, 9_600];
/** Settings whose effect depends on the other submits. */
const rivalries: Record<string, object> = {
  'skip with key()': { overlap: 'skip', key: parity },
  'cancel-previous': { overlap: 'cancel-previous' },
  'cancel-previous with key()': { overlap: 'cancel-previous', key: parity },
  'cancel-previous with delayMs': { overlap: 'cancel-previous', key: parity, delayMs: 1_100 },
  'skip with delayMs': { overlap: 'skip', delayMs: 1_100 },
  'skip with ordered': { overlap: 'skip', ordered: true, key: parity },
  'debounce with a constant key': { debounce: { key: 'all', delayMs: 500 } },
  'debounce with key()': { debounce: { key: parity, delayMs: 1_100 } },
  'debounce without a delay': { debounce: { key: parity, delayMs: 0 } },
  'debounce with maxDelayMs': { debounce: { key: parity, delayMs: 2_100, maxDelayMs: 2_900 } },
  'debounce with labels()': { debounce: { key: parity, delayMs: 500 }, labels: (n: number) => ({ n: `${n}` }) },
  'debounce with idempotencyKey': { debounce: { key: 'all', delayMs: 500 }, idempotencyKey: (n: number) => `${n % 4}` },
};

type Execution = [what: string, atMs: number];

/** Returns what each task has executed, and when. */
async function timelines(submit: (scene: Scene, n: number) => Promise<unknown>): Promise<Record<string, Execution[]>> {
  const executed: Record<string, Execution[]> = {};
  await onStage(async (stage) => {
    const { client } = stage;
    let beganMs = 0;
    const declare = (name: string, settings: object): DeclaredTask<number> => {
      executed[name] = [];
      return task({
        ...{ app, name: name.replaceAll(' ', '-'), ...settings },
        async run(n: number, { labels, signal }) {
          const atMs = stage.now() - beganMs;
          // The run doesn't end just when a submit comes.
          await stage.elapse(750);
          executed[name]!.push([`${n} ${json(labels)}${signal.aborted ? ' cancelled' : ''}`, atMs]);
        },
      });
    };
    const settings = {
      ...Object.fromEntries(Object.entries(rows).map(([name, row]) => [name, row.declared])),
      ...rivalries,
    };
    const tasks = Object.entries(settings).map(([name, declared]) => declare(name, declared));
    const all = [...tasks, declare('sum', {}), task({ app, name: 'lenient sum', run() {} })];
    await client.budgets.put(app, 'budget', { concurrency: 1_000 });
    await stage.worker({}, { tasks: all, workerId: 'the worker', tags: ['big'], slots: 900 } as never);
    beganMs = stage.now();
    const scene = (task: DeclaredTask<number>) => ({ client, task }) as Scene;
    await Promise.all(
      submitTimesMs.map(async (ms, n) => {
        await stage.elapse(ms);
        await Promise.all(tasks.map((each) => submit(scene(each), n)));
      }),
    );
    await stage.elapse(4 * lateMs);
  });
  for (const lines of Object.values(executed))
    lines.sort(([a, aMs], [b, bMs]) => a.localeCompare(b, 'en', { numeric: true }) || aMs - bMs);
  return executed;
}

t.test('each way to submit executes the same runs at the same times', async (t) => {
  const { 'client.submit': withTask, ...others } = submits;
  const expected = await timelines(withTask);
  /** A request takes a few milliseconds. */
  const check = (found: Execution[], wanted: Execution[], message: string): void => {
    const near = (ms: number, wantedMs = -1): number => (Math.abs(ms - wantedMs) < 50 ? wantedMs : ms);
    t.same(
      found.map(([what, ms], i) => [what, near(ms, wanted[i]?.[1])]),
      wanted,
      message,
    );
  };
  const merged = Object.entries({ '4 {}': 1_300, '6 {}': 3_100, '7 {}': 3_900, '9 {}': 5_100, '11 {}': 10_100 });
  check(expected['debounce with a constant key']!, merged, 'with the task');
  for (const [name, submit] of Object.entries(others)) {
    const executed = await timelines(submit);
    for (const setting in expected) check(executed[setting]!, expected[setting]!, `${name}: ${setting}`);
  }
});

t.test("the settings of a schedule hold for the task's own job, and for no other", (t) =>
  onStage(async ({ client: { jobs, calendars } }) => {
    await calendars.put(app, 'holidays', ['2030-01-01']);
    const plain = await jobs.put(app, 'plain', { processor: 'plain' });
    for (const [i, settings] of schedules.entries()) {
      const scheduled = task({ app, name: `task ${i}`, ...(settings as object) });
      await jobs.sync(app, [scheduled]);
      t.has(await jobs.get(app, scheduled.name), settings);
      const other = await jobs.put(app, `other ${i}`, { processor: scheduled });
      for (const name of Object.keys(settings)) t.same(Reflect.get(other, name), Reflect.get(plain, name), name);
    }
  }),
);
