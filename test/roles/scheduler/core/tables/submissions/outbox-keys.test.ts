import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { ShardCore } from '../../../../../../src/roles/scheduler/core/shard-core.js';
import {
  heldKeysMax,
  OutboxKeys,
  pastKeysMax,
} from '../../../../../../src/roles/scheduler/core/tables/submissions/outbox-keys.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, encode, everyPlanner, Harness, stored } from '../../harness.js';

const taken = { isTaken: true };

class Shard extends Harness {
  constructor() {
    super();
    this.acquire();
  }

  /** Returns true if the row made a run. */
  relay(key: string, readAt: number = this.nextOffset, fields: taskd.IRunSubmit = {}, after = ''): boolean {
    return this.state(this.client(encode.submit({ ...fields, outboxRow: { key, readAt, after } }))) !== undefined;
  }

  release(...keys: string[]): void {
    const value = taskd.OutboxRelease.encode({ appId, keys }).finish();
    this.client({ type: taskd.RecordType.OUTBOX_RELEASE, value });
  }

  /** Relays and releases enough rows that the shard forgets all keys that were released before. */
  forget(): void {
    const keys = Array.from({ length: pastKeysMax }, (_, i) => `${this.nextOffset} ${i}`);
    const records = keys.map((key) => encode.submit({ outboxRow: { key, readAt: this.nextOffset } }));
    this.append(records, BatchClass.CLIENT);
    this.release(...keys);
  }

  outcome(key: string, readAt = 0): unknown {
    return this.core.views.outboxRows(appId, [key], readAt).outcomes![0];
  }

  /** Like `relay`, in a core that has loaded a checkpoint of this one. */
  relayAfterCheckpoint(key: string, readAt: number): boolean {
    const core = new ShardCore(this.nowMs, { planner: everyPlanner });
    core.checkpoints.load(Buffer.concat(this.core.checkpoints.save()), this.nowMs);
    const baseOffset = this.nextOffset;
    const records = [stored(encode.submit({ outboxRow: { key, readAt } }), baseOffset)];
    core.replay({ baseOffset, appendTimestampMs: this.wallMs, batchClass: BatchClass.CLIENT, records }, this.nowMs);
    return core.views.run(baseOffset) !== undefined;
  }
}

t.test('a row that is never released counts once, after any time and any number of other rows', async (t) => {
  const shard = new Shard();
  t.ok(shard.relay('a'));
  shard.aheadMs = 1_000 * 86_400_000;
  shard.forget();
  t.notOk(shard.relay('a'));
  t.strictSame(shard.outcome('a'), taken);
  t.notOk(shard.relayAfterCheckpoint('a', shard.nextOffset));
  t.ok(shard.relayAfterCheckpoint('b', shard.nextOffset));
});

t.test('a relay that wakes up after the release of its row creates no run', async (t) => {
  const shard = new Shard();
  shard.relay('a');
  const readAt = shard.nextOffset;
  shard.release('a');
  t.notOk(shard.relay('a', readAt), 'while the key is remembered');
  t.notOk(shard.relayAfterCheckpoint('a', readAt));
  t.ok(shard.relay('b', readAt), 'the release of other rows stops no relay');
  shard.forget();
  t.notOk(shard.relay('a', readAt), 'after the key is forgotten');
  t.notOk(shard.relayAfterCheckpoint('a', readAt));
  t.notOk(shard.relay('c', readAt));
  t.strictSame(shard.outcome('c'), {}, 'a new row of that relay must be read again');
  t.ok(shard.relay('c'));
});

t.test('a row does not overtake one whose record was lost', async (t) => {
  const shard = new Shard();
  t.notOk(shard.relay('b', 0, {}, 'a'));
  t.strictSame(shard.outcome('b'), {});
  t.ok(shard.relay('a'));
  t.ok(shard.relay('b', 0, {}, 'a'));
});

t.test('a refused row blocks nothing, and can be submitted again', async (t) => {
  const shard = new Shard();
  shard.relay('a', 0, { priority: 10 });
  t.strictSame(shard.outcome('a'), { refusal: 'priority 10 is outside the range 0 to 9' });
  t.ok(shard.relay('b', 0, {}, 'a'));
  t.strictSame(shard.outcome('a', shard.nextOffset), {}, 'a later try does not get the old refusal');
  t.ok(shard.relay('a'));
  t.strictSame(shard.outcome('a'), taken);
});

t.test("a row with another run's idempotency key is taken, and makes no run", async (t) => {
  const shard = new Shard();
  shard.client(encode.submit({ idempotencyKey: 'k' }));
  t.notOk(shard.relay('a', 0, { idempotencyKey: 'k' }));
  t.strictSame(shard.outcome('a'), taken);
});

t.test('a row is not reported as taken before its record is on disk', async (t) => {
  const keys = new OutboxKeys();
  keys.take(new taskd.OutboxRow({ key: 'a' }), 5);
  t.strictSame([keys.outcome('a', 0, 5), keys.outcome('a', 0, 6)], [{ isTaken: false }, taken]);
});

t.test('keys that are never released have a limit', async (t) => {
  const keys = new OutboxKeys();
  const take = (key: string, offset: number): boolean =>
    keys.take(new taskd.OutboxRow({ key, readAt: offset }), offset);
  for (let i = 0; i < heldKeysMax; i++) take(String(i), i);
  t.notOk(take('more', heldKeysMax));
  t.match(keys.outcome('more', 0, Number.POSITIVE_INFINITY).refusal, /never released/);
  keys.release(['0'], heldKeysMax + 1);
  t.ok(take('more', heldKeysMax + 2));
});
