/** Without `force`, neither an erasure nor the removal of an app cuts an undoing off. */
import { ErrorCode } from '../../../src/base/errors.js';
import type { TaskdClient } from '../../../src/client/client.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const labels = { tenant: 'acme' };
const dayMs = 86_400_000;
const later = { attemptsMax: 3, delaysMs: [40_000] };

/** Flows whose refund fails once, and is due again after the erasure's wait. */
function shop() {
  const bank = { tries: 0 };
  const refund = (): void => {
    if (++bank.tries === 1) throw new Error('the bank does not answer');
  };
  const catching =
    (undo: (context: ProcessorContext) => Promise<unknown>) => async (_: unknown, context: ProcessorContext) => {
      await context.step('charge', () => 'receipt');
      await context.sleep('wait', dayMs).catch(async (error: unknown) => {
        await undo(context);
        throw error;
      });
    };
  const processors = {
    refund,
    async declared(_: unknown, { step, sleep }: ProcessorContext) {
      await step('charge', () => 'receipt', { undo: refund, undoRetry: later });
      await sleep('wait', dayMs);
    },
    caught: catching(({ step }) => step('refund', refund, { cancellable: false, retry: later })),
    calling: catching(({ call }) => call('refund', { processor: 'refund', retry: later, cancellable: false })),
    across: catching(({ call }) => call('refund', { app: 'b', processor: 'refund', cancellable: false })),
    acrossByFlow: catching(({ call }) => call('refund', { processor: 'refunding', cancellable: false })),
    refunding: (_: unknown, { call }: ProcessorContext) => call('refund', { app: 'b', processor: 'refund' }),
    above: (_: unknown, { call }: ProcessorContext) => call('order', { processor: 'declared' }),
  };
  return { bank, processors };
}

type Erase = (client: TaskdClient, id: string, force?: boolean) => Promise<{ undoIncomplete?: readonly string[] }>;
const erasures: Record<string, Erase> = {
  'of one run': ({ runs }, id, force) => runs.erase(id, { force }),
  'by a label': async ({ bulk }, _, force) => (await bulk.runs('a', 'erase', { labels })).apply({ force }),
  'of an app': ({ apps }, _, force) => apps.remove('a', { erase: true, force }),
};

async function kept({ runs }: TaskdClient): Promise<string[]> {
  return (await runs.searchPage({ limit: 1_000 })).runs.flatMap((run) => (run.isErased ? [] : run.id)).sort();
}

const naming = (id: string) => ({ code: ErrorCode.CONFLICT, message: new RegExp(`undoing of .*${id}\\b`) });

for (const [name, erase] of Object.entries(erasures)) {
  t.test(`an erasure ${name} leaves an open refund, however often it is repeated, and a later one erases`, (t) =>
    onStage(async ({ client, worker, elapse }) => {
      const { bank, processors } = shop();
      await worker(processors);
      for (const processor of ['declared', 'caught', 'calling', 'above']) {
        bank.tries = 0;
        await client.jobs.put('a', 'j', { processor });
        const { id } = await client.runs.submit('a', { processor, labels });
        await elapse(3_000);
        const undoing = processor === 'above' ? (await client.runs.searchPage({ parent: id })).runs[0]!.id : id;
        await t.rejects(erase(client, id), naming(undoing), processor);
        await t.rejects(erase(client, id), naming(undoing));
        t.match(await client.runs.get(id), { labels });
        t.match(await client.jobs.get('a', 'j'), { processor });
        await elapse(40_000);
        t.same([(await erase(client, id)).undoIncomplete ?? [], bank.tries, await kept(client)], [[], 2, []]);
      }
    }),
  );

  t.test(`an erasure ${name} with force cuts the refund off, and says so`, (t) =>
    onStage(async ({ client, worker, elapse }) => {
      const { bank, processors } = shop();
      await worker(processors);
      const { id } = await client.runs.submit('a', { processor: 'declared', labels });
      await elapse(3_000);
      t.same((await erase(client, id, true)).undoIncomplete, [id]);
      await elapse(60_000);
      t.same([bank.tries < 2, await kept(client)], [true, []]);
    }),
  );

  t.test(`an erasure ${name} needs one call for a quick refund`, (t) =>
    onStage(async ({ client, worker, elapse }) => {
      const { bank, processors } = shop();
      bank.tries = 1;
      await worker(processors);
      const { id } = await client.runs.submit('a', { processor: 'declared', labels });
      await elapse(3_000);
      t.same([(await erase(client, id)).undoIncomplete ?? [], bank.tries, await kept(client)], [[], 2, []]);
    }),
  );
}

t.test('a caller that has ended stays while its child undoes, so that a later erasure finds that child', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const { bank, processors } = shop();
    const leaving = (_: unknown, { call, sleep }: ProcessorContext) =>
      Promise.race([call('order', { processor: 'declared' }), sleep('patience', 1_000)]);
    await worker({ ...processors, leaving });
    const { id } = await client.runs.submit('a', { processor: 'leaving', labels });
    await elapse(3_000);
    await t.rejects(client.runs.erase(id), { code: ErrorCode.CONFLICT });
    t.match(await client.runs.get(id), { state: 'SUCCEEDED', labels, isErased: undefined });
    await elapse(40_000);
    await client.runs.erase(id);
    t.same([bank.tries, await kept(client)], [2, []]);
  }),
);

t.test('a bulk erasure erases the other runs, also those of later steps, and counts only these', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    await worker({ ...shop().processors, done: () => 1 });
    const { id } = await client.runs.submit('a', { processor: 'declared', labels });
    for (const processor of ['done', 'nobody', 'done']) await client.runs.submit('a', { processor, labels });
    await elapse(3_000);
    const counts: number[] = [];
    const selection = await client.bulk.runs('a', 'erase', { labels });
    await t.rejects(selection.apply({ perSecond: 2, onProgress: ({ done }) => counts.push(done) }), naming(id));
    t.same([counts, await kept(client)], [[1, 3], [id]]);
  }),
);

t.test('a child with which a caller in another app undoes its work is neither cancelled nor erased', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const { bank, processors } = shop();
    bank.tries = 1;
    await worker(processors);
    const { id } = await client.runs.submit('a', { processor: 'across', labels });
    await elapse(3_000);
    await client.runs.cancel(id);
    await elapse(3_000);
    const [child] = (await client.bulk.runs('b', 'erase', { labels })).ids;
    await t.rejects((await client.bulk.runs('b', 'erase', { labels })).apply(), naming(child!));
    await t.rejects(client.apps.remove('b', { erase: true }), naming(child!));
    await worker(processors, { app: 'b' });
    t.match([await client.runs.result(id), bank.tries], [{ state: 'CANCELLED' }, 2]);
  }),
);

for (const processor of ['across', 'acrossByFlow']) {
  t.test(`the removal of an app waits for the refund of a caller in another app: ${processor}`, (t) =>
    onStage(async ({ client, worker, elapse }) => {
      const { bank, processors } = shop();
      bank.tries = 1;
      await worker(processors);
      const { id } = await client.runs.submit('a', { processor });
      await elapse(3_000);
      await client.runs.cancel(id);
      await elapse(3_000);
      const [child] = (await client.runs.searchPage({ app: 'b' })).runs;
      t.equal(child!.servesUndoing, true);
      await t.rejects(client.apps.remove('b'), naming(child!.id));
      await worker(processors, { app: 'b' });
      t.match([await client.runs.result(id), bank.tries], [{ state: 'CANCELLED', isUndoIncomplete: undefined }, 2]);
      await client.apps.remove('b');
    }),
  );
}

t.test('the removal of an app cancels a child that is no refund', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    await worker(shop().processors);
    await client.runs.submit('a', { processor: 'refunding' });
    await elapse(3_000);
    const [child] = (await client.runs.searchPage({ app: 'b' })).runs;
    await client.apps.remove('b');
    t.match(await client.runs.get(child!.id), { state: 'CANCELLED' });
  }),
);

t.test('a run that begins after the erasure has read it is not cut off either', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const { bank, processors } = shop();
    bank.tries = 1;
    const { id } = await client.runs.submit('a', { processor: 'declared' });
    let isFirst = true;
    await client.runs.erasing((eraser) =>
      eraser.erase(async () => {
        const targets = await eraser.findNamed([id]);
        if (isFirst) await worker(processors).then(() => elapse(3_000));
        isFirst = false;
        return targets;
      }),
    );
    t.same([bank.tries, await kept(client)], [2, []]);
  }),
);

t.test('the removal of an app lets its runs undo their steps, and erases nothing', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const { bank, processors } = shop();
    await worker(processors);
    for (const processor of ['declared', 'caught', 'calling', 'above']) {
      bank.tries = 1;
      const { id } = await client.runs.submit('a', { processor, labels });
      await elapse(3_000);
      await client.apps.remove('a');
      t.match(await client.runs.get(id), { state: 'CANCELLED', labels, isUndoIncomplete: undefined }, processor);
      t.equal(bank.tries, 2);
    }
  }),
);

t.test('an app stays while a refund is open, unless it is removed with force', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const { bank, processors } = shop();
    await worker(processors);
    await client.jobs.put('a', 'j', { processor: 'declared' });
    const { id } = await client.runs.submit('a', { processor: 'declared' });
    await elapse(3_000);
    await t.rejects(client.apps.remove('a'), naming(id));
    t.match(await client.jobs.get('a', 'j'), { processor: 'declared' });
    await client.apps.remove('a', { force: true });
    await elapse(60_000);
    t.match([await client.runs.get(id), bank.tries], [{ state: 'CANCELLED', isUndoIncomplete: true }, 1]);
    t.same(await client.jobs.list('a'), []);
  }),
);

t.test('force is refused where nothing is erased', (t) =>
  onStage(async ({ client }) => {
    await client.runs.submit('a', { processor: 'nobody' });
    await t.rejects((await client.bulk.runs('a', 'cancel')).apply({ force: true }), { code: ErrorCode.INVALID });
    await t.rejects(client.runs.erase('0:1', { force: 'yes' as never }), { code: ErrorCode.INVALID });
  }),
);
