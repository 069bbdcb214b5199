import { setImmediate as turn } from 'node:timers/promises';
import { MetricSet } from '../../../src/base/counters.js';
import { NonRetryable } from '../../../src/worker/attempts/run-error.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';
import { poll } from '../../support/poll.js';
import t from '../../support/tap.js';
import { Rig } from './rig.js';

t.test('metrics of an app and its jobs', async (t) => {
  const rig = new Rig();
  await rig.startScheduler();
  const client = rig.client();
  const metrics = new MetricSet();
  rig.scheduler!.addMetrics(metrics);
  const read = (name: string): Record<string, number> => {
    const rows = metrics
      .families()
      .find((family) => family.name === name)!
      .read();
    return Object.fromEntries(
      Array.from(rows, ({ labels, value, suffix = '', le }) => [
        [suffix, ...Object.values(labels), ...(le ? [le] : [])].join(' '),
        value,
      ]),
    );
  };

  await client.jobs.put('shop', 'pack "it"', { processor: 'pack' });
  const { id } = await client.jobs.run('shop', 'pack "it"');
  t.match(read('runs'), { ' shop ready': 1, ' shop dead': 0 });
  t.match(read('app_workers'), { ' shop': 0 });
  t.same(read('app_demand'), { ' shop': 1 });
  while (read('oldest_due_run_seconds')[' shop'] === 0) await turn();

  const processors = {
    pack: () => {
      throw new NonRetryable('no paper');
    },
    sell: async () => undefined,
  };
  const worker = rig.worker('shop', processors);
  await worker.start();
  await client.runs.result(id);
  await client.runs.result((await client.runs.submit('shop', { processor: 'sell' })).id);
  t.same(read('runs_ended_total'), {
    ' shop  timed_out': 0,
    ' shop pack "it" timed_out': 0,
    ' shop  succeeded': 1,
    ' shop  dead': 0,
    ' shop pack "it" succeeded': 0,
    ' shop pack "it" dead': 1,
  });
  t.match(read('run_duration_seconds'), { '_bucket shop  +Inf': 1, '_count shop ': 1, '_count shop pack "it"': 1 });
  t.match(read('run_delay_seconds'), { '_bucket shop  3600': 1 });
  t.same(read('oldest_due_run_seconds'), { ' shop': 0 });
  t.match(read('runs'), { ' shop ready': 0, ' shop dead': 1 });
  t.same(read('app_demand'), { ' shop': 0 });
  t.match(read('leases_lost_total'), { ' shop ': 0 });
  t.same(read('job_fires_skipped_total'), { ' shop pack "it"': 0 });
  await client.jobs.remove('shop', 'pack "it"');
  t.same(read('job_fires_skipped_total'), {}, 'a deleted job is not shown');
  await worker.drain();
  await rig.close();
});

t.test('a suspended flow needs no worker until its signal comes', async (t) => {
  const rig = new Rig();
  await rig.startScheduler();
  const client = rig.client();
  const metrics = new MetricSet();
  rig.scheduler!.addMetrics(metrics);
  const family = metrics.families().find(({ name }) => name === 'app_demand')!;
  const demand = (): number[] => Array.from(family.read(), ({ value }) => value);
  const worker = rig.worker('shop', { p: (_: unknown, context: ProcessorContext) => context.waitFor('paid') });
  const suspended = new Promise((resolve) => worker.events.on('suspended', resolve));
  await worker.start();
  const { id } = await client.runs.submit('shop', { processor: 'p' });
  await suspended;
  await poll(() => demand()[0] === 0);
  // Unlike a drain, this wakes no run.
  await worker.stop();
  t.same(demand(), [0]);
  await client.runs.signal(id, 'paid');
  t.same(demand(), [1]);
  await rig.close();
});
