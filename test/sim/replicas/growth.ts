import { ErrorCode, isTaskdError } from '../../../src/base/errors.js';
import type { Random } from '../../../src/runtime/random.js';
import type { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import { addressesOf, type SimBroker } from './brokers.js';

const [shortList, longList] = [addressesOf(3), addressesOf(5)];

/**
 * An operator who grows the cluster from three brokers to five, and is careless: the steps come in any order and don't
 * wait for a healthy cluster. Now and then, a broker gets the short list again.
 */
export class Growth {
  /** Called for some of the brokers that get the short list again. */
  onShortened: (broker: SimBroker) => void = () => {};
  readonly #world: SimWorld;
  readonly #random: Random;
  readonly #first: readonly SimBroker[];
  readonly #steps: (() => void)[];
  #isOn = false;

  /** Each of `added` is appended to `brokers` when it is due. `Faults` starts every broker that is down. */
  constructor(world: SimWorld, brokers: SimBroker[], added: readonly SimBroker[]) {
    this.#world = world;
    this.#random = world.random.fork();
    this.#first = [...brokers];
    this.#steps = [
      ...brokers.map((broker) => () => this.#restart(broker, longList)),
      ...added.map((broker) => () => void brokers.push(broker)),
    ];
  }

  start(): void {
    this.#isOn = true;
    this.#next(200 * 2 ** (this.#random.unit() * 3));
  }

  /** Takes all steps that are left. */
  finish(): void {
    this.#isOn = false;
    for (const step of this.#steps.splice(0)) step();
    for (const broker of this.#first) if (broker.list!.length < longList.length) this.#restart(broker, longList);
  }

  /**
   * If the broker was rightly refused because of its list, gives it the long one and returns true. A member with the
   * long list must never be refused.
   */
  correctList(broker: SimBroker): boolean {
    const { error } = broker;
    const reason = broker.brokersFile?.stamp ? /makes this broker \d of 3/ : /lists of brokers differ|of 3: name all/;
    if (!isTaskdError(error, ErrorCode.CONFLICT) || !reason.test(error.message)) return false;
    broker.list = longList;
    return true;
  }

  #next(pauseMsMax: number): void {
    const random = this.#random;
    this.#world.after(random.unit() * pauseMsMax, () => {
      if (!this.#isOn) return;
      const broker = this.#first[random.below(this.#first.length)]!;
      if (random.below(this.#steps.length > 0 ? 8 : 2) === 0) {
        this.#restart(broker, shortList);
        if (random.below(2) === 0) this.onShortened(broker);
        this.#steps.push(() => this.#restart(broker, longList));
      } else this.#steps.splice(random.below(this.#steps.length || 1), 1)[0]?.();
      this.#next(this.#steps.length > 0 ? pauseMsMax : 2_000);
    });
  }

  #restart(broker: SimBroker, list: typeof longList): void {
    this.#world.log.add('fault', broker.process.name, { brokers: list.length }, 'the list is changed');
    broker.list = list;
    if (broker.isOpen && this.#random.below(2) === 0) broker.process.stop();
    else broker.process.kill();
  }
}
