import { ErrorCode } from '../../../../src/base/errors.js';
import { replayRulesShares } from '../../../../src/model/replay-rules.js';
import { pausedWorkersMax } from '../../../../src/roles/scheduler/core/tables/apps/pauses.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import t from '../../../support/tap.js';
import { appId, encode, Harness, RunState } from './harness.js';

const pausedIn = ({ core }: Pick<Harness, 'core'>): string[] => [
  ...(core.views.app(appId)?.pauses?.workers.keys() ?? []),
];

t.test('a lease that was on its way to the log goes to another worker', (t) => {
  const shard = new Harness();
  shard.acquire();
  shard.worker('w');
  const run = shard.append([encode.submit({})], BatchClass.CLIENT);
  const lease = shard.core.decide(shard.wallMs, shard.nowMs);
  shard.append([encode.pauseWorker('w')], BatchClass.CLIENT);
  shard.append(lease, BatchClass.OWNER);
  shard.settle();
  t.same(shard.take('dispatch'), []);
  const sessionId = shard.worker('other');
  t.match(shard.dispatch(), { sessionId, run, attempt: 1 });
  t.end();
});

t.test('only the paused worker is recalled, and after a takeover its claim confirms the pause', (t) => {
  const shard = new Harness();
  shard.acquire();
  const sessionId = shard.worker('w');
  for (let i = 0; i < 2; i++) shard.client(encode.submit({}));
  const [running, prefetched] = shard.take('dispatch');
  shard.worker('other', { processors: ['q'] });
  shard.client(encode.submit({ processor: 'q' }));
  shard.take('dispatch');
  shard.client(encode.pauseWorker('w'));
  t.same(shard.take('recall'), [{ kind: 'recall', sessionId }]);
  shard.acquire();
  const unconfirmed = () => shard.core.views.unconfirmed({ appId, workerId: 'w' });
  t.same(unconfirmed(), { mayStart: ['w'], mayStep: [] });
  shard.worker('w', {}, [running!.token]);
  t.same(unconfirmed(), { mayStart: [], mayStep: [] });
  t.same([shard.state(running!.run), shard.state(prefetched!.run)], [RunState.RUNNING, RunState.READY]);
  t.same(shard.take('dispatch'), []);
  t.end();
});

t.test('older rules know neither the pause of a worker nor the worker of a JobRun', (t) => {
  const shard = new Harness();
  shard.acquire('me', replayRulesShares);
  shard.client(encode.pauseWorker('w'));
  shard.client(encode.put({}));
  const run = shard.client(encode.run({ worker: 'other' }));
  shard.worker('w');
  t.match(shard.dispatch(), { run });
  t.end();
});

t.test('a checkpoint has the paused workers, and the trials', (t) => {
  const shard = new Harness();
  shard.acquire();
  shard.client(encode.pauseWorker('w'));
  shard.client(encode.put({}));
  shard.client(encode.submit({}));
  const run = shard.client(encode.run({ worker: 'w' }));
  const loaded = new Harness();
  loaded.core.checkpoints.load(Buffer.concat(shard.core.checkpoints.save()), shard.nowMs);
  loaded.nextOffset = shard.nextOffset;
  loaded.acquire();
  loaded.worker('w');
  t.same(pausedIn(loaded), ['w']);
  t.match(loaded.dispatch(), { run });
  t.end();
});

t.test('a trial takes a name as a pause does', (t) => {
  for (const isConnected of [true, false]) {
    const shard = new Harness();
    shard.acquire();
    shard.client(encode.pauseWorker('w'));
    shard.client(encode.put({}));
    shard.worker('w-2');
    const connect = () => shard.worker('w-0123456789abcdef');
    const early = isConnected ? connect() : undefined;
    const run = shard.client(encode.run({ worker: 'w' }));
    const sessionId = early ?? connect();
    t.match(shard.take('dispatch'), [{ sessionId, run }]);
  }
  t.end();
});

t.test('bad ids, and pauses past the limit, are refused', (t) => {
  const shard = new Harness();
  shard.acquire();
  const verdictOn = (workerId: string) => shard.core.views.verdict(shard.client(encode.pauseWorker(workerId)));
  for (const id of ['', 'w'.repeat(1_000)]) t.match(verdictOn(id), { code: ErrorCode.INVALID });
  shard.append(
    Array.from({ length: pausedWorkersMax }, (_, i) => encode.pauseWorker(`w${i}`)),
    BatchClass.CLIENT,
  );
  t.match(verdictOn('one more'), { code: ErrorCode.QUOTA, message: /at most 1000 workers/ });
  t.notOk(verdictOn('w0')?.code, 'a pause can still be repeated');
  t.equal(pausedIn(shard).length, pausedWorkersMax);
  t.end();
});
