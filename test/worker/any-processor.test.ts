import { silentLogger } from '../../src/base/logger.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { unfitWorker } from '../../src/processors/run-arguments.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { WorkerDriver } from '../../src/worker/worker-driver.js';
import t from '../support/tap.js';
import { dispatch, newRig } from './worker-rig.js';

t.test('the lack of a processor is reported only to the owner, because in the log it would end the run', async (t) => {
  const { clock, owner } = newRig({});
  const runtime = { clock, random: new SeededRandom(1), logger: silentLogger } as unknown as Runtime;
  const worker = new WorkerDriver(runtime, owner, {
    ...{ workerId: 'w1', incarnation: 5, slots: 2, prefetch: 0, processors: new Map() },
    anyProcessor: () => (_, context) => {
      if (context.leaseToken === 100) throw unfitWorker('no such handler');
    },
  });
  void worker.start();
  await clock.settle();
  owner.session.push({ dispatches: [dispatch(100), dispatch(101)] });
  await clock.advance(10_000);
  const reports = owner.appended.filter(({ type }) => type === taskd.RecordType.RUN_REPORT);
  t.same(
    reports.map(({ value }) => taskd.RunReport.decode(value!).token),
    [101],
  );
  await worker.stop();
});
