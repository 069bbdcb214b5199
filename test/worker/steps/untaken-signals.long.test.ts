/** A signal that no open wait takes makes its run execute, because newer code may wait for it. */
import { stopsMax } from '../../../src/roles/scheduler/core/tables/runs/retry-policy.js';
import type { ProcessorContext, Worker } from '../../../src/worker/worker.js';
import { onStage, type Stage } from '../../roles/scheduler/policy-world.js';
import { collect } from '../../support/paging-rig.js';
import t from '../../support/tap.js';

/** Releases of a flow that waits for `names`, and then for a note. */
class Desk {
  /** By release. */
  executions: Record<string, number> = {};
  readonly #stage: Stage;

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  release(release: string, names: (id: number) => string[] = () => ['ok']): Promise<Worker> {
    const refund = async (id: number, { emit, log, waitFor }: ProcessorContext): Promise<void> => {
      this.executions[release] = (this.executions[release] ?? 0) + 1;
      log('asking');
      await emit('asking');
      await waitFor(names(id));
      await waitFor('note');
    };
    return this.#stage.worker({ refund }, { slots: 8 });
  }

  async open(count: number): Promise<string[]> {
    const { client, elapse } = this.#stage;
    const submit = async (_: unknown, id: number): Promise<string> =>
      (await client.runs.submit('a', { processor: 'refund', arguments: id, retry: { attemptsMax: 1 } })).id;
    const ids = await Promise.all(Array.from({ length: count }, submit));
    await elapse(5_000);
    return ids;
  }

  /** The executions that `act` causes within `ms`. */
  async after(act: () => Promise<unknown>, ms = 10_000): Promise<Record<string, number>> {
    this.executions = {};
    await act();
    await this.#stage.elapse(ms);
    return this.executions;
  }
}

t.test('an early signal costs one execution for each name, and shows nowhere', (t) =>
  onStage(async (stage) => {
    const { runs, problems } = stage.client;
    const desk = new Desk(stage);
    await desk.release('old');
    const [id] = (await desk.open(1)) as [string];
    const { waitReason } = await runs.get(id);
    t.same(await desk.after(() => runs.signal(id, 'note', 1, { about: 'other' })), {});
    t.same(await desk.after(() => runs.signal(id, 'note')), { old: 1 });
    t.same(await desk.after(() => runs.signal(id, 'note')), {});
    for (let i = 0; i <= stopsMax; i++) await desk.after(() => runs.signal(id, `note ${i}`), 1_500);
    t.same(await desk.after(() => desk.release('same'), 100_000), { same: 1 });
    t.match(await runs.get(id), { state: 'SCHEDULED', attempt: 1, lost: 0, waitReason });
    t.same((await problems.list()).problems, []);
    await runs.signal(id, 'ok');
    t.match(await runs.result(id), { state: 'SUCCEEDED' });
    t.equal((await collect(runs.logs(id))).filter(({ text }) => text === 'asking').length, 1);
    t.match(
      (await collect(runs.watch(id))).filter(({ type }) => type === 'output' || type === 'discard'),
      [{ value: 'asking' }],
    );
  }),
);

for (const [kind, awaited] of [
  ['plain names', () => 'ok'],
  ['ids in names', (id: number) => `ok ${id}`],
] as const) {
  t.test(`with ${kind}, each worker is tried with a few of many runs, also by a new owner`, (t) =>
    onStage(async (stage) => {
      const desk = new Desk(stage);
      const release = (name: string): Promise<Worker> => desk.release(name, (id) => [awaited(id)]);
      const isFew = (count = 0): boolean => count > 0 && count <= 10;
      await release('old');
      const ids = await desk.open(100);
      t.same(await desk.after(() => Promise.all(ids.map((id) => stage.client.runs.signal(id, 'note')))), { old: 100 });
      t.match(await desk.after(() => release('same')), { old: undefined, same: Number });
      t.ok(isFew(desk.executions['same']), JSON.stringify(desk.executions));
      const { old, same } = await desk.after(() => stage.outage(1_000), 60_000);
      t.ok(isFew(old) && isFew(same), `${old} and ${same} executions`);
    }),
  );
}
