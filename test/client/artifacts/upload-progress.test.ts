import { notReady } from '../../../src/base/errors.js';
import { Transfers } from '../../../src/client/artifacts/transfers.js';
import { fixedBrokers, TopicDirectory } from '../../../src/link/topic-directory.js';
import type { Caller } from '../../../src/net/rpc/caller.js';
import type { taskd } from '../../../src/net/wire/generated/messages.js';
import { putArtifacts } from '../../../src/net/wire/methods.js';
import { elapse } from '../../../src/runtime/waiting.js';
import { FolderCluster } from '../../sim/folder-cluster.js';
import t from '../../support/tap.js';

const mebibyte = 2 ** 20;
const size = 40 * mebibyte;
const zeros = new Uint8Array(size);
const limitMs = 2_000;

/** Each answer takes `answerMs`. The server drops the upload when it reaches each of `drops` in turn, in MiB. */
async function upload(answerMs: number, drops: number[]): Promise<{ outcome: string; tookMs: number }> {
  const cluster = new FolderCluster(1, []);
  let stored = 0;
  const call = async (method: unknown, { ranges }: taskd.PutArtifactsRequest): Promise<unknown> => {
    await elapse(cluster.client.clock, answerMs);
    if (method !== putArtifacts) return { message: { missing: [0] } };
    if (ranges[0]!.offset === stored) stored += ranges[0]!.length!;
    if (stored / mebibyte !== drops[0]) return { message: stored === size ? {} : { stored } };
    drops.shift();
    stored = 0;
    throw notReady('dropped', 0);
  };
  const callers = { to: () => ({ call }) as unknown as Caller };
  const servers = new TopicDirectory(cluster.client, callers, fixedBrokers(cluster.addressOf('a')));
  const read = async (_: number, length: number) => zeros.subarray(0, length);
  const beganMs = cluster.world.nowMs;
  const uploading = new Transfers(servers, limitMs).upload(
    'shop',
    [{ digest: new Uint8Array(32), size, name: 'data', read }],
    0,
  );
  const outcome = await cluster.finish(
    uploading.then(
      () => 'stored',
      (error: Error) => error.message,
    ),
  );
  return { outcome, tookMs: cluster.world.nowMs - beganMs };
}

t.test('an upload that makes progress may take longer than its limit, also when it starts again', async (t) => {
  for (const drops of [[], [40], [38, 30], [10, 18, 26, 34]]) {
    const { outcome, tookMs } = await upload(250, drops);
    t.equal(outcome, 'stored');
    t.ok(tookMs > limitMs);
  }
});

t.test('an upload that is dropped each time fails at its limit, with the cause', async (t) => {
  for (const at of [1, 18, 40]) {
    const { outcome, tookMs } = await upload(5, Array(10_000).fill(at));
    t.equal(outcome, 'dropped');
    t.ok(tookMs >= limitMs && tookMs <= 1.2 * limitMs, `${tookMs} ms`);
  }
});
