/**
 * For each record type that grows the state: a load that makes a server store it. Then the loads after which a server must
 * have room. See e2e-memory.ts.
 */

import { ErrorCode, isTaskdError } from '../../src/base/errors.js';
import type { TaskdClient } from '../../src/client/client.js';
import { outcomesOf } from '../../src/client/jobs/submit-outcomes.js';
import type { TaskSettings } from '../../src/model/declared-task.js';
import type { growths } from '../../src/model/generated/growths.js';
import { type ProcessorContext, Throttled, task, type WorkerOptions } from '../../src/worker/worker.js';
import { until } from '../support/until.js';

export interface Load {
  /** Sends one round. `app` returns the name of an app that is removed in the end. The worker serves `app()`. */
  send(client: TaskdClient, round: number, app: (suffix?: number | string) => string): Promise<unknown>;
  readonly processors?: WorkerOptions['processors'];
  /** The settings of a task `p`, which the worker has in the place of `processors`. */
  readonly settings?: TaskSettings;
  /** Set if these records alone can't fill a server, or only slowly. Calendars then fill it beside them. */
  readonly isSmall?: true;
}

const dayMs = 86_400_000;
const unique = (): string => crypto.randomUUID();
const list = <T>(length: number, make: (i: number) => T): T[] => Array.from({ length }, (_, i) => make(i));
const days = list(10_000, (i) => new Date(Date.UTC(2030, 0, 1 + i)).toISOString().slice(0, 10));
const once = { attemptsMax: 1 };

function valuesOf<T>(outcomes: readonly PromiseSettledResult<T>[]): T[] {
  return outcomes.map((outcome) => {
    if (outcome.status === 'rejected') throw outcome.reason;
    return outcome.value;
  });
}

const times = async <T>(count: number, send: (i: number) => Promise<T>): Promise<T[]> =>
  valuesOf(await Promise.allSettled(list(count, send)));

function submits(count: number, options: () => object = () => ({})): Load['send'] {
  const run = () => ({ processor: 'p', ...options() });
  return async ({ runs }, _, app) => valuesOf(await outcomesOf(runs.submitMany(app(), list(count, run))));
}

function fanOut(begin: (context: ProcessorContext, name: string) => Promise<unknown>): Load {
  const p = (_: unknown, context: ProcessorContext) =>
    Promise.all(list(1_000, (i) => begin(context, `${context.runId} ${i}`.padEnd(100, '.'))));
  return { send: submits(300), processors: { p } };
}

const parts: Load = { send: submits(20, () => ({ parts: 10_000 })) };
const signalled: string[] = [];
const failed = new Set<string>();

/** The parent of a dead part is replayed when the part's replay has succeeded. */
const replays: Load = {
  isSmall: true,
  processors: {
    p(id: string) {
      if (failed.has(id)) return;
      failed.add(id);
      throw new Error('the first try fails');
    },
  },
  async send(client, round, app) {
    if (round === 0) await submits(100, () => ({ parts: 2, arguments: unique(), retry: once }))(client, round, app);
    const letter = (await client.dead.list(app())).find(({ part }) => part !== undefined);
    return letter && client.dead.replay(letter.id);
  },
};

/** The names of the record types that make the schedulers' memory grow. */
type GrowingType = keyof typeof growths | 'APP_BIND';

export const loads: Record<GrowingType, Load> = {
  RUN_SUBMIT: {
    send: submits(20_000, () => ({ key: unique(), concurrency: 1, idempotencyKey: unique(), labels: { a: unique() } })),
  },
  JOB_PUT: {
    // A job that exists can be changed while new ones are refused, so make them small first.
    async send({ jobs }, round, app) {
      const put = (i: number, size: number) =>
        jobs.put(app(), `j${i}`, { processor: 'p', arguments: 'x'.repeat(size) });
      if (round === 0) await times(2_000, (i) => put(i, 1));
      await times(100, (i) => put(100 * round + i, 60_000));
    },
  },
  JOBS_PROPOSED: {
    async send({ jobs }, round, app) {
      const job = { processor: 'p', arguments: 'x'.repeat(60_000) };
      await times(4, (i) => jobs.syncDefinitions(app(), new Map(list(25, (j) => [`j${round}-${i}-${j}`, job])), {}));
    },
  },
  JOB_RUN: {
    isSmall: true,
    async send({ jobs }, round, app) {
      if (round === 0) await times(200, (i) => jobs.put(app(), `j${i}`, { processor: 'p', overlap: 'allow' }));
      await times(200, (i) => jobs.run(app(), `j${i}`));
    },
  },
  RUN_SCHEDULED: {
    isSmall: true,
    send: ({ jobs }, round, app) =>
      times(200, (i) => jobs.put(app(), `j${round}-${i}`, { processor: 'p', everyMs: 1_000, overlap: 'allow' })),
  },
  RUN_REPLAY: replays,
  PARENT_REPLAY: replays,
  RUN_SPLIT: parts,
  RUN_PART: parts,
  RUN_PREPARED: {
    send: submits(20_000, () => ({ delayMs: dayMs })),
    settings: { key: () => unique().padEnd(200, '.'), labels: () => ({ a: unique(), b: unique() }) },
  },
  RUN_STEP: fanOut((context, name) => context.waitFor(name, { timeoutMs: dayMs })),
  CALL_TAKEN: fanOut((context, name) => context.call(name, { app: 'children', processor: 'absent' })),
  RUN_SIGNAL: {
    async send({ runs }, round, app) {
      while (signalled.length < 100) signalled.push((await runs.submit(app(), { processor: 'p' })).id);
      const text = (i: number): string => `${round} ${i}`.padEnd(250, '.');
      await times(1_000, (i) => runs.signal(signalled[i % 100]!, text(i), 1, { idempotencyKey: text(i) }));
    },
  },
  RUN_OUTPUT: {
    isSmall: true,
    send: submits(2_000, () => ({ retry: { delaysMs: [dayMs] } })),
    processors: {
      p: (_: unknown, { emit }: ProcessorContext) => emit(1).then(() => Promise.reject(new Error('later'))),
    },
  },
  RUN_THROTTLE: {
    isSmall: true,
    send: submits(2_000, () => ({ key: unique() })),
    processors: {
      p: (_: unknown, { step }: ProcessorContext) => step('s', () => Promise.reject(new Throttled(600_000))),
    },
  },
  CALENDAR_PUT: { send: ({ calendars }, round, app) => times(10, (i) => calendars.put(app(round), `c${i}`, days)) },
  BUDGET_PUT: {
    isSmall: true,
    send: ({ budgets }, round, app) => times(100, (i) => budgets.put(app(round), `b${i}`, { concurrency: 1 })),
  },
  PAYMENT_MADE: {
    isSmall: true,
    async send(client, round, app) {
      if (round === 0) await client.budgets.put(app(), 'calls', { concurrency: 1e9 });
      return submits(4)(client, round, app);
    },
    processors: {
      p: (_: unknown, { step, signal }: ProcessorContext) => {
        const stopped = new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve()));
        return Promise.all(list(500, (i) => step(`${i}`.padEnd(100, '.'), () => stopped, { uses: { calls: 1 } })));
      },
    },
  },
  APP_PAUSE: {
    isSmall: true,
    send: ({ apps }, round, app) => times(50, (i) => apps.pause(app(round), { processor: `p${i}` })),
  },
  WORKER_PAUSE: {
    isSmall: true,
    send: ({ apps }, round, app) => times(50, (i) => apps.pauseWorker(app(round), `w${i}`)),
  },
  APP_LIMITS: { isSmall: true, send: ({ apps }, round, app) => apps.setLimits(app(`own${round}`), { concurrency: 1 }) },
  APP_RETENTION: {
    isSmall: true,
    send: ({ apps }, round, app) => apps.setRetention(app(`own${round}`), { succeededMs: dayMs }),
  },
  APP_BIND: { send: ({ runs }) => times(500, () => runs.submit(unique(), { processor: 'p' })) },
};

export const isRefused = (sending: Promise<unknown>): Promise<boolean> =>
  sending.then(
    () => false,
    (error: unknown) => isTaskdError(error, ErrorCode.STORAGE_FULL) || Promise.reject(error),
  );

export interface Scene {
  readonly client: TaskdClient;
  /** Starts a worker, which is stopped in the end. */
  worker(options: Pick<WorkerOptions, 'app' | 'processors'> | { readonly tasks: readonly object[] }): Promise<void>;
  /** Waits until less than this share of the memory budget is in use. */
  fallsBelow(share: number): Promise<unknown>;
}

/** Sends 2,500 signals to a new flow of the app, and cancels it. Signals to a run's id also fill the audit trail. */
async function signalFlow({ runs }: TaskdClient, app: string, hasKeys: boolean): Promise<void> {
  const { id } = await runs.submit(app, { processor: 'p' });
  const send = () => runs.signal(id, 'event', 1, hasKeys ? { idempotencyKey: unique() } : {});
  await times(2_500, send).finally(() => runs.cancel(id));
}

/** The app `shop` has 2,000 waiting runs beside each of these, and must be able to submit more afterwards. */
export const neighbours: Record<string, (scene: Scene) => Promise<void>> = {
  async 'signal-keys'({ client, fallsBelow }) {
    while (!(await isRefused(signalFlow(client, 'hooks', true))));
    await client.apps.remove('hooks');
    await fallsBelow(0.85);
  },
  async 'cancelled-flows'({ client, fallsBelow }) {
    // Ended flows stay until the history has them, so a fast sender is refused meanwhile.
    for (let i = 0; i < 80; i++) await isRefused(signalFlow(client, `hooks${i % 8}`, false));
    await fallsBelow(0.9);
  },
  async 'equal-declarations'({ worker, fallsBelow }) {
    const settings = { app: 'fleet', cron: '0 0 1 1 *', arguments: 'x'.repeat(8_000), run(_: string) {} };
    const tasks = list(30, (i) => task({ ...settings, name: `t${i}` }));
    for (let i = 0; i < 400; i++) await worker({ tasks });
    await fallsBelow(0.8);
  },
  async 'large-app'({ client, worker }) {
    for (let round = 0; !(await isRefused(loads.RUN_SUBMIT.send(client, round, () => 'large'))); round++);
    let fires = 0;
    await worker({ app: 'shop', processors: { tick: () => void fires++ } });
    await client.jobs.put('shop', 'tick', { processor: 'tick', everyMs: 1_000 });
    await until('the job of the small app has fired', () => fires >= 3);
  },
  async 'large-statuses'({ client: { runs }, worker }) {
    const report = async (_: unknown, { setStatus, sleep, waitFor }: ProcessorContext) => {
      for (let i = 0; i < 5; i++) {
        await setStatus(unique().repeat(1_660));
        await sleep(`pause ${i}`, 100);
      }
      await waitFor('done');
    };
    await worker({ app: 'reports', processors: { report } });
    const flows = await times(600, () => runs.submit('reports', { processor: 'report' }));
    for (const { id } of flows) {
      await runs.submit('shop', { processor: 'remind', delayMs: dayMs });
      await runs.signal(id, 'done');
    }
    for (const { id } of flows) {
      await runs.result(id);
      await runs.submit('shop', { processor: 'remind', delayMs: dayMs });
    }
  },
  async 'log-flood'({ client, worker }) {
    const flood = async (_: unknown, { log, emit }: ProcessorContext) => {
      for (let i = 0; i < 100; i++) log('x'.repeat(8_000));
      for (let i = 0; i < 10; i++) await emit('x'.repeat(30_000));
    };
    for (let i = 0; i < 10; i++) await worker({ app: 'chatty', processors: { flood } });
    await worker({ app: 'shop', processors: { say: (_: unknown, { log }: ProcessorContext) => log('hello') } });
    await client.runs.submitMany(
      'chatty',
      list(200, () => ({ processor: 'flood' })),
    );
    for (let i = 0; i < 10; i++) {
      const { id } = await client.runs.submit('shop', { processor: 'say' });
      const texts: string[] = [];
      for await (const { text } of client.runs.logs(id, { follow: true })) texts.push(text);
      if (texts.join() !== 'hello') throw new Error(`the quiet app has lost its line: ${texts.join()}`);
    }
  },
};
