/**
 * Finds the owners of sockets in /proc/net/tcp and tcp6, without native code. These tables list all sockets of the
 * machine. So one pass serves all waiting connections, ends when it has found them, and lets the event loop run meanwhile.
 */
import { closeSync, existsSync, openSync, readSync } from 'node:fs';
import { endianness } from 'node:os';
import type { Address, Ends } from '../../net.js';
import { performanceNow } from '../real-timers.js';
import { nextTurn } from '../turn.js';
import { addressBytes, type SocketOwner } from './socket-owner.js';

/** A table is no snapshot: a pass can skip a row if another socket closes between two reads. */
const passesMax = 3;
/** The tables are read on the event loop, because a pass takes one read per 4 KiB, and the thread pool may be busy. */
const sliceMs = 2;
/** The two addresses, the uid and the inode. */
const row = /^ *\d+: (\S+ \S+)(?: +\S+){4} +(\d+) +\S+ +(\d+)/gm;
/** How an IPv6 socket shows an IPv4 address. */
const mappedPrefix = Buffer.from('00000000000000000000ffff', 'hex');

interface Question {
  /** The addresses of the socket's row, in each form that they can have. */
  readonly keys: readonly string[];
  passes: number;
  resolve(uid: number | undefined): void;
  reject(error: unknown): void;
}

export function socketTables(folder = '/proc/net'): SocketOwner {
  // Without IPv6, there is no second table.
  const paths = [`${folder}/tcp`, ...[`${folder}/tcp6`].filter((path) => existsSync(path))];
  const waiting = new Set<Question>();
  let isReading = false;

  async function answerAll(): Promise<void> {
    isReading = true;
    while (waiting.size > 0) {
      await nextTurn();
      const asked = [...waiting];
      try {
        await pass(asked);
        for (const question of asked) if (++question.passes === passesMax) answer(question, undefined);
      } catch (error) {
        for (const question of asked) if (waiting.delete(question)) question.reject(error);
      }
    }
    isReading = false;
  }

  async function pass(asked: readonly Question[]): Promise<void> {
    const byKey = new Map(asked.flatMap((question) => question.keys.map((key) => [key, question] as const)));
    let pauseMs = performanceNow() + sliceMs;
    for (const lines of linesOf(paths)) {
      for (const [, key, uid, inode] of lines.matchAll(row)) {
        const question = byKey.get(key!);
        if (question === undefined) continue;
        answer(question, inode === '0' ? undefined : Number(uid));
        for (const each of question.keys) byKey.delete(each);
      }
      if (byKey.size === 0) return;
      if (performanceNow() < pauseMs) continue;
      await nextTurn();
      pauseMs = performanceNow() + sliceMs;
    }
  }

  function answer(question: Question, uid: number | undefined): void {
    if (waiting.delete(question)) question.resolve(uid);
  }

  return (ends) =>
    new Promise((resolve, reject) => {
      waiting.add({ keys: keysOf(ends), passes: 0, resolve, reject });
      if (!isReading) void answerAll();
    });
}

/** Yields the whole lines of each read. */
function* linesOf(paths: readonly string[]): Generator<string> {
  const buffer = Buffer.allocUnsafe(16 * 1024);
  for (const path of paths) {
    const fd = openSync(path, 'r');
    try {
      let rest = '';
      for (let count = readSync(fd, buffer); count > 0; count = readSync(fd, buffer)) {
        const text = rest + buffer.toString('latin1', 0, count);
        const end = text.lastIndexOf('\n') + 1;
        rest = text.slice(end);
        yield text.slice(0, end);
      }
    } finally {
      closeSync(fd);
    }
  }
}

function keysOf({ local, remote }: Ends): string[] {
  const prefixes = remote.host.includes(':') ? [Buffer.alloc(0)] : [Buffer.alloc(0), mappedPrefix];
  return prefixes.map((prefix) => `${written(prefix, remote)} ${written(prefix, local)}`.toUpperCase());
}

/** The kernel prints an address as 32-bit words in the processor's byte order. */
function written(prefix: Buffer, { host, port }: Address): string {
  const bytes = Buffer.concat([prefix, addressBytes(host)]);
  if (endianness() === 'LE') bytes.swap32();
  return `${bytes.toString('hex')}:${port.toString(16).padStart(4, '0')}`;
}
