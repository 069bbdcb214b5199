import { ErrorCode } from '../../../../src/base/errors.js';
import { authorHeaders } from '../../../../src/model/audit.js';
import { replayRulesBudgets, replayRulesResumptions } from '../../../../src/model/replay-rules.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { stubOf } from '../../../../src/roles/broker/history/erasures.js';
import { ShardCore, type ShardCoreOptions } from '../../../../src/roles/scheduler/core/shard-core.js';
import { unrelayedMax } from '../../../../src/roles/scheduler/core/tables/ended/erasures.js';
import { bytesOf } from '../../../../src/roles/scheduler/core/tables/log/audit-trail.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../../src/storage/batch/record.js';
import t from '../../../support/tap.js';
import { appId, encode, everyPlanner, Harness, Outcome, RunState } from '../core/harness.js';

const { RecordType, StepKind } = taskd;
const secret = 'SECRET';
const bytes = Buffer.from(secret);
const labels = [{ name: 'tenant', value: secret }];

const record = (type: number, encoded: { finish(): Uint8Array }): NewRecord => ({ type, value: encoded.finish() });
const erase = (runs: number[], app = appId) =>
  record(RecordType.RUN_ERASE, taskd.RunErase.encode({ appId: app, runs, force: true }));
const eraseApp = record(RecordType.APP_DELETE, taskd.AppDelete.encode({ appId, erase: true, force: true }));
const byHand = (each: NewRecord): NewRecord => ({ ...each, headers: authorHeaders({ name: 'ann' }) });
const signal = (run: number) =>
  record(RecordType.RUN_SIGNAL, taskd.RunSignal.encode({ run, name: secret, value: bytes, idempotencyKey: secret }));

class Shard extends Harness {
  readonly session: number;

  constructor(options: Partial<ShardCoreOptions> = {}, rules?: number) {
    super(options);
    this.acquire('me', rules);
    this.session = this.worker('w', { capacity: 100, processors: ['p', 'sum'], takesSteps: true });
  }

  /** Ends the leases that were granted since the last call. */
  finish(fields: taskd.IRunReport = {}): void {
    for (const { run, token } of this.take('dispatch')) {
      this.report(this.session, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED, ...fields });
    }
  }

  fail(error = secret): void {
    this.finish({ outcome: Outcome.OUTCOME_FAILED, error, nonRetryable: true });
  }

  step(run: number, token: number, step: taskd.IStep, sequence = 1): number {
    const value = taskd.RunStep.encode({ run, token, sequence, step });
    const offset = this.append([record(RecordType.RUN_STEP, value)], BatchClass.OWNER);
    this.settle();
    return offset;
  }

  own(type: number, encoded: { finish(): Uint8Array }): void {
    this.append([record(type, encoded)], BatchClass.OWNER);
  }

  relay(): void {
    this.own(
      RecordType.ERASURES_DONE,
      taskd.ErasuresDone.encode({ epoch: this.core.epoch, relayedBefore: this.nextOffset }),
    );
  }

  /** Where a sweep would leave the secret: in the checkpoint, or in records that it carries. */
  leaks(): string[] {
    this.relay();
    const { checkpoints } = this.core;
    const needed = new Set(checkpoints.needed([]));
    const carried = this.log.flatMap(({ records }) => records).filter(({ offset }) => needed.has(offset));
    return [
      ...checkpoints.save().flatMap((part) => {
        const sections = Object.entries(taskd.SavedStates.decode(part).parts[0]!).flatMap(([name, value]) =>
          Array.isArray(value) && value.length === 0 ? [] : [name],
        );
        return Buffer.from(part).includes(secret) ? [`checkpoint: ${sections}`] : [];
      }),
      ...carried.filter(({ value }) => Buffer.from(value!).includes(secret)).map(({ type }) => RecordType[type]!),
    ];
  }

  loaded(): ShardCore {
    const core = new ShardCore(this.nowMs, { planner: everyPlanner });
    core.checkpoints.load(Buffer.concat(this.core.checkpoints.save()), this.nowMs);
    return core;
  }
}

t.test('a checkpoint has the progress, and needs the record with the new arguments of a replay', async (t) => {
  const h = new Shard();
  const dead = h.client(encode.submit({}));
  h.fail();
  const run = h.client(record(RecordType.RUN_REPLAY, taskd.RunReplay.encode({ run: dead, arguments: bytes })));
  for (const [attempt, done] of [
    [1, 0.25],
    [0, 0.5],
    [1, Number.NaN],
  ] as const)
    h.own(
      RecordType.RUNS_PROGRESSED,
      taskd.RunsProgressed.encode({ epoch: h.core.epoch, runs: [{ run, attempt, done }] }),
    );
  const loaded = h.loaded();
  t.match(loaded.views.run(run), { progress: 0.25, argumentsAt: run });
  t.ok(loaded.checkpoints.needed([]).includes(run));
});

const policy = { key: secret, concurrency: 5, rate: { count: 5, perMs: 3_600_000 }, startWithinMs: 3_600_000, labels };
const keyed = { arguments: bytes, idempotencyKey: secret, idempotencyMs: 3_600_000, policy };

/** Each story leaves the secret in the state, and returns the runs that have it. */
const stories: Record<string, (h: Shard) => number[]> = {
  'a success': (h) => {
    const run = h.client(byHand(encode.submit(keyed)));
    h.finish({ result: bytes });
    return [run];
  },
  'a run that waits for a retry': (h) => {
    const run = h.client(encode.submit(keyed));
    h.finish({ outcome: Outcome.OUTCOME_FAILED, error: secret });
    return [run];
  },
  'a dead letter with steps and signals, and its replay': (h) => {
    const run = h.client(encode.submit(keyed));
    const { token } = h.dispatch();
    h.step(run, token, { kind: StepKind.STEP_KIND_RESULT, name: secret, value: bytes });
    h.client(byHand(signal(run)));
    h.report(h.session, { run, token, outcome: Outcome.OUTCOME_FAILED, error: secret, nonRetryable: true });
    const replay = h.client(encode.replay(run));
    h.fail();
    return [run, replay];
  },
  'a replay with new arguments and labels': (h) => {
    const run = h.client(encode.submit({}));
    h.fail('no');
    const replay = h.client(record(RecordType.RUN_REPLAY, taskd.RunReplay.encode({ run, arguments: bytes, labels })));
    h.finish();
    return [replay];
  },
  'a caller and its child': (h) => {
    const run = h.client(encode.submit(keyed));
    const { token } = h.dispatch();
    const child = h.step(run, token, {
      kind: StepKind.STEP_KIND_CALL,
      name: 'c',
      child: { processor: 'p', arguments: bytes },
    });
    h.finish({ result: bytes });
    h.report(h.session, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED });
    return [run, child];
  },
  'a map that lacks items': (h) => {
    const run = h.client(encode.submit({ ...keyed, policy: { map: true, parts: 3, labels } }));
    h.client(encode.submit({ parent: run, part: 0, arguments: bytes }));
    h.finish({ result: bytes });
    return [run];
  },
  'debounced runs, and a refused replay': (h) => {
    const submit = encode.submit({ arguments: bytes, debounce: { key: secret, delayMs: 0 } });
    const dead = h.client(submit);
    h.fail();
    const newer = h.client(submit);
    h.client(encode.replay(dead));
    h.finish();
    return [dead, newer];
  },
  'the latest success of a job': (h) => {
    h.client(encode.put({}));
    const run = h.client(encode.run({ arguments: bytes }));
    h.finish({ result: bytes });
    return [run];
  },
  'a run that has cancelled the one before it': (h) => {
    h.client(encode.put({ processor: 'idle', jobPolicy: { overlap: taskd.Overlap.OVERLAP_CANCEL_PREVIOUS } }));
    h.client(encode.run());
    return [h.client(encode.run({ arguments: bytes }))];
  },
};

for (const [name, story] of Object.entries(stories)) {
  t.test(`nothing is left of ${name}`, (t) => {
    for (const how of ['remembered', 'forgotten', 'with its app']) {
      const h = new Shard(how === 'forgotten' ? { endedRunsMax: 1 } : {});
      const runs = story(h);
      const other = h.client(encode.submit({ appId: appId + 1, arguments: Buffer.from('other') }));
      for (let i = 0; i < 3; i++) h.client(encode.cancel(h.client(encode.submit({ processor: 'idle' }))));
      if (how === 'remembered') t.not(h.leaks().length, 0);
      h.client(how === 'with its app' ? eraseApp : erase([...runs, other]));
      t.strictSame(h.leaks(), [], how);
      t.match(h.core.views.run(other), { isErased: false, state: RunState.READY });
      t.equal(h.core.views.stats(appId).dead, 0);
      if (how === 'forgotten') continue;
      for (const core of [h.core, h.loaded()]) {
        for (const run of runs) t.match(core.views.run(run), { isErased: true, argumentsAt: -1, endedMs: h.wallMs });
        t.notMatch(JSON.stringify(runs.map((run) => [core.views.run(run), core.views.journal(run, 0, 9)])), secret);
      }
    }
    t.end();
  });
}

t.test('a running run is hidden at once, and nothing that it reports later is kept', (t) => {
  const h = new Shard();
  const run = h.client(encode.submit(keyed));
  const { token } = h.dispatch();
  h.step(run, token, { kind: StepKind.STEP_KIND_RESULT, name: 'a', value: bytes });
  h.client(erase([run]));
  t.match(h.take('cancel'), [{ token, isFinal: true }]);
  t.notMatch(JSON.stringify(h.core.views.run(run)), secret);
  t.equal(h.core.views.journal(run, 0, 9)!.length, 0);
  t.strictSame([...h.loaded().erasures.unfinished], [run]);
  const call = h.step(run, token, { kind: StepKind.STEP_KIND_CALL, name: 'c', child: { processor: 'p' } }, 2);
  t.equal(h.state(call), undefined, 'it calls no child');
  t.equal(h.core.views.verdict(h.client(signal(run)))!.code, ErrorCode.CONFLICT);
  h.relay();
  h.report(h.session, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED, result: bytes });
  t.equal(h.state(run), RunState.CANCELLED);
  t.equal(h.core.erasures.lastAt, h.nextOffset - 1, 'the report needs a sweep too');
  t.strictSame([h.leaks(), h.core.erasures.unfinished.size], [[], 0]);
  const late = h.append([encode.report({ run, token, result: bytes })], BatchClass.WORKER);
  t.equal(h.core.erasures.lastAt, late, 'and so does a void one');
  t.end();
});

t.test('the idempotency key and the rate of an erased run still count, also after a checkpoint', (t) => {
  const h = new Shard();
  const submit = { ...keyed, policy: { key: secret, rate: { count: 1, perMs: 3_600_000 } } };
  const run = h.client(encode.submit(submit));
  h.finish();
  h.client(erase([run]));
  const next = new Harness();
  next.core.checkpoints.load(Buffer.concat(h.core.checkpoints.save()), next.nowMs);
  next.nextOffset = h.nextOffset;
  next.acquire();
  next.worker();
  for (const each of [h, next]) {
    t.equal(each.core.views.original(each.client(encode.submit(submit))), run);
    const limited = each.client(encode.submit({ ...submit, idempotencyKey: 'another' }));
    t.equal(each.core.views.run(limited)!.waitReason!.code, 'rate');
  }
  t.end();
});

t.test('whoever waits for an erased run goes on, and sees no success', (t) => {
  const h = new Shard();
  const parent = h.client(encode.submit({ policy: { parts: 2, summary: 'sum', allowFailures: true } }));
  const [first, second] = h.take('dispatch');
  h.report(h.session, { run: first!.run, token: first!.token, outcome: Outcome.OUTCOME_SUCCEEDED, result: bytes });
  h.client(erase([first!.run]));
  h.report(h.session, { run: second!.run, token: second!.token, outcome: Outcome.OUTCOME_SUCCEEDED });
  const { run, token, links } = h.dispatch();
  t.match([run, links!.parts], [parent, { succeeded: 1, failed: 1 }]);
  const child = h.step(run, token, { kind: StepKind.STEP_KIND_CALL, name: 'c', child: { processor: 'idle' } });
  h.client(erase([child]));
  t.match(h.core.views.journal(run, 1, 9)!.entries, [{ at: child, closes: child }]);

  const call = { shard: 1, id: 5, appendMs: 5 };
  const taken = {
    epoch: h.core.epoch,
    call,
    caller: { run: 3, shard: 1 },
    callerAppId: appId,
    child: { appId, processor: 'p' },
  };
  h.own(RecordType.CALL_TAKEN, taskd.CallTaken.encode(taken));
  h.settle();
  h.finish({ result: bytes });
  const [guest] = h.core.calls.guests.values();
  h.client(erase([guest!.child]));
  t.match(guest, { state: RunState.CANCELLED, cause: 0 });
  t.strictSame(h.leaks(), []);
  t.end();
});

t.test('the trail gets few entries for many runs, and none for a repetition', (t) => {
  const h = new Shard();
  const runs = Array.from({ length: 30 }, () => h.client(encode.submit({ processor: 'idle' })));
  h.client(byHand(encode.put({ arguments: bytes, policy: { labels } })));
  h.client(encode.run());
  h.finish();
  for (const each of [erase([runs[0]!, 9_999]), erase([runs[0]!]), erase(runs), eraseApp, eraseApp]) h.client(each);
  const lines = h.core.audit.entries().map(({ action, run }) => (run < 0 ? action : `${action} ${run}`));
  t.strictSame(lines.slice(2), [
    `run.erase ${runs[0]}`,
    'run.erase',
    'job.delete',
    'app.delete',
    'app.erase',
    'app.erase',
  ]);
  t.strictSame(h.core.erasures.unrelayed[0]!.runs, [runs[0]], 'a run that does not exist yet is not erased');
  t.strictSame(h.loaded().erasures.unrelayed, h.core.erasures.unrelayed);
  t.strictSame(h.leaks(), []);
  t.strictSame(h.loaded().audit.entries(), h.core.audit.entries());
  t.end();
});

t.test('removed jobs are erased with all their versions, and other jobs keep their values', (t) => {
  const h = new Shard();
  const eraseJobs = (removedJobs: taskd.IRemovedJobs) =>
    h.client(record(RecordType.RUN_ERASE, taskd.RunErase.encode({ appId, removedJobs })));
  const kept = () => h.core.audit.entries().map((entry) => taskd.AuditEntry.decode(bytesOf(entry)));
  const count = () => kept().filter(({ valuesDropped }) => valuesDropped).length;
  h.client(encode.put({ arguments: bytes }));
  h.client(encode.put({ arguments: bytes, policy }));
  const run = h.client(encode.run());
  h.finish();
  eraseJobs({ labels });
  t.equal(count(), 0, 'the job is not removed');
  h.client(encode.remove());
  h.client(encode.put({ arguments: Buffer.from('next') }));
  const version = h.client(encode.put({ name: 'other', arguments: Buffer.from('other') }));
  const running = h.client(encode.run({ name: 'other' }));
  h.client(encode.remove('other'));
  h.client(erase([run]));
  for (const selector of [{}, { name: 'k' }, { labels, name: 'other' }]) eraseJobs(selector);
  t.not(h.leaks().length, 0);
  const before = count();
  for (let i = 0; i < 2; i++) eraseJobs({ labels });
  t.strictSame([h.leaks(), count() - before], [[], 3]);
  t.match(kept().slice(-2), [{ action: 'run.erase' }, { action: 'job.erase', name: 'j' }]);
  t.strictSame(h.loaded().audit.entries(), h.core.audit.entries());
  h.fail('no');
  h.client(encode.replay(running));
  const { arguments: cached, argumentsAt } = h.take('dispatch')[0]!;
  t.strictSame(
    [cached, argumentsAt],
    [undefined, version],
    'a run of another removed job reads its arguments from the log',
  );
  t.end();
});

t.test('records are refused beyond their limits, and have no effect under older rules', (t) => {
  const h = new Shard();
  const codeOf = (each: NewRecord): number => h.core.views.verdict(h.client(each))!.code;
  const retention = (succeededMs: number) =>
    record(RecordType.APP_RETENTION, taskd.AppRetention.encode({ appId, retention: { succeededMs } }));
  t.equal(codeOf(erase(Array.from({ length: 1_001 }, () => 1))), ErrorCode.TOO_LARGE);
  t.strictSame([codeOf(retention(59_999)), codeOf(retention(60_000))], [ErrorCode.INVALID, 0]);
  h.append(
    Array.from({ length: unrelayedMax - 1 }, () => retention(60_000)),
    BatchClass.CLIENT,
  );
  t.strictSame([codeOf(erase([1])), codeOf(eraseApp)], [ErrorCode.BUSY, ErrorCode.BUSY]);
  h.relay();
  t.equal(codeOf(erase([1])), 0);

  const old = new Shard({}, replayRulesResumptions);
  const run = old.client(encode.submit({}));
  for (const each of [erase([run]), eraseApp]) old.client(each);
  t.match([old.core.views.run(run)!.isErased, old.core.erasures.lastAt], [false, -1]);
  t.end();
});

t.test('late duplicates never count towards the limit of erasures', (t) => {
  const h = new Shard();
  const { erasures } = h.core;
  const first = h.client(erase([h.client(encode.submit({}))]));
  erasures.releaseLate(appId, first, h.wallMs);
  t.same([erasures.unrelayed.length, erasures.unrelayedErasures, h.loaded().erasures.unrelayedErasures], [2, 1, 1]);
  h.relay();
  t.equal(erasures.unrelayedErasures, 0);
  t.end();
});

t.test('runs expire by their outcome, but not while another run needs their result', (t) => {
  const h = new Shard();
  const expire = (afterMs: number, isInput = false): void => {
    const found = h.core.views.expiredRuns({
      retentionOf: () => ({ succeededMs: 60_000, failedMs: 120_000 }),
      nowMs: h.wallMs + afterMs,
      endedBefore: h.nextOffset,
      isInput: () => isInput,
    });
    h.own(
      RecordType.RUNS_EXPIRED,
      taskd.RunsExpired.encode({ epoch: h.core.epoch, appId, runs: found.get(appId) ?? [] }),
    );
  };
  const dead = h.client(encode.submit(keyed));
  h.fail();
  const [fired] = stories['the latest success of a job']!(h);
  const map = h.client(encode.submit({ policy: { map: true, parts: 2 } }));
  const part = h.client(encode.submit({ parent: map, part: 0 }));
  const plain = h.client(encode.submit({}));
  h.finish({ result: bytes });
  const left = (): number[] => [dead, fired!, map, part, plain].filter((run) => h.state(run) !== undefined);
  expire(59_999);
  t.equal(left().length, 5);
  expire(60_000, true);
  t.strictSame(left(), [dead, fired, map, part]);
  h.client(encode.cancel(map));
  expire(120_000);
  t.strictSame([left(), h.leaks(), h.core.views.stats(appId).dead], [[], [], 0]);
  t.end();
});

t.test('the key of a run that was forgotten before it expired becomes a hash too', (t) => {
  const h = new Shard({ endedRunsMax: 1 });
  const run = h.client(encode.submit(keyed));
  h.finish();
  h.client(encode.cancel(h.client(encode.submit({ processor: 'idle' }))));
  t.strictSame(h.leaks(), ['checkpoint: idempotencyKeys']);
  h.own(RecordType.RUNS_EXPIRED, taskd.RunsExpired.encode({ epoch: h.core.epoch, appId }));
  t.strictSame([h.leaks(), h.core.views.runWithKey(appId, secret)], [[], run]);
  t.end();
});

t.test('what a refusal quotes goes with an erasure or an expiry, after its client could read it', (t) => {
  for (const isExpiry of [false, true]) {
    const h = new Shard();
    const runs = stories['debounced runs, and a refused replay']!(h);
    const refused = h.client(encode.submit({ policy: { uses: [{ name: secret, cost: 1 }] } }));
    runs.push(refused);
    if (isExpiry) h.own(RecordType.RUNS_EXPIRED, taskd.RunsExpired.encode({ epoch: h.core.epoch, appId, runs }));
    else h.client(erase(runs));
    const later = h.client(encode.remove('later'));
    const done = { epoch: h.core.epoch, relayedBefore: later };
    t.match(h.core.views.verdict(refused)!.message, secret);
    h.own(RecordType.ERASURES_DONE, taskd.ErasuresDone.encode(done));
    t.match(h.core.views.verdict(later)!.message, 'no job later');
    t.strictSame(h.leaks(), []);
    t.match(h.loaded().views.verdict(refused), { accepted: false, code: ErrorCode.INVALID });
  }
  t.end();
});

t.test('the late report of an erased part is not its outcome', (t) => {
  const h = new Shard();
  const parent = h.client(encode.submit({ policy: { parts: 2 } }));
  const { run, token } = h.take('dispatch')[0]!;
  h.client(erase([run]));
  h.report(h.session, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED, result: bytes });
  t.match(h.core.views.group(parent)!.parts[0], { run, state: RunState.CANCELLED, cause: -1 });
  t.end();
});

/** A new field of the message fails the type check until the test gives it a value. */
type Filled<Message> = Required<Omit<Message, `$${string}`>>;

const fullPolicy: Filled<taskd.RunPolicy.$Properties> = {
  ...policy,
  ...{ share: 2, strategy: 'consistent-hash', tags: [secret], worker: secret, workerZone: secret },
  ...{ parts: 0, broadcast: false, map: false, summary: '', ordered: false, overlap: 0, uses: [] },
  finishWithinMs: 3_600_000,
  isTrial: true,
  allowFailures: false,
};
const fullSettings = {
  ...{ appId, processor: 'p', arguments: bytes, argumentsArtifact: '', policy: fullPolicy },
  ...{ priority: 3, retry: { attemptsMax: 2 }, timeoutMs: 5_000 },
};

t.test('nothing is left of a run and a removed job with all their settings', (t) => {
  const submit: Filled<taskd.RunSubmit.$Properties> = {
    ...keyed,
    ...fullSettings,
    ...{ traceparent: secret, itemsDigest: bytes, argumentsChecksum: 7, debounce: null },
    ...{ runAtMs: null, delayMs: null, parent: null, part: 0, outboxRow: null, followsTask: 1, resumes: null },
  };
  const put: Filled<taskd.JobPut.$Properties> = {
    ...fullSettings,
    ...{ name: 'j', description: secret, owner: secret, externalId: secret, jobPolicy: { sharedWith: [secret] } },
    ...{ cron: '', zone: '', dialect: 0, paused: false, expectedVersion: null },
    ...{ isPausedCopied: false, isDialectUnnamed: false, knowsLabels: true, knowsRules: 0 },
  };
  for (const isWholeApp of [false, true]) {
    const h = new Shard();
    h.client(encode.put(put));
    const runs = [h.client(encode.run()), h.client(byHand(encode.submit(submit)))];
    t.strictSame(
      runs.map((run) => h.state(run)),
      [RunState.READY, RunState.READY],
    );
    if (isWholeApp) h.client(eraseApp);
    else {
      h.client(encode.remove());
      h.client(record(RecordType.RUN_ERASE, taskd.RunErase.encode({ appId, runs, removedJobs: { labels } })));
    }
    t.strictSame(h.leaks(), []);
    t.notMatch(JSON.stringify(runs.map((run) => h.core.views.run(run))), secret);
  }
  t.end();
});

t.test('the history keeps only the listed fields of an erased run', (t) => {
  const filled = <T extends object>(message: T): T => {
    for (const name in message) if (typeof message[name] !== 'function') Object.assign(message, { [name]: secret });
    return message;
  };
  const left = (message: object): string =>
    Object.entries(message)
      .flatMap(([name, value]) => (value === secret ? name : []))
      .sort()
      .join(' ');
  const run = Object.assign(filled(new taskd.RunView()), { links: filled(new taskd.RunLinks()) });
  const stub = stubOf(Object.assign(filled(new taskd.EndedRun()), { run }));
  t.strictSame([stub, stub.run!, stub.run!.links!].map(left), [
    'cause',
    'app attempt attemptsMax createdMs delaysMs dueMs endedMs job lost priority processor replayOf run shard startedMs state stops timeoutMs workerId',
    'ancestors caller callerShard fireMs inputs originals parent part parts',
  ]);
  t.end();
});

const once = { idempotencyKey: 'once', idempotencyMs: 3_600_000 };
/** Each story returns an unfinished run that holds the key of `once`. */
const holders: Record<string, (h: Shard) => number> = {
  'its own run': (h) => h.client(encode.submit({ ...once, processor: 'idle' })),
  'the run that made it skip': (h) => {
    const skipping = { processor: 'idle', policy: { key: 'k', overlap: taskd.Overlap.OVERLAP_SKIP } };
    h.client(encode.submit(skipping));
    return h.core.views.original(h.client(encode.submit({ ...skipping, ...once })));
  },
  'the debounced run that it has updated': (h) => {
    const debounced = { ...once, debounce: { key: 'k', delayMs: 60_000 } };
    h.client(encode.submit({ ...debounced, idempotencyKey: 'first' }));
    return h.core.views.original(h.client(encode.submit(debounced)));
  },
  'a replay': (h) => {
    const dead = h.client(encode.submit(once));
    h.fail();
    h.client(record(RecordType.APP_PAUSE, taskd.AppPause.encode({ appId, pause: true })));
    return h.client(encode.replay(dead));
  },
  'the run that has taken its hash': (h) => {
    const first = h.client(encode.submit({ ...once, idempotencyMs: 0 }));
    h.finish();
    h.client(erase([first]));
    return holders['its own run']!(h);
  },
};

function restarted(h: Harness, rules?: number): Harness {
  const next = new Harness({ endedRunsMax: 1 });
  next.core.checkpoints.load(Buffer.concat(h.core.checkpoints.save()), next.nowMs);
  next.nextOffset = h.nextOffset;
  next.acquire('next', rules);
  return next;
}

for (const [name, story] of Object.entries(holders)) {
  t.test(`a key keeps the final state of ${name}, except under older rules`, (t) => {
    for (const rules of [undefined, replayRulesBudgets]) {
      const first = new Shard({ endedRunsMax: 1 }, rules);
      const run = story(first);
      for (const h of [first, restarted(first, rules)]) {
        h.client(encode.cancel(run));
        h.client(encode.cancel(h.client(encode.submit({ processor: 'idle' }))));
        const duplicate = h.client(encode.submit(once));
        const { views } = restarted(h, rules).core;
        t.strictSame(
          [views.original(duplicate), views.originalState(duplicate)],
          [run, rules ? undefined : RunState.CANCELLED],
        );
      }
    }
    t.end();
  });
}
