/**
 * The watchdog, which runs in a separate thread. Sends heartbeats for workers and consumers whose event loop is blocked
 * by a long computation, so that their sessions stay alive. Also tells the scheduler which runs a blocked worker hasn't
 * started, so that other workers get these runs.
 *
 * The watchdog has a connection for a watched event loop only while that loop is blocked:
 *
 * ```
 *   IDLE ── the loop is silent for `stallMs` ──► dials ──► CONNECTED ── the loop runs again, or is removed ──► IDLE
 * ```
 */
import { ErrorCode, isTaskdError } from '../base/errors.js';
import { type ClientIdentity, dial, type RpcConnection } from '../rpc/connection.js';
import type { Timer } from '../runtime/clock.js';
import { type Address, formatAddress, parseAddress } from '../runtime/net.js';
import type { Runtime } from '../runtime/runtime.js';
import type { taskd } from '../wire/generated/messages.js';
import { groupBeat, listInstances, sessionPing, stalledWorker } from '../wire/methods.js';
import { LoopSignals } from './loop-signals.js';

const checkMs = 250;
const answerMsMax = 2_000;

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
  /**
   * Where to fail over if `server` fails. Set only for workers. `known` lists other schedulers, and `nameServers` can
   * be asked for more.
   */
  readonly others?: {
    readonly known: readonly Address[];
    readonly nameServers: readonly Address[];
    readonly namespace: string;
    readonly service: string;
  };
  /** For a worker, its session. For a consumer, the heartbeat to send. */
  readonly session: WorkerSession | taskd.GroupBeat.$Properties;
}

class Watched {
  readonly loop: WatchedLoop;
  readonly signals: LoopSignals;
  connection: RpcConnection | undefined;
  isDialling = false;
  isLooking = false;
  /** True once the watchdog has stopped the worker's session from starting runs (see `LoopSignals.shut`). */
  isShut = false;
  dueMs = 0;
  /** The current server, followed by the fallbacks. */
  servers: readonly Address[];

  constructor(loop: WatchedLoop) {
    this.loop = loop;
    this.servers = distinct([loop.server, ...(loop.others?.known ?? [])]);
    this.signals = new LoopSignals(loop.memory);
  }

  /** Fails over to `owner` if given, otherwise to the next server. */
  tryNext(owner?: Address): void {
    this.servers = distinct([...(owner === undefined ? [] : [owner]), ...this.servers.slice(1), this.servers[0]!]);
    this.connection?.close();
    this.connection = undefined;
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
    this.#watched.set(loop.id, new Watched(loop));
    this.#timer ??= this.#runtime.clock.timer(checkMs, this.#check);
  }

  remove(id: number): void {
    this.#watched.get(id)?.connection?.close();
    this.#watched.delete(id);
  }

  readonly #check = (): void => {
    this.#timer = this.#watched.size === 0 ? undefined : this.#runtime.clock.timer(checkMs, this.#check);
    const now = this.#runtime.clock.monotonicMs();
    for (const watched of this.#watched.values()) {
      const { signals, loop, connection } = watched;
      if (signals.silentMs(now) < loop.stallMs) {
        connection?.close();
        watched.connection = undefined;
      } else if (connection === undefined) void this.#dial(watched);
      else if (now >= watched.dueMs) {
        watched.dueMs = now + loop.stallMs;
        this.#sendHeartbeat(watched, connection, now);
      }
    }
  };

  #sendHeartbeat(watched: Watched, connection: RpcConnection, now: number): void {
    const { session } = watched.loop;
    if (!('key' in session)) {
      connection.send(groupBeat, session);
      return;
    }
    const { shard, key: sessionKey, ...worker } = session;
    if (!watched.isShut) {
      watched.isShut = true;
      connection.send(stalledWorker, { shard, sessionKey, ...watched.signals.shut() });
    }
    const request = { shard, sessionKey, sentMonotonicMs: now, ...worker };
    connection.call(sessionPing, request, { deadlineMs: answerMsMax }).catch((error: unknown) => {
      if (watched.connection !== connection) return;
      watched.tryNext(isTaskdError(error, ErrorCode.NOT_OWNER) ? parseAddress(error.hint) : undefined);
    });
  }

  async #dial(watched: Watched): Promise<void> {
    if (watched.isDialling) return;
    watched.isDialling = true;
    try {
      void this.#findOthers(watched);
      // A paused scheduler accepts connections but never answers. If there is another server to try, use a short
      // timeout, so that we fail over before the worker's leases expire.
      const timeoutMs = watched.servers.length > 1 ? answerMsMax : undefined;
      const connection = await dial(this.#runtime, watched.servers[0]!, watched.loop.self, timeoutMs);
      connection.onClose(() => {
        if (watched.connection === connection) watched.connection = undefined;
      });
      if (this.#watched.get(watched.loop.id) === watched) watched.connection = connection;
      else connection.close();
    } catch (error) {
      this.#runtime.logger.debug({ error: String(error) }, 'could not connect on behalf of a blocked event loop');
      watched.tryNext();
    }
    watched.isDialling = false;
  }

  /** Refreshes the fallback servers. Queries all name servers in parallel, because some may not answer. */
  async #findOthers(watched: Watched): Promise<void> {
    const { others, self, server } = watched.loop;
    if (others === undefined || watched.isLooking) return;
    const { nameServers, namespace, service } = others;
    const ask = async (nameServer: Address): Promise<Address[]> => {
      const connection = await dial(this.#runtime, nameServer, self, answerMsMax);
      try {
        const { message } = await connection.call(listInstances, { namespace, service }, { deadlineMs: answerMsMax });
        const found = message.instances.flatMap(({ addresses }) => addresses?.slice(0, 1) ?? []);
        return found.map(({ host, port }) => ({ host: host ?? '', port: port ?? 0 }));
      } finally {
        connection.close();
      }
    };
    watched.isLooking = true;
    try {
      const found = [...(await Promise.any(nameServers.map(ask))), server];
      const listed = new Set(found.map(formatAddress));
      const kept = watched.servers.filter((each, i) => i === 0 || listed.has(formatAddress(each)));
      watched.servers = distinct([...kept, ...found]);
    } catch (error) {
      this.#runtime.logger.debug({ error: String(error) }, 'no name server answers');
    }
    watched.isLooking = false;
  }
}

function distinct(addresses: readonly Address[]): Address[] {
  return [...new Map(addresses.map((address) => [formatAddress(address), address])).values()];
}
