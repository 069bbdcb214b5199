/**
 * The watchdog, which runs in a separate thread. Sends heartbeats for workers and consumers whose event loop is blocked
 * by a long computation, so that their sessions stay alive. Also tells the scheduler which runs a blocked worker hasn't
 * started, so that other workers get these runs.
 *
 * The watchdog has connections for an event loop only while that loop is blocked. It sends heartbeats to the server
 * that answered last. While an answer is late, it sends them to all servers in parallel, because the session may have
 * moved. Trying servers in turn would be too slow: a paused server accepts connections, but never answers. Brokers
 * don't answer a consumer's heartbeats, so all replicas get these, and the followers ignore them.
 */

import { ErrorCode, isTaskdError } from '../../base/errors.js';
import { ClusterDialer } from '../../discovery/cluster-dialer.js';
import { brokerService, defaultNamespace, instanceFrom, schedulerService } from '../../discovery/instance.js';
import type { NodeFacts } from '../../discovery/known-nodes.js';
import type { ClientIdentity, RpcConnection } from '../../net/rpc/connection.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { groupBeat, listInstances, sessionPing, stalledWorker } from '../../net/wire/methods.js';
import type { Timer } from '../../runtime/clock.js';
import { type Address, formatAddress, parseAddress } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import { LoopSignals, type StalledLoop } from './loop-signals.js';

const checkMs = 250;
const answerMsMax = 4_000;

/**
 * The session of a worker. `key` identifies the session, but only to the scheduler that issued the key. If the shard
 * gets a new owner, that owner recognises the worker by `appId`, `workerId` and `incarnation`.
 */
export interface WorkerSession {
  readonly shard: number;
  readonly key: number;
  readonly appId: number;
  readonly workerId: string;
  readonly incarnation: number;
  readonly processors: string[];
  readonly tags: string[];
}

export interface WatchedLoop {
  readonly id: number;
  /** The shared memory through which the event loop and the watchdog communicate. See `LoopSignals`. */
  readonly memory: SharedArrayBuffer;
  /**
   * An event loop counts as blocked if it hasn't run for this long. While the loop is blocked, the watchdog sends the
   * server a heartbeat at this interval.
   */
  readonly stallMs: number;
  readonly self: ClientIdentity;
  /** The server that holds the session. */
  readonly server: Address;
  /** The servers that may take the session over. */
  readonly others: readonly Address[];
  /** Where to find more such servers. */
  readonly nameServers: readonly Address[];
  /** How the event loop has reached and recognized the servers. */
  readonly nodes?: NodeFacts | undefined;
  /** For a worker, its session. For a consumer, the heartbeat to send. */
  readonly session: WorkerSession | taskd.GroupBeat.$Properties;
}

/** The connection to one server. */
interface Link {
  readonly address: Address;
  connection?: RpcConnection | undefined;
  isDialling?: boolean;
  /** When to dial, or to send the next heartbeat. */
  dueMs: number;
}

class Watched {
  readonly #runtime: Runtime;
  readonly #loop: WatchedLoop;
  readonly #signals: LoopSignals;
  readonly #dialer: ClusterDialer;
  /** By address. Empty unless the event loop is blocked. */
  readonly #links = new Map<string, Link>();
  /** The server that answered last. */
  #owner: Address;
  #others: readonly Address[];
  /** The owner that another scheduler named last. */
  #hint: Address | undefined;
  /** From this time on, heartbeats go to all servers. Each answer postpones it. */
  #lateMs = 0;
  #lookUpDueMs = 0;
  /** Set once the watchdog has stopped the worker's session from starting runs. */
  #stalled: StalledLoop | undefined;
  #isStallSent = false;

  constructor(runtime: Runtime, loop: WatchedLoop) {
    this.#runtime = runtime;
    this.#loop = loop;
    this.#signals = new LoopSignals(loop.memory);
    this.#dialer = new ClusterDialer(runtime, loop.self, () => loop.nameServers, { facts: loop.nodes });
    this.#owner = loop.server;
    this.#others = loop.others;
  }

  check(now: number): void {
    if (this.#signals.silentMs(now) < this.#loop.stallMs) {
      this.keepLinksTo([]);
      return;
    }
    const isFirst = this.#links.size === 0;
    if (isFirst && 'key' in this.#loop.session) this.#lateMs = now + checkMs;
    const isLate = now >= this.#lateMs;
    if ((isFirst || isLate) && now >= this.#lookUpDueMs) void this.#lookUp();
    this.keepLinksTo(
      isLate ? [this.#owner, this.#hint ?? this.#owner, this.#loop.server, ...this.#others] : [this.#owner],
    );
    for (const link of this.#links.values()) {
      if (now < link.dueMs || link.isDialling) continue;
      if (link.connection === undefined) void this.#dial(link);
      else this.#sendHeartbeat(link, link.connection);
    }
  }

  /** Adds the missing links, and closes all others. */
  keepLinksTo(addresses: readonly Address[]): void {
    const wanted = new Map(addresses.map((address) => [formatAddress(address), address]));
    for (const [key, { connection }] of this.#links) {
      if (wanted.delete(key)) continue;
      this.#links.delete(key);
      connection?.close();
    }
    for (const [key, address] of wanted) this.#links.set(key, { address, dueMs: 0 });
  }

  async #dial(link: Link): Promise<void> {
    link.isDialling = true;
    try {
      const connection = await this.#dialer.dial(link.address, answerMsMax);
      link.connection = connection;
      connection.onClose(() => {
        if (link.connection === connection) link.connection = undefined;
      });
      // A server that shuts down waits for its clients to close their connections.
      connection.onDrain(() => connection.close());
      if (this.#links.get(formatAddress(link.address)) === link) this.#sendHeartbeat(link, connection);
      else connection.close();
    } catch (error) {
      this.#runtime.logger.debug({ error: String(error) }, 'could not connect on behalf of a blocked event loop');
    }
    link.isDialling = false;
  }

  #sendHeartbeat(link: Link, connection: RpcConnection): void {
    const { session, server, stallMs } = this.#loop;
    const now = this.#runtime.clock.monotonicMs();
    link.dueMs = now + stallMs;
    if (!('key' in session)) {
      connection.send(groupBeat, session);
      return;
    }
    const { shard, key: sessionKey, ...worker } = session;
    this.#stalled ??= this.#signals.shut();
    if (!this.#isStallSent && formatAddress(link.address) === formatAddress(server)) {
      this.#isStallSent = true;
      connection.send(stalledWorker, { shard, sessionKey, ...this.#stalled });
    }
    const request = { shard, sessionKey, sentMonotonicMs: now, ...worker };
    connection.call(sessionPing, request, { deadlineMs: answerMsMax }).then(
      () => {
        this.#owner = link.address;
        this.#lateMs = now + stallMs + 2 * checkMs;
      },
      (error: unknown) => {
        if (isTaskdError(error, ErrorCode.NOT_OWNER)) this.#hint = parseAddress(error.hint) ?? this.#hint;
        else if (isTaskdError(error, ErrorCode.DEADLINE)) connection.close();
      },
    );
  }

  /** Refreshes the other servers. Queries all name servers in parallel, because some may not answer. */
  async #lookUp(): Promise<void> {
    const { nameServers, session, stallMs } = this.#loop;
    const request = { namespace: defaultNamespace, service: 'key' in session ? schedulerService : brokerService };
    const ask = async (nameServer: Address): Promise<Address[]> => {
      const connection = await this.#dialer.dial(nameServer, answerMsMax);
      try {
        const { message } = await connection.call(listInstances, request, { deadlineMs: answerMsMax });
        const found = message.instances.map(instanceFrom);
        this.#dialer.known.listed(found);
        return found.flatMap(({ addresses }) => addresses.slice(0, 1));
      } finally {
        connection.close();
      }
    };
    this.#lookUpDueMs = this.#runtime.clock.monotonicMs() + stallMs;
    try {
      // A name server that has just started may not know all servers yet.
      this.#others = [...this.#loop.others, ...(await Promise.any(nameServers.map(ask)))];
    } catch (error) {
      this.#runtime.logger.debug({ error: String(error) }, 'no name server answers');
    }
  }
}

export class LoopWatch {
  readonly #runtime: Runtime;
  readonly #watched = new Map<number, Watched>();
  #timer: Timer | undefined;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  add(loop: WatchedLoop): void {
    this.#watched.set(loop.id, new Watched(this.#runtime, loop));
    this.#timer ??= this.#runtime.clock.timer(checkMs, this.#check);
  }

  remove(id: number): void {
    this.#watched.get(id)?.keepLinksTo([]);
    this.#watched.delete(id);
  }

  readonly #check = (): void => {
    this.#timer = this.#watched.size === 0 ? undefined : this.#runtime.clock.timer(checkMs, this.#check);
    const now = this.#runtime.clock.monotonicMs();
    for (const watched of this.#watched.values()) watched.check(now);
  };
}
