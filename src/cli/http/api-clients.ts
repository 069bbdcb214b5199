import type { ControlClient } from '../control-client.js';
import type { NameServers } from '../name-servers.js';

/** A client that has been idle for this long is closed the next time that a client is created. */
const idleMs = 5 * 60_000;
const clientsMax = 100;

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
  readonly #nowMs: () => number;
  readonly #entries = new Map<string | undefined, Entry>();

  constructor(create: (token: string | undefined) => ApiClient, nowMs: () => number) {
    this.#create = create;
    this.#nowMs = nowMs;
  }

  async use<T>(token: string | undefined, work: (client: ApiClient) => Promise<T>): Promise<T> {
    let entry = this.#entries.get(token);
    if (entry === undefined) {
      this.#closeUnused();
      entry = { ...this.#create(token), usedMs: 0, calls: 0 };
      this.#entries.set(token, entry);
    }
    entry.calls++;
    try {
      return await work(entry);
    } finally {
      entry.calls--;
      entry.usedMs = this.#nowMs();
    }
  }

  async close(): Promise<void> {
    const entries = [...this.#entries.values()];
    this.#entries.clear();
    await Promise.all(entries.flatMap(({ client, names }) => [client.close(), names.close()]));
  }

  /** Closes clients that have been idle for `idleMs`. If the cache is full, also evicts the least recently used. */
  #closeUnused(): void {
    const unused = [...this.#entries].filter(([, { calls }]) => calls === 0);
    unused.sort(([, a], [, b]) => a.usedMs - b.usedMs);
    for (const [token, { client, names, usedMs }] of unused) {
      if (this.#nowMs() - usedMs < idleMs && this.#entries.size < clientsMax) return;
      this.#entries.delete(token);
      void client.close();
      void names.close();
    }
  }
}
