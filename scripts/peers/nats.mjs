/**
 * NATS JetStream for `npm run bench -- produce --peer nats`: one nats-server per replica, with one stream in files, and a
 * client that speaks the protocol directly. A call writes BATCH publishes, encoded once in advance. It ends when all of
 * them are acknowledged; JetStream acknowledges in order.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { produceLoad } from '../../build/scripts/bench/produce-load.js';
import { batch, dial, freePort, inFlight, output, peer, replicas, seconds, size, start } from './peer.mjs';

const lineFeed = 10;
const remedy = 'go install github.com/nats-io/nats-server/v2@latest, and add its folder to PATH';
const connect = 'CONNECT {"verbose":false,"pedantic":false,"headers":false}\r\n';

await peer(async (folder, keep) => {
  const [version, minor] = (await output('nats-server', ['--version'], remedy)).match(/\d+\.(\d+)\.\d+/);
  // `sync_interval` exists since NATS 2.10. Earlier versions acknowledge after the write, and sync every two minutes.
  const hasSync = Number(minor) >= 10;
  const nodes = [];
  for (let i = 0; i < replicas; i++) nodes.push({ name: `n${i}`, port: await freePort(), route: await freePort() });
  for (const node of nodes) {
    const jetstream = { store_dir: join(folder, node.name), max_file_store: 16 * 2 ** 30 };
    if (hasSync) jetstream.sync_interval = 'always';
    const routes = nodes.map(({ route }) => `nats://127.0.0.1:${route}`);
    const cluster = replicas > 1 ? { name: 'bench', host: '127.0.0.1', port: node.route, routes } : undefined;
    const config = join(folder, `${node.name}.conf`);
    writeFileSync(
      config,
      JSON.stringify({ server_name: node.name, host: '127.0.0.1', port: node.port, jetstream, cluster }),
    );
    node.server = keep(await start('nats-server', ['-c', config], remedy));
  }
  const leader = await createStream(nodes[0]);
  // Publish to the stream's leader, which saves a hop.
  const { port, server: nats } = nodes.find(({ name }) => name === leader) ?? nodes[0];
  const socket = await dial(port, nats);
  socket.write(`${connect}SUB ack 2\r\nPING\r\n`);
  await answer(socket, /PONG\r\n/);
  const publish = Buffer.from(`PUB bench ack ${size}\r\n${'x'.repeat(size)}\r\n`);
  const request = Buffer.concat(new Array(batch).fill(publish));
  /** Calls in the order of their writes. Each acknowledgement has two lines. */
  const waiting = [];
  socket.on('data', (chunk) => {
    // An acknowledgement with an error contains {"error": …}; other errors begin with -ERR.
    if (chunk.includes('err')) throw new Error(chunk.toString('latin1', 0, 300));
    if (chunk.includes('PING\r\n')) {
      // The PING line lies between two messages and does not belong to an acknowledgement.
      socket.write('PONG\r\n');
      waiting[0].lines++;
    }
    for (let at = chunk.indexOf(lineFeed); at >= 0; at = chunk.indexOf(lineFeed, at + 1)) {
      if (--waiting[0].lines === 0) waiting.shift().done();
    }
  });
  const figures = await produceLoad(inFlight, seconds, nats.pid, () => {
    return new Promise((done) => {
      waiting.push({ lines: 2 * batch, done });
      socket.write(request);
    });
  });
  socket.destroy();
  const durability = hasSync
    ? `replicas=${replicas}, file storage, sync_interval always: fsync before each answer`
    : `replicas=${replicas}, file storage; this version has no sync_interval: answered when written, fsync every 2 minutes`;
  return { server: `NATS JetStream ${version}`, durability, ...figures };
});

/** Resolves with the name of the stream's leader. A cluster needs some seconds before it can create a stream. */
async function createStream({ port, server }) {
  const stream = JSON.stringify({ name: 'bench', subjects: ['bench'], storage: 'file', num_replicas: replicas });
  let text;
  for (let left = 30; left > 0; left--) {
    const socket = await dial(port, server);
    socket.write(`${connect}SUB made 1\r\nPUB $JS.API.STREAM.CREATE.bench made ${stream.length}\r\n${stream}\r\n`);
    const [match] = await Promise.all([
      Promise.race([answer(socket, /MSG made 1 \d+\r\n(.*)\r\n/), sleep(2_000)]),
      sleep(500),
    ]);
    socket.destroy();
    text = match?.[1];
    if (text !== undefined && !text.includes('"error"')) return JSON.parse(text).cluster?.leader;
  }
  throw new Error(`the stream was not created: ${text ?? 'no answer'}`);
}

/** Resolves with the match once the server has sent text that matches `pattern`. */
function answer(socket, pattern) {
  return new Promise((resolve) => {
    let text = '';
    const look = (chunk) => {
      text += chunk.toString('latin1');
      const match = text.match(pattern);
      if (match === null) return;
      socket.off('data', look);
      resolve(match);
    };
    socket.on('data', look);
  });
}
