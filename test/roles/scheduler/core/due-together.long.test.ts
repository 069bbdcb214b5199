import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import t from '../../../support/tap.js';
import { appId, encode, Harness, RunState, stored } from './harness.js';

const count = 10_000;

function owning(): Harness {
  const h = new Harness();
  h.acquire();
  return h;
}

/** Returns the id of the last run. */
function submitMany(h: Harness, fields: taskd.IRunSubmit): number {
  return h.append(new Array(count).fill(encode.submit(fields)), BatchClass.CLIENT) + count - 1;
}

/** Returns true if the call has left work. */
function decideOnce(h: Harness): boolean {
  h.append(h.core.decide(h.wallMs, h.nowMs), BatchClass.OWNER);
  return h.core.nextWakeMs(h.wallMs, h.nowMs) === 0;
}

t.test('runs that are due together become ready over several calls, oldest first', async (t) => {
  for (const isFixed of [true, false]) {
    const h = owning();
    const last = submitMany(h, isFixed ? { runAtMs: h.wallMs + 100_000 } : { delayMs: 100_000 });
    h.nowMs += 100_000;
    t.same([decideOnce(h), h.state(last - count + 1), h.state(last)], [true, RunState.READY, RunState.SCHEDULED]);
    h.settle();
    t.equal(h.state(last), RunState.READY);
  }
});

t.test('a run gets no lease while the timer of its deadline waits behind others', async (t) => {
  for (const isTakenOver of [false, true]) {
    const h = owning();
    submitMany(h, { processor: 'unserved', policy: { startWithinMs: 1_000 } });
    const run = h.client(encode.submit({ delayMs: 500, policy: { startWithinMs: 500 } }));
    if (isTakenOver) h.acquire();
    h.worker();
    h.nowMs += 1_000;
    h.settle();
    t.same([h.state(run), h.take('dispatch')], [RunState.TIMED_OUT, []]);
    t.match(h.core.views.stats(appId), { expiredTotal: count + 1 });
  }
});

t.test('a gate that opens for many runs lets them all pass, over several calls', async (t) => {
  const h = owning();
  const first = h.client(encode.submit({ processor: 'unserved', policy: { key: 'k', concurrency: 1 } }));
  const policy = { key: 'k', concurrency: 2 * count };
  submitMany(h, { processor: 'unserved', policy });
  const last = h.client(encode.submit({ policy }));
  h.worker();
  h.append([encode.cancel(first)], BatchClass.CLIENT);
  t.same([decideOnce(h), h.take('dispatch').length], [true, 0]);
  h.settle();
  t.equal(h.dispatch().run, last);
});

t.test('runs that no longer fit their budget are set aside over several calls', async (t) => {
  const h = owning();
  const limit = (concurrency: number): number =>
    h.client({
      type: taskd.RecordType.BUDGET_PUT,
      value: taskd.BudgetPut.encode({ appId, name: 'b', limits: { concurrency } }).finish(),
    });
  limit(2);
  h.client(encode.pauseApp({}));
  h.worker();
  submitMany(h, { policy: { uses: [{ name: 'b', cost: 2 }] } });
  const cheap = h.client(encode.submit({ policy: { uses: [{ name: 'b', cost: 1 }] } }));
  limit(1);
  h.append([encode.pauseApp({ pause: false })], BatchClass.CLIENT);
  t.same([decideOnce(h), h.take('dispatch').length], [true, 0]);
  h.settle();
  t.equal(h.dispatch().run, cheap);
});

t.test("an app's first use of overlap is replayed with breaks, and finds the earlier run", async (t) => {
  const h = owning();
  const earlier = h.client(encode.submit({ policy: { key: 'k' } }));
  submitMany(h, { policy: { key: 'other' } });
  const child = { appId, processor: 'p', policy: { key: 'k', overlap: taskd.Overlap.OVERLAP_CANCEL_PREVIOUS } };
  const batches = [
    encode.submit(child),
    { type: taskd.RecordType.RUN_STEP, value: taskd.RunStep.encode({ run: earlier, step: { child } }).finish() },
    { type: taskd.RecordType.CALL_TAKEN, value: taskd.CallTaken.encode({ child }).finish() },
  ].map((record) => ({ ...h.log.at(-1)!, baseOffset: h.nextOffset, records: [stored(record, h.nextOffset)] }));
  t.ok(batches.every((batch) => h.core.mayTakeLong(batch)));
  t.ok([...h.core.replaying(batches[0]!, h.nowMs)].length > 100);
  t.equal(h.state(earlier), RunState.CANCELLED);
  t.notOk(batches.some((batch) => h.core.mayTakeLong(batch)));
});

t.test('of very many ordered keys, the stats find the run that has waited longest, and keep it', async (t) => {
  const h = owning();
  const ordered = (key: number) => encode.submit({ processor: 'unserved', policy: { key: `${key}`, ordered: true } });
  const keys = Array.from({ length: 4 * count }, (_, key) => key);
  const firsts = [...keys, -1].map((key) => encode.submit({ delayMs: 1e9, policy: { key: `${key}`, ordered: true } }));
  h.append(firsts, BatchClass.CLIENT);
  const dueMs = h.wallMs;
  h.append([ordered(-1)], BatchClass.CLIENT);
  h.nowMs += 1_000;
  h.append(keys.map(ordered), BatchClass.CLIENT);
  const oldest = Array.from({ length: 8 }, () => [...h.core.facts.queues()][0]!.oldestDueMs);
  t.same(oldest.slice(3), new Array(5).fill(dueMs));
});
