/**
 * Rebuilds the state of a shard from a log with gaps, for `taskctl log repair`.
 *
 * 1. Load the newest checkpoint that has all its pieces. Gaps below it cost no state.
 * 2. Replay the records after it, with bridges.ts for those that depend on lost ones.
 * 3. End the runs that have ended according to the history, which is a second witness in another log.
 *    Move the jobs past the fires of these runs: see lost-fires.ts.
 *    Repeat the erasures that the history has, and whose records are lost.
 * 4. Return a new log that begins above all old offsets: Carry records, and then the state as a checkpoint, twice.
 *
 * Schedulers load that log like any trimmed one. Those that are running find their position trimmed, and drop what they
 * have replayed from the lost records. So all agree, and the guesses made here are no part of the replay rules.
 */
import { ByteQueue } from '../../../base/byte-queue.js';
import { ErrorCode } from '../../../base/errors.js';
import { recordBytesMax } from '../../../base/limits.js';
import { lastAtMost } from '../../../base/number-list.js';
import { atOnce } from '../../../base/sliced.js';
import { erasedRunsMax } from '../../../model/erasure.js';
import { formatRunId } from '../../../model/run-id.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import {
  type DamagedLog,
  isLost,
  type Loss,
  type LostRange,
  type NewBatch,
  type NewLog,
} from '../../../storage/state-machine/damaged-log.js';
import { Checkpoints } from '../core/checkpoints/checkpoints.js';
import { noBytes, tryDecode } from '../core/formats/hot-records.js';
import { packNumbers, unpackNumbers } from '../core/formats/packed-numbers.js';
import { inParts } from '../core/formats/section.js';
import { Replayer } from '../core/replay/replayer.js';
import { deadLettersMax } from '../core/tables/ended/dead-letters.js';
import { endedRunsMaxDefault } from '../core/tables/ended/ended-runs.js';
import { carryOf, copiesIn } from '../core/tables/log/log-space.js';
import { putIn } from '../core/tables/runs/arguments-cache.js';
import { Trait } from '../core/tables/runs/run-table.js';
import { ShardState } from '../core/tables/shard-state.js';
import { cleanerPace } from '../shard/cleaner.js';
import { copyBytesMax } from '../shard/log-rewrite.js';
import { Bridges, type JobName, recordAt } from './bridges.js';
import { dropUnreadable, sleepsThrough } from './damaged-journals.js';
import { LostFires, type PastRun } from './lost-fires.js';

const { HistoryRecordType, RecordType, RunState } = taskd;

const effects = {
  lostJob: 'is lost: put it again',
  outdatedJob: 'has lost a change, and may have an earlier definition: put it again',
  recoveredJob: 'was recovered from a copy that may be outdated or deleted, and is paused: check it, then resume it',
  unsureJob: 'may have fired in the lost records, and fires again for the same time or input, even with one attempt',
  lostBudget: 'is lost: put it again. Until then, the runs that use it wait',
  unlistedJobs:
    'that were put or changed at these times may be lost or outdated, even if this list does not name them. Put them ' +
    'again, for example with taskctl jobs put --file',
  // A scheduler in another process can still add the run to the history, once the broker is back.
  lostRun: 'is lost, and may not have run: submit it again, unless taskctl runs get finds it once the cluster is back',
  historyRun: 'has ended, and is left only in the history',
  unsureRun: 'may have run or ended already, and runs again',
  singleRun: 'may have started already and has only one attempt, so it is a dead letter: replay it if you need it',
  overtakenRun:
    'has ended, because later runs of its key have started, but its outcome is lost. It is a dead letter, so that it ' +
    'does not run out of order: replay it if you need it',
  unsureSteps:
    'may have lost steps or signals of that time. Lost steps run again, with the same idempotency keys: check its steps, ' +
    'and send lost signals again',
  lostSteps:
    'has lost stored steps or signals, so it is a dead letter. A replay does those steps again, with the same ' +
    'idempotency keys: check its steps first',
  lostArguments: 'has lost its arguments; if it has not ended, it fails when it is due',
  lostResult: 'has ended, but has lost its result or error',
  lostRecords:
    'are lost. So are the runs with these ids, unless the history has them. Other changes of that time may be undone ' +
    'without being listed',
};

const singleProblem = 'a repair of the log could not tell whether this run had started, and it has only one attempt';

const overtakenProblem = 'the outcome of this run was lost to damage on disk, and later runs of its key have started';

const stepsProblem = 'stored steps or signals of this run were lost to damage on disk';

const resultProblem = 'its result or error was lost to damage on disk';

interface Ending extends PastRun, Pick<taskd.RunView, 'state' | 'app' | 'job' | 'attempt'> {
  readonly cause: number;
}

export class ShardSalvage {
  readonly #shard: number;
  readonly #log: DamagedLog;
  readonly #history: DamagedLog | undefined;
  readonly #state: ShardState;
  readonly #replayer: Replayer;
  readonly #checkpoints: Checkpoints;
  readonly #bridges: Bridges;
  /** What the history says about runs that ended in or after the first gap, in the order of their ends. */
  readonly #endings = new Map<number, Ending>();
  /** The history has every run that ended below this offset and after the first gap began. */
  #historyEnd = 0;
  /** What the history has of this shard's erasures from the first gap on. */
  readonly #erasures: taskd.Erasure[] = [];
  /** Runs that may have started or ended in a gap. */
  readonly #unsure = new Set<number>();
  /** Runs that may have got entries in a gap. */
  readonly #exposed = new Set<number>();
  /** Runs whose journal is or may be incomplete, and the effect on each. */
  readonly #damagedJournals = new Map<number, string>();
  readonly #lostPayloads: [run: number, effect: string][] = [];
  readonly #singles: number[] = [];
  readonly #overtaken: number[] = [];
  readonly #recoveredJobs: JobName[] = [];
  readonly #unsureJobs: JobName[] = [];
  /** The times between which each passed gap was written. */
  readonly #times: { readonly fromMs: number; readonly untilMs: number }[] = [];
  /** Records for offsets that the log no longer has at their place: copies from Carry records, and made-up ones. */
  readonly #copies = new Map<number, StoredRecord>();
  /** The next offset that was never used. */
  #free: number;

  private constructor(shard: number, log: DamagedLog, history: DamagedLog | undefined, nowMs: number, rules: number) {
    this.#shard = shard;
    this.#log = log;
    this.#history = history;
    this.#free = log.end;
    this.#state = new ShardState(nowMs, endedRunsMaxDefault, deadLettersMax, recordBytesMax);
    this.#replayer = new Replayer(this.#state);
    this.#checkpoints = new Checkpoints(this.#state, this.#replayer.runs.waiting);
    this.#bridges = new Bridges(this.#state, this.#replayer, rules);
  }

  /**
   * Steps 1 to 3, without the jobs' fires. `history` is the log of taskd.history, if there is one. `rules` are the
   * replay rules of the folder, which apply if the shard's first Acquire is lost.
   */
  static async of(
    shard: number,
    log: DamagedLog,
    history: DamagedLog | undefined,
    nowMs: number,
    rules: number,
  ): Promise<ShardSalvage> {
    const salvage = new ShardSalvage(shard, log, history, nowMs, rules);
    await salvage.#replay(nowMs);
    return salvage;
  }

  get rules(): number {
    return this.#state.rules;
  }

  /** The apps that the state has. Their names are known if the history has one of their runs, and otherwise empty. */
  async apps(): Promise<{ appId: number; name: string; hasJobs: boolean }[]> {
    const { runs, queues, jobs } = this.#state;
    const names = new Map<number, string>();
    for await (const { run } of this.#endedRuns()) {
      const row = runs.find(run!.run!);
      if (row !== 0 && run!.app) names.set(queues.of(row).app.id, run!.app);
    }
    const used = [...queues.apps.values()].filter(({ isDeleted }) => !isDeleted);
    return used.map(({ id }) => ({ appId: id, name: names.get(id) ?? '', hasJobs: jobs.ofApp(id).length > 0 }));
  }

  /** The rest of step 3. The history knows apps only by name. Call it once, and before `inputsFrom`. */
  passLostFires(appName: (appId: number) => string): void {
    const untilMs = this.#times.at(-1)?.untilMs;
    if (untilMs === undefined) return;
    const fires = new LostFires(this.#state);
    const inForce = [...this.#state.jobs.all()].filter(({ isInForce }) => isInForce);
    const byName = new Map(inForce.map((job) => [`${appName(job.appId)}\n${job.name}`, job]));
    for (const [id, ending] of this.#endings) {
      const job = byName.get(`${ending.app}\n${ending.job}`);
      // An older run belongs to a deleted job of the same name.
      if (job !== undefined && id > job.generation) fires.pass(job, ending);
    }
    for (const job of inForce) if (fires.mayRepeat(job, untilMs)) this.#unsureJobs.push(job);
  }

  /** The end of step 3. Call it once, after `passLostFires`. Otherwise the repair would bring erased values back. */
  repeatLostErasures(appName: (appId: number) => string): void {
    const { runs, queues, appendMs } = this.#state;
    const idsByName = new Map(Array.from(queues.apps.keys(), (appId) => [appName(appId), appId]));
    const apply = (type: number, encoded: { finish(): Uint8Array }): void => {
      const record = recordAt(this.#free++, type, encoded.finish());
      const batch = { baseOffset: record.offset, appendTimestampMs: appendMs, batchClass: BatchClass.CLIENT };
      this.#replayer.apply(record, { ...batch, records: [record] });
    };
    for (const { app, cause, isWholeApp, retention, runs: named } of this.#erasures) {
      const appId = idsByName.get(app);
      // If the end of a run is lost, replay refuses the erasure that followed it.
      const isMissing = isLost(this.#log, cause) || this.#state.verdicts.get(cause)?.accepted === false;
      if (appId === undefined || !isMissing) continue;
      const isLatest = !this.#erasures.some((each) => each.app === app && each.retention != null && each.cause > cause);
      if (retention != null && isLatest)
        apply(RecordType.APP_RETENTION, taskd.AppRetention.encode({ appId, retention }));
      const ids = [...named];
      if (isWholeApp) {
        atOnce(
          runs.eachRow((row) => {
            if (queues.of(row).app.id === appId && runs.id.get(row) < cause) ids.push(runs.id.get(row));
          }),
        );
      }
      for (const part of inParts(ids, erasedRunsMax))
        apply(RecordType.RUN_ERASE, taskd.RunErase.encode({ appId, runs: part, force: true }));
    }
  }

  /** The offsets of results in the log of `shard` that this shard's jobs and runs use as inputs. */
  inputsFrom(shard: number): number[] {
    return this.#checkpoints.inputsFrom(shard);
  }

  /** Step 4. `inputs` are the results in this log that any shard needs. Call it once, and before `losses`. */
  async newLog(inputs: readonly number[]): Promise<NewLog> {
    const needed = this.#checkpoints.needed(inputs);
    await this.#findCopies(needed);
    // The start is above the position of every running scheduler.
    const start = this.#free + 1;
    return { start, batches: this.#batches(start, needed) };
  }

  losses(appName: (appId: number) => string): Loss[] {
    const { runs, jobs } = this.#state;
    const bridges = this.#bridges;
    const losses: Loss[] = [];
    const job = ({ appId, name }: JobName, effect: string): number =>
      losses.push({ kind: 'job', name: `${appName(appId)}/${name}`, effect });
    const run = (id: number, effect: string): number =>
      losses.push({ kind: 'run', name: formatRunId(this.#shard, id), effect });
    for (const each of bridges.lostJobs) if (!jobs.find(each.appId, each.name)?.isInForce) job(each, effects.lostJob);
    for (const [generation, fired] of bridges.namelessJobs) {
      const view = fired.map((id) => this.#endings.get(id)).find((each) => each != null);
      const name = view == null ? `created by record ${this.#shard}:${generation}` : `${view.app}/${view.job}`;
      const isBack = [...jobs.all()].some((each) => each.isInForce && `${appName(each.appId)}/${each.name}` === name);
      if (!isBack) losses.push({ kind: 'job', name, effect: effects.lostJob });
      for (const id of fired) bridges.lostRuns.add(id);
    }
    for (const each of bridges.outdatedJobs.keys()) if (each.isInForce) job(each, effects.outdatedJob);
    for (const name of this.#lostBudgets(appName)) losses.push({ kind: 'budget', name, effect: effects.lostBudget });
    for (const each of this.#recoveredJobs) job(each, effects.recoveredJob);
    for (const each of this.#unsureJobs) job(each, effects.unsureJob);
    for (const id of this.#endings.keys()) if (isLost(bridges, id) && runs.find(id) === 0) bridges.lostRuns.add(id);
    for (const id of bridges.lostRuns) run(id, this.#endings.has(id) ? effects.historyRun : effects.lostRun);
    for (const id of this.#unsure) if (!this.#damagedJournals.has(id)) run(id, effects.unsureRun);
    for (const [id, effect] of this.#damagedJournals) run(id, effect);
    for (const id of this.#overtaken) run(id, effects.overtakenRun);
    for (const id of this.#singles) run(id, effects.singleRun);
    for (const [id, effect] of this.#lostPayloads) run(id, effect);
    bridges.gaps.forEach(({ from, to, isEnd }, i) => {
      const name = `${formatRunId(this.#shard, from)} to ${isEnd ? 'the end' : formatRunId(this.#shard, to - 1)}`;
      losses.push({ kind: 'jobs', name: `shard ${this.#shard}`, effect: effects.unlistedJobs, ...this.#times[i]! });
      losses.push({ kind: 'records', name, effect: effects.lostRecords, ...this.#times[i]! });
    });
    return losses;
  }

  /** The names of the budgets that jobs or unfinished runs use, but that the state lacks. */
  #lostBudgets(appName: (appId: number) => string): Set<string> {
    const { runs, queues, jobs } = this.#state;
    const lost = new Set<string>();
    const check = (appId: number, policy: taskd.RunPolicy.$Properties | null | undefined): void => {
      for (const { name } of policy?.uses ?? []) {
        if (!queues.app(appId).budgets.has(name!)) lost.add(`${appName(appId)}/${name}`);
      }
    };
    for (const job of jobs.all()) if (job.isInForce) check(job.appId, job.put!.policy);
    atOnce(
      runs.eachRow((row) => {
        if (runs.isLive(row)) check(queues.of(row).app.id, runs.policyOf(row));
      }),
    );
    return lost;
  }

  async #replay(nowMs: number): Promise<void> {
    const state = this.#state;
    const { start } = this.#log;
    const lacksStart = !(await this.#loadCheckpoint()) && start > 0;
    const from = state.nextOffset;
    const gaps = [...(lacksStart ? [{ from: 0, to: start }] : []), ...this.#log.gaps].flatMap((gap) =>
      gap.to > from ? [{ ...gap, from: Math.max(from, gap.from) }] : [],
    );
    if (gaps.length > 0) await this.#readHistory(gaps[0]!.from);
    if (lacksStart) await this.#recoverJobs();
    for await (const batch of this.#log.batches()) {
      if (batch.baseOffset < from) continue;
      while (gaps.length > 0 && gaps[0]!.to <= batch.baseOffset) this.#pass(gaps.shift()!, batch.appendTimestampMs);
      state.logClock.batchRead(batch.appendTimestampMs, 0);
      for (const record of batch.records) this.#bridges.replay(record, batch);
    }
    for (const gap of gaps) this.#pass(gap, Math.max(nowMs, state.appendMs));
    this.#endAsInHistory(Number.POSITIVE_INFINITY);
    this.#settleOvertaken();
    this.#settleUnsure();
    this.#settleExposed();
    if (state.hasPolicies) for (const job of this.#bridges.outdatedJobs.keys()) if (!job.paused) state.jobs.replan(job);
  }

  /** Returns false if no checkpoint is complete. */
  async #loadCheckpoint(): Promise<boolean> {
    let newest: taskd.Checkpoint | undefined;
    for await (const { type, value = noBytes } of this.#ownersRecords()) {
      const checkpoint = type === RecordType.CHECKPOINT ? tryDecode(taskd.Checkpoint, value) : undefined;
      if (checkpoint === undefined || checkpoint.asOf < Math.max(this.#log.start, newest?.asOf ?? 0)) continue;
      if (checkpoint.pieces.every((offset) => this.#isInPlace(offset))) newest = checkpoint;
    }
    if (newest === undefined) return false;
    const offsets = new Set(newest.pieces);
    const pieces: Uint8Array[] = [];
    for await (const { offset, value } of this.#ownersRecords()) if (offsets.has(offset)) pieces.push(value!);
    this.#checkpoints.load(pieces, 0);
    return true;
  }

  /** Without a checkpoint, only the Carry records have the jobs that are older than the log's start. */
  async #recoverJobs(): Promise<void> {
    const puts = new Map<string, { offset: number; put: taskd.JobPut }>();
    for await (const record of this.#carried()) {
      const { offset } = record;
      const put = putIn(record);
      const key = `${put?.appId}/${put?.name}`;
      if (put !== undefined && offset > (puts.get(key)?.offset ?? -1)) puts.set(key, { offset, put });
    }
    const { jobs } = this.#state;
    for (const { offset, put } of puts.values()) {
      Object.assign(put, { paused: true, expectedVersion: null, isPausedCopied: false });
      jobs.propose(jobs.ensure(put.appId, put.name), { offset, kind: 'put', put });
      this.#recoveredJobs.push(put);
    }
  }

  async #readHistory(from: number): Promise<void> {
    let isFromStart = this.#history?.start === 0;
    for await (const ended of this.#endedRuns()) {
      if (ended.cause < from) isFromStart = true;
      else {
        if (isFromStart && this.#history!.gaps.length === 0) this.#historyEnd = Math.max(this.#historyEnd, ended.cause);
        // Keep no payloads: the history is large.
        const { run, state, app, job, attempt, endedMs, links, replayOf } = ended.run as taskd.RunView;
        const isFire = isLost(this.#log, run) && links?.parent == null && replayOf == null;
        const lostFireMs = isFire ? (links?.fireMs ?? undefined) : undefined;
        const inputs = (links?.inputs ?? []) as taskd.Input[];
        this.#endings.set(run, { cause: ended.cause, state, app, job, attempt, endedMs, lostFireMs, inputs });
      }
    }
    for await (const erasure of this.#inHistory(HistoryRecordType.HISTORY_ERASURE, taskd.Erasure)) {
      if (erasure.shard === this.#shard && erasure.cause >= from) this.#erasures.push(erasure);
    }
  }

  /** `untilMs` is the append time of the first record after the gap. */
  #pass(gap: LostRange, untilMs: number): void {
    const { runs, journals, appendMs } = this.#state;
    this.#times.push({ fromMs: appendMs, untilMs });
    this.#state.appendMs ||= untilMs;
    for (const id of this.#bridges.leasedRuns) this.#unsure.delete(id);
    this.#bridges.pass(gap);
    this.#endAsInHistory(gap.to);
    atOnce(
      runs.eachRow((row) => {
        if (!runs.isLive(row) || runs.due.get(row) > untilMs || sleepsThrough(journals.of(row), untilMs)) return;
        this.#exposed.add(runs.id.get(row));
        if (this.#historyEnd < gap.to) this.#unsure.add(runs.id.get(row));
      }),
    );
  }

  /** Ends the unfinished runs that, according to the history, a record below the offset `end` has ended. */
  #endAsInHistory(end: number): void {
    const { runs } = this.#state;
    for (const [id, { cause, state, attempt, endedMs }] of this.#endings) {
      const row = cause < end ? runs.find(id) : 0;
      if (row === 0 || !runs.isLive(row)) continue;
      runs.attempts.set(row, attempt);
      this.#replayer.runs.force(row, state, cause, endedMs);
    }
  }

  #settleOvertaken(): void {
    const { runs } = this.#state;
    for (const id of this.#bridges.overtakenRuns) {
      const row = runs.find(id);
      if (row === 0 || !runs.isLive(row)) continue;
      this.#makeDead(row, overtakenProblem);
      this.#overtaken.push(id);
    }
  }

  /** A run with a single attempt must not start a second time. If it is leased, the lease's end sees to that. */
  #settleUnsure(): void {
    const { runs, specs } = this.#state;
    for (const id of this.#unsure) {
      const row = runs.find(id);
      const isUnsure = row !== 0 && runs.isLive(row) && !this.#bridges.leasedRuns.has(id);
      const isSingle = isUnsure && runs.isWaiting(row) && specs.at(runs.spec.get(row)).attemptsMax === 1;
      if (isUnsure && (!isSingle || runs.hasTrait(row, Trait.PARENT))) continue;
      this.#unsure.delete(id);
      if (!isUnsure) continue;
      this.#makeDead(row, singleProblem);
      this.#singles.push(id);
    }
  }

  /** Lists the runs with steps that were unfinished at a gap. Their leases end, because a worker may know other entries. */
  #settleExposed(): void {
    const { runs, specs, journals, appendMs } = this.#state;
    for (const id of this.#exposed) {
      const row = runs.find(id);
      if (row === 0 || journals.of(row) === undefined || !(runs.isLive(row) || runs.isDeadLetter(row))) continue;
      this.#damagedJournals.set(id, effects.unsureSteps);
      if (!runs.isLeased(row) || this.#state.detached.has(row)) continue;
      if (specs.at(runs.spec.get(row)).attemptsMax > 1)
        this.#replayer.runs.attempts.takeBack(row, runs.lease.get(row), appendMs);
      else {
        this.#makeDead(row, singleProblem);
        this.#singles.push(id);
      }
    }
  }

  /** An unfinished run whose entries can't all be read becomes a dead letter, so that no step is repeated unasked. */
  #settleUnreadable(isGone: (offset: number) => boolean): void {
    const { runs, journals, calls } = this.#state;
    const settle = (row: number): void => {
      const offsets: number[] = [];
      journals.addRecords(row, offsets);
      if (!offsets.some(isGone)) return;
      const journal = journals.ensure(row);
      const { late, defaults } = journal;
      if (defaults?.artifact !== undefined && isGone(defaults.artifact.at)) journal.defaults = undefined;
      // The run can go on without the text of its late failure.
      if (late?.errorAt !== undefined && isGone(late.errorAt)) {
        journal.late = { ...late, errorAt: undefined };
        settle(row);
        return;
      }
      if (runs.isLive(row)) this.#makeDead(row, stepsProblem);
      if (runs.isDeadLetter(row)) this.#damagedJournals.set(journal.run, effects.lostSteps);
      for (const id of journal.waits?.keys() ?? []) if (isGone(id)) calls.removeCall(id);
      dropUnreadable(journal, isGone);
    };
    atOnce(runs.eachRow(settle));
  }

  #makeDead(row: number, message: string): void {
    const { runs, appendMs } = this.#state;
    const cause = this.#free++;
    const refusal = taskd.RunRefused.encode({ run: runs.id.get(row), code: ErrorCode.DATA_LOSS, message }).finish();
    this.#copies.set(cause, recordAt(cause, RecordType.RUN_REFUSED, refusal));
    this.#replayer.runs.force(row, RunState.DEAD, cause, appendMs);
  }

  async #findCopies(needed: Float64Array): Promise<void> {
    for await (const copy of this.#carried()) {
      if (!this.#isInPlace(copy.offset) && has(needed, copy.offset)) this.#copies.set(copy.offset, copy);
    }
    for (const job of this.#state.jobs.all()) {
      const { isInForce, version, appId, name } = job;
      if (!isInForce || this.#isInPlace(version) || this.#copies.has(version)) continue;
      const put = taskd.JobPut.encode({ ...job.wholePut, appId, name }).finish();
      this.#copies.set(version, recordAt(version, RecordType.JOB_PUT, put));
    }
    await this.#restorePayloads();
  }

  /** Takes lost arguments and results from the history, unless it has cut them, and notes those that stay lost. */
  async #restorePayloads(): Promise<void> {
    const { runs } = this.#state;
    const isGone = (offset: number): boolean => offset >= 0 && !this.#isInPlace(offset) && !this.#copies.has(offset);
    const lacksArguments = (row: number): boolean => runs.arguments.get(row) !== 0 && isGone(runs.argumentsAt(row));
    const lacksResult = (row: number): boolean =>
      !runs.isLive(row) && !runs.isErased(row) && isGone(runs.cause.get(row));
    const put = (offset: number, type: number, encoded: { finish(): Uint8Array }): unknown =>
      this.#copies.set(offset, recordAt(offset, type, encoded.finish()));
    for await (const { run, argumentsBytes, resultBytes } of this.#endedRuns()) {
      const { run: id, arguments: given, argumentsArtifact, result, resultArtifact, error } = run as taskd.RunView;
      const row = runs.find(id);
      if (row !== 0 && argumentsBytes === 0 && lacksArguments(row)) {
        put(
          runs.argumentsAt(row),
          RecordType.RUN_SUBMIT,
          taskd.RunSubmit.encode({ arguments: given, argumentsArtifact }),
        );
      }
      if (row !== 0 && resultBytes === 0 && lacksResult(row)) {
        // The caller of a child reads the outcome.
        const outcome = runs.state.get(row) === RunState.SUCCEEDED ? taskd.Outcome.OUTCOME_SUCCEEDED : null;
        const report = taskd.RunReport.encode({ run: id, outcome, result, resultArtifact, error });
        put(runs.cause.get(row), RecordType.RUN_REPORT, report);
      }
    }
    // Before a lost result is replaced by an error, which a parent would take for its child's outcome. A RunSubmit from
    // the history has the arguments of a child, but not the call that created it.
    this.#settleUnreadable((offset) => isGone(offset) || this.#copies.get(offset)?.type === RecordType.RUN_SUBMIT);
    atOnce(
      runs.eachRow((row) => {
        if (lacksArguments(row)) this.#lostPayloads.push([runs.id.get(row), effects.lostArguments]);
        if (!lacksResult(row)) return;
        this.#lostPayloads.push([runs.id.get(row), effects.lostResult]);
        put(runs.cause.get(row), RecordType.RUN_REPORT, taskd.RunReport.encode({ error: resultProblem }));
      }),
    );
  }

  async *#batches(start: number, needed: Float64Array): AsyncGenerator<NewBatch> {
    const state = this.#state;
    const { pieceBytes } = cleanerPace;
    let offset = start;
    const batch = (type: number, value: Uint8Array): NewBatch => ({
      baseOffset: offset++,
      appendTimestampMs: state.appendMs,
      batchClass: BatchClass.OWNER,
      records: [{ type, value }],
    });
    const carries: [offset: number, first: number][] = [];
    let [carriedRecords, carriedBytes] = [0, 0];
    for await (const copies of inGroups(this.#neededRecords(needed), pieceBytes)) {
      const value = carryOf(start, carries.length, copies);
      carries.push([offset, copies[0]!.offset]);
      carriedRecords += copies.length;
      carriedBytes += value.length;
      yield batch(RecordType.CARRY, value);
    }
    const [carryOffsets, carryFirsts] = [0, 1].map((column) => packNumbers(carries.map((each) => each[column]!)));
    const points = { pointOffsets: packNumbers([start]), pointBytes: packNumbers([0]) };
    const space = { bytes: carriedBytes, base: start, carriedRecords, carriedBytes, ...points };
    state.space.restore(new taskd.SavedLog({ ...space, carryOffsets: carryOffsets!, carryFirsts: carryFirsts! }));
    // A new epoch voids the decisions that a running owner has still in flight.
    state.ownership.epoch = start;
    const asOf = (state.nextOffset = offset);
    const parts = this.#checkpoints.save();
    const { bytes } = new ByteQueue(parts);
    const about = { epoch: start, asOf, bytes, weight: this.#checkpoints.weight, logBytes: carriedBytes };
    for (let copy = 0; copy < 2; copy++) {
      const pieces: number[] = [];
      for (const unwritten = new ByteQueue(parts); unwritten.bytes > 0;) {
        pieces.push(offset);
        yield batch(RecordType.CHECKPOINT_PIECE, unwritten.take(pieceBytes));
      }
      yield batch(RecordType.CHECKPOINT, taskd.Checkpoint.encode({ ...about, pieces }).finish());
    }
  }

  /** Yields the records at these offsets, as far as they are left, in order. */
  async *#neededRecords(needed: Float64Array): AsyncGenerator<StoredRecord> {
    const copies = [...this.#copies.values()].sort((a, b) => b.offset - a.offset);
    for await (const { records } of this.#log.batches()) {
      for (const record of records) {
        while (copies.length > 0 && copies.at(-1)!.offset < record.offset) yield copies.pop()!;
        const { value = noBytes } = record;
        if (has(needed, record.offset)) yield { ...record, value: value.length > copyBytesMax ? noBytes : value };
      }
    }
    yield* copies.reverse();
  }

  #isInPlace(offset: number): boolean {
    return offset >= this.#log.start && offset < this.#log.end && !isLost(this.#log, offset);
  }

  async *#ownersRecords(): AsyncGenerator<StoredRecord> {
    for await (const { batchClass, records } of this.#log.batches())
      if (batchClass === BatchClass.OWNER) yield* records;
  }

  /** Yields the copies in all Carry records. */
  async *#carried(): AsyncGenerator<StoredRecord> {
    for await (const record of this.#ownersRecords()) {
      if (record.type !== RecordType.CARRY) continue;
      const copyAt = copiesIn(record);
      for (const offset of unpackNumbers(taskd.Carry.decode(record.value!).offsets)) yield copyAt(offset)!;
    }
  }

  /** Yields this shard's runs in the history. */
  async *#endedRuns(): AsyncGenerator<taskd.EndedRun> {
    for await (const ended of this.#inHistory(HistoryRecordType.HISTORY_ENDED_RUN, taskd.EndedRun)) {
      if (ended.run?.shard === this.#shard) yield ended;
    }
  }

  async *#inHistory<M>(wanted: number, codec: { decode(value: Uint8Array): M }): AsyncGenerator<M> {
    for await (const { records } of this.#history?.batches() ?? []) {
      for (const { type, value = noBytes } of records) {
        const message = type === wanted ? tryDecode(codec, value) : undefined;
        if (message !== undefined) yield message;
      }
    }
  }
}

const has = (sorted: Float64Array, offset: number): boolean => sorted[lastAtMost(sorted, offset)] === offset;

async function* inGroups(records: AsyncIterable<StoredRecord>, groupBytes: number): AsyncGenerator<StoredRecord[]> {
  let group: StoredRecord[] = [];
  let bytes = 0;
  for await (const record of records) {
    group.push(record);
    bytes += record.value!.length + 1;
    if (bytes < groupBytes) continue;
    yield group;
    group = [];
    bytes = 0;
  }
  if (group.length > 0) yield group;
}
