/**
 * `npm run limits -- [--seconds 10] [--only NAME]`: shows that one misbehaving client doesn't disturb the others.
 *
 * Starts a protected server on 127.0.0.1. A good client submits runs, executes them, and opens a new connection each
 * second. Meanwhile other clients work for the given time, one after another: first a busy one, then the misbehaving
 * ones. Prints for each of them: failed calls of the good client, the 99th percentile of its times from submission to
 * result, the server's memory, and what the server logged. Exits with 1 if the server crashed, a call failed, the memory
 * exceeded its limit, or the good client was more than three times as slow as beside the busy one.
 */
import { readFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Program, root } from '../../support/programs.js';
import { GoodClient } from './good-client.js';

const { values } = parseArgs({ options: { seconds: { type: 'string' }, only: { type: 'string' } } });
const seconds = Number(values.seconds ?? 10);
/** Connections that the server accepts from one host: fewer than usual, so that ten seconds are enough to open them. */
const hostConnections = 300;
const slowdownMax = 3;
const measurementsMax = 3;
/**
 * Sum of the server's limits for unfinished frames and for unread data, and of the memory that it needs without load.
 */
const memoryMibMax = 1_024;

const misuses: Readonly<Record<string, string>> = {
  silent: 'connections that send nothing',
  'half-handshake': 'TLS handshakes that never end',
  'long-handshake': 'TLS handshakes that announce 60 kB',
  'no-hello': 'encrypted connections that send nothing',
  'wrong-token': 'connections with a wrong token',
  connections: 'more connections than a host may have',
  pings: 'pings without end',
  credits: 'CREDIT frames without end',
  cancels: 'streams opened and cancelled without end',
  'used-slots': 'requests in slots that are in use',
  streams: 'more streams than a connection may have',
  unread: 'large answers that are never read',
  invalid: 'invalid requests without end',
  'half-frames': 'frames of 16 MB that never end',
};

/** Resident memory of a process in MiB; undefined if it has ended. */
function memoryOf(pid: number): number | undefined {
  try {
    const [, kib] = /^VmRSS:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8')) ?? [];
    return kib === undefined ? undefined : Math.round(Number(kib) / 1_024);
  } catch {
    return undefined;
  }
}

const script = (name: string): string => join(root, 'build', 'scripts', 'e2e', 'limits', `${name}.js`);
const folder = await mkdtemp(join(tmpdir(), 'taskd-limits-'));
const server = new Program('server', script('server'), [folder, String(hostConnections)]);
const problems: string[] = [];

/**
 * Runs another client (a "neighbour") beside the good one, and prints a line. Returns the good client's 99th
 * percentile.
 */
async function beside(name: string, what: string, client: GoodClient, neighbour: string): Promise<number> {
  server.lastLines.length = 0;
  const program = new Program(name, script('neighbour'), [name, neighbour, String(seconds)]);
  await program.waitFor('it began', (line) => (line === 'begun' ? true : undefined));
  client.reset();
  let memory = 0;
  const sampler = setInterval(() => {
    memory = Math.max(memory, memoryOf(server.pid) ?? 0);
  }, 100);
  const { code } = await program.exited;
  clearInterval(sampler);
  const { failures, p99Ms, runs } = await client.measured();
  const lines = [
    `${what}: ${server.isRunning ? 'server lives' : 'SERVER ENDED'}, ${memory} MiB, ${runs} runs, ${failures.length} failed,`,
    `p99 ${p99Ms.toFixed(1)} ms; ${program.lastLines.at(-1)}`,
  ];
  process.stdout.write(`${lines.join(' ')}\n`);
  const logged = new Map(server.lastLines.map((line) => [line.replaceAll(/\d+/g, '0'), line]));
  for (const line of logged.values()) process.stdout.write(`    ${line}\n`);
  if (!server.isRunning) throw new Error(`the server ended:\n${server.lastLines.join('\n')}`);
  if (code !== 0) problems.push(`${name}: the neighbour failed: ${program.lastLines.join('\n')}`);
  if (failures.length > 0) problems.push(`${name}: ${failures.length} calls failed, the first with ${failures[0]}`);
  if (runs === 0) problems.push(`${name}: no run ended`);
  if (memory > memoryMibMax) problems.push(`${name}: the server took ${memory} MiB, more than ${memoryMibMax}`);
  return p99Ms;
}

try {
  const { good, neighbour } = await server.waitFor('it was ready', (line) =>
    line.startsWith('{') ? (JSON.parse(line) as { good: string; neighbour: string }) : undefined,
  );
  const client = await GoodClient.start(good);
  const busy = (): Promise<number> => beside('busy', 'a busy client', client, neighbour);
  // The first measurement is too slow: the server's code is not compiled yet.
  await busy();
  let busyMs = await busy();
  for (const [name, what] of Object.entries(misuses)) {
    if (values.only !== undefined && values.only !== name) continue;
    let p99Ms = await beside(name, what, client, neighbour);
    // Other programs on the machine can disturb a measurement. So repeat a bad one, and measure the busy client again
    // too.
    for (let i = 1; i < measurementsMax && p99Ms > slowdownMax * busyMs; i++) {
      busyMs = await busy();
      p99Ms = await beside(name, what, client, neighbour);
    }
    if (p99Ms > slowdownMax * busyMs) {
      problems.push(`${name}: p99 ${p99Ms.toFixed(1)} ms, beside a busy client ${busyMs.toFixed(1)} ms`);
    }
  }
  await client.stop();
} finally {
  await server.stop('SIGKILL');
  await rm(folder, { recursive: true, force: true });
}
process.stdout.write(problems.length === 0 ? 'all limits hold\n' : `NOT HELD:\n${problems.join('\n')}\n`);
process.exit(problems.length === 0 ? 0 : 1);
