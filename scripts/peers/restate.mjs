/**
 * Restate in `bench steps`, or in `bench awaited` if it gets the word `awaited`. It has one node with one partition,
 * which syncs its log. It keeps no journals of ended invocations, because that would halve its rate. The service and
 * the client share this process.
 */
import { once } from 'node:events';
import { Agent, request } from 'node:http';
import { createServer } from 'node:http2';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { measureAwaited, receiptOf } from '../../build/scripts/bench/awaited-figures.js';
import { increment, measureSteps } from '../../build/scripts/bench/steps-figures.js';
import { dial, freePort, inFlight, peer, seconds, size, start, words } from './peer.mjs';

// The SDK reads this when it loads.
process.env.RESTATE_LOGGING = 'ERROR';
const restate = await import('@restatedev/restate-sdk');
const agent = new Agent({ keepAlive: true });

async function post(port, path, value) {
  const headers = { 'content-type': 'application/json' };
  const sent = request({ host: '127.0.0.1', port, path, method: 'POST', headers, agent }).end(JSON.stringify(value));
  const [answer] = await once(sent, 'response');
  const text = Buffer.concat(await answer.toArray()).toString();
  if (answer.statusCode >= 300) throw new Error(`${path}: ${answer.statusCode} ${text}`);
  return JSON.parse(text);
}

async function three(context, n) {
  const a = await context.run('a', () => increment(n));
  const b = await context.run('b', () => increment(a));
  return context.run('c', () => increment(b));
}

const receipt = async (_context, order) => receiptOf(order);

await peer(async (folder, keep) => {
  const [node, admin, ingress, service] = [await freePort(), await freePort(), await freePort(), await freePort()];
  const home = createRequire(import.meta.url).resolve(
    `@restatedev/restate-server-${process.platform}-${process.arch}/package.json`,
  );
  const env = {
    RESTATE_BASE_DIR: folder,
    RESTATE_LISTEN_MODE: 'tcp',
    RESTATE_BIND_ADDRESS: `127.0.0.1:${node}`,
    RESTATE_ADVERTISED_ADDRESS: `http://127.0.0.1:${node}`,
    RESTATE_ADMIN__BIND_ADDRESS: `127.0.0.1:${admin}`,
    RESTATE_INGRESS__BIND_ADDRESS: `127.0.0.1:${ingress}`,
    RESTATE_DEFAULT_NUM_PARTITIONS: '1',
    RESTATE_DEFAULT_JOURNAL_RETENTION: '0s',
    RESTATE_DISABLE_TELEMETRY: 'true',
    RESTATE_LOG_FILTER: 'error',
  };
  const program = join(dirname(home), 'bin', 'restate-server');
  const server = keep(await start(program, [], 'run npm ci in scripts/peers', { env }));
  const services = [restate.service({ name: 'bench', handlers: { three, receipt } })];
  createServer(restate.createEndpointHandler({ services })).listen(service, '127.0.0.1');
  for (const port of [admin, ingress]) (await dial(port, server)).destroy();
  // The ports open before the node has its partition.
  for (let left = 100; ; left--) {
    try {
      await post(admin, '/deployments', { uri: `http://127.0.0.1:${service}`, force: true });
      await post(ingress, '/bench/three', 0);
      break;
    } catch (error) {
      if (left === 0) throw error;
      await delay(200);
    }
  }
  if (words.includes('awaited')) {
    const load = { inFlight, seconds, serverPids: [server.pid] };
    return measureAwaited({ ...load, kb: size }, (order) => post(ingress, '/bench/receipt', order));
  }
  return measureSteps(inFlight, seconds, (n) => post(ingress, '/bench/three', n));
});
