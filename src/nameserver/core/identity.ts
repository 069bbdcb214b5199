import type { Random } from '../../runtime/random.js';
import { askAgainMs, hearsayMax, Incarnation } from './incarnation.js';
import type { LiveTime } from './live-time.js';
import type { OwnerLog } from './owner-log.js';
import { allPeers, type PeerMessage, type RegistryEffect } from './registry-effect.js';

/**
 * The identity of this node: its id, its incarnation (a number that increases with each start), and a random number,
 * `boot`, that distinguishes processes with the same id. A new incarnation is higher than all earlier ones that the
 * peers know. If another live process has the same id, one of the two must stop.
 */
export class Identity {
  readonly nodeId: string;
  readonly boot: number;
  readonly #time: LiveTime;
  readonly #log: OwnerLog;
  readonly #incarnation: Incarnation;
  readonly #emit: (effect: RegistryEffect) => void;
  readonly #send: (to: string, body: PeerMessage) => void;
  #isDuplicate = false;

  constructor(
    log: OwnerLog,
    time: LiveTime,
    options: { readonly peers: number; readonly storedIncarnation: number; readonly random: Random },
    emit: (effect: RegistryEffect) => void,
    send: (to: string, body: PeerMessage) => void,
  ) {
    this.nodeId = log.owner;
    this.boot = 1 + options.random.u32();
    this.#time = time;
    this.#log = log;
    this.#incarnation = new Incarnation(options.peers, options.storedIncarnation, options.random, time.nowMs);
    this.#emit = emit;
    this.#send = send;
  }

  /** 0 until the first incarnation is stored. */
  get incarnation(): number {
    return this.#incarnation.current;
  }

  /**
   * Chooses this process's first incarnation; call it repeatedly. It asks the peers for this node's earlier
   * incarnations, and picks a higher one once they have answered or `askMs` has passed. After that, it does nothing. If
   * `wallMs` is 0, the caller doesn't know the time, and no incarnation is chosen.
   */
  start(wallMs: number): void {
    if (!this.#incarnation.isAsking) return;
    const { nowMs, realMs } = this.#time;
    if (this.#incarnation.mayAsk(nowMs)) {
      this.#send(allPeers, { incarnationQuestion: {} });
      this.#emit({ kind: 'wake', atMs: realMs + askAgainMs });
    }
    const drawn = wallMs > 0 ? this.#incarnation.draw(nowMs, wallMs) : 0;
    if (drawn > 0) this.#emit({ kind: 'store', incarnation: drawn });
  }

  /**
   * Call this when the incarnation is durable. Renumbers the entries of this node's change log, starting at 1. Returns
   * false if a higher incarnation was chosen in the meantime.
   */
  stored(incarnation: number): boolean {
    if (!this.#incarnation.stored(incarnation)) return false;
    this.#log.renumber(incarnation, this.#time.nowMs);
    return true;
  }

  /**
   * Handles a peer's report of how far it has replicated this node's log. If the peer is ahead of this node, the extra
   * changes came from a previous process with the same id. This node then picks a higher incarnation (rule `hearsay`).
   */
  learn(from: string, incarnation: number, sequence: number, wallMs: number): void {
    if (incarnation > hearsayMax) return;
    this.#incarnation.learn(from, incarnation);
    this.start(wallMs);
    if (this.#log.covers(incarnation, sequence) || this.incarnation === 0) return;
    const drawn = this.#incarnation.raise(incarnation, this.#time.nowMs, wallMs);
    if (drawn === undefined) this.#stop('peers keep reporting higher incarnations for that id');
    else if (drawn > 0) this.#emit({ kind: 'store', incarnation: drawn });
  }

  /**
   * Handles a frame whose sender has this node's id. The sender is either this process itself, or another process with
   * the same id. If two processes share an id, the one with the lower incarnation stops.
   */
  checkDuplicate({ boot, incarnation }: PeerMessage): void {
    if (boot === this.boot || this.incarnation === 0) return;
    const order = (incarnation ?? 0) - this.incarnation || (boot ?? 0) - this.boot;
    if (order > 0) this.#stop('that server is alive and has the higher incarnation');
  }

  #stop(how: string): void {
    if (this.#isDuplicate) return;
    this.#isDuplicate = true;
    const reason = `another name server has the node id ${this.nodeId}: ${how}; give each of them an id of its own`;
    this.#emit({ kind: 'stop', reason });
  }
}
