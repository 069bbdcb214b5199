import { silentLogger } from '../../../../src/base/logger.js';
import { authorHeaders } from '../../../../src/model/audit.js';
import { replayRulesTeam } from '../../../../src/model/replay-rules.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { SplitTable } from '../../../../src/roles/scheduler/apps/split-table.js';
import { logShardEntries } from '../../../../src/roles/scheduler/audit/entry-log.js';
import { ShardCore } from '../../../../src/roles/scheduler/core/shard-core.js';
import { AuditTrail, bytesOf, trailBytesMax } from '../../../../src/roles/scheduler/core/tables/log/audit-trail.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../../src/storage/batch/record.js';
import t from '../../../support/tap.js';
import { appId, encode, everyPlanner, Harness, Outcome } from './harness.js';

const by = (name: string, record: NewRecord): NewRecord => ({ ...record, headers: authorHeaders({ name }) });
const lines = ({ audit }: ShardCore): string[] => audit.entries().map(({ who, action }) => `${who} ${action}`);
const decoded = (trail: AuditTrail) => trail.entries().map((entry) => taskd.AuditEntry.decode(bytesOf(entry)));
const { RecordType } = taskd;

function owned(rules?: number): Harness {
  const h = new Harness();
  h.acquire('me', rules);
  return h;
}

t.test('only commands that change something get an entry', (t) => {
  const h = owned();
  h.client(by('ann', encode.put({})));
  h.client(by('same', encode.put({ retry: {}, priority: 0 })));
  h.client(by('refused', encode.put({ priority: 1, expectedVersion: 0 })));
  h.client(by('bob', encode.put({ priority: 2 })));
  for (const name of ['cat', 'again']) h.client(by(name, encode.pause()));
  for (const name of ['dan', 'again']) h.client(by(name, encode.pauseApp({})));
  for (const name of ['eve', 'again']) h.client(by(name, encode.remove()));
  t.strictSame(lines(h.core), ['ann job.create', 'bob job.change', 'cat job.pause', 'dan app.pause', 'eve job.delete']);
  const { before, after } = taskd.AuditEntry.decode(bytesOf(h.core.audit.entries()[1]!));
  t.strictSame([before!.job!.priority, after!.job!.priority], [0, 2]);
  t.strictSame(h.replica().audit.entries(), h.core.audit.entries());
  t.end();
});

t.test('a submission is listed only if it has an author', (t) => {
  const h = owned();
  const worker = h.worker();
  h.client(encode.submit({}));
  const { run, token } = h.dispatch();
  h.report(worker, { run, token, outcome: Outcome.OUTCOME_FAILED, nonRetryable: true });
  const replay = h.client(by('ann', encode.replay(run)));
  h.client(by('again', encode.replay(run)));
  const signal = taskd.RunSignal.encode({ run: replay, name: 'go' }).finish();
  h.client(by('bob', { type: RecordType.RUN_SIGNAL, value: signal }));
  const later = h.client(by('cat', encode.submit({ processor: 'other', delayMs: 60_000 })));
  h.client(by('dan', { type: RecordType.RUN_HURRY, value: taskd.RunHurry.encode({ run: later }).finish() }));
  for (const name of ['eve', 'again']) h.client(by(name, encode.cancel(later)));
  t.strictSame(lines(h.core), ['ann run.replay', 'bob run.signal', 'cat run.start', 'dan run.hurry', 'eve run.cancel']);
  t.end();
});

t.test('a checkpoint keeps the trail of a deleted app, and the author of a waiting change', (t) => {
  const h = owned();
  h.client(by('ann', encode.put({})));
  h.client(by('bob', { type: RecordType.APP_DELETE, value: taskd.AppDelete.encode({ appId }).finish() }));
  h.append([by('cat', encode.put({}))], BatchClass.CLIENT);
  const loaded = new ShardCore(h.nowMs, { planner: everyPlanner });
  loaded.checkpoints.load(Buffer.concat(h.core.checkpoints.save()), h.nowMs);
  h.settle();
  loaded.replay(h.log.at(-1)!, h.nowMs);
  t.strictSame(lines(loaded), ['ann job.create', 'bob job.delete', 'bob app.delete', 'cat job.create']);
  t.strictSame(loaded.audit.entries(), h.core.audit.entries());
  t.end();
});

t.test('older rules keep no trail', (t) => {
  const h = owned(replayRulesTeam - 1);
  h.client(by('ann', encode.put({})));
  t.strictSame(lines(h.core), []);
  t.end();
});

t.test('deletions, other settings and runs never displace each other', (t) => {
  const after = { payload: new Uint8Array(10_000) };
  const deletion = { action: 'job.delete', name: 'payroll' } as const;
  const signal = { action: 'run.signal', run: 1 } as const;
  for (const [rare, frequent] of [
    [deletion, signal],
    [signal, deletion],
    [deletion, { action: 'job.change' }],
  ] as const) {
    const trail = new AuditTrail();
    trail.add({ ...rare, appId, after });
    for (let i = 0; i < 1_000; i++) trail.add({ ...frequent, appId: i % 40, after });
    t.match(decoded(trail)[0], { action: rare.action, valuesDropped: false });
    t.ok(decoded(trail)[1]!.valuesDropped);
  }
  t.end();
});

t.test('a full trail drops the values of its busiest author, or else the oldest', (t) => {
  const trail = new AuditTrail();
  const after = { payload: new Uint8Array(10_000) };
  const add = (name: string): void => trail.add({ action: 'run.signal', appId, run: 1, author: { name }, after });
  const bytes = (): number => trail.entries().reduce((sum, { encoded }) => sum + encoded.length, 0);
  add('person');
  for (let i = 0; i < 1_000; i++) add('application');
  const firstWhole = () => decoded(trail).find(({ after }) => after != null)!.author!.name;
  t.equal(firstWhole(), 'person');
  t.ok(bytes() <= trailBytesMax && bytes() > trailBytesMax * 0.8);
  for (let i = 0; i < 1_000; i++) add(`author ${i}`);
  t.match(firstWhole(), /^author/);
  t.equal(trail.weight(), 2_001);
  t.equal(trail.entries().at(-1)!.who, 'author 999');
  t.ok(bytes() <= trailBytesMax);
  t.end();
});

t.test('entries without values go last, and a restored trail keeps the same ones', (t) => {
  const [trail, copy] = [new AuditTrail(), new AuditTrail()];
  const edit = (i: number) =>
    ({ action: 'job.change', appId, author: { name: `${i % 3}` }, after: { payload: new Uint8Array(500) } }) as const;
  for (let i = 0; i < 10_000; i++) trail.add(edit(i));
  t.equal(trail.weight(), 10_000);
  for (const entry of trail.saved()) copy.restore(entry);
  for (let i = 0; i < 7_000; i++) for (const each of [trail, copy]) each.add(edit(i));
  t.ok(trail.weight() < 17_000);
  t.ok(decoded(trail).at(-2_000)!.after, 'new entries keep their values');
  t.ok(JSON.stringify(copy.entries()) === JSON.stringify(trail.entries()));
  t.end();
});

t.test('each entry is logged once, also if it was written while the shard had no owner', (t) => {
  const logged: string[] = [];
  const logger = { ...silentLogger, info: ({ token }: { token?: string }) => void logged.push(token!) };
  const splits = new SplitTable(1, () => undefined);
  const apps = { nameOf: () => 'app', withId: () => undefined, isCaughtUp: true, splits };
  const h = owned();
  const next = new ShardCore(h.nowMs, { planner: everyPlanner });
  for (const core of [h.core, next]) logShardEntries(logger, apps, 0, core);
  h.client(by('ann', encode.submit({ delayMs: 60_000 })));
  h.append([h.core.release()!], BatchClass.OWNER);
  h.client(by('bob', encode.pauseApp({})));
  for (const batch of h.log) next.replay(batch, h.nowMs);
  t.strictSame(logged, ['ann']);
  h.append([next.acquire('next', 'host', 1, new Uint8Array(16).fill(9), replayRulesTeam)], BatchClass.OWNER);
  next.replay(h.log.at(-1)!, h.nowMs);
  t.strictSame(logged, ['ann', 'bob']);
  t.end();
});
