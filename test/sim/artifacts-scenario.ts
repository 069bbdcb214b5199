/**
 * The world `artifacts`: two clients upload, ask for and read a few contents and folders, while the collector runs all
 * the time and leases last only seconds. The broker is killed at any file operation, with and without power loss.
 *
 * Every answer that an artifact exists is a promise: until its lease ends, the artifact is there, with its content. The
 * same holds for the files of a folder. At the end, all leases have ended, and no file is left.
 */
import { digestOf, formatDigest, hexOf } from '../../src/base/digest.js';
import { ErrorCode, isTaskdError } from '../../src/base/errors.js';
import { encodeFolder } from '../../src/client/artifacts/folder-list.js';
import { bytesSource, type Source, Transfers } from '../../src/client/artifacts/transfers.js';
import { addArtifactFolder, collectArtifacts, listArtifacts, verifyArtifacts } from '../../src/net/wire/methods.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { BrokerNode, ClientKit } from '../support/broker-node.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

const app = 'shop';
const leaseMs = 2_000;
const workMs = 30_000;
const address = { host: 'broker', port: 7400 };

const virtualDelay = (runtime: Runtime, ms: number): Promise<void> =>
  new Promise((resolve) => runtime.clock.timer(ms, resolve));

class Users {
  readonly counts = { uploads: 0, reads: 0, folders: 0, collected: 0 };
  readonly #contents: Source[];
  /** By digest: until when the artifact was promised. */
  readonly #promisedMs = new Map<string, number>();
  readonly #world: SimWorld;

  constructor(world: SimWorld) {
    this.#world = world;
    // The last content needs several parts.
    this.#contents = [0, 1, 50, 700, 5_000, 9_000, 70_000, 1_100_000].map((size, i) =>
      bytesSource(Buffer.alloc(size, `content ${i} `)),
    );
  }

  async work(runtime: Runtime, transfers: Transfers, random: SeededRandom): Promise<void> {
    while (this.#world.nowMs < workMs) {
      await virtualDelay(runtime, random.below(4) === 0 ? random.below(3_000) : random.below(100));
      const some = this.#contents.filter(({ size }) => random.below(size > 100_000 ? 12 : 3) === 0);
      const keepMs = random.below(4) === 0 ? 3 * leaseMs : 0;
      const choice = random.below(4);
      if (choice === 0) await this.#upload(transfers, some, keepMs);
      else if (choice === 1) await this.#putFolder(transfers, some, keepMs);
      else for (const source of some) await this.#read(transfers, source);
    }
  }

  async collect(runtime: Runtime, transfers: Transfers, random: SeededRandom): Promise<void> {
    while (this.#world.nowMs < workMs) {
      await virtualDelay(runtime, random.below(60));
      this.counts.collected += (await transfers.ask(collectArtifacts, { app })).removed;
    }
  }

  async #upload(transfers: Transfers, sources: readonly Source[], keepMs: number): Promise<void> {
    const askedMs = this.#world.nowMs;
    await transfers.upload(app, sources, keepMs);
    this.#promise(sources, askedMs + Math.max(keepMs, leaseMs));
    this.counts.uploads++;
  }

  async #putFolder(transfers: Transfers, files: readonly Source[], keepMs: number): Promise<void> {
    const entries = files.map(({ digest, size }, i) => ({
      path: `f${i}`,
      kind: 'file' as const,
      digest,
      size,
      target: '',
    }));
    const list = bytesSource(encodeFolder(entries));
    await this.#upload(transfers, [...files, list], 0);
    const askedMs = this.#world.nowMs;
    try {
      await transfers.ask(addArtifactFolder, { app, digest: list.digest, keepMs });
    } catch (error) {
      if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
      if ([...files, list].every((source) => this.#isPromised(source))) throw error;
      return;
    }
    this.#promise([...files, list], askedMs + Math.max(keepMs, leaseMs));
    this.counts.folders++;
  }

  async #read(transfers: Transfers, source: Source): Promise<void> {
    const name = hexOf(source.digest);
    const untilMs = this.#promisedMs.get(name) ?? 0;
    try {
      const bytes = await transfers.load(app, formatDigest(source.digest), source.size);
      if (hexOf(digestOf(bytes)) !== name) throw new Error(`${name} has other content`);
      this.counts.reads++;
    } catch (error) {
      if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
      if (untilMs > this.#world.nowMs) throw new Error(`${name} is gone, but was promised until ${untilMs}`);
    }
  }

  #promise(sources: readonly Source[], untilMs: number): void {
    for (const { digest } of sources) {
      // The wall clock counts whole milliseconds.
      this.#promisedMs.set(hexOf(digest), Math.max(untilMs - 1, this.#promisedMs.get(hexOf(digest)) ?? 0));
    }
  }

  #isPromised({ digest }: Source): boolean {
    return (this.#promisedMs.get(hexOf(digest)) ?? 0) > this.#world.nowMs;
  }
}

async function checkEnd(runtime: Runtime, transfers: Transfers): Promise<void> {
  const { damaged } = await transfers.ask(verifyArtifacts, { app });
  if (damaged.length > 0) throw new Error(`a stored artifact is damaged: ${hexOf(damaged)}`);
  // Files are renewed for as long as their folder has a lease.
  await virtualDelay(runtime, 8 * leaseMs);
  const { count } = await transfers.ask(listArtifacts, { app });
  if (count > 0) throw new Error(`${count} artifacts without a lease were not collected`);
}

async function filesLeft({ files }: Runtime, folder: string): Promise<string[]> {
  const names: string[] = [];
  for (const sub of await files.list(folder))
    for (const { name } of await files.list(`${folder}/${sub.name}`)) names.push(name);
  return names;
}

export async function runArtifactsSeed(seed: number, { print }: ScenarioOptions = {}): Promise<WorldResult> {
  const world = new SimWorld(seed, print === undefined ? {} : { print });
  const users = new Users(world);
  const broker = world.process('broker');
  const artifacts = { leaseMs, quotas: { perApp: undefined, apps: new Map() } };
  broker.start(async (runtime) => void (await BrokerNode.start(runtime, '/var/taskd', { artifacts, ...address })));
  let working = 3;
  let isOver = false;
  for (const name of ['one', 'two', 'collector']) {
    const random = new SeededRandom(world.random.u32());
    world.process(name).start(async (runtime) => {
      const transfers = new Transfers(new ClientKit(runtime, address).topics);
      await (name === 'collector' ? users.collect(runtime, transfers, random) : users.work(runtime, transfers, random));
      if (--working > 0) return;
      await checkEnd(runtime, transfers);
      isOver = true;
    });
  }
  const faults: string[] = [];
  let problem: Error | undefined;
  try {
    while (world.nowMs < workMs - 5_000) {
      await world.run({ untilMs: world.nowMs + world.random.below(8_000) });
      const powerLoss = world.random.below(2) === 0;
      broker.killAfterOperations(world.random.below(150), { powerLoss });
      await world.run({ untilMs: world.nowMs + 3_000, until: () => !broker.isAlive });
      faults.push(`${powerLoss ? 'power' : 'kill'} at ${world.nowMs.toFixed(0)}`);
      broker.restart({ powerLoss });
    }
    if (!(await world.run({ untilMs: 600_000, until: () => isOver }))) throw new Error('the clients never finished');
    let left: string[] | undefined;
    void filesLeft(broker.runtime, '/var/taskd/artifacts/files').then((names) => {
      left = names;
    });
    await world.run({ until: () => left !== undefined });
    if (left!.length > 0) throw new Error(`files were left behind: ${left!.join(' ')}`);
  } catch (error) {
    problem = error instanceof Error ? error : new Error(String(error));
  }
  const { events, nowMs: virtualMs, digest } = world;
  const counts = { ...users.counts, kills: faults.length };
  return { seed, problem, counts, events, virtualMs, digest, faults: faults.join(', '), log: [] };
}
