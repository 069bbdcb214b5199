/**
 * The world `standstill`: one shard, whose sliced work has short breaks all the time. Each seed makes one kind of work last
 * longer than a lease, and interrupts it in one way. It fails if that doesn't happen. Any 36 seeds in a row have all pairs.
 *
 * The files in standstill/ have most checkers. These are here:
 * - A long standstill alone costs no lease, repeats no step, and causes no takeover, health problem or alarm.
 * - The shard goes on while its frozen state is encoded. Runs are erased or expire meanwhile. See frozen-states.ts.
 * - After a wipe, no file has a value or an artifact of an erased or expired run.
 */
import assert from 'node:assert/strict';
import { schedulersGroup } from '../../src/model/group-partition.js';
import { jobsTopicName } from '../../src/model/system-topics.js';
import { serverHealth } from '../../src/net/wire/methods.js';
import type { ShardDriver } from '../../src/roles/scheduler/shard/shard-driver.js';
import type { Address } from '../../src/runtime/net.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import type { SimProcess } from '../../src/runtime/sim/sim-process.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { elapse } from '../../src/runtime/waiting.js';
import { type Role, roleNames } from '../../src/server/role-names.js';
import { randomBreaks } from './breaks.js';
import { expectPassing } from './expect-passing.js';
import { mendDisk } from './fault-plan.js';
import { FrozenStates } from './frozen-states.js';
import { auditLogs } from './log-audit.js';
import { addressesOf, networkOf } from './replicas/brokers.js';
import { copyFolder } from './replicas/disks.js';
import { fastPace } from './scenario.js';
import { retentionMs, Shop, secret } from './standstill/shop.js';
import { WholeLog } from './standstill/whole-log.js';
import { type WorkKind, WorkWatch, workKinds } from './standstill/work-watch.js';
import { serve } from './steps-scenario.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

/** Records arrive in each seed. After a `move` by an operator or a `pause`, another scheduler takes the shard. */
const interruptions = ['records', 'move', 'kill', 'pause'] as const;
type Interruption = (typeof interruptions)[number];

const worldMsMax = 150_000;
const minFreeBytes = 1024 * 1024;
/** The long break lasts for this many *ticks*. In each, the users submit and ask. */
const ticks = 6;

const kindOf = (seed: number): WorkKind => workKinds[(seed - 1) % workKinds.length]!;
const interruptionOf = (seed: number): Interruption => interruptions[(seed - 1) % interruptions.length]!;

const erasingKinds = ['removal', 'erasure', 'expiry'] as const;
const isFrozen = (kind: WorkKind): boolean => kind === 'encoding' || kind === 'copying';

/** The `count`th of the seeds with this pair. */
export function standstillSeed(kind: WorkKind, interruption: Interruption, count = 1): number {
  let seed = 1;
  while (kindOf(seed) !== kind || interruptionOf(seed) !== interruption) seed++;
  return seed + (count - 1) * workKinds.length * interruptions.length;
}

function layoutOf(seed: number): readonly (readonly Role[])[] {
  if (seed % 11 === 0) return [roleNames, roleNames, roleNames];
  const needsOther = interruptionOf(seed) === 'move' || interruptionOf(seed) === 'pause';
  return seed % 3 === 0 && !needsOther ? [roleNames] : [['nameserver', 'broker'], ['scheduler'], ['scheduler']];
}

class Play {
  readonly log = new WholeLog();
  readonly watch: WorkWatch;
  /** Explains a seed that doesn't end. */
  waitsFor = 'the first runs';
  readonly counts: Record<string, number> = {};
  readonly #world: SimWorld;
  readonly #runtime: Runtime;
  readonly #kind: WorkKind;
  /** The kind of work that the seed causes: its own kind, or what happens while a frozen state is encoded. */
  readonly #caused: WorkKind;
  readonly #interruption: Interruption;
  readonly #longMs: number;
  readonly #isReplicated: boolean;
  readonly #shop: Shop;
  readonly #addresses: readonly Address[];
  readonly #servers: readonly SimProcess[];
  /** The driver that has most recently had a break as the owner. */
  #owner: ShardDriver | undefined;
  /** Set while the long break is awaited. */
  #onLongBreak: ((process: SimProcess) => void) | undefined;

  constructor(world: SimWorld, runtime: Runtime) {
    const { seed, random } = world;
    this.#world = world;
    this.#runtime = runtime;
    this.#kind = kindOf(seed);
    this.#caused = isFrozen(this.#kind) ? erasingKinds[random.below(erasingKinds.length)]! : this.#kind;
    this.#interruption = interruptionOf(seed);
    // Some alarms and deadlines need more than a minute.
    this.#longMs = this.#interruption === 'records' && seed % 9 === 0 ? 80_000 : 14_000;
    const standsStill = !isFrozen(this.#kind) && random.below(3) === 0;
    this.watch = new WorkWatch(world, this.log, {
      bufferBytes: random.below(2) === 0 ? 200 : undefined,
      copies: this.#kind === 'copying' ? 'little' : standsStill ? 'none' : 'ample',
    });
    const layout = layoutOf(seed);
    this.#addresses = addressesOf(layout.length);
    const brokers = this.#addresses.filter((_, i) => layout[i]!.includes('broker'));
    this.#isReplicated = brokers.length > 1;
    this.#shop = new Shop(world, runtime, brokers);
    const send = async (_: string, message: unknown) => this.#alarmed(message);
    const rules = [{ apps: ['shop'], jobs: ['*'], limits: { noWorker: 5_000, dead: 0 }, receivers: ['chat'] }];
    const settings = {
      ...{ dataFolder: '/data/taskd', nameServers: brokers, shards: 1, segmentBytes: 32_768 },
      brokers: this.#isReplicated ? brokers : undefined,
      space: { minFreeBytes, reserveBytesMax: 0 },
      alarms: { outlet: { settings: { receivers: ['chat'], rules }, send } },
      cleanerPace: { ...fastPace(seed), checkMs: 500, roundMs: 2_500, freedPerCopied: 0, pieceBytes: 2_048 },
    };
    this.#servers = layout.map((roles, i) => {
      const server = world.process(`server-${i + 1}`);
      server.start((each) => serve(each, { ...settings, roles, nodeId: server.name, listen: this.#addresses[i]! }));
      return server;
    });
    const short = randomBreaks(seed, () => false);
    world.breakMs = (process) => this.#longBreakMs(process) || short();
    void auditLogs(runtime, brokers, 1, {
      batch: (_shard, batch) => this.log.add(batch),
      caughtUp: () => {},
      lost: () => world.fail(new Error("the log was trimmed before the world's reader had it")),
    });
  }

  async run(): Promise<void> {
    const shop = this.#shop;
    await shop.open({ expires: this.#caused === 'expiry' });
    // The first owner may not be the one that the schedulers' group then chooses. With replicas, it chooses later.
    await elapse(this.#runtime.clock, this.#isReplicated ? 7_000 : 1_500);
    if (this.#kind === 'load')
      await this.#until(
        'a trim',
        () => (this.#owner?.core.checkpoints.space.base ?? 0) > 0 && this.log.checkpoints > 2,
      );
    const longBreak = new Promise<SimProcess>((resolve) => (this.#onLongBreak = resolve));
    this.waitsFor = `a break in a ${this.#kind}`;
    const caused = isFrozen(this.#kind) ? longBreak.then(() => this.#cause()) : this.#cause();
    const process = await longBreak;
    const { nextOffset } = this.log;
    // The world's reader may not have the Acquire yet that is being replayed.
    await elapse(this.#runtime.clock, 200);
    const { epoch } = this.log;
    const { core } = this.#owner ?? {};
    const goesOn = isFrozen(this.#kind) && this.#interruption === 'records';
    const replayed = elapse(this.#runtime.clock, this.#longMs / 2).then(() => core?.nextOffset ?? 0);
    await Promise.all([this.#use(), this.#interrupt(process)]);
    assert.ok(!goesOn || (await replayed) > nextOffset, 'the shard stands still while its frozen state is encoded');
    assert.ok(this.log.nextOffset > nextOffset || this.#kind === 'load', 'no record has arrived in the break');
    this.counts[`${this.#kind} with ${this.#interruption}`] = 1;

    this.waitsFor = 'the end of the flows';
    await Promise.all([caused, shop.close()]);
    if (this.#interruption === 'records' && this.#kind !== 'load') {
      // The restart of a replicated owner ends its broker's leadership, and the shard follows the new leader.
      const mayMove = this.#kind === 'takeover' && this.#isReplicated;
      if (this.log.epoch !== epoch && !mayMove) shop.harms.push('the shard was taken over');
      assert.ok(shop.harms.length === 0, `without a fault: ${shop.harms[0]}`);
    }
    for (const { disk } of this.#servers) mendDisk(disk);
    const { checkpoints } = this.log;
    if (erasingKinds.some((kind) => kind === this.#caused)) await this.#wipe();
    await this.#until('another checkpoint', () => this.log.checkpoints > checkpoints);
    Object.assign(this.counts, shop.counts);
  }

  /** Returns 0, except for the one long break. */
  #longBreakMs(process: SimProcess): number {
    const { kind, driver } = this.watch.takeBreak() ?? {};
    if (driver?.state === 'active') this.#owner = driver;
    const state = kind === 'load' ? 'reading' : kind === 'takeover' ? 'acquiring' : 'active';
    if (this.#onLongBreak === undefined || kind !== this.#kind || driver?.state !== state) return 0;
    if (!this.#isMidway(driver)) return 0;
    const onLongBreak = this.#onLongBreak;
    this.#onLongBreak = undefined;
    this.#runtime.clock.timer(0, () => onLongBreak(process));
    this.#world.log.add('fault', process.name, { kind, ms: this.#longMs }, 'a long break');
    return this.#longMs;
  }

  /** A record comes only once, so its break can't be left to chance. */
  #isMidway({ core, checkpointShare }: ShardDriver): boolean {
    if (this.#kind === 'checkpoint' || isFrozen(this.#kind)) return this.#world.random.below(20) === 0;
    if (this.#kind === 'load') return checkpointShare >= this.#world.random.unit();
    if (this.#kind === 'removal') return core.erasures.unrelayed.at(-1)!.records.length > 0;
    return true;
  }

  /** Makes the seed's kind of work happen. Checkpoints need no cause. */
  async #cause(): Promise<unknown> {
    const shop = this.#shop;
    const { apps, bulk } = shop.client;
    switch (this.#caused) {
      case 'removal':
        return shop.again(() => apps.remove('old', { erase: true, force: true, withUndoIncomplete: true }));
      case 'erasure':
        return shop.again(async () =>
          (await bulk.runs('old', 'erase', { labels: { tenant: 'acme' } })).apply({ withUndoIncomplete: true }),
        );
      case 'takeover':
        return this.#world.process(this.log.owner!).restart();
      case 'load':
        // A start loads no checkpoint until the broker has deleted a segment.
        for (; this.#onLongBreak !== undefined; await elapse(this.#runtime.clock, 10_000))
          await this.#world.process(this.log.owner!).restart();
        break;
      case 'expiry':
        for (const server of this.#servers) server.wakeAfter(retentionMs);
        return shop.again(() => apps.wipe('old'));
      case 'reclaiming':
        for (const { disk } of this.#servers) {
          const { totalBytes, freeBytes } = disk.space();
          disk.limitBytes = totalBytes - freeBytes + 1.75 * minFreeBytes;
        }
    }
    return undefined;
  }

  async #use(): Promise<void> {
    const shop = this.#shop;
    const { callers } = networkOf(this.#runtime, []);
    const checkHealth = async (address: Address): Promise<void> => {
      const { problems } = (await callers.to(address).call(serverHealth, {})).message;
      for (const { text } of problems) shop.harms.push(`health problem: ${text}`);
    };
    for (let i = 0; i < ticks; i++) {
      if (i % 2 === 0) shop.submit();
      void shop.query();
      await elapse(this.#runtime.clock, this.#longMs / ticks);
      for (const address of this.#addresses) checkHealth(address).catch(expectPassing);
    }
  }

  /** Nobody serves the shard during a takeover, so an alarm is right then. */
  #alarmed(message: unknown): void {
    if (this.#kind !== 'takeover') this.#shop.harms.push(`alarm ${JSON.stringify(message)}`);
  }

  async #interrupt(process: SimProcess): Promise<void> {
    const { clock, random } = this.#runtime;
    const { groups } = this.#shop.client;
    const endMs = this.#world.nowMs + this.#longMs;
    await elapse(clock, random.unit() * 2_000);
    if (this.#interruption === 'records') return;
    if (this.#interruption === 'kill') {
      process.kill({ powerLoss: random.below(2) === 0 });
      await elapse(clock, random.unit() * 3_000);
      return process.restart();
    }
    if (this.#interruption === 'pause') process.pause(worldMsMax);
    const move = async (): Promise<void> => {
      const { members } = await groups.describe(schedulersGroup);
      const other = members.find(({ clientId }) => !clientId.startsWith(process.name));
      if (other !== undefined) await groups.move(schedulersGroup, jobsTopicName, 0, other.memberId);
    };
    for (; this.log.owner === process.name; await elapse(clock, 1_000)) {
      assert.ok(this.#world.nowMs < endMs, 'the shard was not taken during the break');
      if (this.#interruption === 'move') await move().catch(expectPassing);
    }
    process.pause(0);
  }

  async #wipe(): Promise<void> {
    this.waitsFor = 'the wipe';
    await this.#shop.again(() => this.#shop.client.apps.wipe('old'));
    for (const { name, disk } of this.#servers) {
      for (const [path, bytes] of copyFolder(disk, '/data'))
        assert.ok(!(bytes as Buffer | undefined)?.includes(secret), `after a wipe, ${path} of ${name} has a value`);
    }
  }

  async #until(what: string, isDone: () => boolean): Promise<void> {
    this.waitsFor = what;
    while (!isDone()) await elapse(this.#runtime.clock, 100);
  }
}

export async function runStandstillSeed(seed: number, options: ScenarioOptions = {}): Promise<WorldResult> {
  const world = new SimWorld(seed, options);
  const frozenStates = new FrozenStates(world);
  let play!: Play;
  let isOver = false;
  world.process('client').start(async (runtime) => {
    play = new Play(world, runtime);
    await play.run();
    isOver = true;
  });
  world.after(worldMsMax, () => world.fail(new Error(`waited in vain for ${play.waitsFor}`)));
  const problem = await world.run({ until: () => isOver }).then(
    () => undefined,
    (error: Error) => error,
  );
  play.watch.close();
  frozenStates.close();
  const counts = {
    checkpoints: play.log.checkpoints,
    'early writes': play.watch.earlyWrites,
    ...frozenStates.counts,
    ...play.counts,
  };
  const { events, nowMs: virtualMs, digest, log } = world;
  const faults = `${kindOf(seed)} with ${interruptionOf(seed)}`;
  return { seed, problem, counts, events, virtualMs, digest, faults, log: log.lines };
}
