/** A run whose steps don't fit a worker's code begins nothing there, and waits for code that fits it. */
import { ErrorCode } from '../../../src/base/errors.js';
import { NonRetryable, type ProcessorContext, type Worker } from '../../../src/worker/worker.js';
import { onStage, type Stage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

/** Releases of an order's flow, which differ in the name of their charge. */
class Shop {
  readonly charges: string[] = [];
  readonly shipments: string[] = [];
  executions = 0;
  readonly #stage: Stage;

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  release(charge: string, options: object = {}): Promise<Worker> {
    const order = async (_: unknown, { step, waitFor }: ProcessorContext): Promise<void> => {
      this.executions++;
      await step(charge, () => this.charges.push(charge));
      await waitFor('packed');
      await step('ship', () => this.shipments.push(charge));
    };
    return this.#stage.worker({ order, other: () => 1 }, { slots: 8, ...options });
  }

  /** Orders that the release `old` has charged, and that are packed after it has gone. */
  async leftOrders(count: number, options: object = {}): Promise<string[]> {
    const { client, elapse } = this.#stage;
    const old = await this.release('old');
    const submit = async () => (await client.runs.submit('a', { processor: 'order', ...options })).id;
    const ids = await Promise.all(Array.from({ length: count }, submit));
    await elapse(5_000);
    await old.drain();
    await Promise.all(ids.map((id) => client.runs.signal(id, 'packed')));
    this.executions = 0;
    return ids;
  }
}

const mismatch = { state: 'SCHEDULED', attempt: 1, waitReason: { code: 'mismatch', step: 'new', missing: 'old' } };

t.test('a run waits without an attempt or a slot, says why, survives a restart, and goes on after a rollback', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const shop = new Shop(stage);
    const [id] = await shop.leftOrders(1, { retry: { attemptsMax: 1 } });
    await shop.release('new');
    await elapse(5_000);
    const run = await client.runs.get(id!);
    t.match(run, mismatch);
    t.match(run.waitsFor, /"new".*"old".*patched.*catchUp.*runs catch-up.*outside steps/);
    t.match((await client.problems.list()).problems, [
      { kind: 'mismatch', processor: 'order', runs: [id], text: /: 1\..*"new"/ },
    ]);
    await t.rejects(client.runs.retryNow(id!), { code: ErrorCode.CONFLICT, message: /doesn't fit its steps/ });
    await stage.outage(1_000);
    await elapse(900_000);
    t.match(await client.runs.get(id!), { lost: 0 });
    t.ok(shop.executions < 15, `${shop.executions} executions`);
    await shop.release('old');
    await elapse(5_000);
    t.match(await client.runs.get(id!), { state: 'SUCCEEDED', attempt: 1 });
    t.same([shop.charges, shop.shipments, (await client.problems.list()).problems], [['old'], ['old'], []]);
  }),
);

t.test('among three releases, each run finds its own, and after a rollback those of the withdrawn one wait', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const shop = new Shop(stage);
    const [, , third] = await Promise.all(['one', 'two', 'three'].map((name) => shop.release(name)));
    const submit = async () => (await client.runs.submit('a', { processor: 'order' })).id;
    const ids = await Promise.all(Array.from({ length: 60 }, submit));
    await elapse(5_000);
    await third!.drain();
    for (const id of ids.toReversed()) await client.runs.signal(id, 'packed');
    await elapse(9_000);
    t.same([shop.charges.length, new Set(shop.charges).size], [60, 3]);
    t.same(shop.shipments.toSorted(), shop.charges.filter((name) => name !== 'three').sort());
    const before = shop.executions;
    await elapse(60_000);
    t.ok(shop.executions - before < 10, 'the runs that fit nobody are not passed round');
    await shop.release('three');
    await elapse(9_000);
    t.same(shop.shipments.toSorted(), shop.charges.toSorted());
  }),
);

t.test('a few of many runs show that another worker does not fit, and other runs do not wait for them', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const shop = new Shop(stage);
    await shop.leftOrders(1_000);
    await shop.release('new');
    await elapse(8_000);
    shop.executions = 0;
    await shop.release('new');
    await elapse(1_100);
    t.match(await client.runs.result((await client.runs.submit('a', { processor: 'other' })).id, 2_000), { value: 1 });
    await elapse(30_000);
    t.ok(shop.executions > 0 && shop.executions < 200, `${shop.executions} executions`);
    t.match((await client.problems.list()).problems, [{ kind: 'mismatch', reason: { count: 1_000 } }]);
    await shop.release('old');
    await elapse(20_000);
    t.same([shop.charges.length, shop.shipments.length], [1_000, 1_000]);
  }),
);

t.test('with ids in the names of steps, a few runs find a worker out, and it still gets those that it fits', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    let [executions, ended] = [0, 0];
    /** `verb` names the step of an order. */
    const release = (verb: (id: number) => string): Promise<Worker> => {
      const order = async (id: number, { step, waitFor }: ProcessorContext): Promise<void> => {
        executions++;
        await step(`${verb(id)} ${id}`, () => {});
        await waitFor('paid');
        await step('end', () => ended++);
      };
      return worker({ order }, { slots: 8 });
    };
    const old = await release((id) => (id === 333 ? 'read' : 'load'));
    const ids: string[] = [];
    for (let id = 0; id < 600; id++)
      ids.push((await client.runs.submit('a', { processor: 'order', arguments: id })).id);
    await elapse(5_000);
    await old.drain();
    await release(() => 'fetch');
    await Promise.all(ids.map((id) => client.runs.signal(id, 'paid')));
    await elapse(8_000);
    for (const verb of ['fetch', 'get']) {
      executions = 0;
      await release(() => verb);
      await elapse(30_000);
      t.ok(executions > 0 && executions < 150, `${executions} executions with ${verb}`);
    }
    await release(() => 'read');
    await elapse(8_000);
    t.equal(ended, 1, 'the only run with other words');
    await release((id) => (id >= 500 ? 'load' : 'fetch'));
    await elapse(15_000);
    t.equal(ended, 101, 'the newest runs, whose names show nothing');
  }),
);

t.test('a run that is told to catch up goes on, and then fits only the new code', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const shop = new Shop(stage);
    const [first, ...others] = await shop.leftOrders(3);
    await shop.release('new');
    const waiting = (await client.runs.submit('a', { processor: 'order' })).id;
    await elapse(5_000);
    await client.runs.catchUp(first!);
    t.match(await client.runs.result(first!), { state: 'SUCCEEDED', attempt: 1 });
    t.match((await client.audit.list({ app: 'a', limit: 1 })).entries, [{ action: 'run.catch-up' }]);
    await t.rejects(client.runs.catchUp(first!), { code: ErrorCode.CONFLICT, message: /it has ended/ });
    const selection = await client.bulk.runs('a', 'catchUp');
    t.same(selection.ids.toSorted(), others.toSorted());
    await selection.apply();
    await elapse(3_000);
    t.same([shop.shipments.length, (await client.runs.get(waiting)).waitReason!.code], [3, 'steps']);
  }),
);

t.test('only a cancel or its time limit ends a waiting run', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const shop = new Shop(stage);
    const [cancelled, overdue] = await shop.leftOrders(2, { finishWithinMs: 600_000 });
    await shop.release('new');
    await elapse(5_000);
    await client.runs.cancel(cancelled!);
    t.match(await client.runs.result(cancelled!), { state: 'CANCELLED' });
    t.match(await client.runs.result(overdue!, 700_000), { state: 'TIMED_OUT' });
    t.same(shop.charges, ['old', 'old']);
  }),
);

t.test('a flow that reads a list outside steps goes on only with catchUp', async (t) => {
  for (const catchUp of [false, true]) {
    await onStage(async ({ client, worker, elapse }) => {
      const [unpaid, reminded] = [['ann', 'bob'], [] as string[]];
      const run = async (_: unknown, { step, waitFor }: ProcessorContext): Promise<void> => {
        for (const name of unpaid) await step(name, () => reminded.push(name));
        await waitFor('done');
      };
      await worker({ remind: { run, catchUp } });
      const { id } = await client.runs.submit('a', { processor: 'remind' });
      await elapse(3_000);
      unpaid.unshift('eve');
      await client.runs.signal(id, 'done');
      await elapse(5_000);
      t.same([(await client.runs.get(id)).state, reminded.length], catchUp ? ['SUCCEEDED', 3] : ['SCHEDULED', 2]);
    });
  }
});

t.test('a branch that reaches the missing step after long work outside steps wakes the run', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const did: string[] = [];
    let isDeployed = false;
    await worker({
      async flow(_, { step, waitFor }) {
        const slow = elapse(4_000).then(() => step('slow', () => did.push('slow')));
        await Promise.all([slow.then(() => waitFor('done')), isDeployed && step('added', () => did.push('added'))]);
      },
    });
    const { id } = await client.runs.submit('a', { processor: 'flow' });
    await elapse(9_000);
    isDeployed = true;
    await client.runs.signal(id, 'done');
    await elapse(3_000);
    t.match(await client.runs.get(id), { waitReason: { code: 'mismatch' } });
    t.match(await client.runs.result(id, 6_000), { state: 'SUCCEEDED' });
    t.same(did, ['slow', 'added']);
  }),
);

t.test('a held run says what to add to removed, or that a kind has changed', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    let isDeployed = false;
    await worker({
      async flow(change: string, { step, sleep, patched, waitFor }) {
        if (!isDeployed) await Promise.all([patched('fraud'), step('pay', () => 1)]);
        else if (change === 'kind') await sleep('pay', 1);
        await waitFor('done');
      },
    });
    const submit = async (change: string) =>
      (await client.runs.submit('a', { processor: 'flow', arguments: change })).id;
    const ids = [await submit('kind'), await submit('removal')];
    await elapse(5_000);
    isDeployed = true;
    for (const id of ids) await client.runs.signal(id, 'done');
    await elapse(5_000);
    t.match((await client.runs.get(ids[0]!)).waitsFor, /uses "pay" for another kind of step/);
    t.match((await client.runs.get(ids[1]!)).waitsFor, /add "fraud" to "removed"/);
  }),
);

t.test('a return waits for a slow branch that is on its way to a patch', (t) =>
  onStage(async ({ client, elapse, worker }) => {
    const order = (_: unknown, { patched, sleep, step, waitFor }: ProcessorContext): Promise<unknown> => {
      const remind = async (): Promise<void> => {
        await elapse(300);
        if (await patched('reminder')) await step('remind', () => {});
        await sleep('expiry', 3_600_000);
      };
      return Promise.race([waitFor('paid').then(() => 'paid'), remind()]);
    };
    await worker({ order });
    const { id } = await client.runs.submit('a', { processor: 'order' });
    await elapse(20_000);
    await client.runs.signal(id, 'paid');
    await elapse(5_000);
    t.match(await client.runs.result(id, 1_000), { state: 'SUCCEEDED', value: 'paid' });
  }),
);

t.test('a loop that catches each error neither blocks its worker nor begins a step', (t) =>
  onStage(async (stage) => {
    const shop = new Shop(stage);
    const [id] = await shop.leftOrders(1);
    await stage.worker({
      async order(_, { step }) {
        for (let turn = 0; ; turn++)
          await step(turn ? `new ${turn}` : 'new', () => shop.charges.push('new')).catch(String);
      },
    });
    await stage.elapse(5_000);
    t.match([await stage.client.runs.get(id!), shop.charges.length], [mismatch, 1]);
  }),
);

t.test('a replay does undone steps again before it comes to a kept call', (t) =>
  onStage(async ({ client, worker }) => {
    const did: string[] = [];
    await worker({
      child: () => did.push('child'),
      async flow(_, { step, call }) {
        await step('book', () => did.push('book'), { undo: () => did.push('release') });
        await call('child', { processor: 'child', keep: true });
        await step('pay', () => (did.includes('release') ? null : new NonRetryable('declined')));
      },
    });
    const { id } = await client.runs.submit('a', { processor: 'flow' });
    await client.runs.result(id);
    t.match(await client.runs.result((await client.dead.replay(id)).id, 10_000), { state: 'SUCCEEDED' });
    t.same(did, ['book', 'child', 'release', 'book']);
  }),
);

t.test('a run is also held if the function of a step awaits the step that is held', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const shop = new Shop(stage);
    const [id] = await shop.leftOrders(1);
    const order = async (_: unknown, { step }: ProcessorContext): Promise<void> => {
      const charge = step('new', () => shop.charges.push('new'));
      await step('receipt', async () => await charge, { catchUp: true });
    };
    await stage.worker({ order });
    await elapse(5_000);
    t.match(await client.runs.get(id!), mismatch);
    await shop.release('old');
    await elapse(5_000);
    t.same([shop.charges, shop.shipments], [['old'], ['old']]);
  }),
);

t.test(
  "a worker restores the class that a step has thrown in it, and another holds the run with the class's name",
  (t) =>
    onStage(async ({ client, elapse, outage, worker }) => {
      class CardDeclined extends Error {}
      const did: string[] = [];
      const pay = async (rethrows: boolean, { step, waitFor }: ProcessorContext): Promise<void> => {
        try {
          await step('charge', () => Promise.reject(new CardDeclined()));
        } catch (error) {
          if (!(error instanceof CardDeclined) && rethrows) throw error;
          const decision = error instanceof CardDeclined ? 'reject' : 'ship';
          await step(decision, () => did.push(decision));
        }
        await waitFor('close');
      };
      const first = await worker({ pay });
      const submit = async (rethrows: boolean) =>
        (await client.runs.submit('a', { processor: 'pay', arguments: rethrows })).id;
      const [same, ...others] = [await submit(true), await submit(true), await submit(false)];
      await elapse(60_000);
      await client.runs.signal(same, 'close');
      t.equal((await client.runs.result(same)).state, 'SUCCEEDED');

      await first.drain();
      await worker({ pay });
      for (const id of others) await client.runs.signal(id, 'close');
      await elapse(60_000);
      await outage(1_000);
      for (const id of others) {
        const waitsFor = /class CardDeclined this worker lacks.*"classes"/;
        t.match(await client.runs.get(id), { state: 'SCHEDULED', attempt: 1, waitsFor });
      }
      await worker({ pay }, { classes: [CardDeclined] });
      for (const id of others) t.equal((await client.runs.result(id)).state, 'SUCCEEDED');
      t.strictSame(did, ['reject', 'reject', 'reject']);
    }),
);
