import type { Clock } from '../../runtime/clock.js';
import type { Address } from '../../runtime/net.js';
import type { Channel } from '../transport/channel.js';
import type { Heartbeat } from '../transport/heartbeat.js';
import type { Principal } from './access.js';
import type { Peer } from './service.js';

/** The remote end of an accepted connection. */
export class PeerConnection implements Peer {
  readonly id: number;
  readonly address: Address;
  /** The id that the client sent in the hello handshake. That handshake also sets the next four fields. */
  clientId = '';
  kind = '';
  software = '';
  replayRules = 0;
  principal: Principal | undefined;
  /**
   * True if the reason for refusing this peer has been logged. Prevents a second warning when the connection closes.
   */
  isReported = false;
  /** True if the server has sent a GOAWAY frame, which asks the peer to stop using this connection. */
  isAskedToLeave = false;
  /** Number of calls, streams and one-way requests so far. */
  requests = 0;
  readonly acceptedMs: number;
  /** Undefined until `RpcServer` sets it, right after accepting the connection. */
  channel: Channel | undefined;
  /** Set together with `channel`. */
  heartbeat: Heartbeat | undefined;
  readonly #clock: Clock;
  readonly #closeCallbacks: (() => void)[] = [];
  #onActivity: (() => void) | undefined;
  #isClosed = false;

  constructor(id: number, address: Address, clock: Clock) {
    this.id = id;
    this.address = address;
    this.#clock = clock;
    this.acceptedMs = clock.monotonicMs();
  }

  get isSentAway(): boolean {
    return this.isAskedToLeave || this.channel?.wasCut === true;
  }

  get queuedBytes(): number {
    return this.channel?.queuedBytes ?? 0;
  }

  onClose(callback: () => void): void {
    if (this.#isClosed) this.#clock.defer(callback);
    else this.#closeCallbacks.push(callback);
  }

  onActivity(callback: () => void): void {
    this.#onActivity = callback;
  }

  vouch(): void {
    this.heartbeat?.vouch();
  }

  abort(reason: string): void {
    this.channel?.close('reset', reason);
  }

  /** Called when bytes arrive. */
  active(): void {
    this.#onActivity?.();
  }

  closed(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    for (const callback of this.#closeCallbacks.splice(0)) callback();
  }
}
