import { Bit } from '../../../../../../src/model/setting-origins.js';
import type { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { SeededRandom } from '../../../../../../src/runtime/seeded-random.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Outcome, RunState } from '../../harness.js';
import { LimitedShard, withTask } from '../../owner/tasks/limited-shard.js';

const live = [RunState.SCHEDULED, RunState.READY, RunState.RUNNING, RunState.CANCELLING, RunState.RETRY_WAIT];

/** Deploys, calls, failures, cancels and takeovers, in a random order. Returns the last owner. */
function play(seed: number): LimitedShard {
  const random = new SeededRandom(seed);
  const pick = <T>(items: readonly T[]): T => items[random.below(items.length)]!;
  const limits = (): taskd.IRunPolicy => ({
    ...pick([{}, { concurrency: 1 }, { concurrency: 3 }]),
    ...pick([{}, {}, { rate: { count: pick([1, 3]), perMs: pick([20, 50]) } }]),
    ...pick([{}, { key: 'p' }, { key: 'db' }]),
  });
  const fields = (): taskd.IRunSubmit => ({ processor: pick(['p', 'q']), ...pick([{}, withTask(limits())]) });
  let h = new LimitedShard();
  h.connect(6);
  const ids: number[] = [];
  const byName = new Set<number>();
  const onRunning = (act: (run: number) => unknown) => () => h.running.length > 0 && act(pick(h.running));
  const actions = [
    () => ids.push(...h.submit(1 + random.below(4), fields())),
    () => h.write(limits(), pick(['p', 'q'])),
    () => h.pass(10, [h.session]),
    () => h.connect(6, h.leases.slice(random.below(2))),
    () => ids.length > 0 && h.client(encode.cancel(pick(ids))),
    () => random.below(3) === 0 && (h = h.successor(pick(['log', 'checkpoint'] as const))),
    onRunning((run) => h.end(run)),
    onRunning((run) => h.end(run, Outcome.OUTCOME_FAILED, { retryAfterMs: pick([0, 15]) })),
    onRunning((run) => {
      // Runs with different keys that call each other could be in a deadlock of the program.
      if (!byName.has(run) || h.state(run) !== RunState.RUNNING) return;
      for (const child of [h.call(run), h.call(run)]) ids.push(child) && byName.add(child);
      h.suspend(run);
    }),
    () => ids.push(...h.submit(1)) && byName.add(ids.at(-1)!),
  ];
  for (let i = 0; i < 120; i++) pick(actions)();
  return h;
}

t.test('after any history, all runs end, and the keys have exactly their places', async (t) => {
  for (let seed = 1; seed <= 40; seed++) {
    const h = play(seed);
    const unfinished = (): unknown[] =>
      h.core.views.runs({ appId, states: live, job: '', before: undefined, max: 9 }).runs;
    h.settle();
    h.connect(50, h.leases);
    for (let i = 0; i < 400 && unfinished().length > 0; i++) {
      h.finish();
      h.pass(50, [h.session]);
    }
    t.same(unfinished(), [], `seed ${seed}`);
    for (const key of ['p', 'q', 'db']) {
      h.submit(3, { policy: { key, concurrency: 2 }, retry: { explicit: Bit.rate } });
      t.equal(h.finish().most, 2, `seed ${seed}, key ${key}`);
    }
  }
});
