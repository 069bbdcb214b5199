/** What a client can read of runs that only the history has. */
import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { Runs } from '../../../src/client/jobs/runs.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { readRunDetail } from '../../../src/net/wire/methods.js';
import { NonRetryable, type ProcessorContext } from '../../../src/worker/worker.js';
import { onSplitStage, type SplitStage } from '../../roles/scheduler/split/split-stage.js';
import { ManualClock } from '../../support/manual-clock.js';
import t from '../../support/tap.js';

const small = { endedRunsMax: 1, schedulers: 1 };

/** Makes the shard forget the runs that have ended. */
async function forget(stage: SplitStage): Promise<void> {
  for (let i = 0; i < 3; i++) {
    await stage.states(await stage.submit(4, { processor: 'noop' }));
    await stage.elapse(600);
  }
}

t.test('steps, attempts, parts and large values read the same from the history', (t) =>
  onSplitStage(async (stage) => {
    const { runs } = stage.client;
    await stage.worker({
      noop() {},
      echo: (text: string) => text,
      async flow(text: string, { step, waitFor, call, attempt }: ProcessorContext) {
        for (let i = 0; i < 6; i++) await step(`step ${i}`, () => text.repeat(5));
        if (attempt === 1) throw new Error('first attempt');
        await waitFor('go');
        return call('child', { processor: 'echo', arguments: text });
      },
    });
    const text = 'x'.repeat(10_000);
    const { id } = await runs.submit('a', { processor: 'flow', arguments: text, retry: { delaysMs: [10] } });
    for (const name of ['unread', 'go']) await runs.signal(id, name, name);
    const [ended, timeline] = [await runs.result(id), await runs.timeline(id)];
    t.match(
      [timeline.steps.length, timeline.inbox, timeline.attempts],
      [8, [{ name: 'unread' }], [{ error: /first/ }]],
    );
    const map = await runs.map('a', { processor: 'echo', items: ['first', text, 'last'] });
    await runs.result(map.id);
    await forget(stage);
    t.notOk(
      (await runs.list('a')).some((run) => run.id === id || run.id === map.id),
      'the shard has forgotten them',
    );

    t.same(await runs.timeline(id), timeline);
    t.same(await runs.result(id), ended);
    t.same((await runs.get(id)).arguments, ended.arguments);
    t.same(await runs.steps(timeline.steps.at(-1)!.child!.runId!), []);
    const events: unknown[] = [];
    for await (const event of runs.watch(id)) events.push(event);
    t.same(events.at(-1), { type: 'end', run: ended });
    const parts: unknown[] = [];
    for await (const { index, value } of runs.parts(map.id, { from: 1 })) parts.push(index, value);
    t.same(parts, [1, text, 2, 'last']);
  }, small),
);

for (const isKilled of [false, true]) {
  t.test(`a dead letter that is replayed at once keeps its own steps${isKilled ? ', also after a crash' : ''}`, (t) =>
    onSplitStage(async (stage) => {
      const { runs, dead } = stage.client;
      let isMended = false;
      await stage.worker({
        noop() {},
        async flow(_: unknown, { step }: ProcessorContext) {
          await step('before', () => 1);
          if (!isMended) throw new NonRetryable('broken');
          await step('after', () => 2);
        },
      });
      const { id } = await runs.submit('a', { processor: 'flow' });
      await runs.result(id);
      isMended = true;
      const replay = await dead.replay(id);
      t.same((await runs.historyPage({ app: 'a' })).runs, [], 'the writer has not taken it yet');
      if (isKilled) stage.schedulers[0]!.restart();
      await runs.result(replay.id);
      await forget(stage);
      t.match(await runs.timeline(id), { steps: [{ name: 'before' }], attempts: [{ error: /broken/ }] });
      t.match(await runs.steps(replay.id), [{ name: 'before' }, { name: 'after' }]);
    }, small),
  );
}

t.test('steps that the history lacks are an error, not an empty list', async (t) => {
  const schedulers = {
    ask: () => Promise.reject(new TaskdError(ErrorCode.NOT_FOUND, 'forgotten')),
    queryDeadline: () => ({ renew() {} }),
  };
  const stepsOf = (detailPieces: number | null) => {
    const ask = async (method: unknown, { index }: { index?: number }) =>
      method === readRunDetail
        ? { detail: index === 0 ? new taskd.RunDetail() : null }
        : { runs: [new taskd.EndedRun({ run: new taskd.RunView(), detailPieces })] };
    return new Runs({ clock: new ManualClock(), schedulers, brokers: { ask } } as never, {} as never).steps('3:9');
  };
  t.same(await stepsOf(1), []);
  await t.rejects(stepsOf(2), { code: ErrorCode.NOT_FOUND, message: /no longer stored.*--history-detail-size/ });
  await t.rejects(stepsOf(null), { code: ErrorCode.NOT_FOUND, message: /older release/ });
});
