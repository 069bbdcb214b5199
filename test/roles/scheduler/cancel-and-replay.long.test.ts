/** Cancels and replays runs with steps, with a real client and a real worker on a simulated server. */
import { ErrorCode } from '../../../src/base/errors.js';
import { compensationMsMax } from '../../../src/model/steps.js';
import { NonRetryable, type WorkerOptions } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { onStage } from './policy-world.js';

const spared = { cancellable: false };

/** A processor that does `work` between a charge and, if that throws, a refund. */
function booking(done: string[], work: Booking): Booking {
  return async (name, context) => {
    await context.step('charge', () => done.push(`charge ${name}`));
    try {
      return await work(name, context);
    } catch (error) {
      await context.step(
        'refund',
        ({ signal }) => done.push(`refund ${name}${signal.aborted ? ', aborted' : ''}`),
        spared,
      );
      throw error;
    }
  };
}

type Booking = Extract<WorkerOptions['processors'][string], (...args: never[]) => unknown>;

t.test('a bulk cancel of a parent and its child lets both compensate once, through a restart', (t) =>
  onStage(async ({ client, worker, elapse, outage }) => {
    const done: string[] = [];
    const processors = {
      trip: booking(done, (_, { call }) => call('hotel', { processor: 'hotel', arguments: 'hotel' })),
      hotel: booking(done, (_, { waitFor }) => waitFor('confirmed')),
    };
    const first = await worker(processors);
    const { id } = await client.runs.submit('a', { processor: 'trip', arguments: 'trip', retry: { attemptsMax: 1 } });
    await elapse(3_000);
    await first.stop();
    const selection = await client.bulk.runs('a', 'cancel');
    t.match(await selection.apply(), { total: 2, done: 2 });
    await outage(1_000);
    const cancelling = await client.runs.list('a', { states: ['CANCELLING'] });
    t.match(cancelling, [{ waitReason: { code: 'compensation', first: { code: 'noStepsWorker' } } }, { id }]);
    await worker(processors);
    for (const each of selection.ids) t.match(await client.runs.result(each), { state: 'CANCELLED' });
    t.same(done.sort(), ['charge hotel', 'charge trip', 'refund hotel', 'refund trip']);
    const steps = (await client.runs.steps(id)).map(({ name, state }) => `${name} ${state}`);
    t.same(steps, ['charge succeeded', 'hotel cancelled', 'refund succeeded']);
  }),
);

t.test('a run is compensated if it is cancelled in its first step, in a later one, or while it lingers', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const done: string[] = [];
    await worker({
      first: async (_, { step, sleep }) => {
        await step('charge', () => elapse(1_000));
        await sleep('rest', 60_000).catch(() => step('refund', () => done.push('refund first'), spared));
      },
      later: booking(done, (_, { step }) =>
        step('ship', ({ signal }) => new Promise((_, reject) => signal.addEventListener('abort', reject))),
      ),
      lingers: booking(done, (_, { waitFor }) => waitFor('packed')),
    });
    for (const processor of ['first', 'later', 'lingers']) {
      const { id } = await client.runs.submit('a', { processor, arguments: processor });
      await elapse(300);
      t.equal((await client.runs.cancel(id)).state, 'CANCELLING');
      t.match(await client.runs.result(id, 3_000), { state: 'CANCELLED', attempt: 0 });
    }
    t.same(done, ['refund first', 'charge later', 'refund later', 'charge lingers', 'refund lingers']);
  }),
);

t.test('a compensation that does not end is ended only by force', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const retry = { attemptsMax: 3, delaysMs: [compensationMsMax] };
    await worker({
      p: (_, { step, waitFor }) =>
        waitFor('packed').catch(() => step('refund', () => Promise.reject(new Error('down')), { retry, ...spared })),
    });
    const { id } = await client.runs.submit('a', { processor: 'p' });
    await elapse(2_000);
    await Promise.all([client.runs.cancel(id), client.runs.cancel(id)]);
    await elapse(2_000);
    t.match(await client.runs.get(id), {
      state: 'CANCELLING',
      waitReason: { first: { waits: [{ code: 'stepRetry', name: 'refund' }] } },
    });
    t.match(await client.runs.cancel(id), { state: 'CANCELLING' });
    t.match(await client.runs.cancel(id, { force: true }), { state: 'CANCELLED', error: /cancelled with force/ });
  }),
);

t.test('a replay redoes the failed step with its key, and a replay from a step uses new keys', (t) =>
  onStage(async ({ client, worker }) => {
    const calls: string[] = [];
    const keys: string[] = [];
    const note = (name: string, key: string): number => {
      if (!keys.includes(key)) keys.push(key);
      return calls.push(`${name} ${keys.indexOf(key)}`);
    };
    await worker({
      p: async (_, { step, waitFor }) => {
        await step('reserve', ({ idempotencyKey }) => note('reserve', idempotencyKey));
        await step('charge', ({ idempotencyKey }) => note('charge', idempotencyKey));
        const packed = await waitFor('packed');
        const ship = ({ idempotencyKey }: { idempotencyKey: string }): void => {
          if (note('ship', idempotencyKey) < 5) throw new NonRetryable('no lorry');
        };
        await step('ship', ship, { retry: { attemptsMax: 2 } });
        return [packed?.value, (await waitFor('delivered'))?.value];
      },
    });
    const { id } = await client.runs.submit('a', { processor: 'p' });
    await client.runs.signal(id, 'packed', 7);
    t.match(await client.runs.result(id), { state: 'DEAD' });
    const second = await client.dead.replay(id);
    t.match(await client.runs.result(second.id), { state: 'DEAD' });
    await t.rejects(client.dead.replay(second.id, { fromStep: 'pay' }), { code: ErrorCode.NOT_FOUND });
    const third = await client.dead.replay(second.id, { fromStep: 'charge' });
    await client.runs.signal(id, 'delivered', 8);
    t.match(await client.runs.result(third.id), { state: 'SUCCEEDED', value: [7, 8] });
    t.same(calls, ['reserve 0', 'charge 1', 'ship 2', 'ship 2', 'charge 3', 'ship 4']);
    t.same(await client.runs.steps(id), await client.runs.steps(third.id));
  }),
);
