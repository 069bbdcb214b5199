/** A process loses a shard, and later owns it again. Its services must not trust what they remember. */

import { silentLogger } from '../../../src/base/logger.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { Alarms } from '../../../src/roles/scheduler/alarms/alarms.js';
import { Waiters } from '../../../src/roles/scheduler/core/owner/holds/waiters.js';
import { ErasureRelay } from '../../../src/roles/scheduler/erasure/erasure-relay.js';
import { RunLogs } from '../../../src/roles/scheduler/history/run-logs.js';
import { OutputService } from '../../../src/roles/scheduler/output/output-service.js';
import type { ShardDriver } from '../../../src/roles/scheduler/shard/shard-driver.js';
import { SharedThrottles } from '../../../src/roles/scheduler/split/shared-throttles.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { BatchClass } from '../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../src/storage/batch/record.js';
import { ManualClock } from '../../support/manual-clock.js';
import t from '../../support/tap.js';
import { appId, encode, Outcome } from './core/harness.js';
import { TwinShard } from './core/replay/steps/twin-shard.js';
import { MemoryLogs } from './rig.js';

const apps = { nameOf: () => 'shop', isCaughtUp: true, splits: { all: () => [] } } as never;

function stage(shardNumber = 0) {
  const clock = new ManualClock();
  const runtime = { clock, logger: silentLogger } as unknown as Runtime;
  const shard = new TwinShard();
  const log = { append: async (records: NewRecord[]) => [shard.append(records, BatchClass.OWNER)] };
  const fake = {
    shard: shardNumber,
    state: 'active',
    core: shard.core,
    log,
    standstill: { isOn: false },
    planEffects() {},
  };
  return { clock, runtime, logs: new MemoryLogs(runtime), shard, log, fake, driver: fake as unknown as ShardDriver };
}

const erasure = (run: number): NewRecord => ({
  type: taskd.RecordType.RUN_ERASE,
  value: taskd.RunErase.encode({ appId, runs: [run] }).finish(),
});

/** One leased run, and the output services of two processes. */
function emitting() {
  const { clock, runtime, logs, shard, log, driver } = stage();
  const lease = shard.start();
  const { run, token } = lease;
  const queries = { checkMayView() {}, whenApplied: (...all: (() => void)[]) => all.at(-1)!() } as never;
  const called = async <A>(handle: (call: never) => void): Promise<A> => {
    const answer = new Promise<A>((reply, fail) => handle({ reply, fail, peer: {}, onCancel() {} } as never));
    return (await Promise.all([answer, clock.advance(1)]))[0];
  };
  const process = () => {
    const runLogs = new RunLogs(logs, runtime, apps, queries);
    const service = new OutputService(runLogs, apps, queries, runtime);
    return {
      runLogs,
      store(from: number, letters: string): Promise<unknown> {
        const values = [...letters].map((letter) => ({ value: Buffer.from(letter) }));
        const request = new taskd.StoreOutputRequest({ leases: [{ run, token, from, values }] });
        return called((call) => service.store(driver, request, call));
      },
      /** Each value with its passage. */
      async read(): Promise<string> {
        const found: string[] = [];
        for (let offset = 0, count = 1; found.length < count;) {
          const request = new taskd.ReadOutputRequest({ run, index: found.length, offset });
          const page = await called<taskd.ReadOutputResponse>((call) => service.read(driver, request, call));
          found.push(...page.values.map(({ value, passage }) => `${Buffer.from(value!)}${passage}`));
          ({ offset, count } = page);
        }
        return found.join(' ');
      },
      /** Holds back its parts until the result is called. */
      freeze(): () => Promise<void> {
        const append = runLogs.append.bind(runLogs);
        let thaw = (): void => {};
        const thawed = new Promise<void>((resolve) => (thaw = resolve));
        runLogs.append = (...given) => thawed.then(() => append(...given));
        return async () => {
          thaw();
          await clock.advance(1);
        };
      },
    };
  };
  return { clock, shard, log, lease, former: process(), next: process() };
}

for (const stored of ['', 'a']) {
  t.test(`output is complete if the part at index ${stored.length} was appended behind later ones`, async (t) => {
    const { former, next } = emitting();
    const from = stored.length;
    await former.store(0, stored);
    const thaw = former.freeze();
    const late = former.store(from, 'b');
    await next.store(from, 'b');
    await next.store(from + 1, 'c');
    await Promise.all([thaw(), late]);
    t.equal(await former.read(), stored === '' ? 'b1 c1' : 'a1 b1 c1');
  });
}

t.test('a value has the passage that counts, and not that of a late part', async (t) => {
  const { shard, lease, former, next } = emitting();
  await former.store(0, 'a');
  const thaw = former.freeze();
  const late = former.store(1, 'b');
  shard.step(lease, 'ends the passage');
  await next.store(1, 'b');
  await Promise.all([thaw(), late]);
  t.equal(await former.read(), 'a1 b2');
});

t.test("a search skips a former owner's part that lies before the one that counts", async (t) => {
  const { shard, log, lease, former, next } = emitting();
  await former.store(0, 'a');
  const { append } = log;
  log.append = () => Promise.reject(new Error('cut off'));
  await t.rejects(former.store(1, 'b'), /cut off/);
  log.append = append;
  shard.acquire();
  shard.step(lease, 'ends the passage');
  await next.store(1, 'b');
  t.same([await former.read(), await next.read()], ['a1 b2', 'a1 b2']);
});

for (const stored of ['', 'b']) {
  t.test(`a former owner's part adds nothing when the next owner has stored "${stored}"`, async (t) => {
    const { shard, lease, former, next } = emitting();
    await former.store(0, 'a');
    const thaw = former.freeze();
    const late = former.store(1, 'bc');
    shard.acquire();
    shard.step(lease, 'ends the passage');
    await next.store(1, stored);
    await Promise.all([thaw(), late]);
    await next.store(1, 'bc');
    t.equal(await former.read(), 'a1 b2 c2');
  });
}

t.test('parts that count are read from memory, also before their store is answered, until an erasure', async (t) => {
  const { shard, log, lease, former, clock } = emitting();
  former.runLogs.outputOf = () => Promise.reject(new Error('the log was searched'));
  await former.store(0, 'a');
  const { append } = log;
  log.append = (records) => append(records).then(() => new Promise(() => {}));
  void former.store(1, 'b');
  await clock.advance(1);
  t.equal(await former.read(), 'a1 b1');
  shard.client(erasure(lease.run));
  await t.rejects(former.read(), /was erased/);
});

t.test("the time under another owner doesn't count as time without a worker", async (t) => {
  const { clock, runtime, logs, shard, fake, driver } = stage();
  const sent: string[] = [];
  const rules = [{ apps: ['*'], jobs: ['*'], limits: { noWorker: 60_000 }, receivers: ['chat'] }];
  const alarms = new Alarms(
    runtime,
    logs,
    [driver],
    apps,
    { graph: { steps: 0 } as never, waiters: new Waiters() },
    {
      outlet: { settings: { receivers: ['chat'], rules }, send: async (_, { kind }) => void sent.push(kind) },
    },
  );
  shard.client(encode.submit({ processor: 'unserved' }));
  alarms.start();
  await clock.advance(20_000);
  fake.state = 'following';
  await clock.advance(100_000);
  shard.acquire();
  fake.state = 'active';
  await clock.advance(20_000);
  t.same(sent, []);
  await clock.advance(60_000);
  t.same(sent, ['noWorker']);
  await alarms.stop();
});

t.test('a throttle is copied again if a takeover has made its copy void', async (t) => {
  const [home, extra] = [stage(0), stage(1)];
  const splits = { all: () => [{ app: { appId, shard: 0 }, used: [1] }] } as never;
  const throttles = new SharedThrottles(splits, () => [home.driver, extra.driver]);
  home.shard.end(home.shard.start(), Outcome.OUTCOME_FAILED, { retryAfterMs: 60_000, throttle: '' });
  // The append is answered before this process has replayed the takeover that precedes it.
  const { append } = extra.log;
  const unread: NewRecord[] = [];
  extra.log.append = async (records) => [unread.push(...records)];
  throttles.turn(extra.driver);
  await extra.clock.advance(1);
  extra.shard.acquire();
  await append(unread);
  t.equal(extra.shard.core.voided.records, 1);
  extra.log.append = append;
  throttles.turn(extra.driver);
  t.equal(extra.shard.core.throttles.ofApp(appId)?.processor.size, 1);
});

t.test("an erasure doesn't name the problem of an earlier ownership", async (t) => {
  const { clock, runtime, logs, shard, driver } = stage();
  logs.ensureTopic = () => Promise.reject(new Error('no leader'));
  const relay = new ErasureRelay(runtime, logs, apps, [driver]);
  shard.client(erasure(shard.start().run));
  relay.check(driver);
  await clock.advance(1);
  t.match(relay.problemOf(driver), /no leader/);
  shard.acquire();
  t.equal(relay.problemOf(driver), undefined);
});
