/**
 * Registers this server's roles with the name servers.
 *
 *   CHECKING ──no rival answers──▶ REGISTERED ──another process takes the node id──▶ DISPLACED
 *                                       ▲────────────────that one has stopped────────────┘
 *
 * A rival is a server with the same node id, or a second broker (see `rivals.ts`).
 *
 * If no name server answers, a role can start from the cached list of servers and register later.
 */
import { ErrorCode, isTaskdError } from '../base/errors.js';
import type { NewInstance } from '../discovery/instance.js';
import type { Registry } from '../discovery/registry.js';
import type { Runtime } from '../runtime/runtime.js';
import type { Rivals } from './rivals.js';

export class Membership {
  readonly #runtime: Runtime;
  readonly #registry: Registry;
  readonly #rivals: Pick<Rivals, 'refuse' | 'assertNoOlderRival' | 'watch' | 'gone'>;
  readonly #displaced = new Set<string>();
  /** True if a list of other servers came from the discovery cache. */
  #usedCache = false;
  #isStopped = false;

  constructor(
    runtime: Runtime,
    registry: Registry,
    rivals: Pick<Rivals, 'refuse' | 'assertNoOlderRival' | 'watch' | 'gone'>,
  ) {
    this.#runtime = runtime;
    this.#registry = registry;
    this.#rivals = rivals;
  }

  /** True while another process with the same node id is registered instead of this one. */
  isDisplaced(service: string): boolean {
    return this.#displaced.has(service);
  }

  /** Rejects with CONFLICT if this server conflicts with a running server. See `Rivals`. */
  async check(service: string): Promise<void> {
    // Watch the service only to keep its list of servers in the discovery cache up to date.
    this.#registry.watch(service, () => {});
    await this.#rivals.refuse(this.#registry, service);
    if (!this.#registry.isConnected) this.#usedCache = true;
  }

  /**
   * Registers a broker or a scheduler. Call `check` first. If no name server answers, resolves immediately and
   * registers the instance later. Until then, clients can use this server if they already know its address.
   */
  async enter(instance: NewInstance): Promise<void> {
    const { service } = instance;
    const isOffline = !this.#registry.isConnected;
    const registered = this.#registerUnlessRival(instance);
    if (isOffline) {
      const text = 'no name server answers: using the last known servers, and registering as soon as one answers';
      this.#runtime.logger.warn({ service }, text);
    } else await registered;
    registered
      .then(() => this.#rivals.watch(this.#registry, service))
      .catch((error: Error) => {
        if (this.#isStopped) return;
        this.#runtime.logger.error({ reason: error.message }, 'this server must stop');
        this.#runtime.process.exit(1);
      });
  }

  /** Keeps the instance registered. Resolves when a name server has registered it. */
  register(instance: NewInstance): Promise<void> {
    const { registered } = this.#registry.register(instance, (error) => {
      // `#registerAgain` rejects only if this server is stopping, so ignore the rejection.
      if (isTaskdError(error, ErrorCode.DUPLICATE_ID)) this.#registerAgain(instance).catch(() => {});
    });
    return registered;
  }

  /** Call this before the registry is closed. */
  stop(): void {
    this.#isStopped = true;
  }

  async #registerUnlessRival(instance: NewInstance): Promise<void> {
    const { service } = instance;
    if (this.#usedCache) await this.#rivals.assertNoOlderRival(this.#registry, service);
    await this.register(instance);
    await this.#rivals.assertNoOlderRival(this.#registry, service);
  }

  async #registerAgain(instance: NewInstance): Promise<void> {
    const { service, instanceId } = instance;
    const { logger } = this.#runtime;
    this.#displaced.add(service);
    logger.error(
      { service, nodeId: instanceId },
      'clients cannot find this server because another has the same node id: stop that one, or change its --node-id',
    );
    await this.#rivals.gone(this.#registry, service);
    await this.register(instance);
    this.#displaced.delete(service);
    logger.info({ service }, 'the conflicting server is gone: this server is registered again');
  }
}
