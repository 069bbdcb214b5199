/**
 * Keeps artifacts and history files in sync across the brokers while this broker is the leader. There is one `Repair`
 * for each broker and kind of file. A repair runs *passes*: each pass compares the broker's files with the expected
 * set, and fixes any differences. Each repair has its own loop, so a slow broker doesn't delay the repairs of other
 * brokers.
 */

import { doubledMs } from '../../../base/doubling.js';
import { loggedText } from '../../../base/logged-error.js';
import { copyMirrorFiles, mirrorStatus } from '../../../net/wire/methods.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { Downloads, MirrorPeer } from './downloads.js';
import { Lifetime } from './lifetime.js';
import type { MirrorFolder } from './mirror-folder.js';

/** How often a repair checks whether a pass is due. */
const checkMs = 1_000;
/** A new leader first serves the clients that have waited for it. */
const firstCheckMs = 300;
/** The longest pause after a pass that failed. The pause doubles with each failure. */
const retryMsMax = 30_000;
/** Time between two passes if nothing has changed. These passes find files that were deleted by hand. */
const routineMs = 600_000;
const settleCheckMs = 100;
const settleTriesMax = 4;

export interface RepairWork {
  /** The number of files that each broker should have. */
  count(): number;
  /** Runs one pass, and updates `repair.missing`. Resolves with true if nothing is left to do. */
  pass(repair: Repair): Promise<boolean>;
}

export class Repair {
  /** The broker to repair. Undefined for the leader itself. */
  readonly peer: MirrorPeer | undefined;
  /** Number of files that still have to be copied. Before the first pass, all files count as missing. */
  missing: number;
  readonly #mirrorTerm: MirrorTerm;
  readonly #work: RepairWork;
  #incarnation: number | undefined;
  #isRequested = true;
  #nextPassMs = 0;
  #failures = 0;
  /** The number of passes that have begun, and that of the last one which left nothing to do. */
  #begun = 0;
  #lastDone = 0;

  constructor(mirrorTerm: MirrorTerm, peer: MirrorPeer | undefined, work: RepairWork) {
    this.#mirrorTerm = mirrorTerm;
    this.peer = peer;
    this.#work = work;
    this.missing = work.count();
  }

  /** Requests a pass at the next check. The argument is the number of additional files that the broker now lacks. */
  request(missing = 0): void {
    this.#isRequested = true;
    this.missing += missing;
  }

  /** Resolves after a pass that begins after this call and leaves nothing to do. Rejects if the broker can't get there. */
  async settle(): Promise<void> {
    const { lifetime } = this.#mirrorTerm;
    const begun = this.#begun;
    this.request();
    for (let waitedMs = 0; this.#lastDone <= begun; waitedMs += settleCheckMs) {
      if (this.peer?.isUp() === false) throw new Error('it is down');
      if (this.#begun > begun + settleTriesMax || waitedMs >= routineMs) {
        throw new Error('it lacks artifacts or files of the history: see its log');
      }
      await lifetime.pause(settleCheckMs);
    }
  }

  /** Runs passes whenever they are due. Rejects when this broker stops being the leader. */
  async run(): Promise<never> {
    await this.#mirrorTerm.lifetime.pause(firstCheckMs);
    for (;;) {
      if (await this.#isDue()) await this.#pass();
      await this.#mirrorTerm.lifetime.pause(checkMs);
    }
  }

  async #isDue(): Promise<boolean> {
    const { lifetime, runtime } = this.#mirrorTerm;
    if (this.peer !== undefined) {
      if (!this.peer.isUp()) return false;
      const status = await lifetime.wait(this.peer.caller.call(mirrorStatus, {}).catch(() => undefined));
      if (status === undefined) return false;
      if (status.message.incarnation !== this.#incarnation) {
        // The broker has restarted, perhaps with an empty disk.
        this.#incarnation = status.message.incarnation;
        this.missing = this.#work.count();
        return true;
      }
    }
    return this.#isRequested || runtime.clock.monotonicMs() >= this.#nextPassMs;
  }

  async #pass(): Promise<void> {
    const { lifetime, runtime } = this.#mirrorTerm;
    this.#isRequested = false;
    this.#begun++;
    const isDone = await this.#work.pass(this).catch((error: unknown) => {
      if (this.#failures === 0 && !lifetime.isEnded) {
        const fields = { broker: this.peer?.id ?? this.#mirrorTerm.selfId, error: loggedText(error) };
        runtime.logger.warn(fields, 'artifacts or history files could not be copied to a broker: trying again');
      }
      return false;
    });
    if (isDone) this.#lastDone = this.#begun;
    this.#failures = isDone ? 0 : this.#failures + 1;
    const pauseMs = isDone ? routineMs : doubledMs(checkMs, retryMsMax, this.#failures - 1);
    this.#nextPassMs = runtime.clock.monotonicMs() + pauseMs;
  }
}

export interface MirrorParts {
  readonly runtime: Runtime;
  readonly selfId: number;
  readonly peers: readonly MirrorPeer[];
  readonly folder: MirrorFolder;
  readonly downloads: Downloads;
}

/** Owns the repairs that this broker runs during one term as the leader. */
export class MirrorTerm implements MirrorParts {
  readonly runtime: Runtime;
  readonly selfId: number;
  readonly peers: readonly MirrorPeer[];
  readonly folder: MirrorFolder;
  readonly downloads: Downloads;
  readonly term: number;
  readonly lifetime: Lifetime;
  /** One list for each kind of file. */
  readonly #repairs: Repair[][] = [];

  constructor({ runtime, selfId, peers, folder, downloads }: MirrorParts, term: number) {
    this.runtime = runtime;
    this.selfId = selfId;
    this.peers = peers;
    this.folder = folder;
    this.downloads = downloads;
    this.term = term;
    this.lifetime = new Lifetime(runtime.clock);
  }

  /**
   * The number of missing files: the most artifacts that any one broker lacks, plus the most history files that any one
   * broker lacks. An added broker counts only once it votes.
   */
  get missing(): number {
    const lacking = ({ peer, missing }: Repair): number => (peer?.isVoter() === false ? 0 : missing);
    return this.#repairs.reduce((sum, repairs) => sum + Math.max(0, ...repairs.map(lacking)), 0);
  }

  /** Starts a repair for each of the `brokers`. An undefined entry means this broker, the leader. */
  repair(brokers: readonly (MirrorPeer | undefined)[], work: RepairWork): Repair[] {
    const repairs = brokers.map((peer) => new Repair(this, peer, work));
    this.#repairs.push(repairs);
    for (const repair of repairs) {
      repair.run().catch((error: unknown) => {
        if (!this.lifetime.isEnded) throw error;
      });
    }
    return repairs;
  }

  /** Resolves when a broker has the files that it should have now, and no others. Undefined means this broker. */
  async settle(peer: MirrorPeer | undefined): Promise<void> {
    await Promise.all(this.#repairs.flat().map((repair) => (repair.peer === peer ? repair.settle() : undefined)));
  }

  /**
   * Makes a broker download files in the background. If `peer` is undefined, this broker downloads them. Returns the
   * number of files that could not be downloaded.
   */
  async copyTo(peer: MirrorPeer | undefined, names: string[]): Promise<number> {
    if (peer === undefined) return (await this.downloads.copy(this.lifetime, names, { isBackground: true })).length;
    return (await this.lifetime.wait(peer.caller.call(copyMirrorFiles, { term: this.term, names }))).message.lacking;
  }

  /** Cancels this term's work. Resolves once its pending disk operations have finished. */
  stop(): Promise<void> {
    return this.lifetime.end();
  }
}
