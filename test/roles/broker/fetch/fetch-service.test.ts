import { ErrorCode } from '../../../../src/base/errors.js';
import { Fetcher } from '../../../../src/link/fetcher/fetcher.js';
import { correlationOf, Kind } from '../../../../src/net/wire/frame.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { fetch, listOffsets } from '../../../../src/net/wire/methods.js';
import { Partitions } from '../../../../src/roles/broker/partitions/partitions.js';
import { nodeRuntime } from '../../../../src/runtime/node/node-runtime.js';
import { BatchClass, readBatch } from '../../../../src/storage/batch/header.js';
import { PartitionLog } from '../../../../src/storage/log/partition-log.js';
import { BrokerNode, brokerAndClient, ClientKit, temporaryFolder } from '../../../support/broker-node.js';
import { GatedFiles } from '../../../support/gated-files.js';
import { frameBytes, RawPeer } from '../../../support/raw-peer.js';
import { MemoryLogger } from '../../../support/rpc-pair.js';
import { spy } from '../../../support/spy.js';
import t from '../../../support/tap.js';

const value = (text: string): { value: Uint8Array } => ({ value: Buffer.from(text) });

async function setUp(t: Parameters<typeof brokerAndClient>[0], topics = 1) {
  const { node, client } = await brokerAndClient(t);
  const ids: number[] = [];
  for (let i = 0; i < topics; i++) ids.push((await client.topics.create(`topic-${i}`, 1, false)).topicId);
  const ask = async (request: taskd.IFetchRequest) => {
    const { message, payload } = await client.connections.to(node.address, 'bulk').call(fetch, request);
    return { partitions: message.partitions, payload: Buffer.from(payload) };
  };
  return { node, client, ids, ask, producer: client.producer() };
}

t.test('a fetch at the end of the log is answered when the next record is committed', async (t) => {
  const { ids, ask, producer } = await setUp(t);
  const topicId = ids[0]!;
  const waiting = ask({ partitions: [{ topicId, offset: 1 }], bytesMin: 1, waitMs: 20_000 });
  const { offset } = await producer.send(topicId, 0, value('x'), BatchClass.CLIENT);
  const { partitions, payload } = await waiting;
  t.match(partitions, [{ highWatermark: offset + 1, payloadBytes: payload.length, error: null }]);
  t.match(readBatch(payload, 0), { baseOffset: offset, recordCount: 1 });
});

t.test('a fetch without data is answered empty after its wait time', async (t) => {
  const { ids, ask } = await setUp(t);
  const { partitions, payload } = await ask({ partitions: [{ topicId: ids[0]!, offset: 1 }], bytesMin: 1, waitMs: 5 });
  t.equal(payload.length, 0);
  t.match(partitions, [{ highWatermark: 1, payloadBytes: 0 }]);
});

t.test('bytesMin counts the bytes of all partitions', async (t) => {
  const { ids, ask, producer } = await setUp(t, 2);
  const requested = ids.map((topicId) => ({ topicId, offset: 1 }));
  const waiting = ask({ partitions: requested, bytesMin: 250, waitMs: 20_000, bytesMax: 1_000_000 });
  await producer.send(ids[0]!, 0, { value: new Uint8Array(100) }, BatchClass.CLIENT);
  await producer.send(ids[1]!, 0, { value: new Uint8Array(100) }, BatchClass.CLIENT);
  const { partitions, payload } = await waiting;
  t.ok(payload.length >= 250);
  t.ok(partitions.every(({ payloadBytes }) => payloadBytes! > 0));
});

t.test('bytesMin counts existing and new batches of any size', async (t) => {
  const { ids, ask, producer } = await setUp(t);
  const topicId = ids[0]!;
  const send = () => producer.send(topicId, 0, { value: new Uint8Array(100) }, BatchClass.CLIENT);
  await send();
  const { length } = (await ask({ partitions: [{ topicId, offset: 1 }] })).payload;
  const bytesMin = 3 * length - 50;
  const waiting = ask({ partitions: [{ topicId, offset: 1 }], bytesMin, waitMs: 25_000, bytesMax: 1_000_000 });
  await send();
  await send();
  t.equal((await waiting).payload.length, 3 * length);
  const again = await ask({ partitions: [{ topicId, offset: 1 }], bytesMin, waitMs: 25_000, bytesMax: 1_000_000 });
  t.equal(again.payload.length, 3 * length, 'it does not wait');
});

t.test('raw socket: a fetch that names a partition twice is refused', async (t) => {
  const { node, ids } = await setUp(t, 2);
  const raw = await RawPeer.greeted(node.address);
  t.teardown(() => raw.socket.destroy());
  const [first, second] = ids.map((topicId) => ({ topicId, partition: 0, offset: 1 }));
  const ask = (partitions: unknown[]): Promise<string> =>
    raw.ask(fetch.id, taskd.FetchRequest, { partitions, bytesMin: 1, waitMs: 5 });
  t.equal(await ask([first, second]), 'ok');
  t.equal(await ask([first, second, first]), 'INVALID');
  t.equal(await ask(new Array(1_024).fill(first)), 'INVALID');
  t.notOk(raw.closed);
});

t.test(
  'if the waiting fetches of a connection name too many partitions, its further fetches do not wait',
  async (t) => {
    const { node, client, ids, ask, producer } = await setUp(t);
    const { topicId: wide } = await client.topics.create('wide', 128, false);
    const raw = await RawPeer.greeted(node.address);
    t.teardown(() => raw.socket.destroy());
    const partitions = Array.from({ length: 128 }, (_, partition) => ({ topicId: wide, partition, offset: 1 }));
    const message = { partitions, bytesMin: 1, waitMs: 30_000 };
    const frames = Array.from({ length: 264 }, (_, i) =>
      frameBytes({
        kind: Kind.REQ,
        method: fetch.id,
        correlation: correlationOf(i, 1),
        codec: taskd.FetchRequest,
        message,
      }),
    );
    raw.send(...frames);
    await raw.until(() => raw.frames.length >= 8);
    t.equal(raw.frames.length, 8, 'the first 256 fetches wait, and the others are answered');
    const topicId = ids[0]!;
    const waiting = ask({ partitions: [{ topicId, offset: 1 }], bytesMin: 1, waitMs: 20_000 });
    const { offset } = await producer.send(topicId, 0, value('x'), BatchClass.CLIENT);
    t.match((await waiting).partitions, [{ highWatermark: offset + 1 }]);
  },
);

t.test('a fetch returns complete batches up to bytesMax, but at least one', async (t) => {
  const { ids, ask, producer } = await setUp(t);
  const topicId = ids[0]!;
  for (let i = 0; i < 5; i++) await producer.send(topicId, 0, { value: new Uint8Array(1_000) }, BatchClass.CLIENT);
  const one = await ask({ partitions: [{ topicId, offset: 1 }], bytesMax: 10 });
  const header = readBatch(one.payload, 0);
  t.match(header, { baseOffset: 1, length: one.payload.length });
  const two = await ask({ partitions: [{ topicId, offset: 1 }], bytesMax: one.payload.length * 2 + 50 });
  t.equal(two.payload.length, one.payload.length * 2);
});

t.test('a fetch outside the log fails with OFFSET_OUT_OF_RANGE', async (t) => {
  const { ids, ask } = await setUp(t);
  const { partitions } = await ask({ partitions: [{ topicId: ids[0]!, offset: 2 }], waitMs: 20_000, bytesMin: 1 });
  t.match(partitions, [{ error: { code: ErrorCode.OFFSET_OUT_OF_RANGE }, highWatermark: 1, logStart: 0 }]);
});

t.test('a stopping broker answers waiting fetches', async (t) => {
  const { node, ids, ask } = await setUp(t);
  const waiting = ask({ partitions: [{ topicId: ids[0]!, offset: 1 }], bytesMin: 1, waitMs: 20_000 });
  await ask({ partitions: [{ topicId: ids[0]!, offset: 0 }] });
  const stopping = node.broker.stop();
  t.match((await waiting).partitions, [{ payloadBytes: 0 }]);
  await stopping;
});

t.test('a fetch whose partition stops during the disk read gets an error, and no data', async (t) => {
  const folder = temporaryFolder(t);
  const runtime = nodeRuntime(new MemoryLogger());
  const first = await BrokerNode.start(runtime, folder);
  const topicId = await first.broker.ensureTopic('cold', 1);
  await first.broker.taskLog(topicId, 0).append([value('a')], BatchClass.CLIENT);
  await first.stop();
  const node = await BrokerNode.start(runtime, folder);
  t.teardown(() => node.stop());
  const client = new ClientKit(runtime, node.address);
  t.teardown(() => client.close());
  let partitions: Partitions;
  spy(t, Partitions.prototype, 'get', (self) => (partitions = self));
  spy(t, PartitionLog.prototype, 'regions', () => partitions.get(topicId, 0).stop());
  const request = { partitions: [{ topicId, offset: 0 }], waitMs: 0 };
  const { message } = await client.connections.to(node.address, 'bulk').call(fetch, request);
  t.match(message.partitions, [{ payloadBytes: 0, error: { code: ErrorCode.DRAINING } }]);
});

t.test("cancelled fetches that waited for a file don't delay later fetches", async (t) => {
  const folder = temporaryFolder(t);
  const real = nodeRuntime(new MemoryLogger());
  const files = new GatedFiles(real.files);
  const runtime = { ...real, files: files.proxy };
  const first = await BrokerNode.start(runtime, folder);
  const topicId = await first.broker.ensureTopic('cold', 1);
  await first.broker.taskLog(topicId, 0).append([{ value: new Uint8Array(100) }], BatchClass.CLIENT);
  await first.stop();
  const node = await BrokerNode.start(runtime, folder);
  t.teardown(() => node.stop());
  const client = new ClientKit(real, node.address);
  t.teardown(() => client.close());
  const ask = (client: ClientKit, deadlineMs = 30_000) => {
    const request = { partitions: [{ topicId, offset: 0 }], waitMs: 0 };
    return client.connections.to(node.address, 'bulk').call(fetch, request, { deadlineMs });
  };
  const listEnd = () => {
    const request = { topicId, spec: taskd.OffsetSpec.OFFSET_SPEC_END };
    return client.connections.to(node.address, 'bulk').call(listOffsets, request);
  };
  // Make sure that the connection is open, because a call that is cancelled earlier is never sent. A waiting read
  // doesn't prove this, because the broker also reads files for itself.
  await listEnd();
  files.isShut = true;
  const reading = Array.from({ length: 8 }, () => ask(client));
  // The fetches share the first read of the file.
  await files.waiting(1);
  const givenUp = Array.from({ length: 20 }, () => ask(client, 50));
  const behind = ask(client);
  for (const each of givenUp) await t.rejects(each, { code: ErrorCode.DEADLINE });
  // This request uses the same connection, so it arrives after the cancellations.
  await listEnd();
  files.release();
  for (const each of [...reading, behind]) t.match((await each).message.partitions, [{ highWatermark: 3 }]);
});

t.test('partition 65,536 is not partition 0 of the next topic', async (t) => {
  const { client, node, ids, ask } = await setUp(t, 2);
  t.equal(ids[1], ids[0]! + 1);
  const { partitions } = await ask({ partitions: [{ topicId: ids[0]!, partition: 65_536 }] });
  t.match(partitions, [{ error: { code: ErrorCode.NOT_FOUND } }]);
  const request = { topicId: ids[0]!, partition: 65_536, spec: taskd.OffsetSpec.OFFSET_SPEC_END };
  await t.rejects(client.connections.to(node.address).call(listOffsets, request), { code: ErrorCode.NOT_FOUND });
});

/** A fetcher that records its callbacks. */
function gather(client: ClientKit, topicId: number, offset: number, waitMs: number) {
  const received: { batches: number[]; checks: { next: number; beganMs: number }[]; lost: number[] } = {
    batches: [],
    checks: [],
    lost: [],
  };
  let changed = () => {};
  const events = {
    batch: ({ baseOffset }: { baseOffset: number }) => {
      received.batches.push(baseOffset);
      changed();
    },
    caughtUp: (next: number, beganMs: number) => {
      received.checks.push({ next, beganMs });
      changed();
    },
    lost: (logStart: number) => {
      received.lost.push(logStart);
      changed();
    },
  };
  const from = { topicId, partition: 0, offset };
  const fetcher = new Fetcher(client.runtime, client.connections, client.topics, from, events, { waitMs });
  const until = async (isDone: () => boolean): Promise<void> => {
    while (!isDone()) {
      await new Promise<void>((resolve) => {
        changed = resolve;
      });
    }
  };
  t.teardown(() => fetcher.close());
  return { fetcher, received, until };
}

t.test('poke makes a fetcher check the log end during its long poll', async (t) => {
  const { client, ids, producer } = await setUp(t);
  const topicId = ids[0]!;
  const { fetcher, received, until } = gather(client, topicId, 0, 25_000);
  await until(() => received.checks.length > 0);
  const { offset } = await producer.send(topicId, 0, value('x'), BatchClass.CLIENT);
  const afterMs = client.runtime.clock.monotonicMs();
  fetcher.poke();
  fetcher.poke();
  await until(() => received.checks.some(({ beganMs }) => beganMs >= afterMs));
  t.match(
    received.checks.find(({ beganMs }) => beganMs >= afterMs),
    { next: offset + 1 },
  );
  t.same(received.batches, [offset], 'the no-op is not delivered');
  fetcher.close();
});

t.test('a fetcher sends no fetch after hold, and continues at the same offset after resume', async (t) => {
  const { client, ids, producer } = await setUp(t);
  const topicId = ids[0]!;
  const first = await producer.send(topicId, 0, value('a'), BatchClass.CLIENT);
  const { fetcher, received, until } = gather(client, topicId, 0, 50);
  await until(() => received.batches.length === 1);
  fetcher.hold();
  const checksBefore = received.checks.length;
  const second = await producer.send(topicId, 0, value('b'), BatchClass.CLIENT);
  // The running long poll may still return the record, but no further fetch is sent.
  await new Promise<void>((resolve) => client.runtime.clock.timer(120, resolve));
  t.ok(received.checks.length <= checksBefore + 1);
  fetcher.resume();
  await until(() => received.batches.length === 2);
  t.same(received.batches, [first.offset, second.offset]);
});

t.test('a fetcher that starts beyond the log end calls lost', async (t) => {
  const { client, ids } = await setUp(t);
  const { received, until } = gather(client, ids[0]!, 500, 100);
  await until(() => received.lost.length > 0);
  t.same(received.lost, [0]);
});
