import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { replayRulesSteps } from '../../../../src/roles/scheduler/core/replay-rules.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import t from '../../../support/tap.js';
import { appId, encode, Harness, RunState } from './harness.js';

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

t.test('a worker that announces no starts confirms a pause with its next claim', (t) => {
  const shard = new Harness();
  shard.acquire();
  const sessionId = shard.worker();
  for (let i = 0; i < 2; i++) shard.client(encode.submit({}));
  const [running, prefetched] = shard.take('dispatch');
  shard.client(encode.pauseApp({ processor: 'p' }));
  t.match(shard.take('recall'), [{ sessionId }]);
  shard.core.detach(sessionId, true);
  t.same(shard.core.views.unconfirmed({ appId }).mayStart, ['w']);
  shard.worker('w', {}, [running!.token]);
  t.same(shard.core.views.unconfirmed({ appId }).mayStart, []);
  t.same([shard.state(running!.run), shard.state(prefetched!.run)], [RunState.RUNNING, RunState.READY]);
  t.same(shard.take('dispatch'), []);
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
