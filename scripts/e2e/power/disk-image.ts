import { execFileSync } from 'node:child_process';
import { closeSync, constants, fstatSync, mkdirSync, openSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import koffi from 'koffi';

/** EXT4_IOC_SHUTDOWN of linux/ext4.h, which is `_IOR('X', 125, __u32)`, as x64 and arm64 encode it. */
const shutdown = 0x8004587d;
/** EXT4_GOING_FLAGS_NOLOGFLUSH: write neither the journal nor the data. */
const withoutFlush = 2;

const run = (program: string, ...args: string[]): string => execFileSync(program, args, { encoding: 'utf8' }).trim();

/** A new ext4 file system in a file, whose power can be cut. Needs root. */
export class DiskImage {
  readonly mountPoint: string;
  readonly #file: string;
  #isMounted = false;

  /** Makes the image and its mount point in `folder`. Throws if one of them exists. */
  constructor(folder: string, bytes: number) {
    this.#file = join(folder, 'ext4.img');
    this.mountPoint = join(folder, 'disk');
    mkdirSync(this.mountPoint);
    writeFileSync(this.#file, '', { flag: 'wx' });
    truncateSync(this.#file, bytes);
    run('mkfs.ext4', '-q', this.#file);
  }

  mount(): void {
    // By default, ext4 commits its journal every 5 s and writes a file that replaces another. Both hide a missing sync.
    run('mount', '-t', 'ext4', '-o', 'loop,commit=600,noauto_da_alloc', this.#file, this.mountPoint);
    this.#isMounted = true;
  }

  /** Also frees the loop device. */
  unmount(): void {
    if (this.#isMounted) run('umount', this.mountPoint);
    this.#isMounted = false;
  }

  /**
   * Drops everything that is not on the device yet. All writes fail until the image is mounted again. `justBefore` is
   * called directly before the cut.
   */
  cutPower(justBefore: () => void = () => {}): void {
    const ioctl = koffi.load(null).func('int ioctl(int, unsigned long, ...)');
    const descriptor = openSync(this.mountPoint, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW);
    try {
      this.#requireOwn(descriptor);
      justBefore();
      if (ioctl(descriptor, shutdown, 'uint32_t *', Uint32Array.of(withoutFlush)) !== 0)
        throw new Error(`the kernel refused to shut down ${this.mountPoint} (errno ${koffi.errno()}): run as root`);
    } finally {
      closeSync(descriptor);
    }
  }

  /**
   * The ioctl stops whichever file system the descriptor is on. Without the mount, that would be the machine's own. An
   * open descriptor keeps its file system and its loop device, so nothing can change after this check.
   */
  #requireOwn(descriptor: number): void {
    const device = run('losetup', '--noheadings', '--output', 'NAME', '--associated', this.#file);
    const isOwn = /^\/dev\/loop\d+$/.test(device) && statSync(device).rdev === fstatSync(descriptor).dev;
    if (!isOwn) throw new Error(`${this.mountPoint} is not on the image ${this.#file}, so its power was not cut`);
  }
}
