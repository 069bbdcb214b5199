import { LoggedReasons } from '../../base/logged-reasons.js';
import type { Logger } from '../../base/logger.js';
import { brokerService } from '../../discovery/instance.js';
import { type Address, formatAddress } from '../../runtime/net.js';
import type { Pins } from './pins.js';
import { strangerRefusal } from './refusals.js';

/**
 * Keeps a scheduler from following a broker with the data of another cluster. Such a broker can serve if the name
 * servers have lost their pins together with it.
 */
export class Following {
  readonly #logger: Logger;
  readonly #pins: Pins;
  readonly #logged = new LoggedReasons();

  constructor(logger: Logger, pins: Pins) {
    this.#logger = logger;
    this.#pins = pins;
  }

  /** `greetedId` is the cluster id that the broker gave when it was connected. It may have had none yet. */
  async allows(broker: Address, greetedId: string | undefined): Promise<boolean> {
    const pins = this.#pins;
    if (greetedId === undefined || pins.store.pinOf(brokerService)?.clusterId !== greetedId) await pins.exchange();
    const pin = pins.store.pinOf(brokerService);
    const clusterId = pin === undefined || greetedId ? greetedId : (await pins.serverAt(broker))?.clusterId;
    if (pin === undefined || pin.clusterId === clusterId) {
      this.#logged.clear();
      return true;
    }
    if (!clusterId) return false;
    const refusal = strangerRefusal(pin, formatAddress(broker), clusterId);
    if (this.#logged.add(refusal.reason)) {
      this.#logger.error({ reason: refusal.reason }, 'this scheduler does not follow the broker, so no runs start');
    }
    await pins.exchange(undefined, refusal);
    return false;
  }
}
