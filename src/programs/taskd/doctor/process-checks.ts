/** Checks file descriptors, the clock, and the limits of the process's cgroups. */

import { shellWord } from '../../../base/shell-word.js';
import type { Cgroup } from '../../../runtime/cgroups.js';
import { byteSize, duration } from '../../../text/quantities.js';
import { type Check, count, counted, fix, note, ok, type Remedy, type Result, sysctl, unavailable } from './check.js';
import { memoryCheck } from './memory-check.js';
import type { CpuCgroup, Load, MemoryCgroup, PidsCgroup } from './readings.js';

const MIB = 2 ** 20;
/**
 * Number of file descriptors that taskd needs besides those for incoming connections. They are for segment files, and
 * for connections to other servers.
 */
const otherFiles = 4_000;
/**
 * The kernel keeps an upper bound for the clock's error. If no time service corrects the clock, the bound grows until
 * it reaches this value.
 */
const unsynchronisedMs = 16_000;
/**
 * Number of tasks (threads and processes) that must remain free below a cgroup's limit. This margin needn't cover
 * taskd's own threads. With --pid, they already count as in use. Without --pid, the doctor's threads count as in use
 * instead, and there are about as many of them.
 */
const spareTasks = 32;

const openFiles: Check = {
  id: 'open-files',
  why:
    'Each connection and each open segment of a log needs a file descriptor. At the limit, taskd can neither accept ' +
    'connections nor open files.',
  run({ fileLimit, openFiles: open, sysctls }, { connections, pid }) {
    if (fileLimit === undefined) return unavailable();
    // Check the soft limit. Node.js raises it as far as possible at startup, so the doctor sees the same limit that
    // taskd would get.
    const { soft, hard } = fileLimit;
    const needed = connections + otherFiles;
    const inUse = open === undefined ? '' : `, ${count(open)} in use`;
    const found = `the limit is ${count(soft)}${inUse}; the load needs ${count(needed)}`;
    const isEnough = (limit: number): boolean => limit >= needed && (open ?? 0) <= 0.8 * limit;
    if (isEnough(soft)) return ok(found);
    const ample = Math.max(65_536, 2 * soft);
    // If the hard limit is high enough, recommend a soft limit that doesn't exceed it. Raising the hard limit needs a
    // capability that containers usually lack.
    const wanted = isEnough(hard) ? Math.min(ample, hard) : ample;
    // Don't lower the hard limit: only root could raise it again.
    const newHard = Number.isFinite(hard) ? Math.max(hard, wanted) : 'unlimited';
    const isCapped = wanted > (sysctls['fs.nr_open'] ?? wanted);
    const now =
      pid === undefined ? 'This changes the current shell: start taskd from it.' : 'This lasts until taskd stops.';
    const privilege = wanted > hard ? ' It needs CAP_SYS_RESOURCE, which root in a container usually lacks.' : '';
    return fix(found, {
      commands: [
        ...(isCapped ? [sysctl({ 'fs.nr_open': wanted })] : []),
        `prlimit --pid ${pid ?? '$$'} --nofile=${wanted}:${newHard}`,
      ],
      advice:
        `${now}${privilege} For a lasting change, use LimitNOFILE=${ample} with systemd, or ` +
        `--ulimit nofile=${ample} with Docker.`,
    });
  },
};

const systemFiles: Check = {
  id: 'system-files',
  why: 'All processes together can open at most fs.file-max files and sockets. Beyond that, they fail with ENFILE.',
  run({ systemFiles: files, openFiles: open = 0 }, { connections }) {
    if (files === undefined) return unavailable();
    // systemd sets the limit to the largest 64-bit number.
    if (files.max > Number.MAX_SAFE_INTEGER) return ok(`${count(files.open)} in use; no limit`);
    const more = Math.max(0, connections + otherFiles - open);
    const found = `${count(files.open)} of ${count(files.max)} in use; the load needs ${count(more)} more`;
    if (files.open + more <= 0.8 * files.max) return ok(found);
    return fix(`${found}, and 20% should stay free`, {
      commands: [sysctl({ 'fs.file-max': Math.max(1_048_576, 2 * (files.open + more)) })],
    });
  },
};

const clock: Check = {
  id: 'clock',
  why:
    "The server's clock decides when jobs and delayed records are due, and when tokens and certificates expire. " +
    'A clock without a time service drifts.',
  run({ clockErrorMs }) {
    if (clockErrorMs === undefined) return unavailable();
    // Use the error bound, not the kernel's STA_UNSYNC flag. A working time service can leave that flag set, to stop
    // the kernel from updating the hardware clock.
    if (clockErrorMs < unsynchronisedMs) return ok(`synchronised; the error is at most ${duration(clockErrorMs)}`);
    return fix('the kernel reports that no time service synchronises the clock', {
      commands: ['timedatectl set-ntp true'],
      advice:
        'This needs systemd-timesyncd or chrony, and takes effect once a time server has answered. In a container, ' +
        'run it on the host.',
    });
  },
};

/**
 * Checks each cgroup in `levels`. Finds the worst status among the results, and merges all results with that status
 * into one. `levels` are taken from the process's own cgroup and its ancestors, but include only cgroups with a limit.
 */
function checkLevels<T extends Cgroup>(levels: readonly T[] | undefined, check: (level: T) => Result): Result {
  if (levels === undefined) return unavailable();
  const results = levels.map((level) => {
    const result = check(level);
    return { ...result, found: `${result.found} (${level.folder})` };
  });
  for (const status of ['fix', 'note', 'ok']) {
    const worst = results.filter((result) => result.status === status);
    if (worst.length === 0) continue;
    const found = worst.map((result) => result.found).join('; ');
    return { ...worst[0]!, found, commands: worst.flatMap(({ commands = [] }) => commands) };
  }
  return ok('no limit');
}

/**
 * Returns the commands that change a cgroup's limits. For a systemd unit, the command sets `properties` with systemctl,
 * because systemd would overwrite a direct change. For other cgroups, the commands write the values in `files` to the
 * cgroup's files, and the advice names `flag`, the equivalent container setting.
 */
function setLimits(
  { folder }: Cgroup,
  properties: string,
  files: Record<string, string | number>,
  flag: string,
): Remedy {
  const unit = /^\/sys\/fs\/cgroup(?:\/[a-z,]+)?(?:\/[^/]+\.slice)*\/([^/]+\.(?:service|slice))$/.exec(folder)?.[1];
  if (unit !== undefined && !unit.startsWith('kubepods')) {
    return { commands: [`systemctl set-property ${shellWord(unit)} ${properties}`] };
  }
  return {
    commands: Object.entries(files).map(([name, value]) => `echo ${value} > ${shellWord(`${folder}/${name}`)}`),
    advice: `For a container, change its definition instead: ${flag}.`,
  };
}

function checkMemory(level: MemoryCgroup, { memoryBytes, sampleMs }: Load): Result {
  const { maxBytes, highBytes, withSwapBytes, usedBytes, oomKills = { total: 0, recent: 0 } } = level;
  const limit = Math.min(maxBytes, highBytes);
  const inUse = usedBytes === undefined ? '' : `, ${byteSize(usedBytes)} in use`;
  const found = `the limit is ${byteSize(limit)}${inUse}; the load needs ${byteSize(memoryBytes)}`;
  const isFull = (usedBytes ?? 0) > 0.9 * limit;
  const mib = Math.ceil(Math.max(memoryBytes, 2 * Math.max(limit, usedBytes ?? 0)) / MIB);
  const raised = (name: string, bytes: number): Record<string, string> =>
    bytes < mib * MIB ? { [name]: `${mib}M` } : {};
  const properties = Object.entries({ ...raised('MemoryMax', maxBytes), ...raised('MemoryHigh', highBytes) });
  const remedy = setLimits(
    level,
    properties.map((pair) => pair.join('=')).join(' '),
    level.version === 2
      ? { ...raised('memory.max', maxBytes), ...raised('memory.high', highBytes) }
      : // Raise the limit for memory plus swap (memsw) first. The kernel refuses a memory limit above it.
        { ...raised('memory.memsw.limit_in_bytes', withSwapBytes), ...raised('memory.limit_in_bytes', maxBytes) },
    `--memory ${mib}m with Docker, or resources.limits.memory in Kubernetes`,
  );
  if (oomKills.recent > 0)
    return fix(`${found}; ${counted(oomKills.recent, 'OOM kill')} in ${duration(sampleMs)}`, remedy);
  if (limit < memoryBytes) return fix(found, remedy);
  if (isFull) return fix(`${found}; over 90% is in use`, remedy);
  if (oomKills.total > 0) return note(`${found}; before this check: ${counted(oomKills.total, 'OOM kill')}`, remedy);
  return ok(found);
}

function checkCpu(level: CpuCgroup, { sampleMs }: Load): Result {
  const { quotaUs, periodUs, periods, throttledPeriods: throttled } = level;
  const cores = quotaUs / periodUs;
  const found = `the quota is ${counted(Number(cores.toFixed(2)), 'core')}`;
  const wanted = cores < 1 ? 1 : Math.ceil(2 * cores);
  const remedy = setLimits(
    level,
    `CPUQuota=${wanted * 100}%`,
    level.version === 2 ? { 'cpu.max': `${wanted * periodUs} ${periodUs}` } : { 'cpu.cfs_quota_us': wanted * periodUs },
    `--cpus ${wanted} with Docker, or resources.limits.cpu in Kubernetes`,
  );
  if (cores < 1) return fix(`${found}; taskd needs at least 1`, remedy);
  if (periods === undefined || throttled === undefined) return ok(found);
  // Require at least 3 throttled periods. The kernel counts only periods in which the cgroup ran, and a mostly idle
  // cgroup has few of those. Without this minimum, one short burst could exceed the 10 % threshold.
  if (throttled.recent >= 3 && throttled.recent > 0.1 * periods.recent) {
    const share = `${count(throttled.recent)} of ${counted(periods.recent, 'period')}`;
    return fix(`${found}; throttled in ${share} in ${duration(sampleMs)}`, remedy);
  }
  if (throttled.total <= 0.05 * periods.total) return ok(found);
  const share = `${count(throttled.total)} of ${counted(periods.total, 'period')}`;
  return note(
    `${found}; throttled in ${share} since the cgroup was created, but rarely or never during this check`,
    remedy,
  );
}

function checkPids(level: PidsCgroup, { sampleMs }: Load): Result {
  const { max, current, refused = { total: 0, recent: 0 } } = level;
  const found = `the limit is ${counted(max, 'task')}${current === undefined ? '' : `, ${count(current)} in use`}`;
  const wanted = Math.max(512, 2 * max, 2 * (current ?? 0));
  const flag = `--pids-limit ${wanted} with Docker, or the kubelet's podPidsLimit in Kubernetes`;
  const remedy = setLimits(level, `TasksMax=${wanted}`, { 'pids.max': wanted }, flag);
  if (refused.recent > 0) return fix(`${found}; ${count(refused.recent)} refused in ${duration(sampleMs)}`, remedy);
  if (max - (current ?? 0) < spareTasks) return fix(`${found}; ${spareTasks} should stay free`, remedy);
  return refused.total > 0
    ? note(`${found}; before this check: ${count(refused.total)} new tasks were refused`, remedy)
    : ok(found);
}

const cgroupChecks: readonly Check[] = [
  {
    id: 'cgroup-memory',
    why:
      "At a cgroup's memory limit, the kernel first drops cached files, and then slows down or kills the process " +
      '(an OOM kill). taskd refuses new runs before that, so the limit decides how large a backlog can be.',
    run: ({ cgroups }, load) => checkLevels(cgroups.memory, (level) => checkMemory(level, load)),
  },
  {
    id: 'cgroup-cpu',
    why:
      'When a cgroup has used its CPU quota, the kernel pauses all its threads until the next period. Every request, ' +
      'timer and heartbeat of taskd then waits.',
    run: ({ cgroups }, load) => checkLevels(cgroups.cpu, (level) => checkCpu(level, load)),
  },
  {
    id: 'cgroup-pids',
    why: 'This limit counts threads as well as processes. taskd has about 40 threads, and fails if it cannot start them.',
    run: ({ cgroups }, load) => checkLevels(cgroups.pids, (level) => checkPids(level, load)),
  },
];

export const processChecks: readonly Check[] = [openFiles, systemFiles, clock, memoryCheck, ...cgroupChecks];
