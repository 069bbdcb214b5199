import { taskd } from '../../../../../src/net/wire/generated/messages.js';
import { BatchClass } from '../../../../../src/storage/batch/header.js';
import t from '../../../../support/tap.js';
import { appId, encode, Harness } from '../harness.js';

const { Outcome, RecordType } = taskd;
const demand = (h: Harness): number | undefined => new Map(h.core.views.demands()).get(appId);

function withRuns(count: number, fields: taskd.IRunSubmit = {}): Harness {
  const h = new Harness();
  h.acquire();
  for (let i = 0; i < count; i++) h.client(encode.submit(fields));
  return h;
}

t.test('a run counts once, from its submit to its end', async (t) => {
  const h = withRuns(0);
  const session = h.worker('w', { startsByHand: true });
  h.append([encode.submit({})], BatchClass.CLIENT);
  t.equal(demand(h), 1);
  const lease = h.core.decide(h.wallMs, h.nowMs);
  t.equal(demand(h), 1, 'while its lease is written');
  h.append(lease, BatchClass.OWNER);
  t.equal(demand(h), 1, 'at the worker');
  const { run, token } = h.dispatch();
  h.report(session, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED });
  t.equal(demand(h), 0);
});

t.test('without a worker, delayed runs and fires count when they are due', async (t) => {
  const h = withRuns(2, { delayMs: 30_000 });
  h.client(encode.put({ cron: 'every 60000' }));
  t.equal(demand(h), 0);
  h.pass(60_500);
  t.equal(demand(h), 3);
});

t.test('paused runs and broadcasts do not count', async (t) => {
  const h = withRuns(2, { processor: 'other' });
  h.client(encode.submit({ policy: { broadcast: true } }));
  t.equal(demand(h), 3);
  h.client(encode.pauseApp({ processor: 'other' }));
  t.equal(demand(h), 1);
  h.client(encode.pauseApp({}));
  t.equal(demand(h), 0);
});

t.test('more workers would not help runs that a limit holds back', async (t) => {
  t.equal(demand(withRuns(9, { policy: { key: 'k', concurrency: 2 } })), 2);
  const h = withRuns(9);
  const limit = (limits: taskd.IAppLimits): number =>
    h.client({ type: RecordType.APP_LIMITS, value: taskd.AppLimits.encode({ appId, ...limits }).finish() });
  limit({ rate: { count: 2, perMs: 20_000 } });
  t.equal(demand(h), 6);
  limit({ concurrency: 3 });
  t.equal(demand(h), 3);
  h.worker();
  t.equal(demand(h), 3);
});

t.test('all attempts that wait for callbacks need one worker', async (t) => {
  const h = withRuns(0);
  const session = h.worker();
  for (let i = 0; i < 3; i++) {
    h.client(encode.submit({ timeoutMs: 60_000 }));
    const { run, token } = h.dispatch();
    h.report(session, { run, token, outcome: Outcome.OUTCOME_DETACHED });
  }
  t.equal(demand(h), 1);
});
