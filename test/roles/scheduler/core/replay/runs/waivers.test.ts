import { Bit } from '../../../../../../src/model/setting-origins.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { RunState } from '../../harness.js';
import { LimitedShard } from '../../owner/tasks/limited-shard.js';

const ordered = { key: 'p', ordered: true };

function waive(h: LimitedShard, run: number): void {
  const value = taskd.RunWaived.encode({ epoch: h.core.epoch, run, ordered: true }).finish();
  h.append([{ type: taskd.RecordType.RUN_WAIVED, value }], BatchClass.OWNER);
  h.settle();
}

for (const from of ['log', 'checkpoint'] as const) {
  t.test(`a successor from the ${from} knows what was waived, and what can be`, async (t) => {
    const h = new LimitedShard();
    h.connect();
    h.declare(ordered);
    const [first, second, third, fourth] = h.submit(4) as [number, number, number, number];
    waive(h, third);
    const next = h.successor(from);
    t.same(next.running, [first, third]);
    waive(next, fourth);
    t.same(next.running, [first, third, fourth]);
    next.end(first);
    t.same(next.running, [third, fourth, second]);
  });
}

t.test('a waiver is void for a run that has begun, and for an order that a client has sent', async (t) => {
  const h = new LimitedShard();
  h.connect();
  h.declare(ordered);
  const runs = [
    ...h.submit(1),
    ...h.submit(1, { policy: ordered }),
    ...h.submit(1, { policy: ordered, retry: { inherited: Bit.key | Bit.ordered } }),
  ];
  for (const run of runs) waive(h, run);
  t.same(
    runs.map((run) => h.state(run)),
    [RunState.RUNNING, RunState.SCHEDULED, RunState.SCHEDULED],
  );
});
