import {
  replayRulesCentre,
  replayRulesCheckpoints,
  replayRulesPolicies,
} from '../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../src/net/wire/generated/messages.js';
import { packNumbers, unpackNumbers } from '../../../../../src/roles/scheduler/core/formats/packed-numbers.js';
import { ShardCore } from '../../../../../src/roles/scheduler/core/shard-core.js';
import { carryOf } from '../../../../../src/roles/scheduler/core/tables/log/log-space.js';
import { BatchClass } from '../../../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../../../src/storage/batch/record.js';
import fc from '../../../../support/seeded-check.js';
import t from '../../../../support/tap.js';
import { appId, encode, everyPlanner, RunState, stored } from '../harness.js';

const { RecordType } = taskd;
const nowMs = 1_700_000_000_000;

const newCore = (): ShardCore => new ShardCore(nowMs, { planner: everyPlanner });

/** Replays one batch. Returns the offset of its first record. */
function replay(core: ShardCore, batchClass: BatchClass, ...records: NewRecord[]): number {
  const baseOffset = core.nextOffset;
  const batch = records.map((record, i) => stored(record, baseOffset + i));
  core.replay({ baseOffset, appendTimestampMs: nowMs, batchClass, records: batch }, 0);
  return baseOffset;
}

function acquire(core: ShardCore, rules = replayRulesCheckpoints): ShardCore {
  replay(core, BatchClass.OWNER, core.acquire('n', 'host', 1, Uint8Array.of(core.nextOffset, 1), rules));
  return core;
}

function reloaded(core: ShardCore): ShardCore {
  const loaded = newCore();
  loaded.checkpoints.load(Buffer.concat(core.checkpoints.save()), 0);
  return loaded;
}

t.test('any list of numbers is unpacked as it was packed', async (t) => {
  const number = fc.oneof(
    fc.integer({ min: -3, max: 3 }),
    fc.integer(),
    fc.maxSafeInteger(),
    fc.double({ noNaN: true }),
  );
  const runs = fc.array(fc.tuple(number, fc.integer({ min: -2, max: 2 }), fc.integer({ min: 1, max: 200 })));
  await fc.assert(
    fc.property(runs, (each) => {
      const numbers = each.flatMap(([first, step, length]) => Array.from({ length }, (_, i) => first + i * step));
      const unpacked = unpackNumbers(packNumbers(numbers));
      return unpacked.length === numbers.length && numbers.every((value, i) => value === unpacked[i]);
    }),
  );
  t.same([...packNumbers([5, 6, 7, 8, 7])], [5, 40, 10, 3, 4], 'the bytes are part of the format');
  t.throws(() => unpackNumbers(Uint8Array.of(5, 40)), /cut off/);
  t.throws(() => unpackNumbers(Uint8Array.of(2, 10, 3)), /longer than it says/);
});

t.test('a checkpoint keeps request ids, verdicts, calendars, traces and invalid runs', async (t) => {
  const core = acquire(newCore(), replayRulesCentre);
  const withId = { ...encode.submit({ traceparent: 'trace-1', runAtMs: nowMs + 1_000 }), key: Buffer.from('request') };
  const calendar = taskd.CalendarPut.encode({
    appId,
    calendar: { name: 'holidays', days: [1225], workdays: [1226] },
  }).finish();
  const timed = replay(core, BatchClass.CLIENT, withId, { type: RecordType.CALENDAR_PUT, value: calendar });
  const invalid = replay(core, BatchClass.CLIENT, encode.submit({ priority: 77 }));
  const missing = replay(core, BatchClass.CLIENT, encode.remove('nothing'));
  const keyed = encode.submit({ idempotencyKey: 'k', delayMs: 5_000 });
  const first = replay(core, BatchClass.CLIENT, keyed, keyed);

  const loaded = acquire(reloaded(reloaded(core)));
  t.equal(loaded.views.run(replay(loaded, BatchClass.CLIENT, withId)), undefined, 'a repeated request is still void');
  t.equal(loaded.views.requestOffset('request'), timed);
  t.same(loaded.views.verdict(missing), core.views.verdict(missing));
  t.match(loaded.views.verdict(missing), { accepted: false, message: /no job nothing/ });
  t.equal(loaded.views.original(first + 1), first);
  t.same(loaded.views.app(appId)!.calendars.get('holidays')!.lists(), { days: [1225], workdays: [1226] });
  const [refusal] = loaded.decide(nowMs + 999, 4_999);
  t.match(taskd.RunRefused.decode(refusal!.value!), { run: invalid, message: /priority 77/ });
  t.same([loaded.views.run(timed)!.state, loaded.views.run(first)!.state], [RunState.SCHEDULED, RunState.SCHEDULED]);
  loaded.decide(nowMs + 1_000, 5_000);
  t.same([loaded.views.run(timed)!.state, loaded.views.run(first)!.state], [RunState.READY, RunState.READY]);
  t.ok(Buffer.concat(loaded.checkpoints.save()).includes('trace-1'));
});

t.test('runs of one key keep their order, even if it is not the order of their ids', async (t) => {
  const core = acquire(newCore());
  const policy = { key: 'customer', concurrency: 1 };
  const late = replay(core, BatchClass.CLIENT, encode.submit({ policy, delayMs: 10 }));
  const first = replay(core, BatchClass.CLIENT, encode.submit({ policy }), encode.submit({ policy }));
  core.decide(nowMs + 10, 10);
  const loaded = reloaded(core);
  const isAtGate = (run: number): boolean => loaded.views.run(run)!.waitReason?.code === 'concurrency';
  t.same([first, first + 1, late].map(isAtGate), [false, true, true]);
  replay(loaded, BatchClass.CLIENT, encode.cancel(first));
  t.same([first + 1, late].map(isAtGate), [false, true]);
});

t.test('leases before a checkpoint still count for the rate of their key', async (t) => {
  const core = acquire(newCore());
  const submit = encode.submit({ policy: { key: 'mail', rate: { count: 1, perMs: 60_000 } } });
  const run = replay(core, BatchClass.CLIENT, submit, submit);
  const leased = taskd.RunLeased.encode({ epoch: core.epoch, run, attempt: 1, workerId: 'w' }).finish();
  replay(core, BatchClass.OWNER, { type: RecordType.RUN_LEASED, value: leased });
  t.match(reloaded(core).views.run(run + 1)!.waitReason, {
    code: 'rate',
    of: { key: 'mail' },
    limit: { count: 1, seconds: 60 },
  });
});

t.test('a ShardHead takes effect only with its epoch, all its copies, and a checkpoint above its base', async (t) => {
  const core = acquire(newCore(), replayRulesPolicies);
  const { space } = core.checkpoints;
  const run = replay(core, BatchClass.CLIENT, encode.submit({}));
  const own = (type: number, value: Uint8Array): number => replay(core, BatchClass.OWNER, { type, value });
  const checkpoint = (epoch: number): number =>
    own(RecordType.CHECKPOINT, taskd.Checkpoint.encode({ epoch, asOf: 2 }).finish());
  const carry = (epoch: number, index: number): number =>
    own(RecordType.CARRY, carryOf(epoch, index, [stored(encode.submit({}), run + index)]));
  const baseAfter = (epoch: number, base: number, carries: number): number => {
    own(RecordType.SHARD_HEAD, taskd.ShardHead.encode({ epoch, base, carries }).finish());
    return space.base;
  };
  checkpoint(core.epoch);
  t.equal(baseAfter(core.epoch, 2, 0), 0, 'older rules');
  const old = core.epoch;
  const { epoch } = acquire(core);
  checkpoint(old);
  t.equal(baseAfter(epoch, 2, 0), 0, 'the checkpoint of an earlier owner');
  checkpoint(epoch);
  t.equal(baseAfter(epoch, 3, 0), 0, 'above the checkpoint');
  carry(old, 0);
  carry(epoch, 1);
  t.equal(baseAfter(epoch, 2, 1), 0, 'without its first Carry');
  const copy = carry(epoch, 0);
  t.equal(baseAfter(old, 2, 1), 0, 'of an earlier owner');
  t.equal(baseAfter(epoch, 2, 1), 2);
  const loaded = reloaded(core).checkpoints.space;
  t.same(
    [0, run, 2].map((offset) => loaded.placeOf(offset)),
    [-1, copy, 2],
  );
});

t.test('a trim leaves the part of the log in which most records are still needed', async (t) => {
  const core = acquire(newCore());
  const { space } = core.checkpoints;
  const padded = (record: NewRecord): NewRecord[] => new Array(100).fill(record);
  for (let i = 0; i < 10; i++) replay(core, BatchClass.CLIENT, ...padded(encode.cancel(1e9)));
  const firstNeeded = core.nextOffset;
  for (let i = 0; i < 10; i++)
    replay(core, BatchClass.CLIENT, ...padded(encode.submit({ arguments: Buffer.from('a') })));
  const needed = core.checkpoints.needed([]);
  t.equal(needed.length, 1_000);
  t.equal(space.bestCut(needed, core.nextOffset, 2).base, firstNeeded);
  t.equal(space.bestCut(needed, 250, 2).base, 201, 'and never passes its limit');
});
