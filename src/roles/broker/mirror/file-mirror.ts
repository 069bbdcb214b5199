/**
 * Keeps copies of artifacts and history blocks on all replicated brokers. These files are not in the logs, so Raft
 * doesn't copy them.
 *
 * Files are immutable. Each broker pulls the files that it lacks (downloads.ts). The leader decides which files each
 * broker needs: see artifact-mirror.ts and history-mirror.ts. This file has the part that runs on every broker.
 */

import { crc32 } from '../../../base/crc32.js';
import { ErrorCode, Retry, TaskdError } from '../../../base/errors.js';
import { transferBytesMax } from '../../../model/artifact-limits.js';
import type { Peer, ServerCall, ServiceRegistry } from '../../../net/rpc/service.js';
import {
  copyMirrorFiles,
  keepMirrorArtifacts,
  listMirrorBlocks,
  type Method,
  mirrorStatus,
  readMirrorFile,
} from '../../../net/wire/methods.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { explained } from '../artifacts/artifact-files.js';
import { blockName } from '../history/block-ranges.js';
import { Downloads, type MirrorPeer } from './downloads.js';
import { Lifetime } from './lifetime.js';
import { MirrorFolder } from './mirror-folder.js';
import { type MirrorParts, MirrorTerm } from './mirror-term.js';

type KnownLeader = () => { readonly id: number; readonly term: number } | undefined;

export class FileMirror {
  readonly #parts: MirrorParts;
  readonly #leader: KnownLeader;
  readonly #lifetime: Lifetime;
  #mirrorTerm: MirrorTerm | undefined;

  /**
   * Registers the handlers for calls from other brokers. Each broker process, leader or follower, has one mirror.
   * `peers` are the other brokers. `leader` returns the current leader, if known. `isMember` says whether a connection
   * comes from one of `peers`.
   */
  constructor(
    runtime: Runtime,
    services: ServiceRegistry,
    { dataFolder, minFreeBytes }: { readonly dataFolder: string; readonly minFreeBytes: () => number },
    peers: readonly MirrorPeer[],
    leader: KnownLeader,
    selfId: number,
    isMember: (peer: Peer) => boolean,
  ) {
    const folder = new MirrorFolder(runtime.files, dataFolder);
    const downloads = new Downloads(runtime, folder, peers, minFreeBytes);
    const lifetime = new Lifetime(runtime.clock);
    // Unlike other incarnations, this one is a random number. That is enough, because the leader only checks whether
    // the number has changed, to detect a restart.
    const incarnation = runtime.random.u32();
    this.#parts = { runtime, selfId, peers, folder, downloads };
    this.#leader = leader;
    this.#lifetime = lifetime;

    const serve = <Q, A, QIn, AIn>(
      method: Method<Q, A, QIn, AIn>,
      handler: (request: Q, call: ServerCall<AIn>) => Promise<void>,
    ): void =>
      services.onCall(method, (request, call) => {
        if (!isMember(call.peer)) {
          throw new TaskdError(ErrorCode.FORBIDDEN, `only the other brokers of this cluster may call ${method.name}`);
        }
        lifetime.run(() => handler(request, call)).catch((error: unknown) => call.fail(explained(error)));
      });

    serve(mirrorStatus, async (_request, call) => call.reply({ incarnation }));
    serve(readMirrorFile, async ({ name, offset, length, isBackground }, call) => {
      if (length > transferBytesMax) {
        throw new TaskdError(
          ErrorCode.TOO_LARGE,
          `a read has ${length} bytes; at most ${transferBytesMax} are allowed`,
        );
      }
      const part = await folder.read(name, offset, length, isBackground);
      if (part === undefined) call.reply({});
      else call.reply({ size: part.size, crc: crc32(part.bytes) }, [part.bytes]);
    });
    serve(copyMirrorFiles, async ({ term, names, source }, call) => {
      this.#checkTerm(term);
      const sources = peers.filter(({ id }) => id === source);
      const options = sources.length === 0 ? { isBackground: true } : { sources, isBackground: false };
      call.reply({ lacking: (await downloads.copy(lifetime, names, options)).length });
    });
    serve(keepMirrorArtifacts, async (page, call) => {
      this.#checkTerm(page.term);
      await folder.removeUploads(() => this.#current === undefined);
      call.reply({ lacking: await folder.keepArtifacts(page) });
    });
    serve(listMirrorBlocks, async ({ term }, call) => {
      this.#checkTerm(term);
      await folder.removeOldBlocks(() => this.#current === undefined);
      call.reply({}, [Buffer.from((await folder.blocks()).map(blockName).join('\n'))]);
    });
  }

  /** Number of files that are not on all brokers yet, as far as the leader knows. Always 0 on a follower. */
  get missing(): number {
    return this.#current?.missing ?? 0;
  }

  /**
   * Starts the mirror's work as the leader for the current term. Call this before the broker opens its partitions.
   * Throws NOT_READY if this broker isn't the leader.
   */
  lead(): MirrorTerm {
    const leader = this.#leader();
    if (leader?.id !== this.#parts.selfId) throw notLeader();
    this.#mirrorTerm = new MirrorTerm(this.#parts, leader.term);
    return this.#mirrorTerm;
  }

  /** See `MirrorFolder.removeOldCopies`. */
  removeOldCopies(): Promise<void> {
    return this.#lifetime.run(() => this.#parts.folder.removeOldCopies());
  }

  /** Stops the mirror. Resolves once its pending disk operations have finished. */
  async stop(): Promise<void> {
    await Promise.all([this.#mirrorTerm?.stop(), this.#lifetime.end()]);
  }

  get #current(): MirrorTerm | undefined {
    return this.#mirrorTerm?.lifetime.isEnded === false ? this.#mirrorTerm : undefined;
  }

  #checkTerm(term: number): void {
    if (term < (this.#leader()?.term ?? 0)) throw notLeader();
  }
}

function notLeader(): TaskdError {
  return new TaskdError(ErrorCode.NOT_READY, 'another broker has become the leader', { retry: Retry.OTHER });
}
