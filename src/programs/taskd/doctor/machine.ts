/**
 * Collects the system measurements (`Readings`) that the doctor checks. `Machine` is the doctor's only access to the
 * system, so that tests can replace it.
 */

import { readdirSync, readFileSync, statSync } from 'node:fs';
import { endianness } from 'node:os';
import { setTimeout } from 'node:timers/promises';
import { type Cgroup, locateCgroups } from '../../../runtime/cgroups.js';
import { brokersName } from '../../../storage/log/data-folder.js';
import { readDisk } from './disk-probe.js';
import {
  parseFileLimit,
  parseKeyed,
  parseNumber,
  parseNumbers,
  parsePortList,
  parseSockets,
  parseTcpCounter,
} from './proc-text.js';
import {
  type Counter,
  type CpuCgroup,
  type Load,
  type MemoryCgroup,
  type PidsCgroup,
  type Readings,
  sysctlNames,
  tcpCounterNames,
} from './readings.js';

/** Access to the system. No method throws: a value that is unavailable or forbidden is returned as undefined. */
export interface Machine {
  readonly byteOrder: 'LE' | 'BE';
  text(path: string): string | undefined;
  inode(path: string): number | undefined;
  entryCount(folder: string): number | undefined;
  clockErrorMs(): Promise<number | undefined>;
  /** Examines the disk that holds `dataFolder`. The test writes are spread over `sampleMs`. */
  disk(dataFolder: string, sampleMs: number): Promise<Readings['disk']>;
  wait(ms: number): Promise<void>;
}

export const realMachine: Machine = {
  byteOrder: endianness(),
  text: (path) => attempt(() => readFileSync(path, 'utf8')),
  inode: (path) => attempt(() => statSync(path).ino),
  entryCount: (folder) => attempt(() => readdirSync(folder).length),
  clockErrorMs: () => askClockErrorMs().catch(() => undefined),
  disk: readDisk,
  wait: (ms) => setTimeout(ms),
};

function readReplica(dataFolder: string, machine: Machine): Readings['replica'] {
  const file = machine.text(`${dataFolder}/${brokersName}`);
  const hasKeys = machine.inode(`${dataFolder}/security/authority.pem`) !== undefined;
  return file === undefined ? undefined : { file, hasKeys };
}

function attempt<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

/**
 * Returns the kernel's upper bound for the clock's error. Calls adjtimex(2), which changes nothing if its argument is
 * all zeros. Rejects if koffi, the library for native calls, is not installed.
 */
async function askClockErrorMs(): Promise<number | undefined> {
  // The CPU architectures listed below are little-endian and 64-bit. On these, struct timex has 208 bytes, and
  // `maxerror` is its fourth 8-byte field.
  if (process.platform !== 'linux' || !['x64', 'arm64', 'riscv64', 'loong64'].includes(process.arch)) return undefined;
  const { default: koffi } = await import('koffi');
  const timex = new BigInt64Array(32);
  const state: number = koffi.load(null).func('int adjtimex(void *)')(timex);
  return state < 0 ? undefined : Number(timex[3]) / 1_000;
}

/** Parses a counter from two samples of the file `path`, taken `sampleMs` apart. Returns its total and its increase. */
type Sampled = (path: string, parse: (text: string | undefined) => number | undefined) => Counter | undefined;

export async function takeReadings(load: Load, machine: Machine): Promise<Readings> {
  const proc = `/proc/${load.pid ?? 'self'}`;
  const netstat = `${proc}/net/netstat`;
  // Ask for the clock's error before the first sample of the counters. The call loads a native library, which can use
  // enough CPU to get the cgroup throttled. If that happened between the two samples, the doctor would report the
  // throttling that it had caused itself.
  const clockErrorMs = await machine.clockErrorMs();
  const [memory, cpu, pids] = ['memory', 'cpu', 'pids'].map((controller) => {
    const levels = locateCgroups(machine.text(`${proc}/cgroup`), machine.text('/proc/self/mountinfo'), controller);
    return levels !== undefined && machine.inode(levels.at(-1)!.folder) !== undefined ? levels : undefined;
  });

  const counterFiles = [
    netstat,
    ...(memory ?? []).map(oomFile),
    ...(cpu ?? []).map(({ folder }) => `${folder}/cpu.stat`),
    ...(pids ?? []).map(({ folder }) => `${folder}/pids.events`),
  ];
  const sample = (): Map<string, string | undefined> => new Map(counterFiles.map((path) => [path, machine.text(path)]));
  const first = sample();
  const [disk, second] = await Promise.all([
    machine.disk(load.dataFolder, load.sampleMs),
    machine.wait(load.sampleMs).then(sample),
  ]);
  const sampled: Sampled = (path, parse) => {
    const [before, total] = [parse(first.get(path)), parse(second.get(path))];
    return before === undefined || total === undefined ? undefined : { total, recent: Math.max(0, total - before) };
  };

  // /proc/PID/net shows the network namespace of process PID, but /proc/sys/net always shows the doctor's own. If the
  // namespaces differ, skip the network sysctls: they wouldn't apply to that process.
  const isOtherNetwork = load.pid !== undefined && !sharesNetwork(machine, proc);
  const sysctl = (name: string): string | undefined =>
    isOtherNetwork && name.startsWith('net.') ? undefined : machine.text(`/proc/sys/${name.replaceAll('.', '/')}`);
  const [firstPort, lastPort] = parseNumbers(sysctl('net.ipv4.ip_local_port_range')) ?? [];
  const [open, , max] = parseNumbers(sysctl('fs.file-nr')) ?? [];
  const tables = ['tcp', 'tcp6'].flatMap((name) => machine.text(`${proc}/net/${name}`) ?? []);
  const totalMemoryKib = parseKeyed(machine.text('/proc/meminfo'), 'MemTotal:');
  return {
    processName: load.pid === undefined ? undefined : machine.text(`${proc}/comm`)?.trim(),
    isOtherNetwork,
    sysctls: Object.fromEntries(sysctlNames.map((name) => [name, parseNumber(sysctl(name))])),
    portRange: firstPort === undefined || lastPort === undefined ? undefined : [firstPort, lastPort],
    reservedPorts: parsePortList(sysctl('net.ipv4.ip_local_reserved_ports')),
    tcpCounters: Object.fromEntries(
      tcpCounterNames.map((name) => [name, sampled(netstat, (text) => parseTcpCounter(text, name))]),
    ),
    sockets: tables.length === 0 ? undefined : tables.flatMap((text) => parseSockets(text, machine.byteOrder)),
    fileLimit: parseFileLimit(machine.text(`${proc}/limits`)),
    openFiles: load.pid === undefined ? undefined : machine.entryCount(`${proc}/fd`),
    systemFiles: open === undefined || max === undefined ? undefined : { open, max },
    totalMemoryBytes: totalMemoryKib === undefined ? undefined : totalMemoryKib * 1024,
    disk,
    // Read the replica's files in the data folder only if the disk probe succeeded. If it didn't, the file system might
    // be stalled, and these synchronous reads would block.
    replica: disk.state === 'found' ? readReplica(load.dataFolder, machine) : undefined,
    clockErrorMs,
    cgroups: {
      memory: memory?.flatMap((cgroup) => readMemory(cgroup, machine, sampled) ?? []),
      cpu: cpu?.flatMap((cgroup) => readCpu(cgroup, machine, sampled) ?? []),
      pids: pids?.flatMap((cgroup) => readPids(cgroup, machine, sampled) ?? []),
    },
  };
}

function sharesNetwork(machine: Machine, proc: string): boolean {
  // Two processes are in the same network namespace if their ns/net files have the same inode. But only the user who
  // owns a process can inspect its ns/net. So fall back to net/netstat: any user can inspect that file, and its inode
  // also differs between namespaces.
  for (const file of ['ns/net', 'net/netstat']) {
    const [own, other] = [machine.inode(`/proc/self/${file}`), machine.inode(`${proc}/${file}`)];
    if (own !== undefined && other !== undefined) return own === other;
  }
  return true;
}

function oomFile({ version, folder }: Cgroup): string {
  return `${folder}/${version === 2 ? 'memory.events' : 'memory.oom_control'}`;
}

/** cgroup v1 reports "no memory limit" as a number just below 2^63. */
function memoryLimit(bytes: number | undefined): number {
  return bytes === undefined || bytes >= 2 ** 62 ? Number.POSITIVE_INFINITY : bytes;
}

function readMemory(cgroup: Cgroup, machine: Machine, sampled: Sampled): MemoryCgroup | undefined {
  const file = (name: string): string | undefined => machine.text(`${cgroup.folder}/memory.${name}`);
  const limit = (name: string): number => memoryLimit(parseNumber(file(name)));
  const isV2 = cgroup.version === 2;
  const [maxBytes, highBytes] = [limit(isV2 ? 'max' : 'limit_in_bytes'), limit('high')];
  if (!Number.isFinite(Math.min(maxBytes, highBytes))) return undefined;
  const stat = file('stat');
  const anonymous = parseKeyed(stat, isV2 ? 'anon' : 'total_rss');
  const shared = parseKeyed(stat, isV2 ? 'shmem' : 'total_shmem') ?? 0;
  return {
    ...cgroup,
    maxBytes,
    highBytes,
    withSwapBytes: limit('memsw.limit_in_bytes'),
    usedBytes: anonymous === undefined ? undefined : anonymous + shared,
    oomKills: sampled(oomFile(cgroup), (text) => parseKeyed(text, 'oom_kill')),
  };
}

function readCpu(cgroup: Cgroup, machine: Machine, sampled: Sampled): CpuCgroup | undefined {
  const file = (name: string): string | undefined => machine.text(`${cgroup.folder}/cpu.${name}`);
  const [quotaUs, periodUs] =
    cgroup.version === 2
      ? (parseNumbers(file('max')) ?? [])
      : [parseNumber(file('cfs_quota_us')), parseNumber(file('cfs_period_us'))];
  // Without a quota, version 1 shows -1 and version 2 shows `max`.
  if (quotaUs === undefined || periodUs === undefined || quotaUs < 0 || !Number.isFinite(quotaUs)) return undefined;
  const counter = (key: string): Counter | undefined =>
    sampled(`${cgroup.folder}/cpu.stat`, (text) => parseKeyed(text, key));
  return { ...cgroup, quotaUs, periodUs, periods: counter('nr_periods'), throttledPeriods: counter('nr_throttled') };
}

function readPids(cgroup: Cgroup, machine: Machine, sampled: Sampled): PidsCgroup | undefined {
  const max = parseNumber(machine.text(`${cgroup.folder}/pids.max`));
  if (max === undefined || !Number.isFinite(max)) return undefined;
  return {
    ...cgroup,
    max,
    current: parseNumber(machine.text(`${cgroup.folder}/pids.current`)),
    refused: sampled(`${cgroup.folder}/pids.events`, (text) => parseKeyed(text, 'max')),
  };
}
