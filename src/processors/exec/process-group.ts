/**
 * Finds and ends the processes of a command. The command is the leader of a process group and of a Unix session. Its
 * process id is also the group id and the session id. On Linux, other groups in that session also count as part of the
 * command, because `timeout` and `set -m` create such groups.
 */

import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { doubledMs } from '../../base/doubling.js';

/**
 * The time between SIGTERM and SIGKILL. It is shorter than a lease, so that the command of a lost run ends before
 * another worker starts that run.
 */
const termGraceMs = 5_000;
/**
 * How long to wait after SIGKILL. A process that survives longer is stuck in the kernel, or belongs to another user.
 */
const killWaitMs = 2_000;
const pollMsMax = 200;

interface Member {
  readonly name: string;
  readonly pid: number;
  readonly group: number;
}

let nextScan: Promise<Map<number, Member[]>> | undefined;
let scanAllowedMs = 0;

/**
 * Returns the live processes by session id. Omits zombies: they have already ended, but in a container without an init
 * process they stay in /proc forever.
 */
function scan(): Map<number, Member[]> {
  const found = new Map<number, Member[]>();
  for (const pid of readdirSync('/proc').filter((name) => /^\d+$/.test(name))) {
    try {
      const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
      const [, name, state, group, id] = /\((.*)\) (\S) \d+ (\d+) (\d+) /s.exec(stat)!;
      if (state === 'Z') continue;
      const members = found.get(Number(id)) ?? found.set(Number(id), []).get(Number(id))!;
      members.push({ name: name!, pid: Number(pid), group: Number(group) });
    } catch {
      // The process has just ended.
    }
  }
  return found;
}

/**
 * Returns a command's processes. Concurrent calls share one scan of /proc. To limit the CPU load, scans are spaced out:
 * if a scan took 10 ms, the next one starts at least 40 ms after that scan began. This minimum spacing is capped at
 * `pollMsMax`.
 */
async function membersOf(leader: number): Promise<Member[]> {
  nextScan ??= delay(Math.max(0, scanAllowedMs - performance.now())).then(() => {
    nextScan = undefined;
    const beganMs = performance.now();
    const found = scan();
    scanAllowedMs = beganMs + Math.min(pollMsMax, 4 * (performance.now() - beganMs));
    return found;
  });
  try {
    return (await nextScan).get(leader) ?? [];
  } catch {
    // The system has no /proc.
    return signalGroup(leader, 0) ? [{ name: 'process group', pid: leader, group: leader }] : [];
  }
}

/** Sends a signal to a process group. Returns false if the group has no processes. */
function signalGroup(group: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(-group, signal);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== 'ESRCH';
  }
}

/**
 * Sends the signals to the process groups of `members`. Also sends them to the command's own group, even if `members`
 * is empty. That group may have a process that the scan missed: if a process forks and exits during a scan, the scan
 * might see neither the parent nor the child.
 */
function signalAll(leader: number, members: readonly Member[], ...signals: NodeJS.Signals[]): void {
  for (const group of new Set([leader, ...members.map(({ group }) => group)])) {
    for (const signal of signals) signalGroup(group, signal);
  }
}

/** Waits until the command has no processes, `limitMs` have passed or `stop` is aborted. Returns the survivors. */
export async function awaitEmpty(leader: number, limitMs: number, stop?: AbortSignal): Promise<Member[]> {
  const endMs = performance.now() + limitMs;
  for (let polls = 0; ; polls++) {
    const members = await membersOf(leader);
    if (members.length === 0 || performance.now() >= endMs || stop?.aborted) return members;
    await delay(doubledMs(5, pollMsMax, polls));
  }
}

/** Sends SIGTERM, and later SIGKILL. Resolves with notes about processes that needed SIGKILL or survived it. */
export async function endGroup(leader: number): Promise<string[]> {
  const members = await membersOf(leader);
  // Also send SIGCONT, because a stopped process can't handle SIGTERM.
  signalAll(leader, members, 'SIGTERM', 'SIGCONT');
  const stubborn = members.length === 0 ? [] : await awaitEmpty(leader, termGraceMs);
  signalAll(leader, stubborn, 'SIGKILL');
  if (stubborn.length === 0) return [];
  let left = stubborn;
  // Scan again and repeat SIGKILL, to catch process groups that were created after the previous scan.
  for (const endMs = performance.now() + killWaitMs; left.length > 0 && performance.now() < endMs;) {
    left = await awaitEmpty(leader, pollMsMax);
    signalAll(leader, left, 'SIGKILL');
  }
  return [
    `${listed(stubborn)} did not end within ${termGraceMs / 1_000} s of SIGTERM, and got SIGKILL`,
    ...(left.length === 0 ? [] : [`${listed(left)} could not be killed`]),
  ];
}

/**
 * Finds a command whose process id is unknown. Returns the session ids of the processes whose environment contains all
 * of `variables`.
 */
export function leadersWith(variables: readonly string[]): number[] {
  const hasAll = ({ pid }: Member): boolean => {
    try {
      const environment = readFileSync(`/proc/${pid}/environ`, 'utf8').split('\0');
      return variables.every((variable) => environment.includes(variable));
    } catch {
      return false;
    }
  };
  return existsSync('/proc') ? [...scan()].flatMap(([leader, members]) => (members.some(hasAll) ? [leader] : [])) : [];
}

/** Formats the names and ids of the first five processes for a message, and counts the rest. */
export function listed(members: readonly Member[]): string {
  const first = members.slice(0, 5).map(({ name, pid }) => `${name} (${pid})`);
  return first.join(', ') + (members.length > first.length ? ` and ${members.length - first.length} more` : '');
}
