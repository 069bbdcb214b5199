import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { SessionInfo } from '../core/dispatch/session.js';
import type { AwaitsInStep } from '../core/queries/blockers.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { type Caller, type Shards, stuckCallers } from './stuck-callers.js';
import { WaitGraph } from './wait-graph.js';

/** A worker's list is dropped if it isn't renewed for this long. */
const listMs = 2_000;

/**
 * Connects the searches for deadlocks to the shards, and serves FindDeadlock. Keeps the latest list of each worker,
 * because a deadlock can span workers and apps.
 */
export class CallDeadlocks {
  readonly graph: WaitGraph;
  readonly #clock: Clock;
  readonly #shards: Shards;
  /** By app and worker. */
  readonly #lists = new Map<string, { readonly callers: readonly Caller[]; readonly heardMs: number }>();

  constructor(clock: Clock, apps: AppDirectory, drivers: readonly ShardDriver[]) {
    this.#clock = clock;
    const at: Shards['at'] = (shard) => (drivers[shard]?.isCurrent ? drivers[shard].core.slots : undefined);
    this.#shards = { at, homeOf: (appId) => at(apps.withId(appId)?.shard ?? -1) };
    this.graph = new WaitGraph((address) => {
      const facts = at(address.shard);
      return facts === undefined ? 'unknown' : facts.blockersOf(address, this.#awaitsInStep);
    });
  }

  readonly #awaitsInStep: AwaitsInStep = ({ shard, token, appId, workerId }) => {
    const list = this.#lists.get(`${appId} ${workerId}`);
    if (list === undefined || this.#clock.monotonicMs() - list.heardMs > listMs) return false;
    return list.callers.some((caller) => caller.shard === shard && caller.token === token);
  };

  find(worker: SessionInfo | undefined, request: taskd.FindDeadlockRequest): taskd.IFindDeadlockResponse {
    if (worker === undefined) return { isStuck: [] };
    const nowMs = this.#clock.monotonicMs();
    for (const [key, { heardMs }] of this.#lists) if (nowMs - heardMs > listMs) this.#lists.delete(key);
    const callers = (request.callers as taskd.AwaitedCalls[]).map(({ shard, run, token, calls }) => {
      return { shard, run, token, calls, worker };
    });
    this.#lists.set(`${worker.appId} ${worker.workerId}`, { callers, heardMs: nowMs });
    const all = [...this.#lists.values()].flatMap((list) => list.callers);
    const stuck = new Set(stuckCallers(this.#shards, all));
    return { isStuck: callers.map((caller) => stuck.has(caller)) };
  }
}
