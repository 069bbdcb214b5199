import { AlarmRules, withDefaultRules } from '../../../../src/model/alarm-rules.js';
import { AlarmTable } from '../../../../src/roles/scheduler/alarms/alarm-table.js';
import { DeadlockWatch } from '../../../../src/roles/scheduler/alarms/deadlock-watch.js';
import { Waiters } from '../../../../src/roles/scheduler/core/owner/holds/waiters.js';
import type { ShardView } from '../../../../src/roles/scheduler/findings/scan.js';
import { WaitGraph } from '../../../../src/roles/scheduler/steps/wait-graph.js';
import t from '../../../support/tap.js';

const rules = new AlarmRules(withDefaultRules({ rules: [], receivers: ['chat'] }));
const noop = (): void => {};

/** Of the callers, those for which `isStuck` holds wait for each other in pairs. */
function watched(count: number, isStuck: (run: number) => boolean) {
  const graph = new WaitGraph(({ shard, run }) => (isStuck(run) ? { runs: [{ shard, run: run ^ 1 }] } : undefined));
  const facts = { callers: () => new Array(count).keys(), unfinished: () => ({ appId: 1, job: '' }) };
  const view = { facts, nameOf: () => 'shop' } as unknown as ShardView;
  const watch = new DeadlockWatch(0, { graph, waiters: new Waiters() });
  return { graph, check: () => watch.check(view, new AlarmTable(noop, noop), rules, 0, 0) };
}

t.test('many callers are searched over several checks, and at most 100 alarms begin', async (t) => {
  const { graph, check } = watched(31_000, (run) => run >= 30_000);
  t.same([check(), graph.steps], [[], 20_000]);
  t.same(check(), []);
  t.equal(check().length, 100);
});

t.test('a cycle that only one check sees raises no alarm', async (t) => {
  let isStuck = true;
  const { check } = watched(2, () => isStuck);
  for (isStuck of [true, false, true]) t.same(check(), []);
});
