import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ErrorCode, TaskdError } from '../../../../src/base/errors.js';
import { type Chart, type ChartOptions, runChart } from '../../../../src/client/jobs/run-chart.js';
import type { Ask } from '../../../../src/link/history-search.js';
import type { Schedulers } from '../../../../src/link/schedulers.js';
import { Principal } from '../../../../src/net/rpc/access.js';
import type { ServerCall } from '../../../../src/net/rpc/service.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { BlockFile, type BlockHead } from '../../../../src/roles/broker/history/block-file.js';
import { completeSinceMs } from '../../../../src/roles/broker/history/coverage.js';
import { HistoryService } from '../../../../src/roles/broker/history/history-service.js';
import { HistoryStore, historyDefaults } from '../../../../src/roles/broker/history/history-store.js';
import type { Clock } from '../../../../src/runtime/clock.js';
import { nodeRuntime } from '../../../../src/runtime/node/node-runtime.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import { temporaryFolder } from '../../../support/broker-node.js';
import { MemoryTaskLog } from '../../../support/memory-task-log.js';
import { MemoryLogger } from '../../../support/rpc-pair.js';
import t, { type Test } from '../../../support/tap.js';

const { RunState } = taskd;
const runtime = nodeRuntime(new MemoryLogger());
const minuteMs = 60_000;
const periodMs = 60 * minuteMs;
const startMs = Date.UTC(2030, 0, 1);
const noApps = { ask: async () => ({ apps: [] }) } as unknown as Schedulers;

/** A history with small blocks, whose clock ends each page of a chart after one block. */
class Rig {
  readonly folder: string;
  readonly #log = new MemoryTaskLog(runtime.clock);
  #history: HistoryService | undefined;
  #runs = 0;

  constructor(t: Test) {
    this.folder = join(temporaryFolder(t), 'history');
    t.teardown(() => this.stop());
  }

  get files(): string[] {
    return readdirSync(this.folder)
      .sort()
      .map((name) => join(this.folder, name));
  }

  async add(runs: readonly taskd.RunView.$Properties[]): Promise<void> {
    const records = runs.map((fields) => {
      const run = { run: ++this.#runs, app: 'shop', state: RunState.SUCCEEDED, ...fields };
      return { value: taskd.EndedRun.encode({ run, cause: run.run }).finish() };
    });
    await this.#log.append(records, BatchClass.OWNER);
  }

  async stop(): Promise<void> {
    await this.#history?.stop();
    this.#history = undefined;
  }

  chart(options: ChartOptions = {}, principal?: Principal, schedulers = noApps): Promise<Chart> {
    let monoMs = 0;
    const clock = {
      ...{ wallMs: () => startMs + periodMs, monotonicMs: () => (monoMs += 1_000) },
      timer: (ms: number, then: () => void) => runtime.clock.timer(ms, then),
    } as Clock;
    const space = { segmentBytes: 2_000, fitsBesideReserve: () => true, appended: () => {} };
    const open = () => HistoryStore.open(runtime, this.folder, this.#log, { ...historyDefaults, space });
    const history = (this.#history ??= new HistoryService(clock, open));
    const ask = (_method: unknown, request: object): Promise<unknown> =>
      new Promise((reply, fail) => {
        const call = { peer: { principal }, reply, fail } as unknown as ServerCall<object>;
        history.chart(new taskd.ChartHistoryRequest(request), call);
      });
    return runChart({ ask } as unknown as Ask, schedulers, { periodMs, ...options });
  }
}

/** Three runs a minute: two of the app `shop`, of which one is dead, and one of `mail`. */
const anHour = Array.from({ length: 180 }, (_, i) => {
  const endedMs = startMs + i * 20_000;
  const [app, job] = [i % 3 === 2 ? 'mail' : 'shop', ['夜"间', '夜', '夜'][i % 3]!];
  const times = { dueMs: endedMs - 30, startedMs: endedMs - 10 * (i % 3), endedMs };
  return { app, job, ...times, state: i % 3 === 1 ? RunState.DEAD : RunState.SUCCEEDED };
});
const totals = ({ points }: Chart): number[] =>
  (['succeeded', 'failed'] as const).map((name) => points.reduce((sum, point) => sum + (point[name] ?? 0), 0));

t.test('counts each run once, for the wanted apps and job', async (t) => {
  const rig = new Rig(t);
  await rig.add(anHour);
  await rig.add(anHour.slice(-5).map((run, i) => ({ ...run, run: 176 + i })));
  const all = await rig.chart();
  t.same(totals(all), [120, 60], 'duplicates are skipped');
  t.match(all, { stepMs: minuteMs, completeSinceMs: startMs });
  const times = { waitMeanMs: 20, waitMaxMs: 30, durationMeanMs: 10, durationMaxMs: 20 };
  t.same(all.points[7], { atMs: startMs + 7 * minuteMs, succeeded: 2, failed: 1, backlog: 0, ...times });
  t.match(all.points[60], { succeeded: 0, failed: 0, waitMeanMs: null });
  await rig.stop();
  t.ok(rig.files.length > 2);
  t.same(await rig.chart(), all, 'after a restart');
  t.same(totals(await rig.chart({ app: 'shop' })), [60, 60]);
  t.same(totals(await rig.chart({ app: 'shop', job: '夜' })), [0, 60]);
  t.same(totals(await rig.chart({ app: 'shop', job: '夜"间' })), [60, 0]);
  t.same(totals(await rig.chart({ app: 'shop', job: '间' })), [0, 0]);
  const month = await rig.chart({ periodMs: 720 * periodMs });
  t.same([month.points.length, ...totals(month)], [121, 120, 60]);

  const mail = new Principal('mail', ['submit:mail'], () => undefined);
  t.same(totals(await rig.chart({}, mail)), [60, 0], 'only what the token may see');
  await t.rejects(rig.chart({ app: 'shop' }, mail), { code: ErrorCode.FORBIDDEN });
  await t.rejects(rig.chart({ job: '夜' }), /give its app too/);
  for (const wrong of [periodMs - 1, 721 * periodMs, Number.NaN]) {
    await t.rejects(rig.chart({ periodMs: wrong }), /give one from an hour/);
  }
});

t.test('the backlog counts the runs that were due and had no worker', async (t) => {
  const rig = new Rig(t);
  const at = (minutes: number): number => startMs + minutes * minuteMs;
  await rig.add([
    { dueMs: at(-9), startedMs: at(-8), endedMs: at(-7) },
    { dueMs: at(-5), startedMs: at(2.5), endedMs: at(9) },
    // A backfill, which was due before it existed.
    { dueMs: at(-500), createdMs: at(1.5), startedMs: at(3.5), endedMs: at(9) },
    // Cancelled while its retry was due, and before it was due.
    { state: RunState.CANCELLED, startedMs: at(0), dueMs: at(4.5), endedMs: at(5.5) },
    { state: RunState.CANCELLED, dueMs: at(20), endedMs: at(7) },
  ]);
  const { points } = await rig.chart();
  t.same(
    points.slice(0, 8).map(({ backlog }) => backlog),
    [1, 2, 1, 0, 1, 0, 0, 0],
  );
  t.match(points[9], { succeeded: 2, waitMaxMs: 7.5 * minuteMs, durationMeanMs: 6 * minuteMs });

  const away = { ask: () => Promise.reject(new TaskdError(ErrorCode.NOT_SENT, 'down')) } as unknown as Schedulers;
  const without = await rig.chart({}, undefined, away);
  t.equal(without.backlogProblem, 'down');
  t.match(without.points[9], { succeeded: 2, backlog: null }, 'an unknown backlog is not 0');
});

t.test('damaged times are computed again, and lost runs are not shown as 0', async (t) => {
  const rig = new Rig(t);
  t.match(await rig.chart(), { completeSinceMs: null, points: { 0: { succeeded: null } } });
  await rig.stop();
  await rig.add(anHour);
  const whole = await rig.chart();
  await rig.stop();
  const [first, second] = await Promise.all(rig.files.map((path) => BlockFile.open(runtime.files, path)));
  const damage = ({ path }: BlockFile, at: number): void => {
    const bytes = readFileSync(path);
    bytes[at]! ^= 0xff;
    writeFileSync(path, bytes);
  };
  damage(first!, first!.head.entryBytes + first!.head.indexBytes + 5);
  t.same(await rig.chart(), whole);
  await rig.stop();
  damage(first!, first!.head.entryBytes);
  t.equal((await rig.chart()).completeSinceMs, first!.head.untilMs + 1);
  await rig.stop();
  rmSync(first!.path);
  const { completeSinceMs, points } = await rig.chart();
  t.equal(completeSinceMs, second!.head.fromMs);
  t.match(points[0], { succeeded: null, failed: null, backlog: null });
  t.same(points.slice(-20), whole.points.slice(-20));
});

t.test('the heads of the files show how far back the history is complete', async (t) => {
  const head = (base: number, more: Partial<BlockHead> = {}): BlockHead =>
    ({ base, end: base + 100, count: 100, fromMs: base, dead: 0, replays: [], apps: [['a', 1]], ...more }) as BlockHead;
  const since = (app: string, ...heads: BlockHead[]): number => completeSinceMs(heads, 400, 10, (name) => name === app);
  t.equal(since('a', head(100), head(200, { count: 90 }), head(300)), 100, 'duplicates are no loss');
  t.equal(since('a', head(100, { count: 70, dead: 70 }), head(200), head(300)), 200, 'only dead letters are left');
  t.equal(since('a', head(0), head(200), head(300)), 200, 'a file is missing');
  t.equal(since('a', head(0), head(100)), Number.POSITIVE_INFINITY, 'the newest files are still being copied');
  const full = [head(0, { count: 3 }), head(200, { apps: [['big', 10]] }), head(300)];
  t.equal(since('big', ...full), 200, 'the app has reached its size');
  t.equal(since('a', ...full), 0, 'another app has');
});
