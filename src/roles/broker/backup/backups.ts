/**
 * Sends backups, one at a time: takes a cut (cut.ts), and pushes its files on a stream. The request names no path, and
 * only the files of the cut are read. So a client can't reach other files, such as the keys in `security/`.
 *
 * This object lives as long as the process. Once the cut is taken, a backup continues even if the leader changes.
 */

import { crc32 } from '../../../base/crc32.js';
import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { loggedText } from '../../../base/logged-error.js';
import { thrownMessage } from '../../../base/thrown.js';
import type { ServerStream } from '../../../net/rpc/service.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import { FileError } from '../../../runtime/files.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { wokenWithin } from '../../../runtime/waiting.js';
import { encodeMeta } from '../../../storage/log/meta-file.js';
import { newJournalFiles } from '../../../storage/log/state-journal.js';
import { type BackupSource, type CutFile, takeCut } from './cut.js';
import { Hold, heldFiles } from './held-files.js';

const partBytes = 512 * 1024;
/** The most credit that a client may have. */
const creditMax = 16;
/** End a backup whose client has taken nothing for this long. */
const stalledMs = 60_000;
const checkMs = 1_000;
/**
 * End a backup that keeps files when less than this multiple of the minimum is free. At the minimum itself, it would be
 * too late: the broker then refuses records until 9/8 of it are free, and the kept files may be less than that.
 */
const roomFactor = 1.25;

type Part = taskd.BackupPart.$Properties;

export class Backups {
  /** The broker must use this runtime, so that it deletes no file that a backup still needs. */
  readonly runtime: Runtime;
  readonly #own: Runtime;
  readonly #folder: string;
  #hold: Hold | undefined;
  #released: Promise<void> = Promise.resolve();

  constructor(runtime: Runtime, dataFolder: string) {
    const { clock, random, net, process, logger, computeThread, pageSizeMax, memoryLimitBytes, tableRoom } = runtime;
    const files = heldFiles(runtime.files, () => this.#hold);
    this.runtime = {
      clock,
      random,
      files,
      net,
      process,
      logger,
      computeThread,
      pageSizeMax,
      memoryLimitBytes,
      tableRoom,
    };
    this.#own = runtime;
    this.#folder = dataFolder;
  }

  /** Deletes the files that were kept for a backup when the broker crashed. Call this once the folder is locked. */
  removeLeftovers(): void {
    this.#release(new Hold(this.#own.files, this.#folder));
  }

  /** Serves one request. Ends the stream in any case. `withKeys` is only logged. */
  async send(stream: ServerStream<Part>, source: BackupSource, withKeys: boolean): Promise<void> {
    const { clock, files, logger } = this.#own;
    await this.#released;
    if (this.#hold !== undefined) {
      return stream.end(new TaskdError(ErrorCode.CONFLICT, 'another backup is running: wait until it has ended'));
    }
    const hold = new Hold(files, this.#folder);
    this.#hold = hold;
    const who = { token: stream.peer.principal?.name, peer: stream.peer.address, withKeys };
    logger.info(who, 'a backup has begun');
    const { diskId, space } = source.store;
    const assertWanted = (): void => {
      if (!stream.isOpen) throw new TaskdError(ErrorCode.CANCELLED, 'the client has gone');
      if (!hold.hasFiles || space.leftBytes >= roomFactor * space.minFreeBytes) return;
      const text = "the broker's disk is nearly full, so it can't keep deleted files for the backup: free some space";
      throw new TaskdError(ErrorCode.STORAGE_FULL, text);
    };
    try {
      const cut = await takeCut(clock, this.#folder, source, hold, assertWanted);
      const { states, gaps, tally } = cut;
      const sender = new Sender(this.#own, stream, assertWanted);
      for await (const file of cut.files) if (await sender.sendFile(this.#folder, file, hold)) tally?.add(file.path);
      const warnings = [...cut.warnings, ...(tally?.warnings() ?? [])];
      for (const [path, bytes] of newJournalFiles(Buffer.from(diskId, 'hex'), states)) await sender.send(path, bytes);
      const { totals } = sender;
      const meta = Buffer.from(encodeMeta(source.store)).toString();
      await sender.push({ end: { ...totals, meta, warnings, gaps } });
      stream.end();
      logger.info({ ...who, ...totals }, 'a backup was sent');
    } catch (error) {
      logger.warn({ ...who, reason: loggedText(error) }, 'a backup has failed');
      const text = `the broker could not read its data folder (${thrownMessage(error)}): check its disk, and try again`;
      stream.end(error instanceof FileError ? new TaskdError(ErrorCode.STORAGE_FAILED, text) : error);
    } finally {
      this.#hold = undefined;
      this.#release(hold);
    }
  }

  #release(hold: Hold): void {
    this.#released = hold.release().catch((error: unknown) => {
      this.#own.logger.warn({ error: loggedText(error) }, 'the files that a backup has kept could not be removed');
    });
  }
}

/** Pushes files on a stream, as fast as the client takes them. */
class Sender {
  readonly totals = { files: 0, bytes: 0 };
  readonly #runtime: Runtime;
  readonly #stream: ServerStream<Part>;
  readonly #assertWanted: () => void;
  /** Used in turns. When a buffer is filled again, the client has returned the credit for its previous part. */
  readonly #buffers: Uint8Array[] = [];
  #parts = 0;

  constructor(runtime: Runtime, stream: ServerStream<Part>, assertWanted: () => void) {
    this.#runtime = runtime;
    this.#stream = stream;
    this.#assertWanted = assertWanted;
  }

  /** Resolves with false if the file doesn't exist, and the cut allows that. */
  async sendFile(folder: string, { path, length }: CutFile, hold: Hold): Promise<boolean> {
    if (length === 0) return this.send(path, new Uint8Array(0)).then(() => true);
    const source = `${folder}/${path}`;
    const handle = await hold.open(source);
    if (handle === undefined && length !== undefined) throw new FileError('ENOENT', source);
    if (handle === undefined) return false;
    try {
      hold.paths.delete(source);
      const size = length ?? (await handle.size());
      let at = 0;
      do {
        const buffer = (this.#buffers[this.#parts++ % (creditMax + 1)] ??= Buffer.allocUnsafeSlow(partBytes));
        const bytes = buffer.subarray(0, Math.min(partBytes, size - at));
        if ((await handle.read(bytes, at)) < bytes.length) throw new FileError('EIO', source);
        await this.#pushPart(path, bytes);
        at += bytes.length;
      } while (at < size);
      this.totals.files++;
      return true;
    } finally {
      await handle.close();
    }
  }

  /** Sends a file that exists only in memory. */
  async send(path: string, bytes: Uint8Array): Promise<void> {
    let at = 0;
    do await this.#pushPart(path, bytes.subarray(at, (at += partBytes)));
    while (at < bytes.length);
    this.totals.files++;
  }

  async push(part: Part, payload: readonly Uint8Array[] = []): Promise<void> {
    const { clock } = this.#runtime;
    const stream = this.#stream;
    const endMs = clock.monotonicMs() + stalledMs;
    for (;;) {
      this.#assertWanted();
      if (stream.credit > creditMax) throw new TaskdError(ErrorCode.INVALID, `the credit is above ${creditMax}`);
      if (stream.push(part, payload)) return;
      if (clock.monotonicMs() >= endMs) {
        const text = `the client has stored nothing for ${stalledMs / 1_000} s: check its disk and the network`;
        throw new TaskdError(ErrorCode.CANCELLED, text);
      }
      await wokenWithin(clock, checkMs, (wake) => {
        stream.onWritable(wake);
        stream.onClose(wake);
      });
    }
  }

  #pushPart(path: string, bytes: Uint8Array): Promise<void> {
    this.totals.bytes += bytes.length;
    return this.push({ path, crc: crc32(bytes) }, [bytes]);
  }
}
