import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import protobuf from '../../../../../../src/net/wire/protobuf.js';
import { recentRowsMax } from '../../../../../../src/roles/scheduler/core/containers/packed-rows.js';
import { SmallMap } from '../../../../../../src/roles/scheduler/core/containers/small-map.js';
import { Journal } from '../../../../../../src/roles/scheduler/core/tables/journals/journal.js';
import {
  eachWaitIn,
  encodeJournal,
  outlineOf,
  summaryOf,
} from '../../../../../../src/roles/scheduler/core/tables/journals/packed-journal.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../../../../src/storage/batch/record.js';
import t from '../../../../../support/tap.js';
import { encode } from '../../harness.js';
import { result, StepShard, sleep, waitFor } from '../../replay/steps/step-shard.js';

const signal = (run: number, name: string): NewRecord => ({
  type: taskd.RecordType.RUN_SIGNAL,
  value: taskd.RunSignal.encode({ run, name }).finish(),
});

/** Gives other runs journals, until the earlier ones are packed. */
function crowd(shard: StepShard): void {
  const length = 2 * recentRowsMax;
  const first = shard.append(Array(length).fill(encode.submit({ processor: 'other' })), BatchClass.CLIENT);
  const signals = Array.from({ length }, (_, i) => signal(first + i, 'news'));
  shard.append(signals, BatchClass.CLIENT);
}

t.test('a packed journal keeps its records, and each of its waits is closed once', async (t) => {
  const first = StepShard.owned();
  const session = first.worker();
  const run = first.client(encode.submit({}));
  const steps = [result('a'), sleep('long', 900), waitFor('paid', { delayMs: 300 }), sleep('short', 600), waitFor('x')];
  first.suspend({ ...first.dispatch(), sessionId: session }, steps);
  const ids = first.core.views.journal(run, 0, 9)!.entries.map(({ at }) => at);
  const unread = first.client(signal(run, 'unread'));
  crowd(first);
  for (const shard of [first, first.successor()]) {
    const closed = (): number[] => shard.core.views.journal(run, steps.length, 9)!.entries.map(({ closes }) => closes);
    const needed = shard.core.checkpoints.needed([]);
    t.ok([...ids, unread].every((offset) => needed.includes(offset)));
    shard.client(signal(run, 'paid'));
    shard.pass(599);
    t.same(closed(), [ids[2]]);
    shard.pass(301);
    t.same(closed(), [ids[2], ids[3], ids[1]]);
    t.equal(
      shard.log.flatMap(({ records }) => records).filter(({ type }) => type === taskd.RecordType.STEP_DUE).length,
      2,
    );
  }
});

t.test('a packed journal has its waits and its late delay', async (t) => {
  for (const delay of [undefined, { id: 9, sinceMs: 1, dueMs: 2 }]) {
    const journal = new Journal(5, 1_000);
    journal.waits = new SmallMap();
    for (const id of [6, 7]) journal.waits.set(id, { id, kind: 1, name: 'go', dueMs: 3, sinceMs: 0 });
    journal.late = { count: 2, token: 8, errorAt: undefined, delay };
    const writer = protobuf.Writer.create();
    encodeJournal(journal, writer);
    const bytes = writer.finish();
    const { summary } = outlineOf(bytes);
    const ids: number[] = [];
    eachWaitIn(bytes, { start: 0, end: bytes.length }, summary, ({ id }) => ids.push(id));
    t.same([summary, ids], [summaryOf(journal), delay ? [6, 7, 9] : [6, 7]]);
  }
});
