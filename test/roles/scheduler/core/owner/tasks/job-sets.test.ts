import { ErrorCode } from '../../../../../../src/base/errors.js';
import { dayMs } from '../../../../../../src/base/typed-numbers.js';
import { replayRulesUndo } from '../../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { offeredSet } from '../../../../../../src/roles/scheduler/core/owner/sessions/offered-set.js';
import { appSetsMax } from '../../../../../../src/roles/scheduler/core/owner/tasks/set-office.js';
import { absenceMs } from '../../../../../../src/roles/scheduler/core/tables/tasks/ranks.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../../../../src/storage/batch/record.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Harness, RunState } from '../../harness.js';

const { RecordType } = taskd;
type Jobs = Record<string, taskd.JobPut.$Properties>;
const slow = { cron: `every ${1_000 * dayMs}` };
const putsOf = (jobs: Jobs) => Object.entries(jobs).map(([name, job]) => ({ name, processor: 'job', ...job }));

function offer(jobs: Jobs, name = 'web') {
  const request = { jobSet: { name, jobs: putsOf(jobs) } };
  return offeredSet(taskd.AttachRequest.decode(taskd.AttachRequest.encode(request).finish()), { name: 'ann' })!;
}

function proposal(jobs: Jobs, removals: taskd.JobVersion.$Properties[] = []): NewRecord {
  return {
    type: RecordType.JOBS_PROPOSED,
    value: taskd.JobsProposed.encode({ appId, puts: putsOf(jobs), removals }).finish(),
  };
}

/** No worker has the processor of the jobs, so their runs wait. */
class Sets extends Harness {
  #workers = 0;
  readonly #deployed = new Map<string, number>();

  static owned(rules?: number): Sets {
    const shard = new Sets();
    shard.acquire('me', rules);
    return shard;
  }

  start(jobs: Jobs, name?: string, isReconnecting = false): number {
    return this.worker(`w${++this.#workers}`, { jobSet: offer(jobs, name), isStarting: !isReconnecting });
  }

  stop(session: number): void {
    this.core.detach(session, true);
    this.settle();
  }

  /** Starts a release, and stops the one that this method has started before. */
  deploy(jobs: Jobs, name = 'web'): void {
    const before = this.#deployed.get(name);
    this.#deployed.set(name, this.start(jobs, name));
    if (before !== undefined) this.stop(before);
  }

  /** Attaches a worker, and decides nothing. */
  attach(jobs: Jobs): void {
    this.core.attach({
      sessionId: 99,
      appId,
      workerId: 'late',
      incarnation: 1,
      processors: [],
      capacity: 1,
      weight: 1,
      jobSet: offer(jobs),
      isStarting: true,
    });
  }

  round(): NewRecord[] {
    return this.core.decide(this.wallMs, this.nowMs);
  }

  job(name: string) {
    return this.core.views.job(appId, name);
  }

  names(...candidates: string[]): string {
    return candidates.filter((name) => this.job(name) !== undefined).join('');
  }

  /** A follower that has loaded a checkpoint of this shard. */
  restored(): Sets {
    const shard = new Sets();
    shard.core.checkpoints.load(Buffer.concat(this.core.checkpoints.save()), this.nowMs);
    return Object.assign(shard, { nextOffset: this.nextOffset, nowMs: this.nowMs });
  }
}

t.test('a job that leaves keeps its runs and its pause, also in a checkpoint, and has them when it returns', (t) => {
  const first = Sets.owned();
  const j = { cron: 'every 1000', jobPolicy: { overlap: taskd.Overlap.OVERLAP_SKIP } };
  first.deploy({ j, k: slow });
  first.pass(1_000);
  const [run] = first.core.views.upstream(appId, 'j')!.liveRuns();
  first.client(encode.pause('k'));
  first.deploy({});
  t.same([first.names('j', 'k'), first.state(run!)], ['', RunState.READY]);
  t.match(first.core.views.verdict(first.client(encode.resume('k'))), { code: ErrorCode.NOT_FOUND });

  const shard = first.restored();
  shard.acquire();
  shard.pass(5_000);
  t.equal(shard.log.length, 1, 'nothing fires');
  shard.start({ j, k: slow, l: slow });
  shard.pass(3_000);
  t.match([shard.job('k'), shard.job('l')], [{ paused: true, nextFireMs: undefined }, { paused: false }]);
  t.same(shard.core.views.upstream(appId, 'j')!.liveRuns(), [run], 'the old run counts for the overlap');
  t.end();
});

t.test('a job stays while a worker of its set declares it, as the highest of them declares it', (t) => {
  const shard = Sets.owned();
  const mail = shard.start({ a: slow });
  shard.start({ b: slow });
  t.equal(shard.names(...'ab'), 'ab');
  const newer = shard.start({ a: { ...slow, priority: 1 } });
  t.equal(shard.job('a')!.priority, 1);
  shard.stop(newer);
  t.same([shard.names(...'ab'), shard.job('a')!.priority], ['ab', 0]);
  shard.stop(mail);
  t.equal(shard.names(...'ab'), 'b');
  shard.start({ a: slow }, 'web', true);
  t.equal(shard.names(...'ab'), 'ab');
  t.end();
});

t.test('a job without a set that a release has taken over goes with the last worker of that release', (t) => {
  const shard = Sets.owned();
  shard.client(proposal({ a: slow }));
  shard.deploy({ a: slow });
  shard.deploy({});
  t.equal(shard.names('a'), '');
  t.end();
});

t.test('a job of an older release that has become bad keeps no other job from changing', (t) => {
  const shard = Sets.owned();
  shard.start({ a: slow });
  shard.start({ bad: { ...slow, jobPolicy: { calendars: ['gone'] } } }, 'web', true);
  shard.start({ b: slow });
  t.same([shard.names('a', 'b', 'bad'), shard.take('claimed').length], ['ab', 3]);
  t.end();
});

t.test('a job that returns within a day of a fire that it has missed gets that fire, also from a new owner', (t) => {
  const periodMs = 5 * dayMs;
  const j = { cron: `every ${periodMs}` };
  const firesAfter = (lateMs: number, returning = j): number => {
    const first = Sets.owned();
    first.deploy({ j });
    const fireMs = first.job('j')!.nextFireMs!;
    first.deploy({});
    first.deploy({ other: slow });
    const shard = first.restored();
    shard.nowMs += fireMs + lateMs - shard.wallMs;
    shard.acquire();
    shard.start({ j: returning });
    shard.pass(1_000);
    return shard.job('j')!.fires;
  };
  t.same([firesAfter(-5_000), firesAfter(5_000), firesAfter(dayMs - 5_000), firesAfter(dayMs + 5_000)], [0, 1, 1, 0]);
  t.equal(firesAfter(5_000, { cron: `every ${periodMs + 1}` }), 0, 'another schedule has missed nothing');
  t.end();
});

t.test('a checkpoint at any record gives the state of the replay', (t) => {
  const shard = Sets.owned();
  shard.deploy({ a: { cron: 'every 1000', arguments: Uint8Array.of(1) }, b: slow, c: slow });
  shard.pass(1_000);
  shard.client(encode.pause('b'));
  shard.deploy({ c: { ...slow, priority: 1 }, d: slow });
  shard.client(proposal({ e: slow, f: slow }, [{ name: 'd', version: shard.job('d')!.version }]));
  shard.deploy({ a: slow, b: slow });
  const records = shard.log.flatMap((batch) =>
    batch.records.map((record) => ({ ...batch, baseOffset: record.offset, records: [record] })),
  );
  const stateOf = ({ core }: Sets) => ({
    jobs: [...'abcdef'].map((name) => core.views.job(appId, name)),
    audit: [...core.audit.saved()].map((entry) => JSON.stringify(entry)),
  });
  const ends = records.map((_, cut) => {
    const before = new Sets();
    for (const batch of records.slice(0, cut + 1)) before.core.replay(batch, shard.nowMs);
    const after = before.restored();
    for (const batch of records.slice(cut + 1)) after.core.replay(batch, shard.nowMs);
    t.equal(after.names(...'abcdef'), 'abef');
    return JSON.stringify(stateOf(after), (_, value) => (value?.type === 'Buffer' ? { ...value.data } : value));
  });
  t.equal(new Set(ends).size, 1);
  t.end();
});

t.test('an owner that dies within a batch has changed nothing, and the next owner finishes a proposal', (t) => {
  const first = Sets.owned();
  first.start({ a: slow });
  const offset = first.append([proposal({ b: slow, c: slow })], BatchClass.CLIENT);
  const records = first.round();
  first.append(records.slice(0, -1), BatchClass.OWNER);
  const shard = first.restored();
  shard.acquire();
  shard.append(records.slice(-1), BatchClass.OWNER);
  t.equal(shard.names(...'abc'), 'a');
  shard.settle();
  t.match([shard.names(...'abc'), shard.core.views.verdict(offset)], ['abc', { accepted: true }]);

  shard.start({ d: slow });
  const next = shard.restored();
  next.acquire();
  next.start({ a: slow });
  next.pass(absenceMs - 1_000);
  t.equal(next.names(...'ad'), 'ad', 'a new owner knows the ranks, and waits for the newer workers');
  next.pass(1_001);
  t.equal(next.names(...'ad'), 'a');
  t.end();
});

t.test('a proposal with one bad change is refused whole', (t) => {
  const shard = Sets.owned();
  shard.client(proposal({ a: slow }));
  const { version } = shard.job('a')!;
  for (const [record, code] of [
    [proposal({ b: slow, c: { cron: 'never' } }, [{ name: 'a', version }]), ErrorCode.INVALID],
    [proposal({ b: slow }, [{ name: 'a', version: version + 1 }]), ErrorCode.CONFLICT],
    [proposal({ b: slow, a: { expectedVersion: 0 } }), ErrorCode.CONFLICT],
    [proposal({ b: slow, a: slow }, [{ name: 'a', version }]), ErrorCode.INVALID],
    [proposal({ b: slow, '': slow }), ErrorCode.INVALID],
    [{ type: RecordType.JOBS_PROPOSED, value: Uint8Array.of(255) }, ErrorCode.MALFORMED],
  ] as const) {
    t.match(shard.core.views.verdict(shard.client(record)), { accepted: false, code });
    t.equal(shard.names(...'abc'), 'a');
  }
  t.end();
});

t.test('a pause that overtakes a batch is kept, and a pending fire is not repeated', (t) => {
  const shard = Sets.owned();
  const j = { cron: 'every 1000', jobPolicy: { overlap: taskd.Overlap.OVERLAP_ALLOW } };
  shard.start({ j, k: slow });
  shard.nowMs += 1_000;
  const fire = shard.round();
  shard.attach({ j: { ...j, priority: 1 }, k: { ...slow, priority: 1 } });
  t.same(shard.round(), []);
  shard.append(fire, BatchClass.OWNER);
  const batch = shard.round();
  shard.append([encode.pause('k')], BatchClass.CLIENT);
  shard.append(batch, BatchClass.OWNER);
  t.equal(shard.job('j')!.priority, 0);
  shard.settle();
  t.match(
    [shard.job('j'), shard.job('k')],
    [
      { priority: 1, fires: 1 },
      { priority: 1, paused: true },
    ],
  );
  t.end();
});

t.test('a job moves between sets, and fires as long as the workers of one declare it', (t) => {
  const shard = Sets.owned();
  const setOfJob = () => shard.job('j')?.jobPolicy?.set;
  shard.deploy({ j: slow }, 'api');
  shard.deploy({ j: slow }, 'web');
  shard.deploy({ j: slow }, 'api');
  t.equal(setOfJob(), 'web');
  shard.deploy({}, 'web');
  t.equal(setOfJob(), 'api');
  shard.deploy({}, 'api');
  t.equal(setOfJob(), undefined);

  shard.core.detach(shard.start({ j: slow }, 'renamed'), true);
  shard.deploy({ j: slow, k: slow }, 'web');
  shard.deploy({ k: slow }, 'web');
  t.equal(setOfJob(), undefined, 'a set without workers gets nothing back');
  t.end();
});

t.test('a worker that connects again is not refused for a set that has become bad', (t) => {
  const shard = Sets.owned();
  const bad = { j: { ...slow, jobPolicy: { calendars: ['gone'] } } };
  t.throws(() => shard.start(bad), /job j: the app has no calendar gone/);
  shard.start(bad, 'web', true);
  t.match([shard.take('claimed').length, shard.take('setRefused')], [1, [{ name: 'web', problem: /gone/ }]]);
  const calendar = { appId, calendar: { name: 'gone', days: [1231] } };
  shard.client({ type: RecordType.CALENDAR_PUT, value: taskd.CalendarPut.encode(calendar).finish() });
  shard.pass(absenceMs);
  t.equal(shard.names('j'), 'j');
  t.end();
});

t.test('the number of sets is limited, and one without jobs and workers is forgotten', (t) => {
  const shard = Sets.owned();
  for (let i = 0; i < appSetsMax; i++) shard.core.detach(shard.start(i === 0 ? { j: slow } : {}, `s${i}`), true);
  t.throws(() => shard.start({}), { code: ErrorCode.QUOTA });
  shard.pass(absenceMs + 1_000);
  shard.start({ k: slow });
  t.equal(shard.names('j', 'k'), 'jk');
  t.end();
});

t.test('a deleted app gets its jobs back only from a worker that starts', (t) => {
  const shard = Sets.owned();
  shard.start({ j: slow });
  const offset = shard.append([proposal({ k: slow })], BatchClass.CLIENT);
  shard.client({ type: RecordType.APP_DELETE, value: taskd.AppDelete.encode({ appId }).finish() });
  shard.pass(2 * absenceMs);
  t.match([shard.names('j', 'k'), shard.core.views.verdict(offset)], [/^$/, { code: ErrorCode.SUPERSEDED }]);
  shard.start({ j: slow });
  t.equal(shard.names('j', 'k'), 'j');
  t.end();
});

t.test('older rules ignore a proposal for a set', (t) => {
  const shard = Sets.owned(replayRulesUndo);
  shard.client(proposal({ k: slow }));
  t.equal(shard.names('k'), '');
  t.end();
});

t.test('the order of tags makes no new set', (t) => {
  const hash = (...tags: string[]): string => offer({ a: { policy: { tags } } }).hash;
  t.equal(hash('a', 'b'), hash('b', 'a'));
  t.not(hash('a', 'b'), hash('a', 'c'));
  t.end();
});
