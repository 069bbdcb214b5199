import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { Consume } from './consume.js';
import { Faults } from './faults.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

const faultsMs = 15_000;
const settleMs = 120_000;
const downMsMax = 2_000;
/** Maximum time until a stopped member has exited, even if its packets are dropped meanwhile. */
const goingMsMax = 60_000;
const lookMs = 500;
/**
 * A silence, in which a member's packets are dropped, lasts up to this time. Some silences are shorter than the session
 * timeout, and some are longer than a connection's idle timeout.
 */
const silenceMsMax = 14_000;

/**
 * Kills or stops members and starts them again. In some worlds, the network also silently drops all packets of a member
 * for a while. There are no other faults, so the checks can be stricter.
 */
class Comings {
  readonly #world: SimWorld;
  readonly #consume: Consume;
  readonly #everyMs: number;
  readonly #hasSilences: boolean;
  #isOn = false;
  #isOver = false;
  #count = 0;
  #silences = 0;

  constructor(world: SimWorld, consume: Consume, hasSilences: boolean) {
    this.#world = world;
    this.#hasSilences = hasSilences;
    this.#consume = consume;
    this.#everyMs = 150 * 2 ** (world.random.unit() * 4);
  }

  start(): void {
    this.#isOn = true;
    this.#plan();
  }

  stop(): void {
    this.#isOn = false;
    this.#world.network.heal();
    this.#consume.cutOff.length = 0;
    this.#keepUp(goingMsMax / lookMs);
  }

  /** Restarts members that have exited. Checks several times, because some may still be stopping. */
  #keepUp(looks: number): void {
    if (looks === 0 || this.#isOver) return;
    for (const member of this.#consume.members) if (!member.isAlive) member.restart();
    this.#world.after(lookMs, () => this.#keepUp(looks - 1));
  }

  /** From now on, ended members are not started again. */
  end(): void {
    this.#isOver = true;
  }

  summary(): string {
    return `${this.#count} comings and goings, ${this.#silences} silences`;
  }

  #plan(): void {
    const { random } = this.#world;
    this.#world.after(random.unit() * 2 * this.#everyMs, () => {
      if (!this.#isOn) return;
      const member = this.#consume.members[random.below(this.#consume.members.length)]!;
      if (this.#hasSilences && random.below(2) === 0) {
        this.#silence(member.name);
        this.#plan();
        return;
      }
      this.#count++;
      if (!member.isAlive) member.restart();
      else if (random.below(3) === 0) member.kill();
      else member.stop();
      // Stopping may take longer than that. `#keepUp` restarts such a member at the end.
      this.#world.after(random.unit() * downMsMax, () => {
        if (!member.isAlive) member.restart();
      });
      this.#plan();
    });
  }

  /** Drops the packets of a member. Sometimes its connections are reset first; otherwise sends report no error. */
  #silence(name: string): void {
    const { random, network } = this.#world;
    const forMs = random.unit() * silenceMsMax;
    this.#silences++;
    if (random.below(3) === 0 && network.cut(name, this.#consume.broker.name) > 0) {
      // The coordinator may give the partitions to other members one second after the reset.
      this.#consume.cutOff.push({ name, fromMs: this.#world.nowMs + 1_000, untilMs: this.#world.nowMs + forMs });
    }
    network.block(name, this.#consume.broker.name, forMs);
    network.block(this.#consume.broker.name, name, forMs);
  }
}

/**
 * Runs a group of consumers under one seed. With an even seed, members are only killed, stopped or silenced. With an
 * odd seed, all kinds of faults occur. With every fifth seed, records are retried in place.
 */
export async function runConsumeSeed(seed: number, options: ScenarioOptions = {}): Promise<WorldResult> {
  const world = new SimWorld(seed, options);
  const consume = new Consume(world, seed % 5 === 0);
  const isMembersOnly = seed % 2 === 0;
  const hasSilences = seed % 4 === 2;
  consume.checks.isCalm = isMembersOnly && !hasSilences;
  consume.hasSlowRetries = seed % 3 === 0;
  const faults = isMembersOnly
    ? new Comings(world, consume, hasSilences)
    : new Faults(world, consume.processes, consume.broker);
  consume.onLeaving = () => faults.end();
  let problem: Error | undefined;
  try {
    consume.start();
    world.process('looker').start((runtime) => consume.look(runtime));
    await world.run({ untilMs: 500 + world.random.unit() * 2_000 });
    faults.start();
    await world.run({ untilMs: world.nowMs + faultsMs });
    faults.stop();
    consume.settle();
    // Handlers may be slow, and many records may wait. So continue as long as records are being handled.
    for (let before = -1; before !== consume.checks.handled;) {
      before = consume.checks.handled;
      if (await world.run({ untilMs: world.nowMs + settleMs, until: () => consume.isSettled })) break;
    }
    if (!consume.isSettled) {
      const open = [...consume.checks.pending(), ...consume.missing].slice(0, 5);
      throw new Error(
        `seed ${seed}: nothing was handled for ${settleMs} ms, and these are still open: ${open.join(', ')}`,
      );
    }
  } catch (error) {
    problem = error as Error;
  }
  return {
    seed,
    problem,
    counts: {
      sent: consume.checks.sentCount,
      handled: consume.checks.handled,
      'retries in place': consume.checks.retriesInPlace,
    },
    events: world.events,
    virtualMs: world.nowMs,
    digest: world.digest,
    faults: faults.summary(),
    log: world.log.lines,
  };
}
