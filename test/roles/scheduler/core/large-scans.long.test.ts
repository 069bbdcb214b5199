import { atOnce } from '../../../../src/base/sliced.js';
import { MemoryLevel } from '../../../../src/model/state-growth.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { tiesMax } from '../../../../src/roles/scheduler/core/tables/ended/ended-runs.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import t from '../../../support/tap.js';
import { appId, encode, Harness } from './harness.js';
import { result, StepShard, sleep } from './replay/steps/step-shard.js';

const removal = { type: taskd.RecordType.APP_DELETE, value: taskd.AppDelete.encode({ appId, force: true }).finish() };
const start = { cause: -1, run: -1 };

function submit(h: Harness, count: number, fields: (index: number) => taskd.IRunSubmit = () => ({})): number[] {
  const records = Array.from({ length: count }, (_, i) => encode.submit(fields(i)));
  const first = h.append(records, BatchClass.CLIENT);
  return records.map((_, i) => first + i);
}

function removedApp() {
  const h = new Harness({ endedRunsMax: tiesMax });
  h.acquire();
  h.core.unwritten.keepAfter(-1);
  const ids = submit(h, 3 * tiesMax);
  return { h, ids, cause: h.client(removal), unwritten: h.core.unwritten };
}

t.test('the runs of a removed app stay until they are written, and are then evicted in steps', async (t) => {
  const { h, ids, cause, unwritten } = removedApp();
  const other = h.client(encode.submit({ appId: appId + 1 }));
  h.client(encode.cancel(other));
  t.same(unwritten.after(start, 10), { ids: [], count: ids.length + 1 }, 'no run overtakes an unsorted burst');
  atOnce(unwritten.sorting());
  t.same(h.core.appEnds.page(appId + 1, { cause: 0, run: 0, count: 0 }, 9), { ids: [other], missing: 0 });
  for (let count = 0; count < ids.length; count += 7_000) {
    const page = h.core.appEnds.page(appId, { cause, run: ids[count]!, count }, 7_000);
    t.same([page.ids.join(), page.missing], [ids.slice(count, count + 7_000).join(), 0]);
  }
  unwritten.keepAfter(cause, ids[500]);
  t.same(unwritten.evicted, start);
  unwritten.keepAfter(cause, ids.at(-1));
  let turns = 0;
  for (; h.core.nextWakeMs(h.wallMs, h.nowMs) === 0; turns++) h.core.decide(h.wallMs, h.nowMs);
  t.same([turns > 10, h.core.memory.runs], [true, tiesMax + 1]);
});

t.test('a checkpoint has the runs of a burst, and a former owner gives them up', async (t) => {
  const { h, ids, cause, unwritten } = removedApp();
  const { core } = new Harness();
  core.checkpoints.load(Buffer.concat(h.core.checkpoints.save()), h.nowMs);
  t.equal(core.unwritten.after(start, ids.length).ids.join(), ids.join());
  unwritten.release();
  t.match(unwritten, { hasDropped: true, evicted: { cause } });
});

t.test('the flows of a removed app keep their steps for the history', async (t) => {
  const h = StepShard.owned();
  h.core.unwritten.keepAfter(-1);
  h.worker();
  const steps = Array.from({ length: 900 }, (_, i) => result(`step ${i}`));
  const ids = Array.from({ length: 480 }, () => {
    const run = h.client(encode.submit({}));
    h.suspend(h.dispatch(), [...steps, sleep('rest', 60_000)]);
    h.log.length = 0;
    return run;
  });
  const timelines = (): string => JSON.stringify(ids.map((id) => h.core.views.timeline(id)));
  const before = timelines();
  h.client(removal);
  t.ok(h.core.views.journal(ids[240]!, 0, 0)!.isForgotten);
  t.same([timelines() === before, h.core.unwritten.evicted], [true, start]);
});

t.test('while memory is low, no run starts until a count of several turns is complete', async (t) => {
  const h = StepShard.owned();
  h.worker();
  submit(h, 70_000, (i) => ({ delayMs: i === 0 ? 0 : 60_000 }));
  const shortage = { leases: 9, isDiskLow: false, memory: { level: MemoryLevel.LOW, refusal: () => new Error('low') } };
  const leases: number[] = [];
  do leases.push(h.core.decide(h.wallMs, h.nowMs, shortage).length);
  while (h.core.nextWakeMs(h.wallMs, h.nowMs) === 0);
  t.same(leases, [0, 0, 1]);
});

t.test('the estimate of held keys is not misled by a pattern', async (t) => {
  const h = StepShard.owned();
  const ids = submit(h, 65_536, (i) => ({ idempotencyKey: `key ${i}` }));
  h.append(ids.filter((id) => id % 2 === 0).map(encode.cancel), BatchClass.CLIENT);
  const { backlog, unfinished } = h.core.memory.tidy(Number.MAX_SAFE_INTEGER);
  t.equal(unfinished, ids.length / 2);
  t.ok(Math.abs(backlog - ids.length) < ids.length / 100);
});
