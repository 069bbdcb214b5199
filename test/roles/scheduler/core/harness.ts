import { ErrorCode, TaskdError } from '../../../../src/base/errors.js';
import type { NumberList } from '../../../../src/base/number-list.js';
import { atOnce, type Sliced } from '../../../../src/base/sliced.js';
import { replayRulesNewest } from '../../../../src/model/replay-rules.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { Freeze } from '../../../../src/roles/scheduler/core/containers/freeze.js';
import type { DispatchEffect, Effect } from '../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import type { Planner } from '../../../../src/roles/scheduler/core/owner/jobs/job-planner.js';
import type { SessionInfo } from '../../../../src/roles/scheduler/core/owner/sessions/session.js';
import { ShardCore, type ShardCoreOptions } from '../../../../src/roles/scheduler/core/shard-core.js';
import type { Verdict } from '../../../../src/roles/scheduler/core/tables/log/verdicts.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import type { NewRecord, StoredRecord } from '../../../../src/storage/batch/record.js';
import type { CommittedBatch } from '../../../../src/storage/state-machine/task-log.js';

const { RecordType } = taskd;
export const RunState: typeof taskd.RunState = taskd.RunState;
export const Outcome: typeof taskd.Outcome = taskd.Outcome;
export const appId = 7;

/**
 * Accepts two expressions. `every N` fires at multiples of N ms. `each N` does the same, but is only valid in the
 * dialect of the first release.
 */
export const everyPlanner: Planner = (cron, _zone, dialect) => {
  const [, word, number] = /^(every|each) (\d+)$/.exec(cron) ?? [];
  const every = Number(number);
  if (!(every > 0) || (word === 'each' && dialect !== taskd.CronDialect.CRON_DIALECT_FORMAT_1))
    throw new TaskdError(ErrorCode.INVALID, `${cron} is no cron expression`);
  return { next: (afterMs) => (Math.floor(afterMs / every) + 1) * every };
};

export function stored(record: NewRecord, offset: number): StoredRecord {
  return {
    offset,
    key: record.key,
    value: record.value,
    headers: record.headers ?? [],
    timestampDelta: 0,
    type: record.type ?? 0,
    deliverAtMs: 0,
    targetTopicId: 0,
    targetPartition: 0,
    origin: 0,
  };
}

export const sortedSet = (scan: Sliced<NumberList>): number[] => [...atOnce(atOnce(scan).takeSortedSet())];

export const encode = {
  submit: (fields: taskd.IRunSubmit): NewRecord => ({
    type: RecordType.RUN_SUBMIT,
    value: taskd.RunSubmit.encode({ appId, processor: 'p', ...fields }).finish(),
  }),
  put: (fields: taskd.IJobPut): NewRecord => ({
    type: RecordType.JOB_PUT,
    value: taskd.JobPut.encode({ appId, name: 'j', processor: 'p', ...fields }).finish(),
  }),
  pause: (name = 'j'): NewRecord => ({
    type: RecordType.JOB_PAUSE,
    value: taskd.JobPause.encode({ appId, name }).finish(),
  }),
  resume: (name = 'j'): NewRecord => ({
    type: RecordType.JOB_RESUME,
    value: taskd.JobResume.encode({ appId, name }).finish(),
  }),
  run: (fields: taskd.IJobRun = {}): NewRecord => ({
    type: RecordType.JOB_RUN,
    value: taskd.JobRun.encode({ appId, name: 'j', ...fields }).finish(),
  }),
  remove: (name = 'j'): NewRecord => ({
    type: RecordType.JOB_DELETE,
    value: taskd.JobDelete.encode({ appId, name }).finish(),
  }),
  pauseApp: (fields: taskd.IAppPause): NewRecord => ({
    type: RecordType.APP_PAUSE,
    value: taskd.AppPause.encode({ appId, pause: true, ...fields }).finish(),
  }),
  pauseWorker: (workerId: string, pause = true): NewRecord => ({
    type: RecordType.WORKER_PAUSE,
    value: taskd.WorkerPause.encode({ appId, workerId, pause }).finish(),
  }),
  cancel: (run: number): NewRecord => ({
    type: RecordType.RUN_CANCEL,
    value: taskd.RunCancel.encode({ run }).finish(),
  }),
  replay: (run: number): NewRecord => ({
    type: RecordType.RUN_REPLAY,
    value: taskd.RunReplay.encode({ run }).finish(),
  }),
  purge: (run: number): NewRecord => ({
    type: RecordType.RUN_DISCARD,
    value: taskd.RunDiscard.encode({ run }).finish(),
  }),
  report: (fields: taskd.IRunReport): NewRecord => ({
    type: RecordType.RUN_REPORT,
    value: taskd.RunReport.encode(fields).finish(),
  }),
  alive: (workerId: string, incarnation: number, running: number[]): NewRecord => ({
    type: RecordType.WORKER_ALIVE,
    value: taskd.WorkerAlive.encode({ workerId, incarnation, running }).finish(),
  }),
};

/** Fails every test in which a conflict quotes a value that an erasure would leave behind. */
function checkQuote(verdict: Verdict | undefined): void {
  if (verdict?.code !== ErrorCode.CONFLICT) return;
  const { message, quote = '' } = verdict;
  const rest = message.replace(quote, '').replace(/"taskctl [^"]*"/g, '');
  if (rest.includes('"')) throw new Error(`this conflict must set Verdict.quote: ${message}`);
}

export interface WorkerFields extends Partial<SessionInfo> {
  /** The test itself announces the worker's starts. Otherwise the worker starts each dispatch at once. */
  readonly startsByHand?: boolean;
}

/** A core with a clock that the test controls, and with a log that commits records immediately. */
export class Harness {
  readonly core: ShardCore;
  readonly log: CommittedBatch[] = [];
  readonly effects: Effect[] = [];
  nowMs = 1_000_000;
  /** How far the wall clock is ahead of `nowMs`, which is monotonic. */
  aheadMs = 0;
  nextOffset = 1;
  #nonce = 0;
  #sessions = 0;
  /** The sessions whose workers start each dispatch at once. */
  readonly #eager = new Set<number>();

  constructor(options: Partial<ShardCoreOptions> = {}) {
    this.core = new ShardCore(this.nowMs, { planner: everyPlanner, ...options });
  }

  get wallMs(): number {
    return this.nowMs + this.aheadMs;
  }

  /** Commits records and replays them. Returns the offset of the first record. */
  append(records: readonly NewRecord[], batchClass: BatchClass): number {
    const baseOffset = this.nextOffset;
    if (records.length === 0) return baseOffset;
    this.nextOffset += records.length;
    const batch: CommittedBatch = {
      baseOffset,
      appendTimestampMs: this.wallMs,
      batchClass,
      records: records.map((record, i) => stored(record, baseOffset + i)),
    };
    this.log.push(batch);
    this.core.replay(batch, this.nowMs);
    this.drain();
    for (let offset = baseOffset; offset < this.nextOffset; offset++) checkQuote(this.core.views.verdict(offset));
    return baseOffset;
  }

  client(record: NewRecord): number {
    const offset = this.append([record], BatchClass.CLIENT);
    this.settle();
    return offset;
  }

  acquire(owner = 'me', rules: number = replayRulesNewest): void {
    this.#nonce++;
    this.append([this.core.acquire(owner, 'host', 1, Uint8Array.of(this.#nonce), rules)], BatchClass.OWNER);
  }

  /** Decides and appends until there are no more decisions. */
  settle(): void {
    for (let i = 0; i < 1_000; i++) {
      const records = this.core.decide(this.wallMs, this.nowMs);
      this.drain();
      if (records.length === 0 && this.core.nextWakeMs(this.wallMs, this.nowMs) !== 0) return;
      this.append(records, BatchClass.OWNER);
    }
    throw new Error('never settles');
  }

  /** Moves the clock forward in steps. In each step, the sessions in `pinging` send a ping, which is answered. */
  pass(ms: number, pinging: readonly number[] = []): void {
    const end = this.nowMs + ms;
    while (this.nowMs < end) {
      const wake = this.core.nextWakeMs(this.wallMs, this.nowMs) ?? end;
      this.nowMs = Math.min(end, this.nowMs + Math.max(1, Math.min(wake, 1_000)));
      for (const sessionId of pinging) this.core.ping(sessionId, this.nowMs, this.nowMs);
      this.look();
    }
  }

  look(): void {
    this.core.caughtUp(this.nextOffset, this.nowMs, this.nowMs);
    this.drain();
    this.settle();
  }

  drain(): void {
    const from = this.effects.length;
    this.core.drain((effect) => this.effects.push(effect));
    for (const effect of this.effects.slice(from)) {
      if (effect.kind !== 'dispatch' || !this.#eager.has(effect.sessionId)) continue;
      if (effect.guarded) this.core.begin(effect.sessionId, [effect.run], [effect.token], []);
      this.core.started(effect.sessionId, [effect.number]);
    }
  }

  /** Attaches a worker that is ready for leases. Returns the id of its session. */
  worker(workerId = 'w', { startsByHand, ...fields }: WorkerFields = {}, running: readonly number[] = []): number {
    const sessionId = ++this.#sessions;
    if (!startsByHand) this.#eager.add(sessionId);
    const session = {
      sessionId,
      appId,
      workerId,
      incarnation: 1,
      processors: ['p'],
      capacity: 4,
      weight: 100,
      ...fields,
    };
    this.core.attach(session);
    this.core.claim(
      sessionId,
      { incarnation: session.incarnation, running, unreported: [], acknowledgedOffset: undefined },
      this.nowMs,
    );
    this.core.ping(sessionId, this.nowMs, this.nowMs);
    this.look();
    return sessionId;
  }

  report(sessionId: number, fields: taskd.IRunReport): void {
    this.append(this.core.report(sessionId, [fields]), BatchClass.OWNER);
    this.settle();
  }

  /** Removes and returns the effects of one kind. */
  take<K extends Effect['kind']>(kind: K): Extract<Effect, { kind: K }>[] {
    const found = this.effects.filter((effect) => effect.kind === kind) as Extract<Effect, { kind: K }>[];
    for (const effect of found) this.effects.splice(this.effects.indexOf(effect), 1);
    return found;
  }

  dispatch(): DispatchEffect {
    const [dispatch, ...more] = this.take('dispatch');
    if (dispatch === undefined || more.length > 0) throw new Error(`${more.length + 1} dispatches`);
    return dispatch;
  }

  state(run: number): taskd.RunState | undefined {
    return this.core.views.run(run)?.state;
  }

  /** Returns a new core that has replayed the same log from its start. */
  replica(options: Partial<ShardCoreOptions> = {}): ShardCore {
    const core = new ShardCore(this.nowMs, { planner: everyPlanner, ...options });
    for (const batch of this.log) core.replay(batch, this.nowMs);
    return core;
  }
}

/** The offsets of the records with the app's payloads. */
export function payloadsOf(views: ShardCore['views']): number[] {
  const freeze = new Freeze();
  const { offsets, whileStill, afterwards } = views.payloadScan(appId, 0, freeze);
  for (const work of [whileStill, afterwards]) atOnce(work);
  freeze.end();
  return [...atOnce(offsets.takeSortedSet())];
}
