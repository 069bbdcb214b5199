import { parseRunId } from '../../../model/run-id.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { RunAddress } from '../core/derived/run-address.js';
import type { Search, ToldWait } from '../core/owner/holds/blockers.js';
import { Waiters } from '../core/owner/holds/waiters.js';
import type { SessionInfo } from '../core/owner/sessions/session.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { type Caller, type Shards, stuckCallers } from './stuck-callers.js';
import { type Deadlock, WaitGraph } from './wait-graph.js';
import { WorkerLists } from './worker-lists.js';

/** Finding the waiters visits them all, so searches share the result for this long. */
const waitersMs = 500;

/**
 * Connects the searches for deadlocks to the shards, and serves FindDeadlock and ReportWaits. Keeps the latest lists of each
 * worker, because a deadlock can span workers and apps.
 */
export class CallDeadlocks {
  readonly graph: WaitGraph;
  readonly #clock: Clock;
  readonly #shards: Shards;
  readonly #drivers: readonly ShardDriver[];
  readonly #callers: WorkerLists<Caller>;
  readonly #told: WorkerLists<ToldWait>;
  #waiters = new Waiters();
  #waitersUntilMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, apps: AppDirectory, drivers: readonly ShardDriver[]) {
    this.#clock = clock;
    this.#callers = new WorkerLists(clock, 2_000);
    this.#told = new WorkerLists(clock, 5_000);
    const at: Shards['at'] = (shard) => (drivers[shard]?.isCurrent ? drivers[shard].core.slots : undefined);
    this.#shards = { at, homeOf: (appId) => at(apps.withId(appId)?.shard ?? -1) };
    this.#drivers = drivers;
    this.graph = new WaitGraph(({ shard, run }) => {
      const facts = at(shard);
      return facts === undefined ? 'unknown' : facts.blockersOf(run, this.#search(shard, this.waiters));
    });
  }

  get waiters(): Waiters {
    if (this.#clock.monotonicMs() < this.#waitersUntilMs) return this.#waiters;
    this.#waiters = this.#findWaiters();
    this.#waitersUntilMs = this.#clock.monotonicMs() + waitersMs;
    return this.#waiters;
  }

  /** Names the deadlock in or behind which a run is stuck. */
  reasonOf(address: RunAddress): Deadlock['reason'] | undefined {
    const diagnosis = this.graph.diagnose(address, this.#clock.monotonicMs());
    return typeof diagnosis === 'string' ? undefined : diagnosis.reason;
  }

  #findWaiters(): Waiters {
    const waiters = new Waiters();
    const inSteps = this.#callers.all().map(({ worker: { appId, workerId }, ...lease }): ToldWait => {
      return { appId, workerId, leases: [lease], runs: [], payments: undefined };
    });
    for (const told of [...this.#told.all(), ...inSteps]) {
      for (const lease of told.leases) this.#shards.at(lease.shard)?.addTold(waiters, lease, told);
    }
    for (const { shard } of this.#drivers) this.#shards.at(shard)?.addUnpaid(waiters, shard);
    return waiters;
  }

  #search(shard: number, waiters: Waiters): Search {
    return { shard, waiters, concurrencyOf: this.#concurrencyOf };
  }

  readonly #concurrencyOf = (appId: number): number => this.#shards.homeOf(appId)?.concurrency(appId) ?? 0;

  find(worker: SessionInfo | undefined, request: taskd.FindDeadlockRequest): taskd.IFindDeadlockResponse {
    if (worker === undefined) return { isStuck: [] };
    const callers = (request.callers as taskd.AwaitedCalls[]).map(({ shard, run, token, calls }) => {
      return { shard, run, token, calls, worker };
    });
    this.#callers.set(worker, callers);
    const stuck = new Set(stuckCallers(this.#shards, this.#callers.all()));
    return { isStuck: callers.map((caller) => stuck.has(caller)) };
  }

  /** `driver` has the worker's session. */
  waitsReported(driver: ShardDriver, worker: SessionInfo | undefined, request: taskd.ReportWaitsRequest): void {
    if (worker === undefined) return;
    const toldIn = (calls: taskd.IAwaitingCall[]) =>
      (calls as taskd.AwaitingCall[]).map(({ leases, runs, payments }) => ({
        appId: worker.appId,
        workerId: worker.workerId,
        leases: leases as taskd.PayingLease[],
        runs: runs.map(parseRunId),
        payments: new Set(payments),
      }));
    const told = toldIn(request.calls);
    this.#told.set(worker, told);
    const all = [...told, ...toldIn(request.timedCalls)];
    if (driver.core.lendPlaces(driver.shard, all)) driver.planEffects();
  }
}
