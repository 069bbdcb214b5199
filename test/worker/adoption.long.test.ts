import { taskd } from '../../src/net/wire/generated/messages.js';
import { AdoptedLeases } from '../../src/worker/adopted-leases.js';
import { type Attempt, AttemptContext } from '../../src/worker/attempts/attempt.js';
import type { StandInDriver } from '../../src/worker/stand-in-driver.js';
import { Rig } from '../roles/scheduler/rig.js';
import t from '../support/tap.js';

interface Adopter {
  readonly driver: StandInDriver;
  /** Resolves with the next attempt for which the processor is called. */
  next(): Promise<Attempt>;
}

/** Its processor goes on until its signal is aborted, and then logs a last line. */
function adopter(rig: Rig, note: number): Adopter {
  const called: Attempt[] = [];
  let wake = (): void => {};
  const driver = rig.worker(
    'shop',
    {
      p: (_args, context) => {
        called.push(AttemptContext.attemptOf(context));
        wake();
        return new Promise((_resolve, reject) => {
          context.signal.addEventListener('abort', () => {
            context.log('last line');
            reject(context.signal.reason);
          });
        });
      },
    },
    'executor',
    4,
    { noteOf: () => Uint8Array.of(note) },
  );
  const next = async (): Promise<Attempt> => {
    if (called.length === 0) await new Promise<void>((resolve) => (wake = resolve));
    return called.shift()!;
  };
  return { driver, next };
}

const aborted = ({ signal }: Attempt): Promise<unknown> =>
  signal.aborted ? Promise.resolve() : new Promise((resolve) => signal.addEventListener('abort', resolve));

t.test('an attempt outlives its session and its scheduler, and any process can report its end', async (t) => {
  const rig = new Rig();
  await rig.startScheduler();
  const client = rig.client();
  const leases = new AdoptedLeases(rig.network());
  const [first, second] = [adopter(rig, 1), adopter(rig, 2)] as const;
  t.teardown(async () => {
    await Promise.all([first.driver.stop(), second.driver.stop(), client.close(), leases.close()]);
    await rig.close();
  });
  await first.driver.start();
  const { id } = await client.runs.submit('shop', { processor: 'p' });
  const started = await first.next();
  t.same([started.adoption!.earlier, first.driver.holds(started)], [undefined, true]);
  await first.driver.release();
  t.same([started.stopCause, first.driver.holds(started)], ['worker-stops', false]);

  await rig.stopScheduler();
  await rig.startScheduler('node-2');
  t.match((await client.apps.stats('shop')).workers, [{ workerId: 'executor', busy: 1, isOrphaned: true }]);
  await second.driver.start();
  const adopted = await second.next();
  t.same(['earlier' in adopted.adoption!, adopted.token, [...adopted.adoption!.note]], [true, started.token, [1]]);

  t.equal(await leases.find(started.shard, started.token + 1), undefined);
  t.equal(await leases.find(99, started.token), undefined);
  const found = (await leases.find(started.shard, started.token))!;
  t.match(found, { app: 'shop', run: started.run, workerId: 'executor' });
  await leases.report(found, { outcome: taskd.Outcome.OUTCOME_SUCCEEDED, result: Buffer.from('7') });
  await aborted(adopted);
  t.equal(adopted.stopCause, 'lease-lost');
  t.equal((await client.runs.result(id)).value, 7);
  t.equal(await leases.find(started.shard, started.token), undefined);
});

t.test('a standby takes over, with the position in the log and the pending cancel', async (t) => {
  const rig = new Rig();
  await rig.startScheduler();
  const client = rig.client();
  const [first, second] = [adopter(rig, 1), adopter(rig, 2)] as const;
  t.teardown(async () => {
    await Promise.all([first.driver.stop(), second.driver.stop(), client.close()]);
    await rig.close();
  });
  await first.driver.start();
  const tookOver = second.driver.start();
  const { id } = await client.runs.submit('shop', { processor: 'p' });
  const started = await first.next();
  t.equal(second.driver.isConnected, false);
  started.write({ text: 'copied' });
  started.lines!.position = 12;
  await first.driver.release();
  await client.runs.cancel(id);
  await tookOver;
  const adopted = await second.next();
  t.same(adopted.adoption!.earlier!.logPosition, 12);
  await aborted(adopted);
  t.equal(adopted.stopCause, 'cancelled');
});
