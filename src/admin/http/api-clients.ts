import type { Clock, Timer } from '../../runtime/clock.js';
import type { ControlClient } from '../operations/control-client.js';
import type { NameServers } from '../operations/name-servers.js';

/** A client that has been idle for this long is closed. */
const idleMs = 5 * 60_000;
const clientsMax = 100;
const sweepMs = 2_000;

/** Access to the cluster with the rights of one token. */
export interface ApiClient {
  readonly client: ControlClient;
  readonly names: NameServers;
}

interface Entry extends ApiClient {
  usedMs: number;
  calls: number;
}

/**
 * A cache of cluster clients for the HTTP API, one per token. Each HTTP request uses the client for the caller's token.
 * So the cluster checks the caller's rights as it would for any other client.
 */
export class ApiClients {
  readonly #create: (token: string | undefined) => ApiClient;
  readonly #isRefused: (token: string) => Promise<boolean>;
  readonly #clock: Clock;
  readonly #entries = new Map<string | undefined, Entry>();
  #sweep: Timer | undefined;

  /** `isRefused` tells whether a token has expired or was revoked. It must not reject. */
  constructor(
    create: (token: string | undefined) => ApiClient,
    isRefused: (token: string) => Promise<boolean>,
    clock: Clock,
  ) {
    this.#create = create;
    this.#isRefused = isRefused;
    this.#clock = clock;
  }

  async use<T>(token: string | undefined, work: (client: ApiClient) => Promise<T>): Promise<T> {
    let entry = this.#entries.get(token);
    if (entry === undefined) {
      this.#closeUnused();
      entry = { ...this.#create(token), usedMs: 0, calls: 0 };
      this.#entries.set(token, entry);
      this.#sweepLater();
    }
    entry.calls++;
    try {
      return await work(entry);
    } finally {
      entry.calls--;
      entry.usedMs = this.#clock.monotonicMs();
    }
  }

  async close(): Promise<void> {
    const entries = [...this.#entries.values()];
    this.#entries.clear();
    this.#sweep?.cancel();
    await Promise.all(entries.flatMap(({ client, names }) => [client.close(), names.close()]));
  }

  /**
   * Schedules the next sweep, which closes idle clients, and clients whose token is expired or revoked. A client with
   * an invalid token would otherwise reconnect forever, and the servers would log each refusal. It also drops
   * the arguments that the clients keep of their submissions, because these may be erased through any other client.
   */
  #sweepLater(): void {
    if (this.#sweep !== undefined || this.#entries.size === 0) return;
    this.#sweep = this.#clock.timer(sweepMs, async () => {
      this.#closeUnused();
      for (const { client } of this.#entries.values()) client.runs.forgetArguments();
      for (const [token, entry] of [...this.#entries]) {
        if (token !== undefined && (await this.#isRefused(token)) && entry.calls === 0) this.#remove(token);
      }
      this.#sweep = undefined;
      this.#sweepLater();
    });
  }

  /** Closes clients that have been idle for `idleMs`. If the cache is full, also evicts the least recently used. */
  #closeUnused(): void {
    const unused = [...this.#entries].filter(([, { calls }]) => calls === 0);
    unused.sort(([, a], [, b]) => a.usedMs - b.usedMs);
    for (const [token, { usedMs }] of unused) {
      if (this.#clock.monotonicMs() - usedMs < idleMs && this.#entries.size < clientsMax) return;
      this.#remove(token);
    }
  }

  #remove(token: string | undefined): void {
    const entry = this.#entries.get(token);
    this.#entries.delete(token);
    void entry?.client.close();
    void entry?.names.close();
  }
}
