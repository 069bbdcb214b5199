import { ErrorCode, isTaskdError } from '../base/errors.js';
import { isUnverifiedServer } from '../base/unverified.js';
import type { Clock } from '../runtime/clock.js';
import { type Address, formatAddress } from '../runtime/net.js';
import type { Random } from '../runtime/random.js';
import { Balancer } from './balancer.js';
import type { Instance } from './instance.js';
import { candidatesOf } from './instance-candidate.js';
import { RoundRobinPicker } from './pickers/round-robin-picker.js';

/**
 * Orders the instances of a taskd service for requests that any instance can answer. The first instance is chosen by
 * weighted round robin, so that a client spreads its requests. Instances that are suspect, or that the balancer has
 * ejected after failures, come last.
 */
export class AskOrder {
  readonly #balancer: Balancer;
  /** Instance ids by address, from the latest list. */
  readonly #ids = new Map<string, string>();
  #lastList: readonly Instance[] | undefined;

  constructor(random: Random, clock: Clock) {
    // Use round robin, because it doesn't need to know how many calls are in flight. That number would be wrong here.
    // Counting calls needs exactly one `report` for each pick. But `order` counts as a pick of the first instance only,
    // and the caller may contact and report several instances.
    this.#balancer = new Balancer(new RoundRobinPicker(random), clock);
  }

  /** Addresses in the order in which to ask them. Draining and disabled instances are left out. */
  order(instances: readonly Instance[]): Address[] {
    if (instances !== this.#lastList) {
      this.#lastList = instances;
      this.#ids.clear();
      for (const { instanceId, addresses } of instances) {
        if (addresses[0] !== undefined) this.#ids.set(formatAddress(addresses[0]), instanceId);
      }
    }
    const order = this.#balancer.order(undefined, candidatesOf(instances));
    return order.flatMap(({ instance }) => instance.addresses.slice(0, 1));
  }

  /**
   * Reports that the instance at this address answered, or failed with `error`. Only connection failures, timeouts and
   * unverifiable certificates count against the instance; error responses don't.
   */
  report(address: Address, error?: unknown): void {
    const id = this.#ids.get(formatAddress(address));
    if (id === undefined) return;
    const isSilent = isTaskdError(error, ErrorCode.NOT_SENT, ErrorCode.CONNECTION_LOST, ErrorCode.DEADLINE);
    const isOk = !isSilent && !isUnverifiedServer(error);
    this.#balancer.done(id, { latencyMs: 0, isOk });
  }
}
