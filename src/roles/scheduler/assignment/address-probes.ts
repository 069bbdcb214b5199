import { aligned, type Timer } from '../../../runtime/clock.js';
import { type Address, formatAddress } from '../../../runtime/net.js';
import type { Runtime } from '../../../runtime/runtime.js';

const probeMs = 2_000;
/** An address counts as unreachable after this many failed probes in a row. */
const failuresMax = 3;

export interface ProbeOptions {
  /** Resolves with true if a server answers at this address. */
  answers(address: Address): Promise<boolean>;
  /** This scheduler's advertised address. Undefined if the scheduler doesn't need to probe itself. */
  readonly own: Address | undefined;
}

/**
 * Finds out whether workers can reach a scheduler, by connecting as a worker would. The schedulers' group knows only
 * whether a scheduler can reach the broker.
 */
export class AddressProbes {
  readonly #runtime: Runtime;
  readonly #options: ProbeOptions;
  readonly #ownChanged: () => void;
  /** The shard owners to probe in the next round, keyed by formatted address. */
  readonly #wanted = new Map<string, Address>();
  #ownerFailures = new Map<string, number>();
  /** Consecutive failed probes of this scheduler's own address. Undefined until a probe has succeeded. */
  #ownFailures: number | undefined;
  #timer: Timer | undefined;
  #isStopped = false;

  /** `ownChanged` is called when `isOwnSilent` has changed. */
  constructor(runtime: Runtime, options: ProbeOptions, ownChanged: () => void) {
    this.#runtime = runtime;
    this.#options = options;
    this.#ownChanged = ownChanged;
  }

  /**
   * True if this scheduler's own address has stopped answering. An address that has never answered doesn't count:
   * behind NAT, a scheduler might be unable to reach its own address, although other machines can.
   */
  get isOwnSilent(): boolean {
    return (this.#ownFailures ?? 0) >= failuresMax;
  }

  /** True if the owner of a shard doesn't answer. An owner is probed only while this is being asked. */
  isSilent(owner: Address): boolean {
    const name = formatAddress(owner);
    this.#wanted.set(name, owner);
    return (this.#ownerFailures.get(name) ?? 0) >= failuresMax;
  }

  start(): void {
    void Promise.all([this.#probeOwners(), this.#probeOwn()]).then(() => {
      const { clock } = this.#runtime;
      if (!this.#isStopped) this.#timer = clock.timer(aligned(clock, probeMs), () => this.start());
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  async #probeOwners(): Promise<void> {
    const probes = Array.from(this.#wanted, async ([name, address]): Promise<[string, number]> => {
      const failures = (await this.#options.answers(address)) ? 0 : (this.#ownerFailures.get(name) ?? 0) + 1;
      if (failures === failuresMax) {
        const text = "a scheduler does not answer, and the broker does not reassign its shards: see the broker's log";
        this.#runtime.logger.warn({ address: name }, text);
      }
      return [name, failures];
    });
    this.#wanted.clear();
    this.#ownerFailures = new Map(await Promise.all(probes));
  }

  async #probeOwn(): Promise<void> {
    const { own } = this.#options;
    if (own === undefined) return;
    const answers = await this.#options.answers(own);
    const wasSilent = this.isOwnSilent;
    if (answers) this.#ownFailures = 0;
    else if (this.#ownFailures !== undefined) this.#ownFailures++;
    if (this.#isStopped || this.isOwnSilent === wasSilent) return;
    const { logger } = this.#runtime;
    const address = formatAddress(own);
    if (answers) logger.info({ address }, 'the advertised address of this scheduler answers again');
    else {
      const text = 'the advertised address of this scheduler no longer answers, so its shards will be reassigned';
      logger.error({ address, remedy: 'check --advertise, and the proxy or port forwarding' }, text);
    }
    this.#ownChanged();
  }
}
