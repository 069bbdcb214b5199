import { moveLeader } from '../../../src/net/wire/methods.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import type { SimProcess } from '../../../src/runtime/sim/sim-process.js';
import { elapse } from '../../../src/runtime/waiting.js';
import { type Role, roleNames } from '../../../src/server/role-names.js';
import { breakMsMax, randomBreaks } from '../breaks.js';
import { expectPassing } from '../expect-passing.js';
import { Faults } from '../faults.js';
import { addressesOf, networkOf } from '../replicas/brokers.js';
import { fastPace } from '../scenario.js';
import { serve } from '../steps-scenario.js';
import type { Ledger } from './ledger.js';
import { createWorkers } from './processors.js';

/** The length of the first round of submissions. Faults begin within it. */
export const roundMs = 3_000;
const faultsMs = 5_000;
/** After a fault, lost workers and owners are replaced within this time. */
const recoveryMs = 20_000;
/** The most that a slow link adds to a message. Neither is enough to lose a shard or a worker. */
const [lagMsMax, lateMsMax] = [400, 1_500];
const workerNames = ['worker-1', 'worker-2'];

/** The servers and workers, and what happens to them. */
export class Cluster {
  readonly brokers: ReturnType<typeof addressesOf>;
  readonly faults: Faults;
  readonly #ledger: Ledger;
  readonly #schedulers: readonly SimProcess[];
  /** By shard: the process that has acquired it last. */
  readonly #owners: SimProcess[] = [];
  #isStriking = false;

  constructor(ledger: Ledger, seed: number) {
    const { world, dice } = ledger;
    this.#ledger = ledger;
    world.log.onMessage = (message, from, fields) => {
      if (message !== 'shard acquired') return;
      ledger.takeoversMs.push(ledger.nowMs);
      this.#owners[(fields as { shard: number }).shard] = world.process(from);
    };
    this.brokers = addressesOf(ledger.has('three brokers') ? 3 : 1);
    const layout: (readonly Role[])[] = ledger.has('two schedulers')
      ? [...this.brokers.map(() => ['nameserver', 'broker'] as const), ['scheduler'], ['scheduler']]
      : this.brokers.map(() => roleNames);
    // A scheduler in the broker's process acknowledges a submission with a key without asking the owner.
    if (ledger.has('lagging owner') && this.brokers.length === 1) layout.splice(0, 2, roleNames);
    const settings = {
      ...{ dataFolder: '/data/taskd', nodeId: undefined, shards: 2, nameServers: this.brokers, segmentBytes: 32_768 },
      cleanerPace: ledger.has('checkpoints') ? { ...fastPace(seed), checkMs: 1_000, pieceBytes: 8_192 } : undefined,
      alarms: { outlet: { settings: { receivers: ['chat'], rules: [] }, send: async () => {} } },
      endedRunsMax: ledger.has('short memory') ? dice.for('memory').pick(2, 8) : undefined,
    };
    const start = (name: string, main: (runtime: Runtime) => Promise<void>): SimProcess => {
      world.process(name).start(main);
      return world.process(name);
    };
    const replicasOf = (i: number) => (this.brokers.length > 1 && i < this.brokers.length ? this.brokers : undefined);
    const servers = addressesOf(layout.length).map((listen, i) =>
      start(`server-${i + 1}`, (runtime) =>
        serve(runtime, { ...settings, roles: layout[i]!, listen, brokers: replicasOf(i) }),
      ),
    );
    const workers = workerNames.map((name) => start(name, (runtime) => this.#work(runtime)));
    this.#schedulers = servers.filter((_, i) => layout[i]!.includes('scheduler'));
    this.faults = new Faults(world, [...servers, ...workers], servers[0]!, [
      ...(ledger.has('wrong clocks') ? [] : ['step' as const]),
      ...(ledger.has('full disk') ? [] : ['full disk' as const]),
    ]);
    ledger.onPromise = (isSubmit) => this.faults.promised(isSubmit);
    if (ledger.has('breaks')) world.breakMs = randomBreaks(seed, () => this.#isStriking);
  }

  async #work(runtime: Runtime): Promise<void> {
    const { random, process } = runtime;
    const workers = createWorkers(this.brokers, runtime, this.#ledger);
    process.onStop(() => {
      const stops = workers.map((worker) => (random.below(3) === 0 ? worker.stop() : worker.drain()));
      void Promise.all(stops).then(() => process.exit(0));
    });
    await Promise.all(workers.map((worker) => worker.start()));
  }

  async strike({ clock }: Runtime): Promise<void> {
    if (!this.#ledger.has('faults')) return;
    await elapse(clock, this.#ledger.dice.unit('faults') * roundMs);
    this.#expectTrouble(faultsMs + (this.#ledger.has('breaks') ? breakMsMax : 0));
    this.faults.start();
    this.#isStriking = true;
    await elapse(clock, faultsMs);
    this.#isStriking = false;
    this.faults.stop();
  }

  /** Freezes the first scheduler until another has taken its shards. If there is no other, restarts it. */
  async depose({ clock }: Runtime): Promise<void> {
    if (!this.#ledger.has('returning owner')) return;
    await elapse(clock, (0.2 + 0.8 * this.#ledger.dice.unit('depose')) * roundMs);
    const ms = [0, 12_000, 4_500][this.#schedulers.length - 1]!;
    this.#expectTrouble(ms);
    if (ms === 0) this.#schedulers[0]!.restart();
    else this.#schedulers[0]!.pause(ms);
    await elapse(clock, ms);
  }

  /** Waits until the last scheduler has got its share of the shards. */
  async shareOut({ clock }: Runtime): Promise<void> {
    while (!this.#owners.includes(this.#schedulers.at(-1)!)) await elapse(clock, 500);
  }

  /** For `ms`, the last scheduler gets all logs later than the other, also those of the shards that it owns. */
  delayLogs(ms: number): void {
    const brokers = this.brokers.map((_, i) => `server-${i + 1}`);
    this.#slowDown(brokers, [this.#schedulers.at(-1)!.name], lagMsMax, ms);
  }

  /** For `ms`, leases and payments are late on their way to the workers. */
  delayLeases(ms: number): void {
    this.#slowDown(
      this.#schedulers.map(({ name }) => name),
      workerNames,
      lateMsMax,
      ms,
    );
  }

  #slowDown(senders: readonly string[], receivers: readonly string[], extraMs: number, ms: number): void {
    const { world, troubles, nowMs } = this.#ledger;
    for (const from of senders) for (const to of receivers) world.network.slow(from, to, extraMs, ms);
    troubles.push({ fromMs: nowMs, toMs: nowMs + ms + extraMs });
  }

  /** Kills, stops or freezes the owner of a shard. It comes back later. */
  replaceOwner(shard: number): void {
    const { dice, world } = this.#ledger;
    const owner = this.#owners[shard]!;
    const way = dice.for('replace owner').pick('kill', 'stop', this.#schedulers.length > 1 ? 'freeze' : 'kill');
    const ms = { kill: 0, stop: 6_000, freeze: 12_000 }[way];
    world.log.add('fault', owner.name, {}, way);
    this.#expectTrouble(ms);
    if (way === 'freeze') owner.pause(ms);
    else world.after(ms, () => owner.restart());
    if (way === 'stop') owner.stop();
  }

  async bringBack(runtime: Runtime): Promise<void> {
    this.#expectTrouble(0);
    if (this.#schedulers.length === 2) this.#schedulers[1]!.stop();
    await this.lead(runtime);
  }

  /** Makes the first broker the leader, and gives its scheduler time to take the shards. */
  async lead(runtime: Runtime): Promise<void> {
    if (this.#schedulers.length < 3) return;
    const { callers } = networkOf(runtime, []);
    for (let i = 0; i < 4; i++, await elapse(runtime.clock, 1_500)) {
      for (const address of this.brokers) await callers.to(address).call(moveLeader, { to: 1 }).catch(expectPassing);
    }
  }

  #expectTrouble(ms: number): void {
    const { troubles, nowMs } = this.#ledger;
    troubles.push({ fromMs: nowMs, toMs: nowMs + ms + recoveryMs });
  }
}
