import { replayRulesGateway, replayRulesSteps } from '../../../../../../src/model/replay-rules.js';
import type { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { ShardCore } from '../../../../../../src/roles/scheduler/core/shard-core.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { canonical } from '../../canonical.js';
import { encode, everyPlanner, Harness, Outcome, RunState, stored } from '../../harness.js';

const update = (fields: taskd.IRunSubmit = {}) =>
  encode.submit({ arguments: Uint8Array.of(1), debounce: { key: 'k', delayMs: 100, maxDelayMs: 250 }, ...fields });

function owned(rules?: number): Harness {
  const h = new Harness();
  h.acquire('me', rules);
  return h;
}

/** Returns the owner's lease of a run that becomes due, without appending it. */
function decidedLease(h: Harness) {
  h.nowMs += 100;
  return h.core.decide(h.wallMs, h.nowMs);
}

t.test('an update between the decision to lease and its record is dispatched, within the limits', async (t) => {
  const h = owned();
  h.worker();
  const policy = { key: 'c', concurrency: 1 };
  const run = h.client(update({ policy }));
  const lease = decidedLease(h);
  h.append([encode.submit({ policy })], BatchClass.CLIENT);
  const last = h.append([update()], BatchClass.CLIENT);
  h.append([...lease, ...h.core.decide(h.wallMs, h.nowMs)], BatchClass.OWNER);
  t.match(h.dispatch(), { run, argumentsAt: last, arguments: undefined });
  t.equal(canonical(h.replica()), canonical(h.core));
});

t.test('an update is not applied before it is on disk', async (t) => {
  const h = owned();
  h.client(update());
  const baseOffset = h.nextOffset;
  const batch = { baseOffset, appendTimestampMs: h.wallMs, batchClass: BatchClass.CLIENT };
  t.equal(h.core.preview({ ...batch, records: [stored(update(), baseOffset)] }, h.nowMs), false);
  t.equal(h.core.preview({ ...batch, records: [stored(encode.submit({}), baseOffset)] }, h.nowMs), true);
});

t.test('a run whose lease was returned takes updates again, unless it has a successor', async (t) => {
  const h = owned();
  const giveBack = (session: number, meanwhile = (): void => {}): void => {
    h.pass(100);
    const { run, token } = h.dispatch();
    meanwhile();
    h.core.draining(session);
    h.core.returned(session, [run], [token]);
    h.settle();
  };
  const run = h.client(update());
  giveBack(h.worker('one'));
  t.equal(h.core.views.original(h.client(update())), run);
  let successor = 0;
  giveBack(h.worker('two'), () => (successor = h.client(update())));
  t.equal(h.core.views.original(h.client(update())), successor);
  h.pass(300);
  t.same([h.state(run), h.state(successor)], [RunState.READY, RunState.SCHEDULED]);
});

t.test('a busy key keeps its place in the queue, also if the clock is set back', async (t) => {
  const h = owned();
  const run = h.client(update());
  for (let i = 0; i < 8; i++) {
    if (i === 2) h.aheadMs = -500_000;
    h.pass(50);
    h.client(update());
  }
  h.client(encode.submit({}));
  const last = h.client(update());
  h.worker('w', { capacity: 1 });
  t.match(h.take('dispatch')[0], { run, argumentsAt: last });
});

t.test('a checkpoint has the keys, the successors, the updates and the records they need', async (t) => {
  const h = owned();
  h.worker();
  const run = h.client(update());
  h.pass(100);
  const { token } = h.dispatch();
  const successor = h.client(update());
  h.pass(90);
  const merged = h.client(update());
  t.ok(h.core.checkpoints.needed([]).includes(merged));
  const loaded = new ShardCore(h.nowMs, { planner: everyPlanner });
  loaded.checkpoints.load(Buffer.concat(h.core.checkpoints.save()), h.nowMs);
  const known = h.log.length;
  h.pass(90);
  h.client(update());
  h.append([encode.report({ run, token, outcome: Outcome.OUTCOME_SUCCEEDED })], BatchClass.WORKER);
  for (const batch of h.log.slice(known)) loaded.replay(batch, h.nowMs);
  t.equal(canonical(loaded), canonical(h.core));
  t.equal(loaded.views.original(merged), successor);
});

t.test('a checkpoint knows which dead letters are superseded', async (t) => {
  const h = owned();
  h.worker();
  const ended = (key: string, outcome: taskd.Outcome): number => {
    h.client(update({ debounce: { key, delayMs: 100 }, retry: { attemptsMax: 1 } }));
    h.pass(100);
    const { run, token } = h.dispatch();
    h.append([encode.report({ run, token, outcome })], BatchClass.WORKER);
    h.settle();
    return run;
  };
  const dead = ['mended', 'k', 'k'].map((key) => ended(key, Outcome.OUTCOME_FAILED));
  ended('mended', Outcome.OUTCOME_SUCCEEDED);
  const loaded = new ShardCore(h.nowMs, { planner: everyPlanner });
  loaded.checkpoints.load(Buffer.concat(h.core.checkpoints.save()), h.nowMs);
  const known = h.log.length;
  const replays = dead.map((run) => h.client(encode.replay(run)));
  for (const batch of h.log.slice(known)) loaded.replay(batch, h.nowMs);
  for (const { views } of [h.core, loaded])
    t.same(
      replays.map((id) => views.run(id) !== undefined),
      [false, false, true],
    );
});

t.test('an invalid update is refused, and changes nothing', async (t) => {
  const h = owned();
  const run = h.client(update());
  for (const bad of [{ delayMs: 5 }, { priority: 99 }, { policy: { parts: 2 } }, { debounce: {} }])
    t.equal(h.state(h.client(update(bad))), RunState.REFUSED);
  t.equal(h.core.views.run(run)?.argumentsAt, run);
});

t.test('under older rules, the field means nothing', async (t) => {
  const h = owned(replayRulesSteps);
  t.same([h.state(h.client(update())), h.state(h.client(update()))], [RunState.READY, RunState.READY]);
});

/** Returns a run whose first attempt has failed, and whose retry is due in 100 ms. */
function failedOnce(h: Harness): number {
  h.worker();
  h.client(update());
  h.pass(100);
  const { run, token } = h.dispatch();
  h.append([encode.report({ run, token, outcome: Outcome.OUTCOME_FAILED, retryAfterMs: 100 })], BatchClass.WORKER);
  h.settle();
  return run;
}

t.test('a successor replaces a run whose retry is about to be leased, and a checkpoint knows it', async (t) => {
  const h = owned();
  const run = failedOnce(h);
  const lease = decidedLease(h);
  t.equal(lease.length, 1);
  const successor = h.append([update()], BatchClass.CLIENT);
  h.append(lease, BatchClass.OWNER);
  h.pass(99);
  t.same(h.take('dispatch'), []);
  h.pass(1);
  t.match(h.dispatch(), { run: successor });
  t.equal(canonical(h.replica()), canonical(h.core));
  const loaded = new ShardCore(h.nowMs, { planner: everyPlanner });
  loaded.checkpoints.load(Buffer.concat(h.core.checkpoints.save()), h.nowMs);
  t.match(loaded.views.run(run), { state: RunState.CANCELLED, isReplaced: true });
});

t.test('a refused submission replaces no run, and none does under older rules', async (t) => {
  for (const [h, next] of [
    [owned(), update({ priority: 99 })],
    [owned(replayRulesGateway), update()],
  ] as const) {
    const run = failedOnce(h);
    h.client(next);
    t.equal(h.state(run), RunState.RETRY_WAIT);
  }
});
