import { ErrorCode } from '../../../src/base/errors.js';
import type { TaskContext } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { onStage, range, type Stage } from './policy-world.js';

const MIB = 1024 * 1024;
const refused = { code: ErrorCode.STORAGE_FULL, message: /new runs are refused.*nearly full.*cancel runs/ };

const onSmallDisk = (play: (stage: Stage) => Promise<void>): Promise<void> =>
  onStage(play, { space: { minFreeBytes: MIB, reserveBytesMax: 0 } });

/** Other programs leave this much of the disk, and the server notices. */
async function leave({ leaveFree, elapse }: Stage, bytes: number): Promise<void> {
  leaveFree(bytes);
  await elapse(2_000);
}

const fail = (): never => {
  throw new Error('no');
};

t.test('a low disk refuses what brings new work, and takes what finishes or removes work', (t) =>
  onSmallDisk(async (stage) => {
    const { client, worker, logged } = stage;
    const { runs, jobs, dead } = client;
    await worker({ fail, echo: (text: string) => text });
    await jobs.put('a', 'yearly', { processor: 'echo', cron: '0 0 1 1 *' });
    const submit = async (processor: string) =>
      (await runs.submit('a', { processor, arguments: 'x', retry: { attemptsMax: 1 } })).id;
    const [done, letter] = [await submit('echo'), await submit('fail')];
    const [unwanted, beside, wanted] = [await submit('late'), await submit('late'), await submit('late')];
    await runs.result(letter);
    // The failure's log line comes later, and its partitions then take room.
    await stage.elapse(1_000);

    await leave(stage, 0.8 * MIB);
    await t.rejects(submit('echo'), refused);
    await t.rejects(runs.map('a', { processor: 'echo', items: ['x'] }), refused);
    await t.rejects(jobs.run('a', 'yearly'), refused);
    await t.rejects(dead.replay(letter), refused);
    t.equal((await runs.cancel(unwanted)).state, 'CANCELLED');
    let isCancelling = true;
    const flood = async (): Promise<void> => {
      while (isCancelling) await submit('echo').catch(() => {});
    };
    const floods = range(50).map(flood);
    t.equal((await runs.cancel(beside)).state, 'CANCELLED', 'a cancel does not share the fate of submits');
    isCancelling = false;
    await Promise.all(floods);
    await dead.purge(letter);
    await worker({ late: () => 'finished' });
    t.equal((await runs.result(wanted)).value, 'finished');
    await stage.elapse(20_000);
    t.equal((await runs.result(done)).value, 'x', 'a few results are not given up for the files of other programs');

    await leave(stage, 100 * MIB);
    t.equal((await runs.result(await submit('echo'))).value, 'x');
    const lines = logged().filter((line) => /the disk (is nearly full|has room)/.test(line));
    t.match(lines, [/error .*new runs and user records are refused/, /info .*are accepted/]);
  }),
);

t.test('the parts of a broadcast wait for space', (t) =>
  onSmallDisk(async (stage) => {
    const { runs } = stage.client;
    let calls = 0;
    await stage.worker({ flush: () => void calls++ });
    const { id } = await runs.submit('a', { processor: 'flush', broadcast: true, delayMs: 10_000 });
    await leave(stage, 0.8 * MIB);
    await stage.elapse(30_000);
    t.equal(calls, 0);
    await leave(stage, 100 * MIB);
    t.equal((await runs.result(id)).state, 'SUCCEEDED');
    t.equal(calls, 1);
  }),
);

t.test('held fires run in order after a restart, except those that are past the deadline of their job', (t) =>
  onSmallDisk(async (stage) => {
    const { client, worker, elapse, outage, now } = stage;
    const fires: Record<string, number[]> = { once: [], skip: [], within: [] };
    await worker({ tick: (_: unknown, { job, dueMs }: TaskContext) => void fires[job]!.push(dueMs) });
    const job = { processor: 'tick', cron: '*/20 * * * * *' };
    await client.jobs.put('a', 'once', job);
    await client.jobs.put('a', 'skip', { ...job, missed: 'skip' });
    await client.jobs.put('a', 'within', { ...job, missedWithinMs: 50_000 });
    await elapse(21_000);
    await leave(stage, 0.8 * MIB);
    const before = fires.once!.length;
    await elapse(180_000);
    t.equal(fires.once!.length, before, 'no fires while the disk is low');
    const restarted = outage(1_000);
    stage.leaveFree(100 * MIB);
    await restarted;
    const endMs = now();
    await elapse(30_000);
    const planned = range(fires.once!.length).map((i) => fires.once![0]! + i * 20_000);
    t.ok(planned.at(-1)! > endMs);
    t.same(fires.once, planned);
    t.same(fires.skip, planned);
    t.same(
      fires.within!.slice(before),
      planned.filter((dueMs) => dueMs >= endMs - 50_000),
    );
  }),
);

t.test('only about the last 1,000 held fires of a job get a run each', (t) =>
  onSmallDisk(async (stage) => {
    const { client, worker, elapse, outage } = stage;
    let calls = 0;
    await worker({ tick: () => void calls++ });
    await leave(stage, 0.8 * MIB);
    await client.jobs.put('a', 'often', { processor: 'tick', cron: '* * * * * *' });
    await elapse(3_000);
    const restarted = outage(1_500_000);
    stage.leaveFree(100 * MIB);
    await restarted;
    await elapse(30_000);
    t.ok(calls > 950 && calls < 1_100, `${calls} runs`);
  }),
);

t.test('the history and the logs of runs give way to new runs, oldest first', (t) =>
  onSmallDisk(async (stage) => {
    const { runs } = stage.client;
    stage.leaveFree(6 * MIB);
    await stage.worker({
      chat: (text: string, { log }: TaskContext) => {
        log(text);
        return text;
      },
    });
    const ids: string[] = [];
    while (ids.length < 400) {
      const submitted = await runs.submit('a', { processor: 'chat', arguments: 'x'.repeat(8_000) }).catch(() => {});
      if (submitted !== undefined) ids.push(submitted.id);
      await stage.elapse(200);
    }
    await t.rejects(runs.get(ids[0]!), { code: ErrorCode.NOT_FOUND });
    t.equal((await runs.result(ids.at(-1)!)).state, 'SUCCEEDED');
    t.ok(stage.logged().some((line) => line.includes('deleted the oldest run logs')));
  }),
);

t.test('succeeded runs give way if there is no room to copy them out of a log that is mostly garbage', (t) =>
  onSmallDisk(async (stage) => {
    const { runs } = stage.client;
    await stage.worker({ measure: (text: string) => text.length });
    const submit = async (processor: string) =>
      (await runs.submit('a', { processor, arguments: 'x'.repeat(30_000) })).id;
    // Submits that are made together share a batch, and a batch is copied in one step.
    const done = await Promise.all(range(30).map(() => submit('measure')));
    for (const id of done) await runs.result(id);
    for (const _ of range(100)) await runs.cancel(await submit('absent'));
    await stage.elapse(5_000);
    await leave(stage, 0.2 * MIB);
    await stage.elapse(30_000);
    t.equal((await runs.result(await submit('measure'))).value, 30_000);
  }),
);

t.test("a chatty app's output doesn't push out a quiet app's lines and output", (t) =>
  onSmallDisk(async ({ client: { runs }, worker, leaveFree, elapse, outage }) => {
    leaveFree(60 * MIB);
    const say = async (count: number, { log, emit }: TaskContext): Promise<void> => {
      for (const i of range(count)) {
        log(`line ${i}`);
        await emit(`${i}`.padEnd(60_000, '.'));
      }
    };
    const run = async (app: string, count: number): Promise<string> => {
      const { id } = await runs.submit(app, { processor: 'say', arguments: count });
      await runs.result(id);
      return id;
    };
    const seen = async (id: string, from?: 'restart') => {
      const [lines, values]: [string[], number[]] = [[], []];
      for await (const event of runs.watch(id, from && { from })) {
        if (event.type === 'log') lines.push(event.text);
        if (event.type === 'output') values.push(Number.parseInt(event.value as string, 10));
      }
      return { lines, values };
    };
    for (const app of ['quiet', 'chatty']) await worker({ say }, { app });
    const quiet = await run('quiet', 12);
    const chatty: string[] = [];
    while (chatty.length < 90) {
      const id = await run('chatty', 15).catch(() => {});
      if (id !== undefined) chatty.push(id);
      await elapse(1_000);
    }
    await outage(100);
    t.same(await seen(chatty[10]!), { lines: [], values: [] });
    const all = { lines: range(12).map((i) => `line ${i}`), values: range(12) };
    t.same([await seen(quiet), await seen(quiet, 'restart')], [all, all]);
  }),
);
