import { replayRulesNewest } from '../../../../src/model/replay-rules.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { planJob } from '../../../../src/roles/scheduler/core/owner/jobs/job-planner.js';
import { ShardCore } from '../../../../src/roles/scheduler/core/shard-core.js';
import { copiesIn } from '../../../../src/roles/scheduler/core/tables/log/log-space.js';
import { recordAt } from '../../../../src/roles/scheduler/salvage/bridges.js';
import { ShardSalvage } from '../../../../src/roles/scheduler/salvage/shard-salvage.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import type { StoredRecord } from '../../../../src/storage/batch/record.js';
import type { Loss } from '../../../../src/storage/state-machine/damaged-log.js';
import t from '../../../support/tap.js';

const { RecordType, RunState, Outcome, StepKind } = taskd;
const nowMs = Date.UTC(2030, 0, 1);
const hourMs = 3_600_000;
const appId = 1;

/** A shard's log with one record in each batch. */
class Log {
  start = 0;
  records: StoredRecord[] = [];
  epoch = 0;
  /** The runs in the history. */
  ended: taskd.RunView.$Properties[] = [];
  erasures: taskd.Erasure.$Properties[] = [];
  repairMs = nowMs;
  /** What the last repair has said about its gaps. */
  ranges: Loss[] = [];
  #generation = 0;

  get end(): number {
    return this.start + this.records.length;
  }

  add<T>(type: number, codec: { encode(message: T): { finish(): Uint8Array } }, message: T): number {
    return this.start + this.records.push(recordAt(this.end, type, codec.encode(message).finish())) - 1;
  }

  acquire(): number {
    const acquire = { owner: 's', generation: ++this.#generation, rules: replayRulesNewest };
    return (this.epoch = this.add(RecordType.ACQUIRE, taskd.Acquire, acquire));
  }

  submit(attemptsMax = 3): number {
    const submit = { appId, processor: 'p', arguments: Buffer.from('given'), retry: { attemptsMax } };
    return this.add(RecordType.RUN_SUBMIT, taskd.RunSubmit, submit);
  }

  lease(run: number, attempt = 1, epoch = this.epoch): number {
    return this.add(RecordType.RUN_LEASED, taskd.RunLeased, { epoch, run, attempt, workerId: 'w' });
  }

  report(run: number, token: number, outcome = Outcome.OUTCOME_SUCCEEDED): number {
    return this.add(RecordType.RUN_REPORT, taskd.RunReport, { run, token, outcome });
  }

  step(run: number, token: number, sequence: number, step: taskd.Step.$Properties = {}): number {
    const named = { kind: StepKind.STEP_KIND_RESULT, name: `step ${sequence}`, ...step };
    return this.add(RecordType.RUN_STEP, taskd.RunStep, { run, token, sequence, step: named });
  }

  /** Returns the offsets of the JobPut and of its answer. */
  put(name: string, processor = 'p'): [number, number] {
    const version = this.add(RecordType.JOB_PUT, taskd.JobPut, { appId, name, processor, cron: '0 * * * *' });
    return [version, this.plan(name, version, nowMs + hourMs)];
  }

  /** Puts a job without a cron expression, and returns its version. */
  putWith(name: string, jobPolicy: taskd.JobPolicy.$Properties, nextFireMs: number | null): number {
    const version = this.add(RecordType.JOB_PUT, taskd.JobPut, { appId, name, processor: 'p', jobPolicy });
    this.plan(name, version, nextFireMs);
    return version;
  }

  plan(name: string, version: number, nextFireMs: number | null): number {
    return this.add(RecordType.JOB_PLANNED, taskd.JobPlanned, { epoch: this.epoch, appId, name, version, nextFireMs });
  }

  fire(job: number, hour: number, version = job): number {
    const [fireMs, nextFireMs] = [nowMs + hour * hourMs, nowMs + (hour + 1) * hourMs];
    return this.add(RecordType.RUN_SCHEDULED, taskd.RunScheduled, {
      epoch: this.epoch,
      job,
      version,
      fireMs,
      nextFireMs,
    });
  }

  offsetsOf(type: number): number[] {
    return this.records.filter((record) => record.type === type).map(({ offset }) => offset);
  }

  /** Loses the records at these offsets, becomes the repaired log, and returns its state and the named losses. */
  async repair(...lost: number[]): Promise<{ core: ShardCore; losses: string[] }> {
    const left = this.records.filter(({ offset }) => !lost.includes(offset));
    async function* batches() {
      for (const record of left) {
        const batchClass =
          record.type < RecordType.RUN_REPORT || record.type === RecordType.RUN_ERASE
            ? BatchClass.CLIENT
            : BatchClass.OWNER;
        yield { baseOffset: record.offset, appendTimestampMs: nowMs, batchClass, records: [record] };
      }
    }
    const gaps = lost.map((from) => ({ from, to: from + 1, isEnd: from === this.end - 1 }));
    const records = this.ended.map((run, i) => {
      const view = { app: 'app', state: RunState.SUCCEEDED, ...run };
      return recordAt(i, 0, taskd.EndedRun.encode({ run: view, cause: run.run! }).finish());
    });
    for (const erasure of this.erasures) {
      const value = taskd.Erasure.encode({ app: 'app', ...erasure }).finish();
      records.push(recordAt(records.length, taskd.HistoryRecordType.HISTORY_ERASURE, value));
    }
    async function* ended() {
      yield { baseOffset: 0, appendTimestampMs: nowMs, batchClass: BatchClass.OWNER, records };
    }
    const history = { start: 0, end: records.length, gaps: [], batches: ended };
    const salvage = await ShardSalvage.of(
      0,
      { start: this.start, end: this.end, gaps, batches },
      history,
      this.repairMs,
      replayRulesNewest,
    );
    salvage.passLostFires(() => 'app');
    salvage.repeatLostErasures(() => 'app');
    const log = await salvage.newLog([]);
    const all = salvage.losses(() => 'app');
    const named = all.filter(({ untilMs }) => untilMs === undefined);
    this.ranges = all.filter(({ untilMs }) => untilMs !== undefined);
    this.start = log.start;
    this.records = [];
    for await (const { records } of log.batches)
      this.records.push(recordAt(this.end, records[0]!.type!, records[0]!.value!));
    const core = new ShardCore(nowMs, { planner: planJob });
    core.checkpoints.load(this.records.find(({ type }) => type === RecordType.CHECKPOINT_PIECE)!.value!, 0);
    return { core, losses: named.map(({ name, effect }) => `${name} ${effect.split(/[,:;]/)[0]}`) };
  }
}

function begun(): Log {
  const log = new Log();
  log.acquire();
  return log;
}

t.test("a lost Acquire costs nothing, and a deposed owner's decisions stay void", async (t) => {
  const log = begun();
  const lost = log.acquire();
  const [done, waiting] = [log.submit(), log.submit()];
  log.report(done, log.lease(done));
  log.report(waiting, log.lease(waiting, 1, 0));
  log.acquire();
  const later = log.submit();
  log.report(later, log.lease(later));
  const { core, losses } = await log.repair(lost);
  t.same(
    [done, waiting, later].map((run) => core.views.stateOf(run)),
    [RunState.SUCCEEDED, RunState.READY, RunState.SUCCEEDED],
  );
  t.same(losses, []);
  t.ok(log.start > later + 3, 'the new log begins above the position of each reader');
});

t.test('a run ends as it did, although a lease or the report of an earlier attempt is lost', async (t) => {
  const log = begun();
  const [first, second] = [log.submit(), log.submit()];
  const lease = log.lease(first);
  log.report(first, lease);
  const failure = log.report(second, log.lease(second), Outcome.OUTCOME_FAILED);
  log.report(second, log.lease(second, 2));
  const { core, losses } = await log.repair(lease, failure);
  t.match(core.views.run(first), { state: RunState.SUCCEEDED, attempt: 1 });
  t.match(core.views.run(second), { state: RunState.SUCCEEDED, attempt: 2 });
  t.same(losses, []);
});

t.test('a run whose end may be lost is listed, and starts again only if it has several attempts', async (t) => {
  const log = begun();
  const [several, single, gone] = [log.submit(), log.submit(1), log.submit()];
  log.lease(gone);
  const { core, losses } = await log.repair(gone, log.lease(several), log.lease(single));
  t.same(
    [several, single].map((run) => core.views.stateOf(run)),
    [RunState.READY, RunState.DEAD],
  );
  t.match(losses, [
    `0:${gone} is lost`,
    `0:${several} may have run or ended already`,
    `0:${single} may have started already and has only one attempt`,
  ]);
  const carry = log.records[0]!;
  const cause = copiesIn(carry)(core.views.run(single)!.causeAt)!;
  t.match(taskd.RunRefused.decode(cause.value!).message, 'only one attempt');
});

t.test('an ordered run whose end is lost does not run again after the later runs of its key', async (t) => {
  const log = begun();
  const submit = { appId, processor: 'p', policy: { key: 'k', ordered: true } };
  const [first, second, third] = [1, 2, 3].map(() => log.add(RecordType.RUN_SUBMIT, taskd.RunSubmit, submit));
  const end = log.report(first!, log.lease(first!));
  log.report(second!, log.lease(second!));
  const { core, losses } = await log.repair(end);
  t.same(
    [first, second, third].map((run) => core.views.stateOf(run!)),
    [RunState.DEAD, RunState.SUCCEEDED, RunState.READY],
  );
  t.ok(losses.includes(`0:${first} has ended`));
});

t.test('the runs of a lost budget keep their results, or wait for it', async (t) => {
  const log = begun();
  const put = log.add(RecordType.BUDGET_PUT, taskd.BudgetPut, { appId, name: 'api', limits: { concurrency: 1 } });
  const submit = { appId, processor: 'p', policy: { uses: [{ name: 'api', cost: 1 }] } };
  const [done, waiting] = [1, 2].map(() => log.add(RecordType.RUN_SUBMIT, taskd.RunSubmit, submit));
  log.report(done!, log.lease(done!));
  const { core, losses } = await log.repair(put);
  t.equal(core.views.stateOf(done!), RunState.SUCCEEDED);
  t.match(core.views.run(waiting!)!.waitReason, { code: 'budgetMissing' });
  t.same(losses, ['app/api is lost']);
});

t.test('a job keeps firing after its lost answer, fire or change', async (t) => {
  const log = begun();
  const [job, answer] = log.put('hourly');
  const fire = log.fire(job, 1);
  log.fire(job, 2);
  const change = log.put('hourly', 'other');
  log.fire(job, 3, change[0]);
  const { core, losses } = await log.repair(answer, fire, ...change);
  t.match(core.views.job(appId, 'hourly'), { processor: 'p', fires: 2, nextFireMs: nowMs + 4 * hourMs });
  t.match(losses[0], 'app/hourly has lost a change');
});

t.test('a lost fire is not repeated if the history has its run; otherwise its job is listed', async (t) => {
  const log = begun();
  const [known, unknown] = [log.put('known')[0], log.put('unknown')[0]];
  const lost = [log.fire(known, 1), log.fire(known, 2), log.fire(unknown, 1)];
  log.ended = [
    { run: lost[1]!, job: 'known', links: { fireMs: nowMs + 2 * hourMs } },
    { run: lost[0]!, job: 'known', links: { fireMs: nowMs + hourMs } },
    { run: lost[2]!, app: 'other', job: 'unknown', links: { fireMs: nowMs + hourMs } },
  ];
  log.repairMs = nowMs + 2.5 * hourMs;
  const { core, losses } = await log.repair(...lost);
  t.equal(core.views.job(appId, 'known')!.nextFireMs, nowMs + 3 * hourMs);
  t.equal(core.views.job(appId, 'unknown')!.nextFireMs, nowMs + hourMs);
  t.same(
    losses.filter((each) => each.startsWith('app/')),
    ['app/unknown may have fired in the lost records'],
  );
});

t.test('the history also gives the inputs that a job has used, and the end that its interval follows', async (t) => {
  const log = begun();
  const first = log.fire(log.put('first')[0], 1);
  const cause = log.report(first, log.lease(first));
  const after = { after: [{ job: 'first' }] };
  const lost = [
    log.putWith('next', after, null),
    log.putWith('unknown next', after, null),
    log.putWith('idle', { afterEndMs: hourMs }, nowMs),
    log.putWith('unknown idle', { afterEndMs: hourMs }, nowMs),
  ].map((job) => log.fire(job, 0));
  log.ended = [
    { run: lost[0]!, job: 'next', links: { fireMs: nowMs, inputs: [{ of: { job: 'first' }, run: first, cause }] } },
    { run: lost[2]!, job: 'idle', endedMs: nowMs + 1, links: { fireMs: nowMs } },
  ];
  const { core, losses } = await log.repair(...lost);
  t.same(
    losses.filter((each) => each.startsWith('app/')),
    ['app/unknown next may have fired in the lost records', 'app/unknown idle may have fired in the lost records'],
  );
  t.same(core.checkpoints.inputsFrom(0), [cause]);
  t.notOk(core.views.job(appId, 'idle')!.nextFireMs, 'the owner plans it from the end of the run');
});

t.test('each gap warns of unlisted jobs, and one at the end of the log names no last id', async (t) => {
  const log = begun();
  const [inner, , last] = [log.submit(), log.submit(), log.submit()];
  await log.repair(inner, last);
  const jobs = { kind: 'jobs', name: 'shard 0', effect: /may be lost.*taskctl jobs put --file/, untilMs: nowMs };
  t.match(log.ranges, [jobs, { name: `0:${inner} to 0:${inner}` }, jobs, { name: `0:${last} to the end` }]);
});

t.test('a lost pause holds, and a later pause of a lost job creates none', async (t) => {
  const log = begun();
  log.put('kept');
  const lost = log.put('lost');
  const pauses = ['kept', 'lost'].map((name) => {
    const version = log.add(RecordType.JOB_PAUSE, taskd.JobPause, { appId, name });
    log.plan(name, version, null);
    return version;
  });
  const { core, losses } = await log.repair(...lost, pauses[0]!);
  t.match(core.views.jobs(appId, '', 9), [{ name: 'kept', paused: true }]);
  t.same(losses, ['app/lost is lost', 'app/kept has lost a change']);
});

t.test('a damaged checkpoint falls back to the other; without both, the jobs come back paused', async (t) => {
  const log = begun();
  log.put('hourly');
  const run = log.submit();
  await log.repair(log.acquire());
  const second = await log.repair(log.offsetsOf(RecordType.CHECKPOINT_PIECE)[1]!);
  t.match(second.core.views.job(appId, 'hourly'), { paused: false });
  t.equal(second.core.views.stateOf(run), RunState.READY);
  const none = await log.repair(...log.offsetsOf(RecordType.CHECKPOINT_PIECE));
  t.match(none.core.views.job(appId, 'hourly'), { paused: true });
  t.match(none.losses, [/^app.hourly was recovered/]);
});

t.test("a lost carry costs a run's arguments, but no job", async (t) => {
  const log = begun();
  const [version] = log.put('hourly');
  const run = log.submit();
  await log.repair(log.acquire());
  const { losses } = await log.repair(...log.offsetsOf(RecordType.CARRY));
  t.same(losses, [`0:${run} has lost its arguments`]);
  t.equal(taskd.JobPut.decode(copiesIn(log.records[0]!)(version)!.value!).name, 'hourly');
});

t.test('the steps around a gap are kept, and their run is listed, unless it has slept through the gap', async (t) => {
  const log = begun();
  const sleeper = log.submit(1);
  const slept = log.lease(sleeper);
  const sleep = log.step(sleeper, slept, 1, { kind: StepKind.STEP_KIND_SLEEP, delayMs: hourMs });
  const suspension = { run: sleeper, token: slept, outcome: Outcome.OUTCOME_SUSPENDED, knownEntries: 1 };
  log.add(RecordType.RUN_REPORT, taskd.RunReport, suspension);
  const run = log.submit();
  const token = log.lease(run);
  const [first, lost, third] = [1, 2, 3].map((sequence) => log.step(run, token, sequence));
  const { core, losses } = await log.repair(lost!);
  t.same(losses, [`0:${run} may have lost steps or signals of that time. Lost steps run again`]);
  t.same([...core.checkpoints.needed([])], [sleeper, sleep, run, first, third]);
  t.match(core.views.run(sleeper), { state: RunState.SCHEDULED, waitReason: { waits: [{ code: 'sleep' }] } });
  t.equal(core.views.stateOf(run), RunState.READY);
});

t.test('a run whose journal refers to a lost record becomes a dead letter, and keeps its other steps', async (t) => {
  const log = begun();
  const run = log.submit();
  const token = log.lease(run);
  const [lost, kept] = [1, 2].map((sequence) => log.step(run, token, sequence));
  const saved = (await log.repair()).core.checkpoints.save();
  // A checkpoint that has both steps, in a log that has lost the first.
  const again = begun();
  again.step(again.submit(), again.lease(run), 1);
  again.step(run, token, 2);
  const pieces = [again.end];
  again.records.push(recordAt(again.end, RecordType.CHECKPOINT_PIECE, Buffer.concat(saved)));
  again.add(RecordType.CHECKPOINT, taskd.Checkpoint, { asOf: pieces[0]!, pieces });
  const { core, losses } = await again.repair(lost!);
  t.same(losses, [`0:${run} has lost stored steps or signals`]);
  t.equal(core.views.stateOf(run), RunState.DEAD);
  const needed = core.checkpoints.needed([]);
  t.same([needed.includes(lost!), needed.includes(kept!)], [false, true]);
});

t.test('a repair brings no erased run back, also if the record of its erasure is lost', async (t) => {
  const log = begun();
  const [early, late] = [log.submit(), log.submit()];
  const reports = [early, late].map((run) => log.report(run, log.lease(run)));
  log.add(RecordType.RUN_ERASE, taskd.RunErase, { appId, runs: [early] });
  const cause = log.add(RecordType.RUN_ERASE, taskd.RunErase, { appId, runs: [late] });
  const other = log.submit();
  log.ended = [early, late].map((run) => ({ run, arguments: Buffer.from('given'), result: Buffer.from('made') }));
  log.erasures = [{ cause, runs: [late] }];
  const { core, losses } = await log.repair(reports[0]!, cause);
  t.strictSame(
    [early, late, other].map((run) => core.views.run(run)!.isErased),
    [true, true, false],
  );
  t.notMatch(losses.join(), /lost its/);
  t.notOk(log.records.some(({ value }) => Buffer.from(value!).includes('made')));
});

t.test('a repair keeps a flow erased whose end is lost, although replay then refuses its erasure', async (t) => {
  const log = begun();
  const run = log.submit();
  const token = log.lease(run);
  log.step(run, token, 1, { value: Buffer.from('made') });
  const report = log.report(run, token);
  log.erasures = [{ cause: log.add(RecordType.RUN_ERASE, taskd.RunErase, { appId, runs: [run] }), runs: [run] }];
  const { core } = await log.repair(report);
  t.ok(core.views.run(run)!.isErased);
});
