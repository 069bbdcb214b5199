import { BoundedMap } from '../../base/bounded-map.js';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { connectionsMax, drainMs, nameLengthMax, preHelloConnectionsMax } from '../../base/limits.js';
import { ByHost } from '../../runtime/by-host.js';
import {
  type AccountCheck,
  type Address,
  type Connection,
  formatAddress,
  isLoopback,
  type Listener,
} from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import { Backlog } from '../transport/backlog.js';
import { Channel } from '../transport/channel.js';
import { FrameCodec } from '../transport/frame-codec.js';
import { Heartbeat } from '../transport/heartbeat.js';
import { PrefaceHandler } from '../transport/preface-handler.js';
import { Ticker } from '../transport/ticker.js';
import { GatherBudget } from '../wire/gather-budget.js';
import type { taskd } from '../wire/generated/messages.js';
import type { Method } from '../wire/methods.js';
import type { AccessControl } from './access.js';
import { AuditLog } from './audit.js';
import { Dispatcher } from './dispatcher.js';
import { HelloServer, type NodeIdentity } from './hello-server.js';
import { PeerConnection } from './peer-connection.js';
import { RateLimitedLog } from './rate-limited-log.js';
import { Routes } from './routes.js';
import type { Peer } from './service.js';
import { RpcStats } from './stats.js';
import { UnreadBudget } from './unread-budget.js';

export type { NodeIdentity } from './hello-server.js';

/** Minimum interval between two warnings that the same host doesn't speak taskd's protocol. */
const wrongProtocolLogMs = 60_000;
/** Maximum number of hosts for which the time of the last wrong-protocol warning is remembered. */
const guessPeersMax = 1_024;

/**
 * The single RPC listener of a process. Each server role (broker, scheduler, name server) registers its handlers before
 * `listen`.
 */
export class RpcServer extends Routes {
  readonly stats: RpcStats = new RpcStats();
  readonly #connectionsMax: number;
  readonly #access: AccessControl | undefined;
  readonly #accounts: AccountCheck | undefined;
  readonly #runtime: Runtime;
  readonly #identity: NodeIdentity;
  readonly #ticker: Ticker;
  readonly #gathered: GatherBudget;
  readonly #backlog: Backlog;
  readonly #open = new Map<Channel, Dispatcher>();
  readonly #unread: UnreadBudget;
  /** Connections that haven't completed the hello, the protocol's handshake. */
  readonly #pending = new ByHost<Channel>();
  /** Time of the last wrong-protocol warning, by host. */
  readonly #guessed = new BoundedMap<string, number>(guessPeersMax, 'clear');
  /** Warnings about closed and refused connections. */
  readonly #cuts: RateLimitedLog;
  readonly #audit: AuditLog | undefined;
  readonly #whenEmpty: (() => void)[] = [];
  #listener: Listener | undefined;
  #isClosing = false;
  #lastPeerId = 0;

  /**
   * `connections` is the maximum number of concurrent connections. Without `access`, the server checks no tokens, and
   * every client that `accounts` admits may call every method.
   */
  constructor(
    runtime: Runtime,
    identity: NodeIdentity,
    connections: number = connectionsMax,
    access: AccessControl | undefined = undefined,
    accounts: AccountCheck | undefined = undefined,
  ) {
    super();
    this.#accounts = accounts;
    this.#access = access;
    this.#audit = access === undefined ? undefined : new AuditLog(runtime);
    this.#cuts = new RateLimitedLog(runtime);
    this.#connectionsMax = connections;
    this.#runtime = runtime;
    this.#identity = identity;
    this.#ticker = new Ticker(runtime.clock);
    this.#backlog = new Backlog(runtime.clock);
    this.#gathered = GatherBudget.of(runtime);
    this.#unread = new UnreadBudget({ [Symbol.iterator]: () => this.#open.keys() }, runtime);
  }

  serves({ id }: Pick<Method, 'id'>): boolean {
    return this.find(id) !== undefined;
  }

  /** Number of connections whose hello is complete. */
  get openConnections(): number {
    return this.#open.size;
  }

  /**
   * Starts listening, and resolves with the address. If the port is 0, the operating system chooses a free port.
   * Rejects with INVALID if the server has no access control and `address` isn't a loopback address, unless
   * `allowsUnauthenticated` is true.
   */
  async listen(address: Address, allowsUnauthenticated: boolean = false): Promise<Address> {
    if (this.#access === undefined && !allowsUnauthenticated && !isLoopback(address.host)) {
      throw new TaskdError(
        ErrorCode.INVALID,
        `listening on ${address.host} would let any host connect without authentication; use --listen 127.0.0.1:${address.port}`,
      );
    }
    this.#listener = await this.#runtime.net.listen(address, (connection) => this.#accept(connection));
    return this.#listener.address;
  }

  /**
   * Shuts down gracefully. Accepts no more connections, asks every peer to disconnect, and resolves when all
   * connections are closed. Running calls continue, and new calls are refused with DRAINING. After `drainMs`, the
   * remaining connections are closed.
   */
  async drain(): Promise<void> {
    this.#isClosing = true;
    await this.#listener?.close();
    for (const channel of this.#pending) channel.close('reset', 'the server is shutting down');
    for (const dispatcher of this.#open.values()) dispatcher.goAway('the server is shutting down', drainMs);
    if (this.#open.size + this.#pending.size === 0) return;
    const timeout = this.#runtime.clock.timer(drainMs, () => this.close());
    await new Promise<void>((resolve) => this.#whenEmpty.push(resolve));
    timeout.cancel();
  }

  /** Tells all connected clients that they will soon need `server`, so that they can connect to it in advance. */
  standby(server: Address): void {
    for (const dispatcher of this.#open.values()) dispatcher.standby(server);
  }

  /** Closes the listener and all connections immediately. */
  close(): void {
    this.#isClosing = true;
    void this.#listener?.close();
    for (const channel of [...this.#pending, ...this.#open.keys()]) channel.close('reset', 'the server is closed');
  }

  /** The peers that have completed their hello. */
  get peers(): Peer[] {
    return Array.from(this.#open.values(), ({ peer }) => peer);
  }

  /** Handles the RPC method `connection.list`, which lists this server's open connections. */
  list({ principal }: Peer): taskd.IListConnectionsResponse {
    if (principal?.isServer === false && !principal.rights.includes('view')) {
      throw principal.forbidden('listing the connections', 'view');
    }
    const nowMs = this.#runtime.clock.monotonicMs();
    const connections = Array.from(this.#open, ([channel, { peer, running }]) => ({
      address: formatAddress(peer.address),
      clientId: peer.clientId,
      kind: peer.kind,
      token: peer.principal?.name ?? '',
      encrypted: channel.isEncrypted,
      ageMs: Math.round(nowMs - peer.acceptedMs),
      requests: peer.requests,
      running,
      sentBytes: channel.writtenBytes,
      queuedBytes: channel.queuedBytes,
      closing: channel.hasPeerEnd || peer.isAskedToLeave,
    }));
    const { nodeId } = this.#identity;
    return { nodeId, connections, pending: this.#pending.size, connectionsMax: this.#connectionsMax };
  }

  #accept(connection: Connection): void {
    this.stats.connectionsAccepted++;
    if (this.#isClosing || this.#open.size + this.#pending.size >= this.#connectionsMax) {
      connection.start({ data() {}, end() {}, drained() {}, closed() {} });
      connection.reset();
      if (!this.#isClosing) this.#logRefusal(connection.remote);
      return;
    }
    const { clock } = this.#runtime;
    const { host } = connection.remote;
    const accounts = this.#accounts;
    const peer = new PeerConnection(++this.#lastPeerId, connection.remote, clock);
    const codec = new FrameCodec(this.#gathered);
    const heartbeat = new Heartbeat(clock);
    const dispatcher = new Dispatcher(this.#runtime, peer, this, this.stats, this.#audit);
    const hello = new HelloServer(
      this.#runtime,
      this.#identity,
      codec,
      heartbeat,
      {
        admitted: (request, principal) => {
          peer.principal = principal;
          peer.clientId = request.clientId;
          peer.kind = request.kind;
          peer.software = request.software.slice(0, nameLengthMax);
          peer.replayRules = request.replayRules;
          codec.takesTurns = !/broker|scheduler/.test(request.kind);
          codec.isUrgent = request.kind === 'worker';
          this.#pending.delete(host, channel);
          this.#open.set(channel, dispatcher);
          this.stats.connectionsPending = this.#pending.size;
          this.stats.connectionsOpen = this.#open.size;
        },
        unauthenticated: ({ clientId }, error) => {
          peer.isReported = true;
          this.#cuts.warn(() => ({ peer: peer.address, clientId, reason: error.message }), 'a client was refused');
        },
        wrongProtocol: (guess) => {
          peer.isReported = true;
          this.#logWrongProtocol(peer.address.host, guess);
        },
      },
      this.#access,
      accounts && (() => accounts.refusal(connection)),
    );
    const handlers = [new PrefaceHandler(true), codec, heartbeat, hello, dispatcher];
    const channel = new Channel(clock, connection, handlers, this.#backlog);
    peer.channel = channel;
    peer.heartbeat = heartbeat;
    channel.onInactive = () => {
      this.#ticker.remove(channel);
      this.#pending.delete(host, channel);
      this.#open.delete(channel);
      if (this.#open.size + this.#pending.size === 0) this.#ticker.remove(this.#unread);
      this.stats.connectionsPending = this.#pending.size;
      this.stats.connectionsOpen = this.#open.size;
      this.#logCut(channel, peer);
      peer.closed();
      if (this.#open.size + this.#pending.size === 0) for (const resolve of this.#whenEmpty.splice(0)) resolve();
    };
    this.#pending.add(host, channel);
    this.#ticker.add(channel);
    this.#ticker.add(this.#unread);
    this.#makeRoom();
    channel.start();
    this.stats.connectionsPending = this.#pending.size;
  }

  /**
   * Limits the pending connections (those without a complete hello) to `preHelloConnectionsMax`. Above the limit, finds
   * the host with the most pending connections, and closes its oldest one.
   */
  #makeRoom(): void {
    if (this.#pending.size <= preHelloConnectionsMax) return;
    const surplus = this.#pending.surplus();
    if (surplus === undefined) return;
    this.#pending.delete(surplus.remote.host, surplus);
    this.stats.connectionsEvicted++;
    surplus.close(
      'reset',
      `more than ${preHelloConnectionsMax} connections had no complete hello (preHelloConnectionsMax)`,
    );
  }

  #logCut(channel: Channel, peer: PeerConnection): void {
    if (!channel.wasCut || this.#isClosing) return;
    this.stats.connectionsAborted++;
    if (peer.isReported) return;
    const fields = { peer: peer.address, clientId: peer.clientId, reason: channel.closeReason };
    this.#cuts.warn(() => fields, 'a connection was cut');
  }

  #logRefusal(peer: Address): void {
    this.stats.connectionsRefused++;
    const reason = `this server accepts at most ${this.#connectionsMax} connections (connectionsMax)`;
    this.#cuts.warn(() => ({ peer, reason }), 'a connection was refused');
  }

  #logWrongProtocol(host: string, guess: string): void {
    this.stats.wrongProtocol++;
    const nowMs = this.#runtime.clock.monotonicMs();
    const lastMs = this.#guessed.get(host);
    if (lastMs !== undefined && nowMs - lastMs < wrongProtocolLogMs) return;
    this.#guessed.set(host, nowMs);
    this.#runtime.logger.warn({ peer: host, guess }, `a peer does not speak taskd's protocol; it looks like ${guess}`);
  }
}
