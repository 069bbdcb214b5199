/**
 * The other client of `npm run limits`, in a process of its own: busy, or misbehaving in one way.
 *   neighbour.js NAME CONNECTION_STRING SECONDS
 * Prints `begun`, and ends after SECONDS.
 */
import { silentLogger } from '../../../src/base/logger.js';
import { TaskdClient } from '../../../src/client/client.js';
import { correlationOf, Kind } from '../../../src/net/wire/frame.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { listRuns, produce, watchInstances } from '../../../src/net/wire/methods.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { Worker } from '../../../src/worker/worker.js';
import { frameBytes } from '../../../test/support/raw-peer.js';
import { Connections } from './connections.js';

const [name, servers, seconds] = process.argv.slice(2);
const connections = new Connections(servers!, Number(seconds));
const app = 'neighbour';

/** Submits runs and executes them, 32 at a time: as much as a well-behaved client may do. */
async function busy(): Promise<void> {
  const client = new TaskdClient({ servers: servers!, runtime: nodeRuntime(silentLogger) });
  const worker = new Worker({ servers: servers!, app, processors: { work: () => 'done' }, logger: silentLogger });
  await worker.start();
  const one = async (): Promise<void> => {
    while (!connections.isOver) {
      const { id } = await client.runs.submit(app, { processor: 'work', arguments: { text: 'x'.repeat(100) } });
      await client.runs.result(id);
    }
  };
  await Promise.all(Array.from({ length: 32 }, one));
  await worker.stop();
  await client.close();
}

const repeated = (count: number, frame: (index: number) => Uint8Array): Buffer =>
  Buffer.concat(Array.from({ length: count }, (_, index) => frame(index)));
const watch = (slot: number, generation: number): Buffer =>
  frameBytes({
    kind: Kind.REQ,
    method: watchInstances.id,
    correlation: correlationOf(slot, generation),
    codec: watchInstances.request,
    message: { namespace: 'default', service: `service-${slot}` },
    credit: 1,
  });
const cancel = (slot: number, generation: number): Buffer =>
  frameBytes({ kind: Kind.CANCEL, method: watchInstances.id, correlation: correlationOf(slot, generation) });
const ping = frameBytes({ kind: Kind.PING, codec: taskd.Heartbeat, message: { opaque: 1 } });
const credit = frameBytes({
  kind: Kind.CREDIT,
  method: watchInstances.id,
  correlation: correlationOf(1, 1),
  codec: taskd.Credit,
  message: { pushes: 1 },
});
const list = (slot: number): Buffer =>
  frameBytes({
    kind: Kind.REQ,
    method: listRuns.id,
    correlation: correlationOf(slot, 1),
    codec: listRuns.request,
    message: { shard: 0, appId },
  });
const unknown = frameBytes({ kind: Kind.REQ, method: 0x7777, correlation: correlationOf(1, 1) });
/** The first bytes of a produce request of 16 MB. */
const partBytes = 25_000;
const firstPart = (): Buffer => {
  const bytes = Buffer.alloc(partBytes);
  bytes.writeUInt32BE(16_000_000, 0);
  bytes[4] = Kind.REQ;
  bytes.writeUInt16BE(produce.id, 6);
  return bytes;
};
/** The start of a TLS handshake whose hello has `length` bytes. */
const tlsStart = (length: number): Buffer => Buffer.from([0x16, 3, 1, 2, 0, 1, 0, length >> 8, length & 0xff, 3, 3]);

let appId = 0;
/** The neighbours by name. Each one is limited in its duration, and in its rate or its number of connections. */
const neighbours: Readonly<Record<string, () => Promise<void>>> = {
  busy,
  silent: () => connections.keepOpening(200, () => connections.plain(new Uint8Array(0))),
  'half-handshake': () => connections.keepOpening(200, () => connections.plain(tlsStart(500))),
  'long-handshake': () => connections.keepOpening(200, () => connections.plain(tlsStart(60_000))),
  'no-hello': () => connections.keepOpening(50, () => connections.encrypted()),
  'wrong-token': () => connections.keepOpening(50, () => connections.greeted('x.y.z')),
  connections: () => connections.keepOpening(50, () => connections.greeted()),
  pings: () => connections.keepSending(4, (socket) => socket.write(repeated(20, () => ping))),
  credits: () => connections.keepSending(4, (socket) => socket.write(repeated(200, () => credit))),
  cancels: () =>
    connections.keepSending(4, (socket, round) => {
      socket.write(repeated(2_000, (i) => Buffer.concat([watch(i, round + 1), cancel(i, round + 1)])));
    }),
  'used-slots': () =>
    connections.keepSending(2, (socket, round) => socket.write(repeated(450, (i) => watch(i, round + 1)))),
  streams: () =>
    connections.keepSending(10, (socket, round) => {
      if (round === 0) socket.write(repeated(5_000, (i) => watch(i, 1)));
    }),
  unread: async () => {
    const client = new TaskdClient({ servers: servers!, runtime: nodeRuntime(silentLogger) });
    appId = (await client.apps.list()).find((each) => each.name === app)?.appId ?? 0;
    await client.close();
    await connections.keepSending(20, (socket) => socket.write(repeated(4_000, list)), false);
  },
  invalid: () => connections.keepSending(4, (socket) => socket.write(repeated(100, () => unknown))),
  'half-frames': () =>
    connections.keepSending(60, (socket, round) => {
      if (round * partBytes < 8_000_000) socket.write(round === 0 ? firstPart() : Buffer.alloc(partBytes));
    }),
};

process.stdout.write('begun\n');
await neighbours[name!]!();
process.stdout.write(`${connections.opened} connections\n`);
process.exit(0);
