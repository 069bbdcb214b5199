/** A broker misses an erasure and the wipe that follows. Then it returns with its old files, and becomes the leader. */
import assert from 'node:assert/strict';
import { ErrorCode } from '../../../../src/base/errors.js';
import { entries, erasure, HistoryRig } from './history-rig.js';

const secret = '<100>';

/** Resolves with what went wrong, or with undefined. The seed also chooses one of three ways to miss the erasure. */
export async function runReturningBroker(seed: number): Promise<string | undefined> {
  try {
    const rig = await HistoryRig.start(seed);
    await rig.append(...entries(0, 300));
    if (seed % 3 === 1) await writeOwnBlocks(rig);
    await rig.open({ leader: 0 });
    await rig.brokers.pass(3_000);
    await (seed % 3 === 2 ? eraseAlone(rig) : eraseWithMajority(rig));
    assert.equal((await rig.filesWith(secret, 2)).length, 1);
    await rig.open({ leader: 2 });
    assert.equal(await rig.ids({ text: secret }), '', 'the leader shows an erased run from its old file');
    await rig.brokers.boot(0);
    await rig.brokers.pass(10_000);
    const runs = await rig.find();
    const erased = runs.filter(({ isErased }) => isErased).map(({ run }) => run);
    assert.deepEqual([erased, runs.length], [[100], 400], 'other runs are lost, or the erased one is back');
    for (const id of [0, 1, 2]) assert.deepEqual(await rig.filesWith(secret, id), [], `broker ${id} has an old file`);
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}

/** Broker 2 writes blocks with other boundaries, which no other broker gets. */
async function writeOwnBlocks(rig: HistoryRig): Promise<void> {
  const { blockBytes, brokers } = rig;
  for (const id of [0, 1]) brokers.broker(id).kill();
  rig.blockBytes = 4_500;
  await rig.open({ leader: 2 });
  await brokers.pass(1_000);
  brokers.broker(2).kill();
  for (const id of [0, 1]) await brokers.boot(id);
  rig.blockBytes = blockBytes;
}

async function eraseWithMajority(rig: HistoryRig): Promise<void> {
  const { brokers } = rig;
  if (brokers.broker(2).isAlive) brokers.broker(2).kill();
  await rig.append(erasure({ cause: 299, runs: [100] }));
  await rig.wipe();
  for (const id of [0, 1]) assert.deepEqual(await rig.filesWith(secret, id), [], `the wipe has missed broker ${id}`);
  // The next blocks no longer list the id.
  await rig.append(...entries(300, 400));
  await rig.wipe();
  brokers.broker(0).kill();
  await brokers.boot(2);
}

/** No other broker gets the block with the erasure, and the topic loses it too. */
async function eraseAlone(rig: HistoryRig): Promise<void> {
  const { brokers } = rig;
  for (const id of [1, 2]) brokers.broker(id).kill();
  await rig.append(erasure({ runs: [100] }), ...entries(300, 400));
  await assert.rejects(rig.wipe(), { code: ErrorCode.NOT_READY, message: /brokers 1, 2/ });
  await rig.on(() => rig.log.trimBefore(rig.log.nextOffset));
  brokers.broker(0).kill();
  for (const id of [1, 2]) await brokers.boot(id);
}
