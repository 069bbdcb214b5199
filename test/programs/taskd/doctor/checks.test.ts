/** Tests the checks and the report with substituted readings. test/e2e/doctor.long.test.ts uses the real kernel. */

import { shellWord } from '../../../../src/base/shell-word.js';
import type {
  CpuCgroup,
  DiskReading,
  Load,
  MemoryCgroup,
  PidsCgroup,
  Readings,
  Sysctls,
  TcpSocket,
} from '../../../../src/programs/taskd/doctor/readings.js';
import { diagnose, type Finding, reportJson, reportText } from '../../../../src/programs/taskd/doctor/report.js';
import t, { type Test } from '../../../support/tap.js';

const [MIB, GIB] = [2 ** 20, 2 ** 30];
const none = { total: 0, recent: 0 };
const unlimited = Number.POSITIVE_INFINITY;

const load: Load = {
  connections: 1_000,
  port: 7_400,
  dataFolder: '/var/lib/taskd',
  pid: undefined,
  memoryBytes: 320 * MIB,
  syncMsMax: 20,
  minFree: undefined,
  sampleMs: 5_000,
};
const disk: DiskReading = {
  state: 'found',
  folder: '/var/lib/taskd',
  fileSystem: 'xfs',
  freeBytes: 60 * GIB,
  totalBytes: 100 * GIB,
  freeInodes: 6_000_000,
  folderBytes: 20 * GIB,
  totalInodes: 6_553_600,
  sync: { timesMs: [0.8, 0.7, 31, 0.9, 1.1] },
};
/** A small machine with Debian's defaults. */
const debian: Readings = {
  processName: undefined,
  isOtherNetwork: false,
  sysctls: {
    'net.core.somaxconn': 4_096,
    'net.ipv4.tcp_max_syn_backlog': 256,
    'net.ipv4.tcp_syncookies': 1,
    'net.ipv4.tcp_synack_retries': 5,
    'net.ipv4.tcp_abort_on_overflow': 0,
    'net.ipv4.tcp_max_tw_buckets': 16_384,
    'net.ipv4.tcp_tw_reuse': 2,
    'net.ipv4.tcp_timestamps': 1,
    'net.ipv4.tcp_keepalive_time': 7_200,
    'net.ipv4.tcp_keepalive_intvl': 75,
    'net.ipv4.tcp_keepalive_probes': 9,
    'fs.nr_open': 1_048_576,
    'vm.dirty_ratio': 20,
    'vm.dirty_bytes': 0,
    'vm.dirty_background_ratio': 10,
    'vm.dirty_background_bytes': 0,
  },
  portRange: [32_768, 60_999],
  reservedPorts: [],
  tcpCounters: { ListenOverflows: none, ListenDrops: none, TCPReqQFullDoCookies: none, TCPTimeWaitOverflow: none },
  sockets: [],
  fileLimit: { soft: 524_288, hard: 524_288 },
  openFiles: undefined,
  systemFiles: { open: 1_184, max: 2 ** 63 },
  totalMemoryBytes: 4 * GIB,
  disk,
  clockErrorMs: 48,
  cgroups: { memory: [], cpu: [], pids: [] },
};

/** Checks the status of one finding, and that `found` contains `text`. Returns the finding. */
function expect(
  t: Test,
  id: string,
  changes: Partial<Readings>,
  status: Finding['status'],
  text: string,
  loadChanges: Partial<Load> = {},
): Finding {
  const report = diagnose({ ...debian, ...changes }, { ...load, ...loadChanges });
  const finding = report.findings.find((each) => each.id === id)!;
  t.equal(finding.status, status, `${id}: ${status}`);
  t.match(finding.found, text, `${id}: ${text}`);
  if (status === 'fix') t.ok(!report.isHealthy && (finding.advice ?? finding.commands?.[0]), 'with a remedy');
  return finding;
}

const set = (sysctls: Sysctls): Partial<Readings> => ({ sysctls: { ...debian.sysctls, ...sysctls } });
const onDisk = (changes: Partial<DiskReading>): Partial<Readings> => ({ disk: { ...disk, ...changes } });
const inCgroups = (changes: Partial<Readings['cgroups']>): Partial<Readings> => ({
  cgroups: { ...debian.cgroups, ...changes },
});

/** Outgoing connections in TIME_WAIT, unless `changes` says otherwise. */
function sockets(length: number, changes: Partial<TcpSocket> = {}): TcpSocket[] {
  const peer = { localHost: '192.0.2.1', remoteHost: '192.0.2.2', remotePort: 5_432, waiting: 0 };
  return Array.from({ length }, (_, at) => ({ state: 'time-wait', localPort: 32_768 + at, ...peer, ...changes }));
}

t.test("doctor: Debian's defaults pass every check, for the default load and for the largest", async (t) => {
  for (const connections of [1_000, 18_000]) {
    const { findings, isHealthy } = diagnose(debian, { ...load, connections });
    t.same(
      findings.filter(({ status }) => status !== 'ok'),
      [],
    );
    t.ok(isHealthy);
  }
});

t.test('doctor: the queues are compared with the load', async (t) => {
  const small = set({ 'net.core.somaxconn': 128 });
  expect(t, 'somaxconn', small, 'ok', 'needs 128', { connections: 128 });
  expect(t, 'somaxconn', small, 'fix', 'needs 129', { connections: 129 });
  const noCookies = set({ 'net.ipv4.tcp_syncookies': 0 });
  expect(t, 'syn-backlog', noCookies, 'ok', 'needs 256', { connections: 192 });
  expect(t, 'syn-backlog', noCookies, 'fix', 'needs 258', { connections: 193 });
  expect(t, 'syn-backlog', set({ 'net.ipv4.tcp_syncookies': undefined }), 'fix', 'without SYN cookies');
  expect(t, 'syn-cookies', { tcpCounters: { TCPReqQFullDoCookies: { total: 9, recent: 4 } } }, 'note', '4 cookies');
});

t.test('doctor: listen drops are told apart by cause and by time', async (t) => {
  const counters = (overflows: number, drops: number): Partial<Readings> => ({
    tcpCounters: { ListenOverflows: { total: 50, recent: overflows }, ListenDrops: { total: 60, recent: drops } },
    sockets: sockets(1, { state: 'listen', localPort: 80, waiting: 512 }),
  });
  const overflow = expect(t, 'listen-drops', counters(7, 7), 'fix', '7 overflows of an accept queue in 5s');
  t.match(overflow.found, '512 at port 80');
  t.equal(overflow.commands, undefined, 'a larger somaxconn would not help');
  expect(t, 'listen-drops', counters(0, 3), 'fix', '3 drops in 5s, although no accept queue overflowed');
  expect(t, 'listen-drops', counters(0, 0), 'note', 'before this check: 60 drops since boot, including 50 overflows');
});

t.test('doctor: TIME_WAIT is counted by owner', async (t) => {
  const mixed = [
    ...sockets(3, { localPort: 7_400 }),
    ...sockets(1, { localPort: 40_000, state: 'listen' }),
    ...sockets(2, { localPort: 40_000 }),
    ...sockets(2, { localPort: 443 }),
    ...sockets(5),
    ...sockets(9, { localPort: 7_400, state: 'other' }),
  ];
  const owners = "12 sockets: 3 on taskd's port 7400, 4 on other servers' ports, 5 outgoing";
  expect(t, 'time-wait', { sockets: mixed }, 'ok', owners);
  t.match(expect(t, 'time-wait', { sockets: sockets(1_001, { localPort: 7_400 }) }, 'note', '1,001').inspect, ':7400');
  expect(t, 'time-wait', { sockets: sockets(13_108) }, 'fix', 'the limit is 16,384');
  expect(t, 'time-wait', { tcpCounters: { TCPTimeWaitOverflow: { total: 5, recent: 2 } } }, 'fix', 'full 2 times');
  expect(
    t,
    'time-wait',
    { tcpCounters: { TCPTimeWaitOverflow: { total: 5, recent: 0 } } },
    'note',
    'before this check',
  );
});

t.test('doctor: outgoing connections use up ports per destination', async (t) => {
  const many = sockets(15_000);
  const local = sockets(16_000, { remoteHost: '::1' });
  expect(t, 'time-wait-reuse', { sockets: [...many, ...local] }, 'fix', '15,000 of 28,232 local ports');
  expect(t, 'time-wait-reuse', { sockets: local }, 'ok', '[::1]:5432; the kernel may reuse them');
  expect(t, 'time-wait-reuse', { sockets: [...sockets(9_000), ...sockets(9_000, { remotePort: 1 })] }, 'ok', '9,000');
  const noTimestamps = { sockets: many, ...set({ 'net.ipv4.tcp_tw_reuse': 1, 'net.ipv4.tcp_timestamps': 0 }) };
  t.match(expect(t, 'time-wait-reuse', noTimestamps, 'fix', '192.0.2.2:5432').commands, [/tcp_timestamps=1/]);
  t.same(
    expect(t, 'port-range', { sockets: sockets(25_000, { state: 'other' }) }, 'fix', '25,000 are in use').commands,
    ["sysctl -w net.ipv4.ip_local_port_range='10240 65535'"],
  );
  expect(t, 'port-range', { reservedPorts: [[1_024, 65_000]] }, 'fix', '0 usable ports');
});

t.test('doctor: file descriptors', async (t) => {
  const limit = (soft: number, hard: number): Partial<Readings> => ({ fileLimit: { soft, hard } });
  expect(t, 'open-files', limit(5_000, 5_000), 'ok', 'needs 5,000');
  t.same(expect(t, 'open-files', limit(4_096, 4_096), 'fix', 'the limit is 4,096').commands, [
    'prlimit --pid $$ --nofile=65536:65536',
  ]);
  t.same(expect(t, 'open-files', limit(1_024, 524_288), 'fix', '1,024', { pid: 812 }).commands, [
    'prlimit --pid 812 --nofile=65536:524288',
  ]);
  t.match(expect(t, 'open-files', limit(1_024, 1_024), 'fix', '1,024').advice, 'CAP_SYS_RESOURCE');
  expect(t, 'open-files', { ...limit(8_000, 8_000), openFiles: 7_000 }, 'fix', '7,000 in use', { pid: 812 });
  const capped = { ...limit(2_048, 2_048), ...set({ 'fs.nr_open': 2_048 }) };
  t.equal(expect(t, 'open-files', capped, 'fix', '2,048').commands?.[0], 'sysctl -w fs.nr_open=65536');
  expect(t, 'system-files', { systemFiles: { open: 3_000, max: 10_000 } }, 'ok', '3,000 of 10,000');
  t.same(expect(t, 'system-files', { systemFiles: { open: 3_001, max: 10_000 } }, 'fix', '5,000 more').commands, [
    'sysctl -w fs.file-max=1048576',
  ]);
});

t.test('doctor: dirty limits, as ratios and as bytes', async (t) => {
  const bytes = (hard: number, background: number): Partial<Readings> =>
    set({
      'vm.dirty_ratio': 0,
      'vm.dirty_background_ratio': 0,
      'vm.dirty_bytes': hard,
      'vm.dirty_background_bytes': background,
    });
  expect(t, 'dirty-pages', set({ 'vm.dirty_ratio': 40 }), 'ok', '40%');
  expect(t, 'dirty-pages', set({ 'vm.dirty_ratio': 80 }), 'fix', 'over 40%');
  expect(t, 'dirty-pages', set({ 'vm.dirty_ratio': 40, 'vm.dirty_background_ratio': 30 }), 'fix', 'can pile up');
  expect(t, 'dirty-pages', set({ 'vm.dirty_background_ratio': 50 }), 'ok', '50%');
  expect(t, 'dirty-pages', set({ 'vm.dirty_ratio': 0 }), 'fix', 'below 32 MiB');
  expect(t, 'dirty-pages', bytes(3 * GIB, 64 * MIB), 'fix', 'vm.dirty_bytes is 3.0 GiB');
  expect(t, 'dirty-pages', { totalMemoryBytes: 256 * GIB }, 'note', 'up to 25 GiB');
  for (const totalMemoryBytes of [128 * MIB, 4 * GIB, 1_024 * GIB]) {
    const { commands } = expect(t, 'dirty-pages', { ...bytes(MIB, 0), totalMemoryBytes }, 'fix', 'below');
    const [, hard, background] = /^sysctl -w vm.dirty_bytes=(\d+) vm.dirty_background_bytes=(\d+)$/.exec(
      commands![0]!,
    )!;
    expect(t, 'dirty-pages', { ...bytes(Number(hard), Number(background)), totalMemoryBytes }, 'ok', 'dirty_bytes');
  }
});

t.test('doctor: the folder of one of several brokers', async (t) => {
  const file = '{"id":2,"count":3}';
  expect(t, 'replicas', {}, 'ok', 'does not belong');
  expect(t, 'replicas', { replica: { file, hasKeys: false } }, 'ok', 'broker 2 of 3');
  expect(t, 'replicas', { replica: { file, hasKeys: true } }, 'ok', "the cluster's keys");
  expect(t, 'replicas', { replica: { file: '', hasKeys: false } }, 'fix', 'damaged');
});

t.test('doctor: the data folder and its disk', async (t) => {
  expect(t, 'data-folder', onDisk({ folder: '/var/lib' }), 'ok', 'does not exist yet; /var/lib is on xfs');
  expect(t, 'data-folder', onDisk({ fileSystem: 'tmpfs', sync: undefined }), 'fix', 'a reboot deletes all data');
  expect(t, 'data-folder', onDisk({ fileSystem: 'overlay' }), 'note', 'container');
  expect(t, 'data-folder', onDisk({ fileSystem: 'nfs' }), 'note', 'another machine');
  for (const fileSystem of ['fuse', '9p']) expect(t, 'data-folder', onDisk({ fileSystem }), 'note', 'power loss');
  expect(t, 'data-folder', onDisk({ sync: { error: 'EROFS' } }), 'fix', 'read-only');
  expect(t, 'data-folder', { disk: { state: 'stalled', waitedMs: 20_000 } }, 'fix', 'in 20s');
  expect(t, 'data-folder', { disk: { state: 'not-a-folder', path: '/var' } }, 'fix', '/var is not a folder');
  expect(t, 'data-folder', { disk: { state: 'broken-link', path: '/var' } }, 'fix', 'target is missing');
  expect(t, 'data-folder', { disk: { state: 'unreadable', error: 'EACCES' } }, 'unavailable', 'EACCES');

  const slow = onDisk({ sync: { timesMs: [100, 9, 45, 30, 50] } });
  expect(t, 'disk-sync', slow, 'fix', 'median 45ms, slowest 100ms in 5 syncs');
  expect(t, 'disk-sync', slow, 'ok', 'median 45ms', { syncMsMax: 50 });
  expect(t, 'disk-sync', onDisk({ sync: { timesMs: [1, 1, 900, 1, 1] } }), 'note', 'slowest 900ms');
  expect(t, 'disk-sync', onDisk({ sync: { error: 'EIO' } }), 'fix', 'EIO');
  expect(t, 'disk-sync', onDisk({ sync: { error: 'EACCES' } }), 'unavailable', 'as the user that runs taskd');

  expect(t, 'disk-space', onDisk({ freeBytes: 5.5 * GIB }), 'fix', '--min-free is 5.0 GiB');
  expect(t, 'disk-space', onDisk({ freeBytes: GIB, folderBytes: 0 }), 'ok', '--min-free is 256 MiB');
  expect(t, 'disk-space', onDisk({ freeBytes: 9 * GIB }), 'note', '9.0 GiB of 100 GiB');
  expect(t, 'disk-space', onDisk({ totalBytes: 4_096 * GIB }), 'ok', '--min-free is 10 GiB');
  expect(t, 'disk-space', onDisk({ freeBytes: 0 }), 'fix', '0 B', { minFree: 0 });
  expect(t, 'disk-space', {}, 'fix', '--min-free is 70 GiB', { minFree: { share: 0.7 } });
  expect(t, 'inodes', onDisk({ freeInodes: 999 }), 'fix', '999 of 6,553,600');
  expect(t, 'inodes', onDisk({ freeInodes: 100_000 }), 'note', '100,000');
  expect(t, 'inodes', onDisk({ freeInodes: 0, totalInodes: 0 }), 'ok', 'no fixed number');
  t.equal(shellWord("/srv/it's $here"), `'/srv/it'\\''s $here'`);
});

t.test('doctor: the clock', async (t) => {
  expect(t, 'clock', { clockErrorMs: 1_200 }, 'ok', 'synchronised');
  t.same(expect(t, 'clock', { clockErrorMs: 16_000 }, 'fix', 'no time service').commands, ['timedatectl set-ntp true']);
});

const service = { version: 2, folder: '/sys/fs/cgroup/system.slice/taskd.service' } as const;
const container = { version: 2, folder: '/sys/fs/cgroup' } as const;

t.test('doctor: the memory limit of a cgroup', async (t) => {
  const limits = { maxBytes: GIB, highBytes: unlimited, withSwapBytes: unlimited };
  const memory = (...levels: Partial<MemoryCgroup>[]): Partial<Readings> =>
    inCgroups({
      memory: levels.map((each) => ({ ...service, ...limits, usedBytes: 90 * MIB, oomKills: none, ...each })),
    });
  const commands = (changes: Partial<Readings>, text: string): unknown =>
    expect(t, 'cgroup-memory', changes, 'fix', text).commands;
  expect(t, 'cgroup-memory', memory({}), 'ok', 'the limit is 1.0 GiB, 90 MiB in use');
  t.same(commands(memory({ maxBytes: 128 * MIB }), 'needs 320 MiB'), [
    'systemctl set-property taskd.service MemoryMax=320M',
  ]);
  t.same(commands(memory({ highBytes: 128 * MIB }), '128 MiB'), [
    'systemctl set-property taskd.service MemoryHigh=320M',
  ]);
  t.same(commands(memory({ ...container, usedBytes: 1_000 * MIB }), '90%'), ['echo 2048M > /sys/fs/cgroup/memory.max']);
  t.same(commands(memory({ version: 1, folder: '/cg/a', maxBytes: 128 * MIB, withSwapBytes: 256 * MIB }), '/cg/a'), [
    'echo 320M > /cg/a/memory.memsw.limit_in_bytes',
    'echo 320M > /cg/a/memory.limit_in_bytes',
  ]);
  t.same(commands(memory({ folder: '/sys/fs/cgroup/system.slice', maxBytes: 200 * MIB }, {}), '200 MiB'), [
    'systemctl set-property system.slice MemoryMax=400M',
  ]);
  commands(memory({ oomKills: { total: 3, recent: 1 } }), '1 OOM kill in 5s');
  expect(t, 'cgroup-memory', memory({ oomKills: { total: 3, recent: 0 } }), 'note', 'before this check: 3 OOM kills');
});

t.test('doctor: the CPU quota of a cgroup', async (t) => {
  const quota = { quotaUs: 200_000, periodUs: 100_000, periods: { total: 1_000, recent: 50 }, throttledPeriods: none };
  const cpu = (changes: Partial<CpuCgroup>): Partial<Readings> =>
    inCgroups({ cpu: [{ ...service, ...quota, ...changes }] });
  const commands = (changes: Partial<CpuCgroup>, text: string): unknown =>
    expect(t, 'cgroup-cpu', cpu(changes), 'fix', text).commands;
  expect(t, 'cgroup-cpu', cpu({}), 'ok', '2 cores');
  t.same(commands({ quotaUs: 25_000 }, '0.25 cores'), ['systemctl set-property taskd.service CPUQuota=100%']);
  t.same(commands({ version: 1, folder: '/cg', quotaUs: 50_000 }, '0.5'), ['echo 100000 > /cg/cpu.cfs_quota_us']);
  t.same(commands({ ...container, throttledPeriods: { total: 20, recent: 20 } }, '20 of 50 periods in 5s'), [
    'echo 400000 100000 > /sys/fs/cgroup/cpu.max',
  ]);
  expect(t, 'cgroup-cpu', cpu({ throttledPeriods: { total: 300, recent: 0 } }), 'note', '300 of 1,000 periods');
  const burst = { periods: { total: 1_000, recent: 2 }, throttledPeriods: { total: 1, recent: 1 } };
  expect(t, 'cgroup-cpu', cpu(burst), 'ok', '2 cores');
});

t.test('doctor: the task limit of a cgroup', async (t) => {
  const pids = (changes: Partial<PidsCgroup>): Partial<Readings> =>
    inCgroups({ pids: [{ ...service, max: 4_915, current: 39, refused: none, ...changes }] });
  expect(t, 'cgroup-pids', pids({}), 'ok', '4,915 tasks, 39 in use');
  t.same(expect(t, 'cgroup-pids', pids({ max: 50 }), 'fix', '50 tasks').commands, [
    'systemctl set-property taskd.service TasksMax=512',
  ]);
  // The system's systemctl doesn't know the units of a user.
  const folder = '/sys/fs/cgroup/user.slice/user-1000.slice/user@1000.service/app.slice/taskd.service';
  t.same(expect(t, 'cgroup-pids', pids({ max: 50, folder }), 'fix', '50').commands, [`echo 512 > ${folder}/pids.max`]);
  expect(t, 'cgroup-pids', pids({ refused: { total: 2, recent: 2 } }), 'fix', '2 refused in 5s');
  expect(t, 'cgroup-pids', pids({ refused: { total: 2, recent: 0 } }), 'note', 'before this check');
});

t.test('doctor: how large a backlog can be', async (t) => {
  expect(t, 'memory', {}, 'ok', '4.0 GiB hold about 15,000,000 waiting runs');
  expect(t, 'memory', {}, 'fix', '68,000 with idempotency keys', { memoryBytesMax: 256 * MIB });
});

t.test('doctor: the report explains problems and prints them last', async (t) => {
  const report = diagnose({ ...debian, ...set({ 'net.core.somaxconn': 128 }), clockErrorMs: undefined }, load);
  const text = reportText(report, false, 100);
  t.match(
    text,
    /\nn\/a +clock +not available here\n\nFIX +somaxconn +net.core.somaxconn is 128; the load needs 1,000\n/,
  );
  t.match(text, /\n +Why: .*\n(?:.*\n)* +Run: {2}sysctl -w net.core.somaxconn=4096\n +Then restart taskd/);
  t.match(text, /\n1 problem to fix: somaxconn\. 22 ok, 0 notes, 1 not available here\.\n$/);
  t.equal(text.match(/Why:/g)?.length, 1);
  t.ok(text.split('\n').every((line) => line.length <= 100));
  t.equal(reportText(report, true, 100).match(/Why:/g)?.length, report.findings.length);

  const json = JSON.parse(reportJson(report));
  t.has(json, { ok: false, load: { connections: 1_000, pid: null } });
  t.has(json.checks[0], { id: 'somaxconn', status: 'fix', commands: ['sysctl -w net.core.somaxconn=4096'] });
  t.same(Object.keys(json.checks[1]), ['id', 'status', 'found', 'why', 'commands', 'advice', 'inspect']);

  const other = diagnose({ ...debian, processName: 'a\u001b[2Jb' }, { ...load, pid: 812 });
  t.match(reportText(other, false, 100), /process 812 \(a.\[2Jb\)\.\nNothing listens on port 7400/);
  t.notMatch(reportText(other, false, 100), '\u001b');
});
