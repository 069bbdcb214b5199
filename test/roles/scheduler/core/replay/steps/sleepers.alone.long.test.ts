import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Outcome } from '../../harness.js';
import { result, StepShard, sleep, waitFor } from './step-shard.js';

const count = 100_000;
const batchRuns = 1_000;
const monthMs = 30 * 86_400_000;

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;

const uuid = (n: number): string => String(n).padStart(36, '0');
/** Keeps the measured shards from being collected. */
const shards: StepShard[] = [];

function usage(): NodeJS.MemoryUsage {
  collect();
  collect();
  return process.memoryUsage();
}

function putToSleep(stepsOf: (run: number) => taskd.IStep[]): StepShard {
  const shard = StepShard.owned();
  const { core } = shard;
  const session = shard.worker('w', { capacity: batchRuns });
  for (let done = 0; done < count; done += batchRuns) {
    const submits = Array.from({ length: batchRuns }, (_, i) => {
      const labels = [
        { name: 'order', value: uuid(done + i) },
        { name: 'tenant', value: `t${i}` },
      ];
      return encode.submit({ idempotencyKey: uuid(done + i), policy: { key: `t${i}`, labels } });
    });
    shard.append(submits, BatchClass.CLIENT);
    shard.settle();
    const leases = shard.effects.splice(0).filter((effect) => effect.kind === 'dispatch');
    const records = leases.flatMap(({ run, token }) => {
      const steps = stepsOf(run).map((step) => new taskd.Step(step));
      return core.checkSteps(appId, new taskd.LeaseSteps({ run, token, sequence: 1, steps })).records;
    });
    const outcome = Outcome.OUTCOME_SUSPENDED;
    const reports = leases.map(({ run, token }) => ({ run, token, outcome, knownEntries: stepsOf(run).length }));
    shard.append([...records, ...core.report(session, reports)], BatchClass.OWNER);
    shard.log.length = shard.effects.length = 0;
  }
  return shard;
}

t.test('a sleeping flow takes at most 600 bytes, 100 of them on the heap, and causes no records', (t) => {
  let before = usage();
  const check = (shard: StepShard, state: 'scheduled' | 'ready'): void => {
    shards.push(shard);
    shard.log.length = shard.effects.length = 0;
    const { heapUsed, arrayBuffers } = usage();
    const heap = Math.round((heapUsed - before.heapUsed) / count);
    const bytes = heap + Math.round((arrayBuffers - before.arrayBuffers) / count);
    t.equal(shard.core.views.stats(appId)[state], count);
    t.ok(bytes <= 600 && heap <= 100, `${bytes} bytes each, ${heap} on the heap`);
  };
  const shard = putToSleep((run) => [
    ...['reserve', 'charge', 'mail'].map((name) => result(name)),
    run % 2 === 0 ? sleep(`trial ${run}`, monthMs) : waitFor('paid', { delayMs: monthMs }),
  ]);
  check(shard, 'scheduled');

  before = usage();
  const next = shard.successor();
  check(next, 'scheduled');
  const end = next.nextOffset;
  next.nowMs += monthMs - 1;
  next.look();
  t.equal(next.nextOffset, end);
  next.pass(1);
  check(next, 'ready');
  t.end();
});
