import { randomBytes } from 'node:crypto';
import { digestOf, formatDigest } from '../../../../src/base/digest.js';
import { ErrorCode } from '../../../../src/base/errors.js';
import { silentLogger } from '../../../../src/base/logger.js';
import { bytesSource, Transfers } from '../../../../src/client/artifacts/transfers.js';
import { findMissingArtifacts, getArtifacts, putArtifacts, verifyArtifacts } from '../../../../src/net/wire/methods.js';
import type { Net } from '../../../../src/runtime/net.js';
import { nodeRuntime } from '../../../../src/runtime/node/node-runtime.js';
import type { Runtime } from '../../../../src/runtime/runtime.js';
import { SeededRandom } from '../../../../src/runtime/seeded-random.js';
import { brokerAndClient, ClientKit } from '../../../support/broker-node.js';
import t from '../../../support/tap.js';

const MIB = 1024 * 1024;
const app = 'shop';

/** Returns a runtime whose connections send `bytesMax` bytes in all. Then they end, and `onCut` is called. */
function cuttingRuntime(bytesMax: number, onCut: () => void): Runtime {
  const runtime = nodeRuntime(silentLogger);
  let left = bytesMax;
  const dial: Net['dial'] = async (...args) => {
    const connection = await runtime.net.dial(...args);
    const write = connection.write.bind(connection);
    connection.write = (pieces) => {
      const bytes = Buffer.concat(pieces as Uint8Array[]);
      if (left > 0) write([bytes.subarray(0, left)]);
      left -= bytes.length;
      if (left > 0) return;
      connection.end();
      onCut();
    };
    return connection;
  };
  return { ...runtime, net: Object.create(runtime.net, { dial: { value: dial } }) };
}

t.test('an upload that is cut at 50 random places continues, and has its digest', async (t) => {
  const { node, client } = await brokerAndClient(t);
  const random = new SeededRandom(1);
  const bytes = randomBytes(80 * MIB);
  const source = bytesSource(bytes);
  const missing: number[] = [];
  for (let cut = 0; cut < 50; cut++) {
    // Each upload has its own client, like a new process. Its connection ends in the middle of a frame.
    const kit = new ClientKit(
      cuttingRuntime(1_000 + random.below(3 * MIB), () => kit.topics.close()),
      node.address,
    );
    await t.rejects(new Transfers(kit.topics).upload(app, [source], 0));
    await kit.close();
    const ranges = [{ digest: source.digest, size: source.size }];
    missing.push(source.size - (await client.topics.ask(putArtifacts, { app, ranges })).stored!);
  }
  t.ok(
    missing.every((each, i) => each <= (missing[i - 1] ?? source.size)),
    'no stored byte is sent again',
  );
  const transfers = new Transfers(client.topics);
  await t.rejects(transfers.stat(app, source.digest), { code: ErrorCode.NOT_FOUND });
  const sent = await transfers.upload(app, [source], 0);
  t.ok(sent <= missing.at(-1)! && sent < 60 * MIB, `the last upload sent ${sent} bytes`);
  t.match(await transfers.ask(verifyArtifacts, { app }), { checked: 1, damaged: Buffer.alloc(0) });
  t.ok(bytes.equals(await transfers.load(app, formatDigest(source.digest), source.size)));
});

t.test('wrong requests are refused with the cause, and store nothing', async (t) => {
  const { client } = await brokerAndClient(t);
  const transfers = new Transfers(client.topics);
  for (const size of [10, 3 * MIB]) {
    const source = { ...bytesSource(randomBytes(size)), digest: digestOf(Buffer.from('other')), name: '/data.csv' };
    await t.rejects(transfers.upload(app, [source], 0), { message: /data.csv changed during the upload/ });
    t.same(await transfers.findMissing(app, source.digest, 0), [0]);
  }
  const digest = new Uint8Array(32);
  const refusals: [Promise<unknown>, RegExp][] = [
    [transfers.ask(findMissingArtifacts, { app, digests: new Uint8Array(33) }), /not a multiple of 32/],
    [transfers.ask(findMissingArtifacts, { app, digests: new Uint8Array(32 * 10_001) }), /at most 10000/],
    [transfers.ask(findMissingArtifacts, { app: '' }), /the app/],
    [transfers.ask(putArtifacts, { app, ranges: [{ digest, size: 2 ** 40 }] }), /at most 5368709120/],
    [transfers.ask(putArtifacts, { app, ranges: [{ digest, size: 9, length: 9 }] }), /the payload has 0/],
    [transfers.ask(putArtifacts, { app, ranges: [{ digest, size: 9, offset: 10 }] }), /ends at 10/],
    [transfers.ask(getArtifacts, { app, ranges: [{ digest, length: 5 * MIB }] }), /at most 4194304/],
    [transfers.ask(getArtifacts, { app, ranges: [{ digest: digest.subarray(1) }] }), /has 31 bytes/],
  ];
  await Promise.all(refusals.map(([call, message]) => t.rejects(call, { message })));
});
