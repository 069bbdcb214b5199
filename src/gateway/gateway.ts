/** The executors of one gateway: admits and finds them, and routes their callbacks. */

import { BoundedMap } from '../base/bounded-map.js';
import { ErrorCode, isTaskdError } from '../base/errors.js';
import { inParallel } from '../base/in-parallel.js';
import { loggedText } from '../base/logged-error.js';
import { isTokenRefused, isUnverifiedServer } from '../base/unverified.js';
import { TaskdClient } from '../client/client.js';
import { ClusterNetwork } from '../client/client-network.js';
import type { ClusterEntry } from '../discovery/connection-string.js';
import { checkName } from '../model/job-definition.js';
import type { Timer } from '../runtime/clock.js';
import type { AccountCheck, Address } from '../runtime/net.js';
import type { Runtime } from '../runtime/runtime.js';
import { AdoptedLeases } from '../worker/adopted-leases.js';
import type { Report } from '../worker/attempts/report.js';
import { ClusterLink } from '../worker/cluster-link.js';
import { StandInDriver } from '../worker/stand-in-driver.js';
import { Executor } from './executor.js';
import { ExecutorClient } from './executor-client.js';
import { defaultWaits, type Waits } from './executor-core.js';
import { baseOf, type ExecutorHosts } from './executor-hosts.js';
import { GatewayServer } from './gateway-server.js';
import { KeptReports } from './kept-reports.js';
import { Warnings } from './warnings.js';
import { type Callback, type Dialect, leaseOf, type Registration, reportOf } from './wire.js';

const executorsMax = 1_000;
/** A Java executor accepts bodies of 5 MiB, and escaping can double the size. */
const argumentsBytesMax = 2 * 1024 * 1024;
const parallelCallbacks = 64;
const parallelApps = 8;
/** A connection that has carried this many beats was not closed for being idle. */
const steadyBeats = 10;

export interface GatewayOptions {
  readonly cluster: ClusterEntry;
  /** The executors' access token. Empty for none. */
  readonly token: string;
  /** Which accounts of this machine may call. Default: all. */
  readonly accounts?: AccountCheck | undefined;
  readonly hosts: ExecutorHosts;
  /** For each executor. */
  readonly slots: number;
  /** The appnames and addresses of executors that count as Go's, even if they aren't recognised. */
  readonly goExecutors?: readonly string[];
  /** Tests shorten them. */
  readonly waits?: Waits;
}

interface Entry {
  readonly executor: Executor;
  readonly base: URL;
}

export class Gateway {
  readonly #runtime: Runtime;
  readonly #options: GatewayOptions;
  readonly #waits: Waits;
  readonly #warnings: Warnings;
  readonly #server: GatewayServer;
  readonly #client: TaskdClient;
  readonly #leases: AdoptedLeases;
  readonly #reports: KeptReports;
  readonly #executors = new Map<string, Entry>();
  /** Why the cluster has refused an executor. The executor's next registration gets this as its answer. */
  readonly #refusals = new BoundedMap<string, string>(executorsMax, 'clear');
  /** The addresses whose last connection broke before `steadyBeats`. */
  readonly #unsteady = new BoundedMap<string, true>(executorsMax, 'clear');
  readonly #leaving = new Set<Promise<void>>();
  /** By app: the workers that the last search has listed. */
  #listed = new Map<string, ReadonlySet<string>>();
  #search: Timer | undefined;
  #isConnected = false;
  #isClosed = false;

  constructor(runtime: Runtime, options: GatewayOptions) {
    this.#runtime = runtime;
    this.#options = options;
    this.#waits = options.waits ?? defaultWaits;
    this.#warnings = new Warnings(runtime.clock, runtime.logger, options.token);
    const { servers, credentials } = options.cluster;
    const connect = (): ClusterNetwork =>
      new ClusterNetwork(runtime, servers, { clientId: 'xxl-gateway', kind: 'worker', credentials });
    this.#client = new TaskdClient({}, connect()).workDuringUpgrade();
    this.#leases = new AdoptedLeases(connect());
    this.#reports = new KeptReports(runtime.clock, this.#waits.probeMs);
    this.#server = new GatewayServer(
      runtime.clock,
      {
        register: (registration, dialect) => this.#register(registration, dialect),
        remove: (registration) => this.#executors.get(keyOf(registration))?.executor.removed(),
        callbacks: (all, peer, dialect) =>
          inParallel(all, parallelCallbacks, (each) => this.#calledBack(each, peer, dialect)),
      },
      options.token,
      this.#warnings,
      options.accounts,
    );
  }

  get executors(): Executor[] {
    return [...this.#executors.values()].map(({ executor }) => executor);
  }

  /** True if a scheduler has answered the last search for orphaned executors. */
  get isConnected(): boolean {
    return this.#isConnected;
  }

  /** Resolves with the bound address. On failure, rejects with the operating system's error. */
  listen(address: Address): Promise<Address> {
    return this.#server.listen(address);
  }

  /**
   * Begins to search for orphaned executors. Resolves when a scheduler has answered, and keeps trying until then. Rejects
   * if the cluster refuses the connection string.
   */
  start(): Promise<void> {
    return new Promise((resolve, reject) => {
      const search = async (): Promise<void> => {
        try {
          const apps = await this.#client.apps.list();
          this.#isConnected = true;
          const listed = new Map<string, ReadonlySet<string>>();
          await inParallel(apps, parallelApps, ({ name }) => this.#searchIn(name, listed));
          this.#listed = listed;
          resolve();
        } catch (error) {
          this.#isConnected = false;
          if (isTokenRefused(error) || isUnverifiedServer(error)) reject(error);
          this.#cannotSearch('the cluster', error);
        }
        if (!this.#isClosed) this.#search = this.#runtime.clock.timer(this.#waits.searchMs, () => void search());
      };
      void search();
    });
  }

  /** Leaves the running attempts to the next gateway. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#search?.cancel();
    await Promise.all(this.executors.map((executor) => executor.pause()));
    await this.#server.close();
    this.#reports.close();
    await Promise.all([...this.executors.map((executor) => executor.close()), ...this.#leaving]);
    await Promise.all([this.#client.close(), this.#leases.close()]);
  }

  /** Adopts the app's orphans, and adds its workers to `listed`. */
  async #searchIn(app: string, listed: Map<string, ReadonlySet<string>>): Promise<void> {
    const stats = await this.#client.apps.stats(app).catch((error) => this.#cannotSearch(app, error));
    const before = this.#listed.get(app);
    const listing = stats ? new Set(stats.workers.map(({ workerId }) => workerId)) : before;
    if (listing !== undefined) listed.set(app, listing);
    for (const { workerId: address, isOrphaned } of stats?.workers ?? []) {
      if (!isOrphaned) {
        if (!before?.has(address)) this.#appeared({ app, address });
        continue;
      }
      try {
        const entry = await this.#admit({ app, address });
        entry.executor.orphaned();
        if (this.#othersAt(entry).some(({ executor }) => !executor.isRemoved)) entry.executor.removed();
      } catch (error) {
        this.#warnings.warn("an orphaned executor can't be adopted", address, { error: loggedText(error) });
      }
    }
  }

  /**
   * An address has joined an app, perhaps at another gateway, which then also got the old app's removal.
   * If the old app still has the address, its next registration undoes this.
   */
  #appeared(registration: Registration): void {
    const href = baseOf(registration.address)?.href;
    if (href === undefined) return;
    const own = this.#executors.get(keyOf(registration));
    for (const entry of [...this.#executors.values()]) {
      if (entry !== own && entry.base.href === href) entry.executor.removed();
    }
  }

  #cannotSearch(where: string, error: unknown): undefined {
    if (this.#isClosed || isTaskdError(error, ErrorCode.NOT_FOUND)) return;
    this.#warnings.warn('no scheduler lists the executors; trying again', where, { error: loggedText(error) });
  }

  async #register(registration: Registration, dialect: Dialect): Promise<void> {
    const entry = await this.#admit(registration);
    // In a fleet, an address passes from one app to another. The old app's runs must not go there.
    for (const { executor } of this.#othersAt(entry)) executor.removed();
    entry.executor.registered(dialect);
    // Each registration asks the cluster again, and gets the answer to the previous one.
    const refusal = this.#refusals.get(keyOf(registration));
    if (this.#refusals.delete(keyOf(registration))) throw new Error(refusal);
  }

  #othersAt(entry: Entry): Entry[] {
    return [...this.#executors.values()].filter((other) => other !== entry && other.base.href === entry.base.href);
  }

  /** Returns the executor's entry, which it creates if necessary. Rejects if the executor isn't allowed. */
  async #admit(registration: Registration): Promise<Entry> {
    const { app, address } = registration;
    checkName(app, "the executor's appname");
    checkName(address, "the executor's address");
    const base = baseOf(address);
    if (base === undefined) {
      throw new Error("the executor's address must be a URL without a user or query, such as http://10.0.0.5:9999/");
    }
    const key = keyOf(registration);
    const problem = await this.#options.hosts.problem(base);
    if (problem !== undefined) throw new Error(problem);
    if (this.#isClosed) throw new Error('the gateway is stopping');
    const known = this.#executors.get(key);
    if (known !== undefined) return known;
    if (this.#executors.size >= executorsMax) {
      throw new Error(`a gateway serves at most ${executorsMax} executors: give ${app} a gateway of its own`);
    }
    const entry = { executor: this.#create(registration, base), base };
    this.#executors.set(key, entry);
    return entry;
  }

  #create(registration: Registration, base: URL): Executor {
    const { app, address: workerId } = registration;
    const { cluster, token, hosts, slots, goExecutors = [] } = this.#options;
    const logger = this.#runtime.logger.child({ app, executor: workerId });
    const runtime = { ...this.#runtime, logger };
    const executor: Executor = new Executor(workerId, {
      clock: runtime.clock,
      logger,
      warnings: this.#warnings,
      waits: this.#waits,
      client: new ExecutorClient(runtime.clock, base, app, token, hosts.lookupFor(base), (beats) => {
        executor.broke(beats, !this.#mayHaveEnded(base.href, beats));
      }),
      isNamedGo: goExecutors.some((name) => name === app || baseOf(name)?.href === base.href),
      createDriver: (options) => {
        const link = new ClusterLink(runtime, cluster, app, workerId).workDuringUpgrade();
        link.argumentsBytesMax = argumentsBytesMax;
        // Without prefetch, a run waits at the scheduler, where any free executor can take it.
        const profile = { app, workerId, incarnation: 0, slots, prefetch: 0, processors: new Map() };
        return new StandInDriver(runtime, link, { ...profile, ...options });
      },
      refused: (why) => {
        this.#refusals.set(keyOf(registration), `the gateway's token needs the right work:${app}: ${why}`);
      },
      left: () => {
        logger.info({}, 'an executor has left');
        this.#executors.delete(keyOf(registration));
        const closed: Promise<void> = executor.close().finally(() => this.#leaving.delete(closed));
        this.#leaving.add(closed);
      },
    });
    return executor;
  }

  /** Judges a broken connection. A server that closes idle ones early must not lose its runs each time. */
  #mayHaveEnded(href: string, beats: number): boolean {
    const wasUnsteady = this.#unsteady.delete(href);
    if (beats >= steadyBeats) return true;
    this.#unsteady.set(href, true);
    return !wasUnsteady;
  }

  /** Resolves when the report is on disk, is of no use, or is left to another gateway. */
  async #calledBack(callback: Callback, peer: string, dialect: Dialect): Promise<void> {
    const { logId } = callback;
    const report = reportOf(callback);
    const write = (kept: Report): Promise<void> => this.#store(logId, kept, peer, dialect);
    // Only the session can pass a run on without using an attempt. DotXxlJob calls all gateways, so let that one go first.
    const isForSession = report.unfit === true && !this.executors.some((executor) => executor.has(logId));
    if (isForSession && this.#reports.storeAfter(this.#waits.searchMs, logId, report, write)) return;
    await this.#reports.store(logId, report, write);
  }

  async #store(logId: number, report: Report, peer: string, dialect: Dialect): Promise<void> {
    const watcher = this.executors.find((executor) => executor.has(logId));
    watcher?.calledBack(logId, dialect);
    if (await watcher?.report(logId, report)) return;
    const lease = leaseOf(logId);
    const found = lease && (await this.#leases.find(lease.shard, lease.token));
    if (found === undefined) {
      return this.#warnings.warn('a callback is ignored, because its attempt is unknown or has ended', peer, { logId });
    }
    this.#executors.get(keyOf({ app: found.app, address: found.workerId }))?.executor.calledBack(logId, dialect);
    await this.#leases.report(found, report);
  }
}

function keyOf({ app, address }: Registration): string {
  return `${app}\n${address}`;
}
