/**
 * Shared code of the peers in the benchmarks. A peer is a process with the arguments SIZE BATCH INFLIGHT
 * SECONDS REPLICAS. It starts its server on a free port of 127.0.0.1 in a new folder, runs the load, sends one message to its
 * parent, and cleans up:
 *   { server, durability, callsPerSec, p50us, p99us, serverCpuUs, clientCpuUs }   or   { unavailable: what to do }
 * The peers of `steps` read only INFLIGHT and SECONDS, and those of `awaited` also SIZE, in KB. Those of `bulk` read only
 * BATCH, as the number of runs. They all send the figures of their benchmark.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** A peer is not available on this machine. The message tells the user why. */
export class Unavailable extends Error {}

export const [size, batch, inFlight, seconds, replicas] = process.argv.slice(2).map(Number);
/** Further arguments, which depend on the benchmark. */
export const words = process.argv.slice(7);

/** Returns a port that was free a moment ago. */
export async function freePort() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address();
  server.close();
  await once(server, 'close');
  return port;
}

/** Starts a program; `lines` holds its latest output. Throws `Unavailable` with `remedy` if it is not installed. */
export async function start(command, argv, remedy, options = {}) {
  const child = spawn(command, argv, { stdio: ['ignore', 'pipe', 'pipe'], ...options });
  child.lines = [];
  for (const stream of [child.stdout, child.stderr]) {
    stream?.setEncoding('utf8').on('data', (text) => {
      child.lines.push(...text.split('\n').filter((line) => line !== ''));
      child.lines.splice(0, child.lines.length - 20);
    });
  }
  try {
    await once(child, 'spawn');
  } catch (error) {
    if (error.code === 'ENOENT') throw new Unavailable(`no ${command} here: ${remedy}`);
    throw error;
  }
  return child;
}

/** Runs a program until it ends, and returns its output. */
export async function output(command, argv, remedy) {
  const child = await start(command, argv, remedy);
  let text = '';
  child.stdout.on('data', (part) => {
    text += part;
  });
  const [code] = await once(child, 'close');
  if (code !== 0) throw new Error(`${command} ended with ${code}: ${child.lines.join(' / ')}`);
  return text;
}

/** Connects to a server that may still be starting. */
export async function dial(port, server) {
  for (let left = 1_200; ; left--) {
    if ((server.exitCode ?? server.signalCode) !== null)
      throw new Error(`the server ended: ${server.lines.join(' / ')}`);
    const socket = connect(port, '127.0.0.1');
    try {
      await once(socket, 'connect');
      return socket.setNoDelay();
    } catch (error) {
      if (left === 0) throw error;
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  }
}

/**
 * Runs `work(folder, keep)` and sends its result to the parent. Servers passed to `keep` are killed at the end, even if
 * this process gets a stop signal.
 */
export async function peer(work) {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-bench-peer-'));
  const servers = [];
  const clean = async () => {
    for (const server of servers) {
      if (server.exitCode !== null || server.signalCode !== null) continue;
      server.kill('SIGKILL');
      await once(server, 'exit');
    }
    rmSync(folder, { recursive: true, force: true });
  };
  for (const event of ['SIGTERM', 'SIGINT', 'disconnect']) {
    process.on(event, () => void clean().finally(() => process.exit(1)));
  }
  let message;
  try {
    message = await work(folder, (server) => {
      servers.push(server);
      return server;
    });
  } catch (error) {
    if (!(error instanceof Unavailable)) console.error(error);
    message = { unavailable: error.message };
  } finally {
    await clean();
  }
  await new Promise((resolve) => process.send(message, resolve));
  process.exit(0);
}
