import { ErrorCode, Retry, TaskdError } from '../base/errors.js';
import { brokerService, schedulerService } from '../discovery/instance.js';
import type { Registry } from '../discovery/registry.js';
import type { Runtime } from '../runtime/runtime.js';

/** Roles that are started together register within this time. */
const startMs = 5_000;
/** A role that was registered gets this long for a restart or a failover. */
const returnMs = 20_000;
/** A call that waits looks the role up more often than this. After a longer gap, a new wait begins. */
const gapMs = 6_000;

const roles: Readonly<Record<string, string>> = { [brokerService]: 'broker', [schedulerService]: 'scheduler' };

interface Wait {
  sinceMs: number;
  lastMs: number;
  isLogged: boolean;
}

/** Tells the user that calls wait for a role which no server has: once in the log, and in the calls' errors. */
export class MissingRoles {
  readonly #runtime: Runtime;
  readonly #registry: () => Registry;
  /** The services that have ever had an instance. */
  readonly #seen = new Set<string>();
  readonly #waits = new Map<string, Wait>();

  constructor(runtime: Runtime, registry: () => Registry) {
    this.#runtime = runtime;
    this.#registry = registry;
  }

  /**
   * Call this with the number of instances that each lookup has found. Throws NOT_READY if the role has never had one.
   * Otherwise the caller can still try the addresses that it knows.
   */
  check(service: string, count: number): void {
    const error = this.#note(service, count);
    if (error !== undefined && !this.#seen.has(service)) throw error;
  }

  /** Call this when a scheduler can't answer. Returns an error if it is known that no broker is registered. */
  broker(): TaskdError | undefined {
    const count = this.#brokerCount();
    return count === undefined ? undefined : this.#note(brokerService, count);
  }

  /** Undefined until the list has arrived. The first call asks for it. */
  #brokerCount(): number | undefined {
    const registry = this.#registry();
    const count = registry.instances(brokerService)?.length;
    if (count === undefined && registry.isConnected) registry.known(brokerService).catch(() => {});
    return count;
  }

  #note(service: string, count: number): TaskdError | undefined {
    if (roles[service] === undefined) return undefined;
    if (count > 0) {
      this.#seen.add(service);
      this.#waits.delete(service);
      return undefined;
    }
    const registry = this.#registry();
    const isStarting = registry.serverRoles.includes(roles[service]);
    const text = isStarting ? `the ${roles[service]} is still starting: see its log` : this.#describe(service);
    if (isStarting || !registry.isConnected) this.#waits.delete(service);
    else this.#logIfDue(service, text);
    return new TaskdError(ErrorCode.NOT_READY, text, { retry: Retry.AFTER, retryAfterMs: 500 });
  }

  #describe(service: string): string {
    // A scheduler can't register without a broker, so the broker may be the one that is missing.
    if (service === schedulerService && this.#brokerCount() === 0) {
      return (
        'no broker and no scheduler is registered: start a broker with "taskd --role=broker" (not on Kafka), ' +
        'and a scheduler with "taskd --role=scheduler" unless one is already waiting for the broker'
      );
    }
    return `no ${roles[service]} is registered: start one with "taskd --role=${roles[service]}", or see its log`;
  }

  #logIfDue(service: string, text: string): void {
    const nowMs = this.#runtime.clock.monotonicMs();
    const wait = this.#waits.get(service) ?? { sinceMs: nowMs, lastMs: nowMs, isLogged: false };
    this.#waits.set(service, wait);
    if (nowMs - wait.lastMs > gapMs) wait.sinceMs = nowMs;
    wait.lastMs = nowMs;
    if (wait.isLogged || nowMs - wait.sinceMs < (this.#seen.has(service) ? returnMs : startMs)) return;
    wait.isLogged = true;
    this.#runtime.logger.warn({}, `waiting, because ${text}`);
  }
}
