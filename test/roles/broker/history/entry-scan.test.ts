import { crc32 } from '../../../../src/base/crc32.js';
import { BlockBuilder } from '../../../../src/roles/broker/history/block-builder.js';
import { Entry } from '../../../../src/roles/broker/history/entry.js';
import { scanEntries } from '../../../../src/roles/broker/history/entry-scan.js';
import { HistoryStore, historyDefaults } from '../../../../src/roles/broker/history/history-store.js';
import type { ComputeThread } from '../../../../src/runtime/compute.js';
import { NodeComputeThread } from '../../../../src/runtime/node/node-compute-thread.js';
import { nodeRuntime } from '../../../../src/runtime/node/node-runtime.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import { temporaryFolder } from '../../../support/broker-node.js';
import { ManualClock } from '../../../support/manual-clock.js';
import { MemoryTaskLog } from '../../../support/memory-task-log.js';
import { poll } from '../../../support/poll.js';
import { MemoryLogger } from '../../../support/rpc-pair.js';
import t from '../../../support/tap.js';
import { entries } from './history-rig.js';

const runtime = nodeRuntime(new MemoryLogger());
/** About 3 MiB, so several slices. One run names an artifact. */
const runs = entries(0, 3_001, (run) => ({
  arguments: Buffer.from(`Order ${run * run} `.repeat(70)),
  result: Buffer.from(run === 1_500 ? `sha256:${'ab'.repeat(32)}` : ''),
}));
/** The CRC of the file with `runs`. It is part of the format. */
const fileCrc = 0xc5a332c1;

function built(afterEach: (builder: BlockBuilder) => void = () => {}): BlockBuilder {
  const builder = new BlockBuilder(0);
  const entry = new Entry();
  for (const { value } of runs) {
    entry.read(value!);
    builder.add(builder.end++, entry, 1);
    afterEach(builder);
  }
  return builder;
}

const crcOf = (builder: BlockBuilder): number => crc32(Buffer.concat(builder.finish([]).parts));

t.test('a file is the same wherever and whenever its entries are scanned', async (t) => {
  t.equal(crcOf(built()), fileCrc, 'at the end');
  t.equal(crcOf(built((builder) => void (builder.count % 100 === 1 && builder.index()))), fileCrc, 'for searches');
  const inLine = built();
  await inLine.scan(runtime);
  t.equal(crcOf(inLine), fileCrc, 'in slices');

  const clock = new ManualClock();
  const thread = new NodeComputeThread(clock, runtime.logger, () => true);
  let declined = 0;
  const computeThread: ComputeThread = {
    offer: (...offered) => thread.offer(...offered).then((result) => (result ? result : void declined++)),
  };
  let threaded = built();
  await poll(async () => {
    [threaded, declined] = [built(), 0];
    await threaded.scan({ ...runtime, computeThread });
    return declined === 0;
  });
  t.equal(crcOf(threaded), fileCrc, 'on the thread');
  const searched = built();
  await Promise.all([searched.scan({ ...runtime, computeThread }), searched.index()]);
  t.equal(crcOf(searched), fileCrc, 'for a search, while the thread works');
  await clock.advance(10_000);
});

t.test('the store stops waiting for a slow thread when blocks pile up', async (t) => {
  const answers: (() => void)[] = [];
  const computeThread: ComputeThread = {
    offer: (_, [bytes, positions]) =>
      new Promise((resolve) => answers.push(() => resolve(scanEntries(bytes!, positions!)))),
  };
  const log = new MemoryTaskLog(runtime.clock);
  const store = await HistoryStore.open({ ...runtime, computeThread }, temporaryFolder(t), log, historyDefaults);
  const large = entries(0, 2_200, () => ({ arguments: Buffer.alloc(8_000, 'x') }));
  await log.append(large, BatchClass.OWNER);
  await poll(() => store.ends[0]?.run === 2_199);
  t.equal(store.writtenEnd, 0, 'the first block waits for its first slice');
  answers[0]!();
  await poll(() => store.writtenEnd > 1_000);
  const stopped = store.stop();
  for (const answer of answers) answer();
  await stopped;
  t.ok(store.writtenEnd > 2_000, 'a stop waits for one slice at most, and writes the full blocks');
});
