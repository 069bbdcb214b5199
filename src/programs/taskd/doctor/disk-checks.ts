/** Checks the data folder, its disk, and the kernel's limits for unwritten data. */

import { writeGroupBytesMax } from '../../../base/limits.js';
import { shellWord } from '../../../base/shell-word.js';
import { brokersName } from '../../../storage/log/data-folder.js';
import { defaultMinFreeBytes } from '../../../storage/log/min-free.js';
import { byteSize, duration } from '../../../text/quantities.js';
import { type Check, count, counted, fix, note, ok, type Result, sysctl, unavailable } from './check.js';
import type { DiskProblem, DiskReading, Load } from './readings.js';

const GIB = 2 ** 30;
/** If the slowest sync exceeds both this and --sync-time, the check reports a `note`, even if the median is fine. */
const slowSyncMs = 500;
const freeInodesMin = 1_000;
/**
 * The lowest acceptable limit on dirty pages (`vm.dirty_bytes`). The kernel begins to throttle writers at about half of
 * that limit. So the limit must be twice the largest write group, or writing a single group could be throttled.
 */
const dirtyBytesMin = 2 * writeGroupBytesMax;
const moveData = 'Move the data folder to a disk or a volume, and give taskd the new path with --data.';

function withoutDisk(problem: DiskProblem): Result {
  return unavailable(problem.state === 'unreadable' ? problem.error : 'see data-folder');
}

const dataFolder: Check = {
  id: 'data-folder',
  why: 'taskd acknowledges jobs and records once they are in this folder. They last only as long as the folder does.',
  run({ disk }, load) {
    switch (disk.state) {
      case 'not-a-folder':
        return fix(`${disk.path} is not a folder`, { advice: 'Choose another path with --data.' });
      case 'broken-link':
        return fix(`${disk.path} is a link whose target is missing`, {
          advice: 'Mount the disk that the link points to, or correct the link.',
          inspect: `ls -ld ${shellWord(disk.path)}`,
        });
      case 'stalled':
        return fix(`the file system did not finish a few small writes in ${duration(disk.waitedMs)}`, {
          advice: "Look for a failing disk or an unreachable file server in the kernel's log.",
          inspect: 'dmesg | tail -n 50',
        });
      case 'unreadable':
        return unavailable(`${load.dataFolder} can't be examined (${disk.error}); try as the user that runs taskd`);
    }
    const { folder, fileSystem, sync } = disk;
    const subject = folder === load.dataFolder ? folder : `${load.dataFolder} does not exist yet; ${folder}`;
    const found = `${subject} ${fileSystem === undefined ? 'exists' : `is on ${fileSystem}`}`;
    const inspect = `findmnt --target ${shellWord(folder)}`;
    if (fileSystem === 'tmpfs' || fileSystem === 'ramfs') {
      return fix(`${found}, which is in memory: a reboot deletes all data`, { advice: moveData, inspect });
    }
    if (sync !== undefined && 'error' in sync && sync.error === 'EROFS') {
      const advice =
        "Choose a writable folder. If this one used to be writable, look for disk errors in the kernel's log.";
      return fix(`${found}, and is read-only`, { advice, inspect });
    }
    if (fileSystem === 'overlay') {
      return note(`${found}: if this is a container, deleting the container also deletes the data`, {
        advice: moveData,
        inspect,
      });
    }
    if (fileSystem === 'nfs') {
      const advice = 'Make sure that only this machine uses the folder, or move it to a local disk.';
      return note(`${found}: taskd can't tell if another machine uses this folder too`, { advice, inspect });
    }
    if (fileSystem === 'fuse' || fileSystem === '9p') {
      const risk = 'if it is shared with the host of a virtual machine, a power loss can lose new files';
      return note(`${found}: ${risk}`, { advice: moveData, inspect });
    }
    return ok(found);
  },
};

const diskSync: Check = {
  id: 'disk-sync',
  why:
    'Each acknowledgement waits for a sync to disk, and a run needs several in a row. The sync time therefore sets ' +
    "taskd's latency.",
  run({ disk }, { syncMsMax }) {
    if (disk.state !== 'found') return withoutDisk(disk);
    const { sync, folder } = disk;
    if (sync === undefined) return unavailable('the folder is in memory');
    if ('error' in sync) {
      const found = `a test write in ${folder} failed with ${sync.error}`;
      if (sync.error === 'EDQUOT') return fix(found, { advice: 'Raise the disk quota, or free some space.' });
      if (sync.error === 'EACCES') return unavailable(`${found}; try as the user that runs taskd`);
      if (sync.error !== 'EIO') return unavailable(found);
      return fix(found, { advice: "Look for disk errors in the kernel's log.", inspect: 'dmesg | tail -n 50' });
    }
    const times = sync.timesMs.toSorted((a, b) => a - b);
    const [median, slowest] = [times[times.length >> 1]!, times.at(-1)!];
    const ms = (time: number): string => `${time.toFixed(time < 10 ? 2 : 0)}ms`;
    const found = `median ${ms(median)}, slowest ${ms(slowest)} in ${counted(times.length, 'sync')}`;
    const remedy = {
      advice: 'Put the data folder on a faster disk, such as a local SSD, or move other busy writers off this disk.',
      inspect: 'iostat -dx 1 5',
    };
    if (median > syncMsMax) return fix(`${found}; --sync-time allows a median of ${syncMsMax}ms`, remedy);
    return slowest > Math.max(slowSyncMs, syncMsMax) ? note(found, remedy) : ok(found);
  },
};

function minFreeBytes({ minFree }: Load, { totalBytes, folderBytes }: DiskReading): number {
  if (minFree === undefined) return defaultMinFreeBytes(totalBytes, folderBytes);
  return typeof minFree === 'number' ? minFree : minFree.share * totalBytes;
}

const diskSpace: Check = {
  id: 'disk-space',
  why: "taskd refuses users' records when free space drops below --min-free, and accepts them again at 12.5% above that limit.",
  run({ disk }, load) {
    if (disk.state !== 'found') return withoutDisk(disk);
    const { freeBytes, totalBytes, folder } = disk;
    if (totalBytes === 0) return unavailable('the file system reports no size');
    const min = minFreeBytes(load, disk);
    const found = `${byteSize(freeBytes)} of ${byteSize(totalBytes)} free; --min-free is ${byteSize(min)}`;
    const remedy = {
      advice: 'Free some space, enlarge the disk, or shorten the retention of a topic.',
      inspect: `du -xh --max-depth=2 ${shellWord(folder)} | sort -h | tail`,
    };
    if (freeBytes <= (min * 9) / 8) return fix(found, remedy);
    return freeBytes < 2 * min ? note(found, remedy) : ok(found);
  },
};

const inodes: Check = {
  id: 'inodes',
  why: 'Each file needs an inode. Without free inodes, taskd cannot start a new segment of a log, even if space is free.',
  run({ disk }) {
    if (disk.state !== 'found') return withoutDisk(disk);
    const { freeInodes, totalInodes, folder } = disk;
    if (totalInodes === 0) return ok('the file system has no fixed number of inodes');
    const found = `${count(freeInodes)} of ${count(totalInodes)} free`;
    const remedy = {
      advice: 'Delete small files that are no longer needed on this file system, or enlarge it.',
      inspect: `du -x --inodes --max-depth=3 "$(stat -c %m ${shellWord(folder)})" | sort -n | tail`,
    };
    if (freeInodes < freeInodesMin) return fix(`${found}; taskd needs ${count(freeInodesMin)}`, remedy);
    return freeInodes < 0.05 * totalInodes ? note(found, remedy) : ok(found);
  },
};

const dirtyPages: Check = {
  id: 'dirty-pages',
  why:
    'These kernel settings limit how much written data may wait in memory. If they are high, other programs can pile ' +
    "up so much data that taskd's syncs take seconds. With a very low limit, the kernel slows down every writer.",
  run({ sysctls, totalMemoryBytes: memory }) {
    if (memory === undefined) return unavailable();
    // Each limit is set either by its `_bytes` sysctl or by its `_ratio` sysctl; the unused one reads as 0. The kernel
    // applies a ratio to the free and reclaimable memory. We apply it to the total memory, which gives an upper bound.
    const [hard, background] = (['vm.dirty', 'vm.dirty_background'] as const).map((name) => {
      const [bytes = 0, ratio] = [sysctls[`${name}_bytes`], sysctls[`${name}_ratio`]];
      if (bytes > 0) return { bytes, text: `${name}_bytes is ${byteSize(bytes)}` };
      return ratio === undefined ? undefined : { bytes: (memory * ratio) / 100, text: `${name}_ratio is ${ratio}%` };
    });
    if (hard === undefined || background === undefined) return unavailable();
    const found = `${hard.text}, ${background.text}`;
    // If the background limit is not below the hard limit, the kernel uses half of the hard limit instead.
    const startBytes = background.bytes < hard.bytes ? background.bytes : hard.bytes / 2;
    const wanted = Math.max(dirtyBytesMin, Math.min(GIB, 2 ** Math.floor(Math.log2(memory / 5))));
    const commands = [sysctl({ 'vm.dirty_bytes': wanted, 'vm.dirty_background_bytes': wanted / 4 })];
    if (hard.bytes < dirtyBytesMin) return fix(`${found}: the limit is below ${byteSize(dirtyBytesMin)}`, { commands });
    if (hard.bytes > (memory * 40) / 100) return fix(`${found}: over 40% of the memory may be dirty`, { commands });
    const late = `${found}: up to ${byteSize(startBytes)} can pile up before the kernel starts to write`;
    if (startBytes > (memory * 20) / 100) return fix(late, { commands });
    return startBytes > 8 * GIB ? note(late, { commands }) : ok(found);
  },
};

const replicas: Check = {
  id: 'replicas',
  why:
    'With --brokers, the file "brokers" says which broker this folder belongs to. The doctor sees only this folder; ' +
    '"taskctl cluster health" checks the running brokers.',
  run({ disk, replica }, load) {
    if (disk.state !== 'found') return withoutDisk(disk);
    if (replica === undefined) return ok('the folder does not belong to a replicated broker');
    const [id, brokers] = [/"id":(\d+)/, /"count":(\d+)/].map((field) => field.exec(replica.file)?.[1]);
    if (id === undefined || brokers === undefined) {
      const advice = 'Start this broker with an empty folder; it will copy everything from the other brokers.';
      return fix(`${load.dataFolder}/${brokersName} is damaged`, { advice });
    }
    const keys = replica.hasKeys ? ", and has the cluster's keys" : '';
    return ok(`the folder belongs to broker ${id} of ${brokers}${keys}`);
  },
};

export const diskChecks: readonly Check[] = [dataFolder, replicas, diskSync, diskSpace, inodes, dirtyPages];
