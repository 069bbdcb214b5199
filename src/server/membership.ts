/**
 * Registers this server's roles with the name servers.
 *
 *   CHECKING ──no rival answers──▶ REGISTERED ──another process takes the node id──▶ DISPLACED
 *                                       ▲────────────────that one has stopped────────────┘
 *
 * A rival is a server with the same node id, or a second broker (see `rivals.ts`).
 *
 * A broker or an artifact server checks its pin before it registers again, because another one may have replaced it.
 *
 * If no name server answers, a role checks the cached list of servers for rivals. If it finds no rival, the role starts
 * anyway, and registers as soon as a name server answers.
 */

import { ErrorCode, isTaskdError, type TaskdError } from '../base/errors.js';
import { loggedText } from '../base/logged-error.js';
import type { Instance, NewInstance } from '../discovery/instance.js';
import type { Registry } from '../discovery/registry.js';
import type { Runtime } from '../runtime/runtime.js';
import type { Rivals } from './rivals.js';

type RivalChecks = Omit<Rivals, 'refuseNameServers' | 'refuseOtherKafka' | 'isRunning'>;

export class Membership {
  readonly #runtime: Runtime;
  readonly #registry: Registry;
  readonly #rivals: RivalChecks;
  readonly #displaced = new Set<string>();
  /** By service: what `amend` has added, and how to send it. */
  readonly #amendments = new Map<string, Record<string, string>>();
  readonly #updates = new Map<string, () => Promise<void>>();
  /** True if `check` ran while no name server was connected, and so relied on the cached list of servers. */
  #usedCache = false;
  #isStopped = false;

  constructor(runtime: Runtime, registry: Registry, rivals: RivalChecks) {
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
    // The callback is empty: the watch only keeps the registry client's list of servers and its cache up to date.
    this.#registry.watch(service, () => {});
    await this.#rivals.refuse(this.#registry, service);
    if (!this.#registry.isConnected) this.#usedCache = true;
  }

  /** The registered instances of a service. Empty if no name server answers. */
  async listed(service: string): Promise<readonly Instance[]> {
    return this.#registry.isConnected ? this.#registry.list(service).catch(() => []) : [];
  }

  /**
   * Registers a role that can have rivals. Call `check` first. If no name server answers, resolves immediately and
   * registers the instance later. Until then, this server can be used only by clients that already know its address.
   */
  async enter(instance: NewInstance): Promise<void> {
    const registered = this.#registerUnlessRival(instance);
    await this.#unlessOffline(instance, registered);
    registered
      .then(() => this.#rivals.watch(this.#registry, instance.service))
      .catch((error: Error) => this.#halt(error));
  }

  /** Like `enter`, for a role whose pin decides about rivals. `isPinned` is asked before each later registration. */
  async enterPinned(instance: NewInstance, isPinned: () => Promise<boolean>): Promise<void> {
    const register = async (): Promise<void> => {
      if (this.#usedCache) await this.#rivals.connected(this.#registry, instance.service);
      if (!this.#usedCache || (await isPinned())) await this.register(instance, isPinned);
    };
    const registered = register();
    await this.#unlessOffline(instance, registered);
    registered.catch((error: Error) => this.#halt(error));
  }

  /**
   * Registers the instance without checking for rivals first. If another process takes the node id, registers again
   * after that process has gone. Resolves when a name server has accepted the first registration.
   */
  register(instance: NewInstance, mayReturn?: () => Promise<boolean>): Promise<void> {
    const refused = (error: TaskdError): void => {
      // `#registerAgain` rejects only if this server is stopping, so ignore the rejection.
      if (isTaskdError(error, ErrorCode.DUPLICATE_ID)) this.#registerAgain(instance, mayReturn).catch(() => {});
    };
    const metadata = (): Record<string, string> => ({
      ...instance.metadata,
      ...this.#amendments.get(instance.service),
    });
    const amended = { ...instance, metadata: metadata() };
    const registration =
      mayReturn === undefined
        ? this.#registry.register(amended, refused)
        : this.#registry.registerChecked(amended, refused, mayReturn);
    this.#updates.set(instance.service, async () => registration.update({ metadata: metadata() }));
    return registration.registered;
  }

  /** Adds metadata to the role's current and later registrations. */
  amend(service: string, metadata: Record<string, string>): void {
    this.#amendments.set(service, { ...this.#amendments.get(service), ...metadata });
    const update = this.#updates.get(service);
    // A rejection means that this server is displaced or stopping.
    update?.().catch(() => {});
  }

  /** Call this before the registry is closed. */
  stop(): void {
    this.#isStopped = true;
  }

  async #unlessOffline({ service }: NewInstance, registered: Promise<void>): Promise<void> {
    if (this.#registry.isConnected) return registered;
    const text = 'no name server answers: using the last known servers, and registering as soon as one answers';
    this.#runtime.logger.warn({ service }, text);
  }

  #halt(error: Error): void {
    if (this.#isStopped) return;
    this.stop();
    const { clock, logger, process } = this.#runtime;
    logger.error({ reason: loggedText(error) }, 'this server must stop');
    clock.defer(() => process.halt('failed'));
  }

  async #registerUnlessRival(instance: NewInstance): Promise<void> {
    const { service } = instance;
    if (this.#usedCache) await this.#rivals.assertNoOlderRival(this.#registry, service);
    await this.register(instance);
    await this.#rivals.assertNoOlderRival(this.#registry, service);
  }

  async #registerAgain(instance: NewInstance, mayReturn: (() => Promise<boolean>) | undefined): Promise<void> {
    const { service, instanceId } = instance;
    const { logger } = this.#runtime;
    this.#displaced.add(service);
    logger.error(
      { service, nodeId: instanceId },
      'clients cannot find this server because another server has the same node id: stop the other server, or give it a different --node-id',
    );
    await this.#rivals.gone(this.#registry, service);
    await this.register(instance, mayReturn);
    this.#displaced.delete(service);
    logger.info({ service }, 'the conflicting server is gone: this server is registered again');
  }
}
