import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { taskd } from '../../../../../src/net/wire/generated/messages.js';
import { BatchClass } from '../../../../../src/storage/batch/header.js';
import t from '../../../../support/tap.js';
import { appId, encode, Outcome } from '../harness.js';
import { result, StepShard, sleep } from './step-shard.js';

const count = 100_000;
const batchRuns = 1_000;
const monthMs = 30 * 86_400_000;

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;

function usedBytes(): number {
  collect();
  collect();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

t.test(
  '100,000 runs that sleep for a month take at most 1 KB each, and cause no records until they wake',
  async (t) => {
    const shard = StepShard.owned();
    const { core } = shard;
    const session = shard.worker('w', { capacity: batchRuns });
    const steps = [result('reserve'), sleep('until the end of the trial', monthMs)].map((step) => new taskd.Step(step));
    const before = usedBytes();
    for (let done = 0; done < count; done += batchRuns) {
      shard.append(Array(batchRuns).fill(encode.submit({})), BatchClass.CLIENT);
      shard.settle();
      const leases = shard.effects.splice(0).filter((effect) => effect.kind === 'dispatch');
      const records = leases.flatMap(
        ({ run, token }) => core.checkSteps(appId, new taskd.LeaseSteps({ run, token, sequence: 1, steps })).records,
      );
      const outcome = Outcome.OUTCOME_SUSPENDED;
      const reports = leases.map(({ run, token }) => ({ run, token, outcome, knownEntries: steps.length }));
      shard.append([...records, ...core.report(session, reports)], BatchClass.OWNER);
      shard.log.length = shard.effects.length = 0;
    }
    const bytes = Math.round((usedBytes() - before) / count);
    t.equal(core.views.stats(appId).scheduled, count);
    t.ok(bytes <= 1_000, `${bytes} bytes each`);

    const next = shard.successor();
    const end = next.nextOffset;
    next.nowMs += monthMs - 1;
    next.look();
    t.equal(next.nextOffset, end);
    next.pass(1);
    t.equal(next.core.views.stats(appId).ready, count);
  },
);
