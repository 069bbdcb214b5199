import type { taskd } from '../wire/generated/messages.js';
import { appStats, listApps } from '../wire/methods.js';
import { appFields, type Schedulers } from './schedulers.js';

export interface AppPlacement {
  readonly name: string;
  readonly appId: number;
  readonly shard: number;
}

export interface AttachedWorker {
  readonly workerId: string;
  readonly incarnation: number;
  /** Maximum number of runs that can be leased to this worker at once. */
  readonly capacity: number;
  /** Current number of leases. */
  readonly leases: number;
  readonly processors: readonly string[];
  /** The worker's address as the scheduler sees it. */
  readonly peer: string;
}

/**
 * Statistics of an app: the number of its runs in each state, totals since the shard's log began, and its connected
 * workers.
 */
export interface AppStats {
  readonly scheduled: number;
  readonly ready: number;
  readonly running: number;
  readonly retryWait: number;
  readonly dead: number;
  readonly submittedTotal: number;
  readonly succeededTotal: number;
  readonly failedAttemptsTotal: number;
  readonly lostTotal: number;
  readonly cancelledTotal: number;
  readonly replayedTotal: number;
  readonly workers: readonly AttachedWorker[];
}

/** Lists the apps of the cluster and their statistics. */
export class Apps {
  readonly #schedulers: Schedulers;

  /** @internal */
  constructor(schedulers: Schedulers) {
    this.#schedulers = schedulers;
  }

  async list(): Promise<readonly AppPlacement[]> {
    const { apps } = await this.#schedulers.ask(undefined, listApps, {});
    return (apps as taskd.AppInfo[]).map(({ name, appId, shard }) => ({ name, appId, shard }));
  }

  /** Rejects with NOT_FOUND if the app has never been used. */
  async stats(appName: string): Promise<AppStats> {
    const answer = await this.#schedulers.using(appName, false, undefined, (app) =>
      this.#schedulers.ask(app.shard, appStats, appFields(app)),
    );
    const { scheduled, ready, running, retryWait, dead, submittedTotal, succeededTotal } = answer;
    const { failedAttemptsTotal, lostTotal, cancelledTotal, replayedTotal } = answer;
    return {
      ...{ scheduled, ready, running, retryWait, dead, submittedTotal, succeededTotal },
      ...{ failedAttemptsTotal, lostTotal, cancelledTotal, replayedTotal },
      workers: (answer.workers as taskd.WorkerView[]).map((worker) => ({
        workerId: worker.workerId,
        incarnation: worker.incarnation,
        capacity: worker.capacity,
        leases: worker.leases,
        processors: worker.processors,
        peer: worker.peer,
      })),
    };
  }
}
