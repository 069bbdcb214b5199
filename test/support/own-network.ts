import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readlinkSync } from 'node:fs';
import type { Test } from './tap.js';

/**
 * Creates a network namespace with only a loopback interface, which lasts until the test ends. Returns the command that
 * runs a program in it.
 */
export async function ownNetwork(t: Test): Promise<string[]> {
  const script = 'PATH=$PATH:/usr/sbin:/sbin ip link set lo up; echo; read line';
  const holder = spawn('unshare', ['--map-root-user', '--net', 'sh', '-c', script]);
  t.teardown(() => void holder.stdin.end());
  await once(holder.stdout, 'data');
  if (readlinkSync(`/proc/${holder.pid}/ns/net`) === readlinkSync('/proc/self/ns/net')) {
    throw new Error('unshare did not create a network namespace');
  }
  return ['nsenter', '--target', String(holder.pid), '--user', '--net', '--preserve-credentials'];
}
