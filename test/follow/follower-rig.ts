import fs from 'node:fs';
import { basename, dirname, posix, sep } from 'node:path';
import { gzipSync } from 'node:zlib';
import { Follower } from '../../src/follow/follower.js';
import type { Beginning } from '../../src/follow/scanner.js';
import type { SavedSource } from '../../src/follow/source.js';
import { selectionOf } from '../../src/programs/patterns.js';
import { temporaryFolder } from '../support/broker-node.js';
import { ManualClock } from '../support/manual-clock.js';
import { MemoryLogger } from '../support/rpc-pair.js';

/** A follower of real files, with a manual clock. The files get their times from that clock. */
export class FollowerRig {
  readonly folder: string;
  readonly clock: ManualClock = new ManualClock();
  readonly logger: MemoryLogger = new MemoryLogger();
  /** The names of the lines that `pass` has returned. */
  readonly names: Set<string> = new Set<string>();
  pattern = 'app.log';
  skipsOld = false;
  excluded = '';
  oldFolder: string | undefined;
  recordStart: RegExp | undefined;
  follower: Follower | undefined;
  #beginning: Beginning | undefined;
  readonly #saved = new Map<number, SavedSource>();

  constructor(t: { teardown(callback: () => unknown): void }) {
    this.folder = fs.realpathSync(temporaryFolder(t)).replaceAll(sep, '/');
    t.teardown(async () => {
      this.kill();
      // Compressed files are closed asynchronously, and an open file can keep Windows from removing its folder.
      await new Promise(setImmediate);
    });
  }

  path(name: string): string {
    return posix.join(this.folder, name);
  }

  append(name: string, text: string | Uint8Array): void {
    fs.mkdirSync(dirname(this.path(name)), { recursive: true });
    fs.appendFileSync(this.path(name), text);
    this.touch(name);
  }

  /** Like a writer that has mapped the file into memory, doesn't change the file's time. */
  overwrite(name: string, position: number, text: string): void {
    const { mtimeMs } = fs.statSync(this.path(name));
    const fd = fs.openSync(this.path(name), 'r+');
    fs.writeSync(fd, text, position);
    fs.futimesSync(fd, 0, Math.round(mtimeMs) / 1_000);
    fs.closeSync(fd);
  }

  touch(name: string): void {
    this.clock.ms += 1;
    fs.utimesSync(this.path(name), 0, this.clock.wallMs() / 1_000);
  }

  rename(from: string, to: string): void {
    fs.renameSync(this.path(from), this.path(to));
  }

  copy(from: string, to: string): void {
    this.append(to, fs.readFileSync(this.path(from)));
  }

  truncate(name: string): void {
    fs.truncateSync(this.path(name));
    this.touch(name);
  }

  remove(name: string): void {
    fs.rmSync(this.path(name));
  }

  /** Like gzip, keeps the file's time. */
  compress(name: string): void {
    const { mtime } = fs.statSync(this.path(name));
    fs.writeFileSync(this.path(`${name}.gz`), gzipSync(fs.readFileSync(this.path(name))));
    fs.utimesSync(this.path(`${name}.gz`), 0, mtime);
    this.remove(name);
  }

  /** The next `pass` starts another follower, with what was saved after the last one. */
  kill(): void {
    this.follower?.close();
    this.follower = undefined;
  }

  /** Scans without reading, as while the broker is away. */
  scan(): Promise<void> {
    const selection = {
      ...selectionOf([this.path(this.pattern)], (path) => basename(path) === this.excluded),
      oldFolder: this.oldFolder,
    };
    const saved = this.#beginning === undefined ? undefined : this.#saved.values();
    if (saved === undefined) this.clock.ms++;
    const beginning = (this.#beginning ??= { sinceMs: this.clock.wallMs(), skipsOld: this.skipsOld });
    this.follower ??= new Follower(this.clock, this.logger, {
      selection,
      beginning,
      saved,
      recordStart: this.recordStart,
    });
    return this.follower.scan();
  }

  /** Lets `ms` pass in four steps. Returns the new lines, with … after a partial one, and the losses. */
  async pass(ms = 0): Promise<string[]> {
    const lines: string[] = [];
    const line = (name: string, value: Uint8Array, isPartial: boolean): void => {
      lines.push(`${value}${isPartial ? '…' : ''}`);
      this.names.add(basename(name));
    };
    for (let step = 0; step < (ms === 0 ? 1 : 4); step++) {
      this.clock.ms += ms / 4;
      await this.scan();
      const { changes, losses } = this.follower!.sources;
      for (const { bytes } of losses.splice(0)) lines.push(`LOST ${bytes}`);
      await this.follower!.read({ line, isFull: false });
      for (const [number, source] of changes) {
        if (source === undefined) this.#saved.delete(number);
        else this.#saved.set(number, JSON.parse(JSON.stringify(source)));
      }
      changes.clear();
    }
    return lines;
  }
}
