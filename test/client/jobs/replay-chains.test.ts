/** An erasure by id reaches a dead letter and all its replays. */
import { ErrorCode } from '../../../src/base/errors.js';
import { NonRetryable, type ProcessorContext } from '../../../src/worker/worker.js';
import { onStage, type Stage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const fail = (): Promise<never> => Promise.reject(new NonRetryable('down'));

async function kept({ client }: Stage): Promise<string[]> {
  const { runs } = await client.runs.searchPage({ limit: 1_000 });
  return runs.flatMap((run) => (run.isErased ? [] : run.id)).reverse();
}

/** Submits a run that dies, and replays it until there are `length` runs. Returns their ids, oldest first. */
async function chain({ client: { runs, dead }, elapse }: Stage, length: number, processor = 'fail'): Promise<string[]> {
  const ids: string[] = [(await runs.submit('a', { processor, arguments: 'secret' })).id];
  for (await elapse(1_000); ids.length < length; await elapse(1_000)) ids.push((await dead.replay(ids.at(-1)!)).id);
  return ids;
}

for (const [where, options] of Object.entries({ shard: {}, history: { endedRunsMax: 1 } })) {
  t.test(`each id of a chain in the ${where} erases all of it, and no other run`, (t) =>
    onStage(async (stage) => {
      await stage.worker({ fail });
      const other = await chain(stage, 2);
      for (const index of [0, 1, 3]) {
        const id = (await chain(stage, 4))[index]!;
        await stage.client.runs.erase(id);
        t.same(await kept(stage), other, `run ${index}`);
        await t.resolves(stage.client.runs.erase(id));
      }
    }, options),
  );

  t.test(`a dead letter in the ${where} that a filter has erased still leads to its waiting replay`, (t) =>
    onStage(async (stage) => {
      const { runs, dead, apps, bulk } = stage.client;
      await stage.worker({ fail });
      const last = (await chain(stage, 3)).at(-1)!;
      await apps.pause('a');
      const replay = await dead.replay(last);
      await (await bulk.runs('a', 'erase', { states: ['DEAD'] })).apply();
      t.same(await kept(stage), [replay.id]);
      await runs.erase(last);
      t.same([await kept(stage), (await runs.get(replay.id)).state], [[], 'CANCELLED']);
    }, options),
  );

  t.test(`the id of an expired dead letter erases its replay in the ${where}, with the children`, (t) =>
    onStage(async (stage) => {
      const { runs, apps } = stage.client;
      let calls = 0;
      const flow = (given: unknown, { call }: ProcessorContext) =>
        calls++ === 0 ? fail() : call('c', { app: 'b', processor: 'echo', arguments: given });
      await stage.worker({ flow, fail });
      await stage.worker({ echo: (given: unknown) => given }, { app: 'b' });
      await apps.setRetention('a', { failedMs: 60_000 });
      const [id] = await chain(stage, 2, 'flow');
      await chain(stage, 2);
      await stage.elapse(120_000);
      await t.rejects(runs.get(id!), { code: ErrorCode.NOT_FOUND });
      t.equal((await kept(stage)).length, 2);
      await runs.erase(id!);
      t.same(await kept(stage), []);
    }, options),
  );
}

t.test('a replay that begins during the erasure is erased too', (t) =>
  onStage(async (stage) => {
    const { runs, dead } = stage.client;
    await stage.worker({ fail });
    const [id] = await chain(stage, 1);
    let replayed: Promise<unknown> | undefined;
    await runs.erasing((eraser) => {
      const find = eraser.findNamed.bind(eraser);
      eraser.findNamed = async (ids) => {
        const found = await find(ids);
        await (replayed ??= dead.replay(id!));
        return found;
      };
      return eraser.eraseNamed([id!]);
    });
    t.same([(await runs.searchPage({})).runs.length, await kept(stage)], [2, []]);
  }),
);

t.test('a chain stays whole while its undoing is incomplete', (t) =>
  onStage(async (stage) => {
    const { runs, dead } = stage.client;
    let [calls, isUp] = [0, false];
    const flow = async (_: unknown, { step }: ProcessorContext) => {
      if (calls++ >= 2) await step('book', () => 1, { undo: () => (isUp ? undefined : fail()) });
      return fail();
    };
    await stage.worker({ flow });
    const ids = await chain(stage, 3, 'flow');
    await t.rejects(runs.erase(ids[0]!), { code: ErrorCode.CONFLICT, left: [ids[2]] });
    t.same(await kept(stage), ids);

    isUp = true;
    const { id } = await dead.replay(ids[2]!);
    await stage.elapse(1_000);
    t.same(await runs.erase(id, { withUndoIncomplete: true }), { undoIncomplete: [] }, 'the replay has finished it');
    t.same(await kept(stage), []);
  }),
);
