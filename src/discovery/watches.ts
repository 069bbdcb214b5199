/**
 * The services that this process watches. All watches use the connection to the current name server. `up` is called
 * when that connection is ready, and `down` when it is lost. States of a watch:
 *
 *   CLOSED ──up──▶ OPEN ──down──▶ CLOSED until the next `up`
 *   OPEN ──stream ended with a temporary error──▶ CLOSED ──1 to 2 s──▶ OPEN
 *   OPEN ──INVALID──▶ refused permanently
 *   OPEN ──QUOTA, and `makeRoom` closes another watch──▶ CLOSED ──immediately──▶ OPEN
 *   OPEN ──QUOTA otherwise──▶ CLOSED ──1 to 2 s──▶ OPEN; the listeners get the error only the first time
 *
 * Each watched service has one stream, which all its listeners share. When the connection is lost, the watch keeps its
 * last list of instances. After reconnecting, the watch tells the name server which changes it has already received.
 * Listeners are therefore called only for new changes. During an outage, a watch that has no list yet falls back to the
 * cache file.
 */

import { ErrorCode, isTaskdError, type TaskdError } from '../base/errors.js';
import { loggedText } from '../base/logged-error.js';
import { describeThrown } from '../base/thrown.js';
import { callListener } from '../base/user-code.js';
import type { ClientStream, OwnConnection } from '../net/rpc/caller.js';
import type { taskd } from '../net/wire/generated/messages.js';
import { watchInstances } from '../net/wire/methods.js';
import type { Runtime } from '../runtime/runtime.js';
import type { CacheFile } from './cache-file.js';
import type { Instance } from './instance.js';
import type { NameServerSession } from './name-server-session.js';
import { targetKey, type WatchTarget } from './watch-target.js';
import { WatchView } from './watch-view.js';

const creditPushes = 16;
/**
 * Minimum delay before a watch is reopened on the same connection after a temporary error. The actual delay is random,
 * up to twice this long.
 */
const againMs = 1_000;

/** A subscription to a service's instances, as `registry.watch` returns it. */
export interface Watch {
  /** Stops calling the listener. */
  close(): void;
}

/** Gets a service's complete list of instances: once it is known, and again after each change. */
export type InstancesListener = (instances: readonly Instance[]) => void;

interface ListenerEntry {
  readonly listener: InstancesListener;
  readonly onRefused: (error: TaskdError) => void;
}

interface WatchEntry {
  readonly target: WatchTarget;
  readonly view: WatchView;
  readonly listeners: Set<ListenerEntry>;
  stream: ClientStream | undefined;
  /** Number of the current stream. Events of earlier streams are ignored. */
  streamNumber: number;
  /** The error with which a name server refused the watch. Cleared when the next event arrives. */
  refusal: TaskdError | undefined;
}

/** @internal */
export class Watches {
  readonly #runtime: Runtime;
  readonly #session: () => NameServerSession;
  readonly #watched = new Map<string, WatchEntry>();
  readonly #cache: CacheFile | undefined;
  #connection: OwnConnection | undefined;
  readonly #makeRoom: () => boolean;
  /** True while no name server answers and lists come from the cache file. */
  #isCacheInUse = false;

  /**
   * `session` returns this process's session with a name server. When that session connects or disconnects, `up` or
   * `down` must be called.
   *
   * `makeRoom` is called when a name server refuses a watch because there are too many watches. The callback closes
   * another watch, or returns false if it can't close any.
   */
  constructor(
    runtime: Runtime,
    session: () => NameServerSession,
    cache: CacheFile | undefined,
    makeRoom: () => boolean,
  ) {
    this.#runtime = runtime;
    this.#makeRoom = makeRoom;
    this.#session = session;
    this.#cache = cache;
  }

  /** See `Registry.watch`. */
  add(target: WatchTarget, listener: InstancesListener, onRefused: (error: TaskdError) => void): Watch {
    const key = targetKey(target);
    let watched = this.#watched.get(key);
    if (watched === undefined) {
      watched = {
        target,
        view: new WatchView(),
        listeners: new Set(),
        stream: undefined,
        streamNumber: 0,
        refusal: undefined,
      };
      this.#watched.set(key, watched);
      this.#open(watched);
      if (this.#isCacheInUse) this.#seed(watched);
    }
    const { view, listeners, refusal } = watched;
    const entry: ListenerEntry = { listener, onRefused };
    listeners.add(entry);
    if (view.list !== undefined || refusal !== undefined) {
      this.#runtime.clock.defer(() => {
        if (!listeners.has(entry)) return;
        if (view.list !== undefined) this.#call(target, () => listener(view.list!.slice()));
        else if (refusal !== undefined) this.#refuse(entry, target, refusal);
      });
    }
    return {
      close: () => {
        if (!listeners.delete(entry) || listeners.size > 0) return;
        this.#close(watched);
        if (this.#watched.get(key) === watched) this.#watched.delete(key);
      },
    };
  }

  find(target: WatchTarget): readonly Instance[] | undefined {
    return this.#watched.get(targetKey(target))?.view.shared;
  }

  up(connection: OwnConnection): void {
    this.#connection = connection;
    this.#isCacheInUse = false;
    for (const watched of this.#watched.values()) this.#open(watched);
  }

  down(): void {
    this.#connection = undefined;
    for (const watched of this.#watched.values()) this.#close(watched);
  }

  /** Call this when no name server answers. Watches that have no list yet fall back to the cache file. */
  useCache(): void {
    this.#isCacheInUse = true;
    for (const watched of this.#watched.values()) if (this.#seed(watched)) this.#callListeners(watched);
  }

  close(): void {
    this.down();
    this.#watched.clear();
  }

  #seed({ target, view }: WatchEntry): boolean {
    const cached = this.#cache?.find(target);
    return cached !== undefined && view.seed(cached);
  }

  #open(watched: WatchEntry): void {
    const connection = this.#connection;
    if (connection === undefined || isTaskdError(watched.refusal, ErrorCode.INVALID)) return;
    const { target, view } = watched;
    const turn = ++watched.streamNumber;
    const stream = connection.open(watchInstances, { ...target, known: view.known }, creditPushes, {
      push: (event) => {
        if (watched.streamNumber === turn) this.#apply(watched, connection, event);
      },
      end: (error) => {
        if (watched.streamNumber === turn) this.#ended(watched, connection, error);
      },
    });
    if (watched.streamNumber === turn) watched.stream = stream;
  }

  #apply(watched: WatchEntry, connection: OwnConnection, event: taskd.WatchEvent): void {
    watched.stream?.credit(1);
    watched.refusal = undefined;
    const session = this.#session();
    session.heard(connection);
    if (watched.view.apply(event)) {
      this.#cache?.put(watched.target, watched.view.list!);
      this.#callListeners(watched);
    }
    // A *frozen* name server can't reach most of its peers, so try to move to another name server. Do this last,
    // because moving ends the session.
    if (event.state?.frozen === true) session.leaveIfPossible(connection);
  }

  #close(watched: WatchEntry): void {
    watched.streamNumber++;
    watched.stream?.cancel();
    watched.stream = undefined;
    watched.view.dropIncoming();
  }

  #ended(watched: WatchEntry, connection: OwnConnection, error: Error | undefined): void {
    watched.streamNumber++;
    watched.stream = undefined;
    watched.view.dropIncoming();
    const { service } = watched.target;
    if (isTaskdError(error, ErrorCode.INVALID)) {
      this.#refuseAll(watched, error);
      return;
    }
    if (isTaskdError(error, ErrorCode.NOT_READY)) {
      this.#session().leave(connection, error);
      return;
    }
    if (isTaskdError(error, ErrorCode.QUOTA)) {
      if (this.#makeRoom()) {
        if (this.#isWanted(watched)) this.#open(watched);
        return;
      }
      if (watched.refusal === undefined) this.#refuseAll(watched, error);
    }
    // Reopen the watch after a delay, but only if the connection is still the same. On a new connection, `up` reopens
    // all watches.
    const { clock, random, logger } = this.#runtime;
    logger.debug({ service, reason: error?.message }, 'a watch ended');
    clock.timer(againMs * (1 + random.unit()), () => {
      if (this.#isWanted(watched) && watched.stream === undefined && this.#connection === connection)
        this.#open(watched);
    });
  }

  #isWanted(watched: WatchEntry): boolean {
    return this.#watched.get(targetKey(watched.target)) === watched;
  }

  /** Each listener gets its own array, because it may sort or change it. */
  #callListeners({ target, view, listeners }: WatchEntry): void {
    for (const entry of [...listeners]) {
      if (listeners.has(entry)) this.#call(target, () => entry.listener(view.list!.slice()));
    }
  }

  #refuseAll(watched: WatchEntry, error: TaskdError): void {
    const { target, listeners } = watched;
    watched.refusal = error;
    this.#runtime.logger.error({ service: target.service, reason: loggedText(error) }, 'a watch was refused');
    for (const entry of [...listeners]) this.#refuse(entry, target, error);
  }

  #refuse({ onRefused }: ListenerEntry, target: WatchTarget, error: TaskdError): void {
    this.#call(target, () => onRefused(error));
  }

  /** Calls a listener and logs any error it throws, so that the other listeners are still called. */
  #call({ service }: WatchTarget, listener: () => void): void {
    callListener(listener, (error) => {
      this.#runtime.logger.error({ service, error: describeThrown(error, 2_000) }, 'a listener failed');
    });
  }
}
