/**
 * Connects to the node that an address means. See `known-nodes.ts` for the terms *entry* and *name*.
 *
 * There are three ways to a node. Each begins when the one before has failed or had its head start:
 * 1. The entry at which the node has answered.
 * 2. Its name. This way is first once it has worked, and the entry then bridges failures of DNS.
 * 3. A search at all entries, unless the name has ever worked.
 *
 * No request is sent before the server's answer to the hello has shown that it is this node. Code that checks whether
 * an address works, or which server has it, must use the plain `dial`.
 */
import { ErrorCode, isTaskdError, Retry, TaskdError } from '../base/errors.js';
import { noRoute } from '../base/no-route.js';
import { isOutsideValidity, isTokenRefused, isUnverifiedServer } from '../base/unverified.js';
import { type ClientIdentity, type DialShare, dial, HelloTimeout, type RpcConnection } from '../net/rpc/connection.js';
import type { Dialer } from '../net/rpc/connections.js';
import { type Address, formatAddress, isLoopback, NetError, plainAddress } from '../runtime/net.js';
import type { Runtime } from '../runtime/runtime.js';
import { orAfter } from '../runtime/waiting.js';
import { brokersClusterId, KnownNodes, type NodeFacts } from './known-nodes.js';
import { Survey, surveyMs } from './survey.js';

/** A wrong address often doesn't refuse connections, but drops their packets. */
const headStartMsMax = 500;
/** Dials share a survey for this long, so that an outage doesn't flood the name servers. */
const surveyAgainMs = 1_000;
/** How long a connection waits for a name server to confirm its server. */
const confirmMs = 1_000;
/** How often a search connects to a load balancer, to get the right node. */
const balancerTries = 16;
/** Name servers notice within this time that a process has ended, or that one of their peers is silent. */
const noticedMs = 4_000;
/** They notice within this time that any other node is silent. */
const silenceNoticedMs = 10_000;

export interface DialerOptions {
  /** A server waits for every node without a limit, and its pins decide which cluster it belongs to. */
  readonly isServer?: boolean;
  /** What another dialer with the same entries knows. */
  readonly facts?: NodeFacts | undefined;
}

interface Attempt {
  readonly timeoutMs: number;
  readonly share?: DialShare | undefined;
  readonly signal: AbortSignal | undefined;
}

/** Resolves with undefined if it doesn't lead to the node. */
type Way = (attempt: Attempt) => Promise<RpcConnection | undefined>;

export class ClusterDialer implements Dialer {
  readonly known: KnownNodes;
  readonly #runtime: Runtime;
  readonly #self: ClientIdentity;
  readonly #entries: () => readonly Address[];
  readonly #isServer: boolean;
  /** By name: since when a running process has been unreachable, and when it last was. */
  readonly #missed = new Map<string, { readonly version: number; readonly firstMs: number; readonly lastMs: number }>();
  /** The connection attempts that no caller can abort. */
  readonly #background = new Set<AbortController>();
  /** The id that brokers at the entries have. Empty until one has answered. */
  #clusterId = '';
  #lastSurvey: Survey | undefined;
  #isClosed = false;

  constructor(runtime: Runtime, self: ClientIdentity, entries: () => readonly Address[], options: DialerOptions = {}) {
    this.#runtime = runtime;
    this.#self = self;
    this.#entries = entries;
    this.#isServer = options.isServer ?? false;
    this.known = new KnownNodes(options.facts);
  }

  /**
   * `address` is an entry only if it is the same object. An equal address from a server is a name, because a forwarded
   * port can have the number of another node.
   */
  async dial(address: Address, timeoutMs = 5_000, share?: DialShare, signal?: AbortSignal): Promise<RpcConnection> {
    if (this.#entries().includes(address)) return this.#enter(address, { timeoutMs, share, signal });
    const name = plainAddress(address);
    const beganMs = this.#runtime.clock.monotonicMs();
    const errors = new Map<Way, Error>();
    const byEntry: Way = (attempt) => this.#byEntry(name, attempt);
    const byName: Way = (attempt) => this.#byName(address, attempt);
    const knownEntry = this.known.entryOf(name);
    const bySearch: Way = (attempt) => this.#bySearch(name, knownEntry, attempt);
    const ways = this.known.facts.direct.has(name) ? [byName, byEntry] : [byEntry, byName, bySearch];
    const connection = await this.#first(ways, { timeoutMs, share, signal }, errors);
    if (connection !== undefined) {
      this.#missed.delete(name);
      return connection;
    }
    const refusal = [...errors.values()].find(isTokenRefused);
    if (refusal !== undefined) throw refusal;
    const error = ways.map((way) => errors.get(way)).find(Boolean) ?? notSent('closed by this side');
    throw (await this.#missingRoute(address, error, beganMs)) ?? this.#retriable(error);
  }

  close(): void {
    this.#isClosed = true;
    for (const each of this.#background) each.abort();
  }

  /** Resolves with the connection of the first way that succeeds, and aborts the others. Fills `errors`. */
  #first(ways: readonly Way[], attempt: Attempt, errors: Map<Way, Error>): Promise<RpcConnection | undefined> {
    const { clock } = this.#runtime;
    const endMs = clock.monotonicMs() + attempt.timeoutMs;
    const pending = new Set<AbortController>();
    let isOver = false;
    return new Promise((resolve) => {
      const end = (connection?: RpcConnection): void => {
        if (isOver) connection?.close();
        isOver = true;
        for (const each of pending) each.abort();
        resolve(connection);
      };
      const take = async (way: Way): Promise<void> => {
        const stop = new AbortController();
        pending.add(stop);
        const timeoutMs = Math.max(attempt.timeoutMs / 2, Math.round(endMs - clock.monotonicMs()));
        const failed = (error: Error): undefined => void errors.set(way, error);
        const connection = await way({ ...attempt, timeoutMs, signal: stop.signal }).catch(failed);
        pending.delete(stop);
        if (connection !== undefined || isTokenRefused(errors.get(way))) end(connection);
      };
      const takeAll = async (): Promise<void> => {
        const taken: Promise<void>[] = [];
        for (const way of ways) {
          if (isOver) return;
          taken.push(take(way));
          await orAfter(clock, Math.min(headStartMsMax, attempt.timeoutMs / 4), taken.at(-1)!, () => {});
        }
        await Promise.all(taken);
        end();
      };
      attempt.signal?.addEventListener('abort', () => end());
      void takeAll();
    });
  }

  async #byEntry(name: string, attempt: Attempt): Promise<RpcConnection | undefined> {
    const { known } = this;
    const isFound = (): boolean => known.entryOf(name) !== undefined;
    const isUnvisited = (entry: Address): boolean => known.countAt(entry) === 0;
    if (!isFound() && known.isOutside && !this.#entryAt(name) && this.#entries().some(isUnvisited)) {
      await this.#survey().until(isFound);
    }
    const entry = known.entryOf(name);
    return entry === undefined || plainAddress(entry) === name ? undefined : this.#enterFor(name, entry, attempt);
  }

  async #byName(address: Address, attempt: Attempt): Promise<RpcConnection> {
    const { known } = this;
    const name = plainAddress(address);
    const entry = this.#entryAt(name);
    const connection = await (entry === undefined ? this.#approach(address, attempt) : this.#enter(entry, attempt));
    const { server } = connection;
    const isProven = (): boolean => (entry === undefined ? known.isProven(name, server) : known.hasName(server, name));
    if (!isProven()) {
      const survey = this.#survey();
      const answered = survey.until(() => survey.hasList);
      await orAfter(this.#runtime.clock, confirmMs, answered, () => {});
      const isCertified = this.#self.credentials !== undefined;
      if (!isProven() && !known.isPlausible(address, server, survey.running.has(name), isCertified)) {
        connection.close();
        throw otherServer(address, `its node id is ${server.nodeId}`);
      }
      if (!connection.isOpen) throw notSent(`the connection to ${name} was closed`);
    }
    if (entry === undefined || isProven()) known.reachedAt(name, server);
    return connection;
  }

  async #bySearch(name: string, tried: Address | undefined, attempt: Attempt): Promise<RpcConnection | undefined> {
    const { known } = this;
    if (tried !== undefined && plainAddress(tried) === name) return undefined;
    const survey = this.#survey();
    await survey.until(() => known.entryOf(name) !== tried);
    const found = known.entryOf(name);
    const tries = found === undefined || found === tried ? [] : [found];
    if (known.isOutside && survey.running.has(name)) {
      const balancers = this.#entries().filter((entry) => known.countAt(entry) > 1);
      for (let i = 0; i < balancerTries; i++) tries.push(...balancers);
    }
    for (const entry of tries) {
      // Each try gets a signal of its own, because Node.js warns about a signal with many listeners.
      const connection = await this.#enterFor(name, entry, { ...attempt, signal: AbortSignal.any([attempt.signal!]) });
      if (connection !== undefined) return connection;
    }
    return undefined;
  }

  #entryAt(name: string): Address | undefined {
    return this.#entries().find((entry) => plainAddress(entry) === name);
  }

  async #enterFor(name: string, entry: Address, attempt: Attempt): Promise<RpcConnection | undefined> {
    if (attempt.signal?.aborted) return undefined;
    const connection = await this.#enter(entry, attempt);
    if (this.known.hasName(connection.server, name)) return connection;
    connection.close();
    return undefined;
  }

  async #enter(entry: Address, { timeoutMs, share, signal }: Attempt): Promise<RpcConnection> {
    const connection = await dial(this.#runtime, entry, this.#self, timeoutMs, share, signal);
    const id = brokersClusterId(connection.server) || this.#clusterId;
    if (!this.#isServer && this.#clusterId !== '' && id !== this.#clusterId) {
      if (!(await this.#hasReplaced(id, entry))) {
        connection.close();
        const text = `${formatAddress(entry)} leads to the cluster ${id}, but other given addresses to ${this.#clusterId}`;
        throw notSent(`${text}: correct this address, or its port forwarding`);
      }
      if (id !== this.#clusterId) for (const facts of [this.known.facts.met, this.known.facts.direct]) facts.clear();
    }
    this.#clusterId = id;
    this.known.metAt(entry, connection.server);
    return connection;
  }

  /** True if the cluster `id`, which has answered at `entry`, now has more of the entries than the known cluster. */
  async #hasReplaced(id: string, entry: Address): Promise<boolean> {
    const idAt = async (other: Address): Promise<string> => {
      const connection = await this.#inBackground((signal) =>
        dial(this.#runtime, other, this.#self, confirmMs, undefined, signal),
      );
      connection.close();
      return brokersClusterId(connection.server);
    };
    const others = this.#entries().filter((each) => plainAddress(each) !== plainAddress(entry));
    const ids = await Promise.all(others.map((other) => idAt(other).catch(() => '')));
    return ids.filter((each) => each === id).length >= ids.filter((each) => each === this.#clusterId).length;
  }

  /** Connects to a name, where any server may answer. With TLS, the token is sent only after the certificate's check. */
  async #approach(address: Address, { timeoutMs, share, signal }: Attempt): Promise<RpcConnection> {
    const { clientId, kind, credentials } = this.#self;
    const authority = credentials?.clusterAuthority;
    // A certificate for localhost fits the servers of all machines, so only the cluster's own authority counts there.
    const isPinned = authority !== undefined && isLoopback(address.host) && this.known.isOutside;
    const self = isPinned ? { clientId, kind, credentials: { ...credentials!, authority } } : this.#self;
    return dial(this.#runtime, address, self, timeoutMs, share, signal).catch((error: Error) => {
      const needsToken = credentials === undefined && isTokenRefused(error) && this.known.facts.met.size > 0;
      throw needsToken ? otherServer(address, 'it requires a token') : error;
    });
  }

  #survey(): Survey {
    const nowMs = this.#runtime.clock.monotonicMs();
    if (this.#lastSurvey === undefined || nowMs - this.#lastSurvey.beganMs >= surveyAgainMs) {
      const entries = new Map(this.#entries().map((entry) => [plainAddress(entry), entry]));
      const connections = Array.from(entries.values(), (entry) =>
        this.#inBackground((signal) => this.#enter(entry, { timeoutMs: surveyMs, signal })),
      );
      this.#lastSurvey = new Survey(nowMs, this.known, connections);
    }
    return this.#lastSurvey;
  }

  async #inBackground(open: (signal: AbortSignal) => Promise<RpcConnection>): Promise<RpcConnection> {
    if (this.#isClosed) throw notSent('closed by this side');
    const stop = new AbortController();
    this.#background.add(stop);
    return open(stop.signal).finally(() => this.#background.delete(stop));
  }

  /**
   * Returns the error for a node that runs, although no way has led to it since `beganMs`. Returns undefined if an outage
   * can explain `error`: of the node, of an entry, or of a network that has worked.
   */
  async #missingRoute(address: Address, error: Error, beganMs: number): Promise<TaskdError | undefined> {
    const name = plainAddress(address);
    const { isOutside, facts } = this.known;
    const isRefused =
      isTaskdError(error.cause, ErrorCode.WRONG_NODE) ||
      (error.cause instanceof NetError && error.cause.code === 'ECONNREFUSED');
    if (this.#isServer || facts.direct.has(name) || isOutsideValidity(error)) return undefined;
    // A paused server still accepts connections.
    if (error.cause instanceof HelloTimeout) return undefined;
    if (!isOutside && !(isRefused && isLoopback(address.host))) return undefined;
    const survey = this.#survey();
    await survey.until();
    const node = survey.running.get(name);
    const before = this.#missed.get(name);
    this.#missed.delete(name);
    const hasAnswered = survey.answered.some((server) => this.known.hasName(server, name));
    if (node === undefined || survey.hasGaps || hasAnswered) return undefined;
    const goesOn = before?.version === node.version && beganMs - before.lastMs < silenceNoticedMs;
    const firstMs = goesOn ? before.firstMs : beganMs;
    this.#missed.set(name, { version: node.version, firstMs, lastMs: survey.beganMs });
    const isLikely = node.isPeer || (isOutside && isRefused);
    const isCertain = survey.beganMs - firstMs >= (isLikely ? noticedMs : silenceNoticedMs);
    const text =
      `the server ${node.nodeId} is listed as running, but can't be reached through ${this.#entries().map(formatAddress).join(', ')} ` +
      `or at its own address (${error.message}): forward one port to each server and give the client all of these ` +
      'addresses, or start each server with an --advertise address that clients can reach';
    return isLikely || isCertain ? noRoute(text, isCertain) : notSent(text);
  }

  /** Once any server was verified, the TLS settings are right. A foreign certificate is then an outage of one address. */
  #retriable(error: Error): Error {
    const { met, direct } = this.known.facts;
    if (met.size + direct.size === 0 || !isUnverifiedServer(error)) return error;
    const { code, message, hint } = error as TaskdError;
    return new TaskdError(code, message, { hint, retry: Retry.OTHER, cause: error });
  }
}

function notSent(message: string, cause?: Error): TaskdError {
  return new TaskdError(ErrorCode.NOT_SENT, message, { retry: Retry.OTHER, cause });
}

function otherServer(address: Address, sign: string): TaskdError {
  const text = `another server than the registered one answers at ${formatAddress(address)}`;
  return notSent(`${text}; ${sign}`, new TaskdError(ErrorCode.WRONG_NODE, text));
}
