/** Parses the files in /proc and in cgroup folders. The parsers return undefined for missing or invalid text. */
import type { PortRange, TcpSocket } from './readings.js';

/** The contents of a file, or undefined if it can't be read. */
type Text = string | undefined;

/** Parses one integer. `max` and `unlimited` become Infinity. */
export function parseNumber(text: Text): number | undefined {
  const word = text?.trim() ?? '';
  if (word === 'max' || word === 'unlimited') return Number.POSITIVE_INFINITY;
  return /^-?\d+$/.test(word) ? Number(word) : undefined;
}

/** Parses a line of integers, such as `32768 60999`. */
export function parseNumbers(text: Text): number[] | undefined {
  const numbers = (text ?? '').trim().split(/\s+/).map(parseNumber);
  return numbers.every((number) => number !== undefined) ? numbers : undefined;
}

/** Finds the number after `key` in a file with one key per line, such as cpu.stat or /proc/meminfo. */
export function parseKeyed(text: Text, key: string): number | undefined {
  const words = text
    ?.split('\n')
    .map((line) => line.split(/\s+/))
    .find(([first]) => first === key);
  return parseNumber(words?.[1]);
}

/** Parses a list such as `8080,9000-9010`. */
export function parsePortList(text: Text): PortRange[] | undefined {
  const list = text?.trim();
  if (list === '') return [];
  if (list === undefined || !/^\d+(?:-\d+)?(?:,\d+(?:-\d+)?)*$/.test(list)) return undefined;
  return list.split(',').map((part) => {
    const [first, last = first] = part.split('-');
    return [Number(first), Number(last)];
  });
}

/** Finds a counter in /proc/net/netstat. Each section there has a line of names, then a line of values. */
export function parseTcpCounter(text: Text, name: string): number | undefined {
  const [names, values] = (text ?? '')
    .split('\n')
    .filter((line) => line.startsWith('TcpExt:'))
    .map((line) => line.trim().split(/\s+/));
  return parseNumber(values?.[names!.indexOf(name)]);
}

/** Finds the limits for file descriptors in /proc/PID/limits. */
export function parseFileLimit(text: Text): { soft: number; hard: number } | undefined {
  const [soft, hard] = parseNumbers(/^Max open files\s+(\S+\s+\S+)/m.exec(text ?? '')?.[1]) ?? [];
  return soft === undefined || hard === undefined ? undefined : { soft, hard };
}

const hexAddress = '((?:[0-9A-F]{8}){1,4}):([0-9A-F]{4})';
const socketRow = new RegExp(`^ *\\d+: ${hexAddress} ${hexAddress} ([0-9A-F]{2}) [0-9A-F]+:([0-9A-F]+)`, 'gm');
const socketStates: Readonly<Record<string, TcpSocket['state']>> = { '06': 'time-wait', '0A': 'listen' };

/** Parses /proc/net/tcp or tcp6. The kernel prints addresses as 32-bit words in the processor's byte order. */
export function parseSockets(text: string, byteOrder: 'LE' | 'BE'): TcpSocket[] {
  // A busy machine has hundreds of thousands of rows, but few distinct hosts.
  const hosts = new Map<string, string>();
  const host = (hex: string): string => {
    if (!hosts.has(hex)) hosts.set(hex, hostText(hex, byteOrder));
    return hosts.get(hex)!;
  };
  return Array.from(text.matchAll(socketRow), ([, local, localPort, remote, remotePort, code, queue]) => {
    const state = socketStates[code!] ?? 'other';
    return {
      state,
      localHost: host(local!),
      localPort: Number.parseInt(localPort!, 16),
      remoteHost: host(remote!),
      remotePort: Number.parseInt(remotePort!, 16),
      waiting: state === 'listen' ? Number.parseInt(queue!, 16) : 0,
    };
  });
}

function hostText(hex: string, byteOrder: 'LE' | 'BE'): string {
  const bytes = Buffer.from(hex, 'hex');
  if (byteOrder === 'LE') bytes.swap32();
  const plain = bytes.toString('hex');
  // An IPv6 socket shows an IPv4 peer as ::ffff:a.b.c.d.
  if (bytes.length !== 16 || /^0{20}ffff/.test(plain)) return bytes.subarray(-4).join('.');
  // URL gives the short form of an IPv6 address, in brackets.
  return new URL(`http://[${plain.match(/.{4}/g)!.join(':')}]`).hostname.slice(1, -1);
}
