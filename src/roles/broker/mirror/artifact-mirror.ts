/**
 * The leader's side of artifact replication. Each app has a *table* of its artifacts (see artifact-table.ts). An
 * artifact is added to the table only after a majority of the brokers has its file. Background repair *passes* (see
 * mirror-term.ts) copy the file to the remaining brokers, and delete files that no table lists. A file is *required* if
 * a table lists it. A pass sends each broker the names of the required files, one *page* at a time.
 *
 * A pass never deletes a required file, even if the leader that runs it has been deposed:
 * - A page is built from the tables, not from the leader's folder. It is sent only after the tables' changes are
 *   committed.
 * - A file that is being uploaded is in no table yet, but must not be deleted. So files are numbered in ascending
 *   order, and a broker deletes only files with *settled* numbers: numbers below those of all uploads in progress.
 * - Each term uses higher file numbers than all earlier terms. So a page from a deposed leader can't delete a file that
 *   was uploaded to a later leader: the page doesn't count that file's number as settled.
 */

import { ErrorCode, isTaskdError, Retry, TaskdError } from '../../../base/errors.js';
import { thrownMessage } from '../../../base/thrown.js';
import { copyMirrorFiles, keepMirrorArtifacts } from '../../../net/wire/methods.js';
import { type ArtifactFiles, artifactName } from '../artifacts/artifact-files.js';
import type { ArtifactLog } from '../artifacts/artifact-log.js';
import type { ArtifactFile } from '../artifacts/artifact-table.js';
import { type MirrorPeer, unreachableCopy } from './downloads.js';
import type { ArtifactPage } from './mirror-folder.js';
import type { MirrorTerm, Repair } from './mirror-term.js';

/** Files per page. Their names must fit in one control frame. */
const pageFiles = 8_000;
/** Building a page reads all tables, so leave time for other work between two pages. */
const pagePauseMs = 100;
/** Number of files that a pass copies per request. */
const stepFiles = 16;
/** Maximum copy requests in flight per follower. A follower at this limit gets new files from a later pass. */
const peerCallsMax = 128;
const triesMax = 5;
const retryMs = 1_000;
/** Answer the client after this long, even if its large upload is still being replicated. The client then polls. */
const answerMs = 10_000;

export class ArtifactMirror {
  readonly #mirrorTerm: MirrorTerm;
  readonly #log: ArtifactLog;
  readonly #files: ArtifactFiles;
  readonly #calls = new Map<MirrorPeer, number>();
  readonly #repairs: readonly Repair[];

  /** Starts the passes. `log` and `files` must be open. `count` returns the number of artifacts. */
  constructor(mirrorTerm: MirrorTerm, log: ArtifactLog, files: ArtifactFiles, count: () => number) {
    this.#mirrorTerm = mirrorTerm;
    this.#log = log;
    this.#files = files;
    this.#repairs = mirrorTerm.repair([undefined, ...mirrorTerm.peers], {
      count,
      pass: (repair) => this.#pass(repair, count()),
    });
  }

  /**
   * Copies files to the followers. The files must be durable on this broker. Resolves once a majority of the voters
   * has them. The caller must then add them to their table in the same event-loop turn.
   */
  async spread(files: readonly ArtifactFile[]): Promise<void> {
    const { lifetime, peers } = this.#mirrorTerm;
    const names = files.map(artifactName);
    const voters = peers.filter((peer) => peer.isVoter());
    const needed = Math.floor((voters.length + 1) / 2);
    const failed: Repair[] = [];
    let copies = 0;
    let failures = 0;
    let isDecided = false;
    try {
      await lifetime.wait(
        new Promise<void>((resolve, reject) => {
          if (needed === 0) resolve();
          for (const repair of this.#repairs.slice(1)) {
            const isVoter = voters.includes(repair.peer!);
            this.#copyUpload(repair.peer!, names, () => isDecided).then(
              () => isVoter && ++copies >= needed && resolve(),
              (error: unknown) => {
                if (isDecided) repair.request(names.length);
                else failed.push(repair);
                if (isVoter && ++failures > voters.length - needed) reject(noMajority(error));
              },
            );
          }
        }),
      );
    } finally {
      isDecided = true;
    }
    // Request the repair passes only now, because a pass can only copy files that are in a table.
    for (const repair of failed) repair.request(names.length);
  }

  /** Waits at most `answerMs` for an upload's replication (`spreading`). Resolves with false on timeout. */
  awaitBriefly(spreading: Promise<void>): Promise<boolean> {
    return this.#mirrorTerm.lifetime.waitAtMost(answerMs, spreading);
  }

  /** Call this after removing artifacts. Requests passes, which delete the files on all brokers. */
  removed(): void {
    for (const repair of this.#repairs) repair.request();
  }

  /** Replaces this broker's missing or damaged file. Returns false if no broker has an intact copy. */
  async restore(file: ArtifactFile): Promise<boolean> {
    const { downloads, lifetime, runtime } = this.#mirrorTerm;
    const name = artifactName(file);
    const failure = await downloads.download(lifetime, name, { isBackground: false });
    if (failure === 'unreachable') throw unreachableCopy();
    if (failure === undefined)
      runtime.logger.warn({ name }, 'a missing or damaged artifact was copied from another broker');
    return failure === undefined;
  }

  /**
   * Reads a byte range of a file from another broker, so that a client needn't wait until this broker has downloaded
   * the whole file. Returns undefined if no broker has the file.
   */
  async readRange(file: ArtifactFile, offset: number, length: number): Promise<Uint8Array | undefined> {
    const { downloads, lifetime } = this.#mirrorTerm;
    const bytes = await downloads.readRange(lifetime, artifactName(file), offset, length);
    if (bytes === 'unreachable') throw unreachableCopy();
    if (bytes === 'lost') return undefined;
    this.#repairs[0]!.request();
    return bytes;
  }

  /**
   * Resolves when the follower has the files. Stops retrying once `isDecided` returns true, which means that the upload
   * as a whole has reached a majority or has failed.
   */
  async #copyUpload(peer: MirrorPeer, names: string[], isDecided: () => boolean): Promise<void> {
    for (let tries = 1; ; tries++) {
      try {
        return await this.#callCopy(peer, names);
      } catch (error) {
        if (tries === triesMax || isDecided() || isTaskdError(error, ErrorCode.STORAGE_FULL)) throw error;
        await this.#mirrorTerm.lifetime.pause(retryMs);
        if (isDecided()) throw error;
      }
    }
  }

  async #callCopy(peer: MirrorPeer, names: string[]): Promise<void> {
    const { term, selfId } = this.#mirrorTerm;
    const calls = this.#calls.get(peer) ?? 0;
    if (!peer.isUp() || calls >= peerCallsMax) throw new Error(`broker ${peer.id} does not answer`);
    this.#calls.set(peer, calls + 1);
    try {
      const { message } = await peer.caller.call(copyMirrorFiles, { term, names, source: selfId });
      if (message.lacking > 0) throw new Error(`broker ${peer.id} could not download the files from the leader`);
    } finally {
      this.#calls.set(peer, this.#calls.get(peer)! - 1);
    }
  }

  /** Runs one pass over all `count` artifacts, newest first. Resolves with true if no copy failed. */
  async #pass(repair: Repair, count: number): Promise<boolean> {
    const { lifetime } = this.#mirrorTerm;
    let unchecked = count;
    let failed = 0;
    for (let before = Number.MAX_SAFE_INTEGER; before > 0;) {
      const page = this.#page(before);
      await lifetime.wait(this.#log.written());
      const lacking = (await this.#keep(repair.peer, page)).map((index) => page.names[index]!);
      unchecked = page.from === 0 ? 0 : Math.max(0, unchecked - page.names.length);
      for (;;) {
        const known = failed + lacking.length;
        repair.missing = Math.max(known, Math.min(repair.missing, known + unchecked));
        if (lacking.length === 0) break;
        failed += await this.#mirrorTerm.copyTo(repair.peer, lacking.splice(0, stepFiles));
      }
      before = page.from;
      if (before > 0) await lifetime.pause(pagePauseMs);
    }
    return failed === 0;
  }

  /** Returns a page of the newest artifacts whose file numbers are below `before`. */
  #page(before: number): ArtifactPage {
    let files: ArtifactFile[] = [];
    const cut = (): void => {
      files = files.sort((a, b) => b.number - a.number).slice(0, pageFiles);
    };
    for (const table of this.#log.tables.values()) {
      const least = files.length < pageFiles ? 0 : files[pageFiles - 1]!.number;
      for (const row of table.newest(before, pageFiles)) if (table.numbers[row]! > least) files.push(table.file(row));
      // `least` is the lowest number that a full page includes, and is read from the sorted array. So sort and truncate
      // as soon as `files` fills a page. After that, do so only when `files` has grown to two pages.
      if (files.length >= (least === 0 ? pageFiles : 2 * pageFiles)) cut();
    }
    cut();
    const from = files.length < pageFiles ? 0 : files.at(-1)!.number;
    return { names: files.map(artifactName), from, before, settledBefore: this.#files.settledBefore };
  }

  async #keep(peer: MirrorPeer | undefined, page: ArtifactPage): Promise<number[]> {
    const { lifetime, folder, term } = this.#mirrorTerm;
    if (peer === undefined) return lifetime.run(() => folder.keepArtifacts(page));
    return (await lifetime.wait(peer.caller.call(keepMirrorArtifacts, { term, ...page }))).message.lacking;
  }
}

function noMajority(cause: unknown): TaskdError {
  const what = 'the artifact could not be stored on a majority of the brokers';
  if (isTaskdError(cause, ErrorCode.STORAGE_FULL)) {
    return new TaskdError(cause.code, `${what}, because a follower's disk is full: free some space`, { cause });
  }
  const message = `${what} (${thrownMessage(cause)}): try again`;
  return new TaskdError(ErrorCode.NOT_READY, message, { retry: Retry.AFTER, retryAfterMs: retryMs, cause });
}
