import { type AbortOptions, abortable, checkSignal, onAbort } from '../base/abortable.js';
import { ErrorCode, invalid, isTaskdError, Retry, TaskdError } from '../base/errors.js';
import { LoggedReasons } from '../base/logged-reasons.js';
import type { Logger } from '../base/logger.js';
import type { OwnConnection } from '../net/rpc/caller.js';
import type { ClientIdentity } from '../net/rpc/connection.js';
import type { Connections } from '../net/rpc/connections.js';
import { throughInterruptions } from '../net/rpc/interruptions.js';
import type { taskd } from '../net/wire/generated/messages.js';
import { listServices } from '../net/wire/methods.js';
import type { Clock, Timer } from '../runtime/clock.js';
import type { Address } from '../runtime/net.js';
import type { Runtime } from '../runtime/runtime.js';
import { CacheFile, checkCachePath } from './cache-file.js';
import { type Instance, instanceFrom, type NewInstance } from './instance.js';
import { listFrom } from './listing.js';
import { NameServerSession } from './name-server-session.js';
import { closedError, type Registration, Registrations } from './registrations.js';
import { targetKey, targetOf, type WatchScope, type WatchTarget } from './watch-target.js';
import { type InstancesListener, type Watch, Watches } from './watches.js';

export type { Registration } from './registrations.js';
export type { WatchScope } from './watch-target.js';
export type { InstancesListener, Watch } from './watches.js';

/**
 * After this long without a connection to a name server, a watch that has no list of instances yet takes its list from
 * the cache file. It doesn't wait until all name servers have been tried.
 */
const useCacheAfterMs = 1_000;

/** How long `Registry.known` waits for a name server to send a service's list of instances. */
const firstListMs = 10_000;

/** How long a user's lookup is retried after timeouts and lost connections. @internal */
export const lookupRetryMs = 10_000;

/** A caller that waits for a connection to a name server, or for a list of instances. */
interface Waiting {
  readonly reached: (connection: OwnConnection) => void;
  readonly failed: (error: Error) => void;
}

/** A watch that `Registry.known` keeps open, so that its next call for the same service resolves immediately. */
interface LookupWatch {
  readonly target: WatchTarget;
  readonly watch: Watch;
}

/**
 * The client of the registry. It registers this process's instances and watches services. It uses one name server at a
 * time (`name-server-session.ts`). When it switches to a different name server, it registers all instances again with a
 * higher version, and opens all watches again. During an outage, each watch keeps its last instance list. A watch that
 * has no list yet falls back to the cache file.
 */
export class Registry {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #servers: readonly Address[];
  readonly #retryMs: number;
  readonly #cache: CacheFile | undefined;
  readonly #registrations: Registrations;
  readonly #watches: Watches;
  readonly #session: NameServerSession;
  readonly #waiting = new Set<Waiting>();
  /** The watches that `known()` has opened, keyed by `targetKey`, least recently used first. */
  readonly #lookupWatches = new Map<string, LookupWatch>();
  #cacheTimer: Timer | undefined;
  /** Failure reasons already logged during the current outage. */
  readonly #loggedReasons = new LoggedReasons();
  #isClosed = false;

  /**
   * Immediately starts to look for a name server among `servers`. `cachePath` is the absolute path of the file that
   * caches the instances of each watched service. No other process may use this file. `known` and `list` are retried for
   * `retryMs` after timeouts and lost connections. Callers with their own retries or fallback leave it at 0.
   * @internal
   */
  constructor(
    runtime: Runtime,
    connections: Connections,
    servers: readonly Address[],
    self: ClientIdentity,
    cachePath?: string,
    retryMs = 0,
  ) {
    if (servers.length === 0) throw invalid(`${self.clientId} needs the address of at least one name server`);
    if (cachePath !== undefined) checkCachePath(cachePath);
    this.#clock = runtime.clock;
    this.#logger = runtime.logger;
    this.#servers = servers;
    this.#retryMs = retryMs;
    this.#cache = cachePath === undefined ? undefined : new CacheFile(runtime, cachePath);
    this.#registrations = new Registrations(runtime, () => this.#session);
    this.#watches = new Watches(
      runtime,
      () => this.#session,
      this.#cache,
      () => this.#closeLookup(),
    );
    this.#session = new NameServerSession(runtime, connections, servers, {
      up: (connection) => this.#up(connection),
      down: () => {
        this.#registrations.down();
        this.#watches.down();
        this.#armCacheTimer();
      },
      beatAnswered: (answer, sentMs) => this.#registrations.beatAnswered(answer, sentMs),
      noneAnswered: (reason) => void this.#noneAnswered(reason),
    });
    this.#armCacheTimer();
  }

  /** True while a name server answers. */
  get isConnected(): boolean {
    return this.#session.connection !== undefined;
  }

  /** The roles of the server whose name server is in use, also those that have not registered yet. @internal */
  get serverRoles(): readonly string[] {
    return this.#session.connection?.server?.roles ?? [];
  }

  /**
   * Registers an instance. It stays registered across reconnects until the registration is closed. If a later process
   * registers the same id, as in a rolling update, this one leaves the id to it, and returns if that process goes away.
   * `onRefused` is called with one of these errors if the instance is refused permanently:
   *
   * - INVALID, FORBIDDEN or QUOTA: the name server doesn't accept the instance.
   * - DUPLICATE_ID: another process has kept the same id for 30 s, or this registry has already registered the instance.
   * - CANCELLED: this registry is closed.
   */
  register(instance: NewInstance, onRefused: (error: TaskdError) => void = () => {}): Registration {
    return this.#registrations.add(instance, onRefused);
  }

  /**
   * Like `register`, but calls `mayReturn` before it registers the instance again. That happens after a reconnect, or
   * after a name server has reported a higher version of the instance (see versioning.ts). The instance is registered
   * again only if `mayReturn` resolves with true. `mayReturn` must not reject.
   * @internal
   */
  registerChecked(
    instance: NewInstance,
    onRefused: (error: TaskdError) => void,
    mayReturn: () => Promise<boolean>,
  ): Registration {
    return this.#registrations.add(instance, onRefused, mayReturn);
  }

  /**
   * Calls `listener` with the service's list of instances as soon as the list is known, and again after each change. An
   * empty service name means all services in `scope.group`. `onRefused` is called with one of these errors if a name
   * server refuses the watch:
   *
   * - INVALID: the request is invalid, for example because of a malformed selector.
   * - QUOTA: there are too many watches. The watch begins as soon as there is room.
   *
   * A reconnect alone doesn't call the listener. Each call gets a new array, but the instances are shared: don't change
   * them. Errors thrown by a listener are logged and don't affect other listeners. Throws CANCELLED if this registry is
   * closed. Aborting `scope.signal` closes the watch.
   */
  watch(
    service: string,
    listener: InstancesListener,
    scope: WatchScope & AbortOptions = {},
    onRefused: (error: TaskdError) => void = () => {},
  ): Watch {
    if (this.#isClosed) throw closedError();
    checkSignal(scope.signal);
    const watch = this.#watches.add(targetOf(service, scope), listener, onRefused);
    if (scope.signal === undefined) return watch;
    const close = (): void => {
      forget();
      watch.close();
    };
    const forget = onAbort(scope.signal, close);
    return { close };
  }

  /**
   * Returns the instances of a watched service, sorted by id. Returns undefined if the service isn't watched, or if its
   * first list hasn't arrived yet.
   */
  instances(service: string, scope: WatchScope = {}): readonly Instance[] | undefined {
    return this.#watches.find(targetOf(service, scope));
  }

  /**
   * Resolves with the service's instances. The first call for a service opens a watch and keeps it open, so later calls
   * for that service resolve immediately. If a name server refuses a new watch because there are too many, the registry
   * makes room by closing one of the watches that were kept open. A later call for the service whose watch was closed
   * opens a new watch.
   *
   * If the list of instances isn't known yet, waits up to 10 s for a name server to send it. Rejects if the list
   * doesn't arrive, or if the name server refuses the watch.
   */
  known(service: string, scope: WatchScope & AbortOptions = {}): Promise<readonly Instance[]> {
    return throughInterruptions(this.#clock, this.#retryMs, () => this.#known(service, scope), scope?.signal);
  }

  async #known(service: string, scope: WatchScope & AbortOptions): Promise<readonly Instance[]> {
    const { signal } = scope;
    checkSignal(signal);
    const target = targetOf(service, scope);
    const key = targetKey(target);
    const known = this.#watches.find(target);
    if (known !== undefined) {
      this.#useLookup(key);
      return known;
    }
    if (this.#isClosed) throw closedError();
    this.#session.trySoon();
    return new Promise((resolve, reject) => {
      const waiting: Waiting = { reached: () => {}, failed: (error) => end(() => reject(error)) };
      const watch = this.#watches.add(
        target,
        (instances) => end(() => resolve(instances)),
        (error) => {
          end(() => reject(error));
          // Don't keep a refused watch, so that the next call tries again.
          this.#lookupWatches.get(key)?.watch.close();
          this.#lookupWatches.delete(key);
        },
      );
      const text = `no name server listed ${service} within ${firstListMs} ms; check whether they are ready`;
      const timer = this.#clock.timer(firstListMs, () => {
        end(() => reject(new TaskdError(ErrorCode.DEADLINE, text, { retry: Retry.OTHER })));
      });
      const forget = onAbort(signal, () => end(() => reject(signal!.reason)));
      let isOver = false;
      const end = (settle: () => void): void => {
        if (isOver) return;
        isOver = true;
        forget();
        timer.cancel();
        this.#waiting.delete(waiting);
        // Keep the watch open for the next call, unless a concurrent call has already kept one for this service.
        if (this.#lookupWatches.has(key) || signal?.aborted) watch.close();
        else this.#lookupWatches.set(key, { target, watch });
        settle();
      };
      this.#waiting.add(waiting);
    });
  }

  /**
   * Asks a name server for the current instances of a service. An empty service name means all services in
   * `scope.group`. Rejects if no name server answers.
   */
  list(service = '', scope: WatchScope & AbortOptions = {}): Promise<readonly Instance[]> {
    const read = (): Promise<readonly Instance[]> => abortable(scope?.signal, () => this.#list(service, scope));
    return throughInterruptions(this.#clock, this.#retryMs, read, scope?.signal);
  }

  async #list(service: string, scope: WatchScope): Promise<readonly Instance[]> {
    const target = targetOf(service, scope);
    const { instances } = await this.#ask((connection) => listFrom(connection, target));
    return instances.map((each) => instanceFrom(each));
  }

  /** The services of all namespaces whose instances are all drained or disabled, up to one page. @internal */
  async stoppedServices(deadlineMs: number): Promise<taskd.ServiceInfo.$Properties[]> {
    const { message } = await this.#ask((each) => each.call(listServices, { onlyStopped: true }, { deadlineMs }));
    return message.services.filter(({ stopped }) => stopped);
  }

  async #ask<T>(read: (connection: OwnConnection) => Promise<T>): Promise<T> {
    for (let tries = 1; ; tries++) {
      const connection = await this.#connection();
      try {
        const answer = await read(connection);
        this.#session.heard(connection);
        return answer;
      } catch (error) {
        const isPassing = isTaskdError(error, ErrorCode.CONNECTION_LOST, ErrorCode.NOT_SENT, ErrorCode.DRAINING);
        const isElsewhere = isTaskdError(error) && error.retry === Retry.OTHER;
        if (!(isPassing || isElsewhere) || tries > this.#servers.length) throw error;
        this.#session.leave(connection, error as Error);
      }
    }
  }

  /**
   * Deregisters everything and stops the watches. Resolves when a name server has answered, when no name server can be
   * reached, or after 2 s.
   */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    await this.#registrations.close();
    this.#cacheTimer?.cancel();
    this.#watches.close();
    this.#session.close();
    this.#fail(closedError());
    await this.#cache?.close();
  }

  /**
   * The instances that the cache file listed when this process started.
   * @internal
   */
  async earlier(service: string): Promise<readonly Instance[]> {
    return (await this.#cache?.earlier(targetOf(service, {}))) ?? [];
  }

  /** Resolves with the connection to a name server. Rejects if all name servers were tried without success. */
  #connection(): Promise<OwnConnection> {
    if (this.#isClosed) return Promise.reject(closedError());
    const { connection } = this.#session;
    if (connection !== undefined) return Promise.resolve(connection);
    this.#session.trySoon();
    return new Promise((resolve, reject) => {
      const end = (settle: () => void): void => {
        this.#waiting.delete(waiting);
        settle();
      };
      const waiting: Waiting = {
        reached: (reached) => end(() => resolve(reached)),
        failed: (error) => end(() => reject(error)),
      };
      this.#waiting.add(waiting);
    });
  }

  #up(connection: OwnConnection): void {
    this.#cacheTimer?.cancel();
    // Log the recovery at the same level as the outage, so that a log filtered to warnings shows both.
    if (this.#loggedReasons.clear()) this.#logger.warn({}, 'a name server answers again');
    for (const { reached } of [...this.#waiting]) reached(connection);
    this.#registrations.up(connection);
    this.#watches.up(connection);
  }

  #armCacheTimer(): void {
    if (this.#cache === undefined || this.#isClosed) return;
    this.#cacheTimer = this.#clock.timer(useCacheAfterMs, () => void this.#useCache());
  }

  async #noneAnswered(reason: Error): Promise<void> {
    if (!this.#isClosed && this.#loggedReasons.add(reason.message)) {
      this.#logger.warn({ reason: reason.message }, 'no name server answers: using the last known lists');
    }
    this.#registrations.noneAnswered();
    await this.#useCache();
    if (!this.isConnected) this.#fail(reason);
  }

  async #useCache(): Promise<void> {
    await this.#cache?.loaded;
    if (!this.isConnected && !this.#isClosed) this.#watches.useCache();
  }

  #useLookup(key: string): void {
    const lookup = this.#lookupWatches.get(key);
    if (lookup === undefined) return;
    this.#lookupWatches.delete(key);
    this.#lookupWatches.set(key, lookup);
  }

  /**
   * Evicts one of the watches that `known()` has opened. Prefers the watch of a service that has no instances, because
   * that service's name is probably misspelled. Otherwise evicts the least recently used watch. Returns false if there
   * is nothing to evict.
   */
  #closeLookup(): boolean {
    const lookups = [...this.#lookupWatches];
    const isEmpty = ({ target }: LookupWatch): boolean => this.#watches.find(target)?.length === 0;
    const [key, lookup] = lookups.find(([, each]) => isEmpty(each)) ?? lookups[0] ?? [];
    if (key === undefined || lookup === undefined) return false;
    this.#lookupWatches.delete(key);
    lookup.watch.close();
    return true;
  }

  #fail(error: Error): void {
    for (const { failed } of [...this.#waiting]) failed(error);
  }
}
