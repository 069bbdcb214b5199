import type { Balancer } from './balancer.js';
import type { Instance } from './instance.js';
import { candidatesOf } from './instance-candidate.js';
import type { PickOutcome } from './picker.js';
import type { Registry, Watch, WatchScope } from './registry.js';

/**
 * A service that this program calls: its instances as the registry reports them, and a balancer that chooses among
 * them. While no name server answers, the balancer chooses from the last known instances.
 *
 *     const instance = service.pick(orderId);          // the instance to call
 *     ...
 *     service.done(instance, { latencyMs, isOk });      // the result of the call
 */
export class Service {
  /**
   * Resolves when the first list of instances has arrived, even an empty one. Never resolves if the service is closed
   * before that. Rejects with INVALID for an invalid name or selector, and with QUOTA if this program has too many
   * watches. After QUOTA, the watch is retried, and the service becomes usable once a retry succeeds.
   */
  readonly known: Promise<void>;
  readonly #balancer: Balancer;
  readonly #watch: Watch;
  #instances: readonly Instance[] = [];
  /** A copy for users' code, which may sort or change it. */
  #shared: readonly Instance[] | undefined;

  /**
   * Watches the service until it is closed.
   * @internal
   */
  constructor(registry: Registry, balancer: Balancer, name: string, scope?: WatchScope) {
    this.#balancer = balancer;
    let watch: Watch | undefined;
    this.known = new Promise<void>((resolve, reject) => {
      const take = (instances: readonly Instance[]): void => {
        this.#instances = instances;
        this.#shared = undefined;
        resolve();
      };
      watch = registry.watch(name, take, scope, reject);
    });
    this.known.catch(() => {});
    this.#watch = watch!;
  }

  /** All registered instances, whatever their health. */
  get instances(): readonly Instance[] {
    return (this.#shared ??= this.#instances.slice());
  }

  /**
   * Chooses an instance to call. Returns undefined if there is no instance, or none is allowed to get calls now. Report
   * the result of the call with `done`.
   */
  pick(key?: string): Instance | undefined {
    return this.#balancer.pick(textOf(key), candidatesOf(this.#instances))?.instance;
  }

  /**
   * Returns the instances to send one call to. The picker `broadcast` chooses every instance that is allowed to get
   * calls. Other pickers choose only the instance that `pick` would return.
   */
  pickAll(key?: string): readonly Instance[] {
    return this.#balancer.pickAll(textOf(key), candidatesOf(this.#instances)).map(({ instance }) => instance);
  }

  /** Reports the result of a call to a picked instance. Call this once for each pick, even if the call failed. */
  done(instance: Instance, outcome: PickOutcome): void {
    this.#balancer.done(instance.instanceId, outcome, instance.incarnation);
  }

  /** Stops watching. The last known instances can still be picked. */
  close(): void {
    this.#watch.close();
  }
}

/** A program in plain JavaScript may give a number as the key. Without this, all numbers would have the same hash. */
const textOf = (key: string | undefined): string | undefined => (typeof key === 'number' ? String(key) : key);
