import { replayRulesSteps } from '../../../../src/model/replay-rules.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import t from '../../../support/tap.js';
import { appId, encode, Harness } from './harness.js';

t.test('a lease that was on its way to the log is not dispatched', (t) => {
  const shard = new Harness();
  shard.acquire();
  const session = shard.worker();
  const run = shard.append([encode.submit({})], BatchClass.CLIENT);
  const lease = shard.core.decide(shard.wallMs, shard.nowMs);
  shard.append([encode.pauseApp({})], BatchClass.CLIENT);
  shard.append(lease, BatchClass.OWNER);
  shard.pass(100, [session]);
  t.same(shard.take('dispatch'), []);
  t.match(shard.core.views.stats(appId), { ready: 1, workers: [{ leases: 0 }] });
  shard.client(encode.pauseApp({ pause: false }));
  t.match(shard.dispatch(), { run, attempt: 1 });
  t.end();
});

t.test('an older copy does not replace a newer one, and older rules know no pause', (t) => {
  const shard = new Harness();
  shard.acquire('me', replayRulesSteps);
  shard.client(encode.pauseApp({}));
  t.equal(shard.core.views.stats(appId).paused, null);
  shard.acquire();
  for (const state of [{ homeEnd: 9, paused: { wholeApp: true } }, { homeEnd: 8 }]) {
    const value = taskd.PauseCopy.encode({ epoch: shard.core.epoch, appId, state }).finish();
    shard.append([{ type: taskd.RecordType.PAUSE_COPY, value }], BatchClass.OWNER);
  }
  t.match(shard.core.views.stats(appId).paused, { wholeApp: true });
  t.end();
});

t.test('a checkpoint has the pauses, and the times of the resumes', (t) => {
  const shard = new Harness();
  shard.acquire();
  for (const processor of ['p', 'q']) shard.client(encode.pauseApp({ processor }));
  shard.client(encode.pauseApp({ processor: 'q', pause: false }));
  const { core } = new Harness();
  core.checkpoints.load(Buffer.concat(shard.core.checkpoints.save()), shard.nowMs);
  t.same(core.views.stats(appId).paused, { wholeApp: false, processors: ['p'] });
  t.equal(core.views.app(appId)!.pauses!.openSinceMs('q'), shard.wallMs);
  t.end();
});

const limits = (concurrency: number) => ({
  type: taskd.RecordType.APP_LIMITS,
  value: taskd.AppLimits.encode({ appId, concurrency }).finish(),
});

t.test('leases that a limit has overtaken on their way to the log are granted again within it', (t) => {
  const shard = new Harness();
  shard.acquire();
  const session = shard.worker();
  shard.append([encode.submit({}), encode.submit({})], BatchClass.CLIENT);
  const leases = shard.core.decide(shard.wallMs, shard.nowMs);
  t.equal(leases.length, 2);
  shard.append([limits(1)], BatchClass.CLIENT);
  shard.append(leases, BatchClass.OWNER);
  shard.pass(100, [session]);
  t.equal(shard.take('dispatch').length, 1);
  t.end();
});

t.test('only a stricter limit recalls, and the next owner completes the recall', (t) => {
  const shard = new Harness();
  shard.acquire();
  shard.client(limits(2));
  shard.worker();
  for (let i = 0; i < 2; i++) shard.client(encode.submit({}));
  const [running] = shard.take('dispatch');
  for (const concurrency of [2, 3]) shard.client(limits(concurrency));
  t.same(shard.take('recall'), []);
  shard.client(limits(1));
  t.equal(shard.take('recall').length, 1);
  const control = { appId, limits: true };
  const { core } = new Harness();
  core.checkpoints.load(Buffer.concat(shard.core.checkpoints.save()), shard.nowMs);
  t.same(core.views.unconfirmed(control).mayStart, ['w']);
  shard.acquire();
  shard.worker('w', {}, [running!.token]);
  t.same(shard.take('claimed').at(-1)!.held, [running!.token]);
  t.same(shard.take('dispatch'), []);
  t.same(shard.core.views.unconfirmed(control).mayStart, []);
  t.end();
});

t.test('a pause waits until the worker has held the steps of its attempts', (t) => {
  const shard = new Harness();
  shard.acquire();
  const info = { takesSteps: true };
  shard.worker('w', info);
  shard.client(encode.submit({}));
  const running = [shard.dispatch().token];
  shard.client(encode.pauseApp({}));
  const session = shard.worker('w', info, running);
  t.same(shard.core.views.unconfirmed({ appId }), { mayStart: [], mayStep: ['w'] });
  shard.core.held(session);
  t.same(shard.core.views.unconfirmed({ appId }).mayStep, []);
  t.end();
});

t.test("a run that waits for its app's other shards says so", async (t) => {
  const h = new Harness({ allowance: () => 0 });
  h.acquire();
  h.worker('w', { startsByHand: true });
  const run = h.client(encode.submit({}));
  t.same(h.take('dispatch'), []);
  t.same(h.core.views.run(run)?.waitReason, { code: 'appShards' });
});
